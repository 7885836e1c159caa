"""The example's shop: a user registers (events.py), and three consumers do their part."""

import sys

import common

CONSUMERS = {"email": "email_queue", "loyalty": "loyalty_queue", "analytics": "analytics_queue"}

# As in common/, each module answers to the names that it had in released versions.
sys.modules[__name__].__class__ = type(common)
