"""The example's shop: a user registers (events.py), and three consumers do their part."""

import common  # noqa: F401  its finder serves the earlier names of this package too

CONSUMERS = {"email": "email_queue", "loyalty": "loyalty_queue", "analytics": "analytics_queue"}
