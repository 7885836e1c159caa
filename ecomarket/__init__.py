"""The example's shop: a user registers (events.py), and three consumers do their part."""

from collections.abc import Sequence

import common  # noqa: F401  It installs kit_compat, for this package's earlier names.


class QueueName(str):
    """The name of a queue, with the seconds that its failed events wait instead of RETRY_DELAYS."""

    retry_delays: Sequence[float] | None

    def __new__(cls, name: str, retry_delays: Sequence[float] | None = None) -> "QueueName":
        queue = super().__new__(cls, name)
        queue.retry_delays = retry_delays
        return queue


# Each consumer's name and queue. All scripts and the board read this list. To add sms_consumer.py,
# add one of these lines:
#     "sms": "sms_queue",
#     "sms": QueueName("sms_queue", retry_delays=(10, 60)),
CONSUMERS = {
    "email": "email_queue",
    "loyalty": "loyalty_queue",
    "analytics": "analytics_queue",
}
