"""The example's shop: a user registers (events.py), and three consumers do their part."""

import common  # noqa: F401  its finder serves the earlier names of this package too
from ecomarket._queue_name import QueueName as QueueName

# Each consumer's name and queue. All scripts and the board read this list. To add sms_consumer.py,
# add one of these lines:
#     "sms": "sms_queue",
#     "sms": QueueName("sms_queue", retry_delays=(10, 60)),
CONSUMERS = {
    "email": "email_queue",
    "loyalty": "loyalty_queue",
    "analytics": "analytics_queue",
}
