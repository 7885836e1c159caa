"""The kit's scripts, and the script of each consumer in CONSUMERS."""

from ecomarket import CONSUMERS
from terminal.config import ROOT

# These two also have a view that keeps refreshing, and does nothing to the events.
VIEW_SCRIPTS = "setup_queues.py", "dead_letter_consumer.py"
SCRIPTS = (
    "events_publisher_levels.py",
    "email_consumer_simple.py",
    "loyalty_consumer_simple.py",
    "analytics_consumer.py",
    "simulate_fail_publisher.py",
    "users_service.py",
    *VIEW_SCRIPTS,
)


def _find_consumer_script(consumer: str) -> str:
    simple = f"{consumer}_consumer_simple"
    return simple if (ROOT / f"{simple}.py").exists() else f"{consumer}_consumer"


# The name of each consumer's script, without ".py".
CONSUMER_SCRIPTS = {consumer: _find_consumer_script(consumer) for consumer in CONSUMERS}
