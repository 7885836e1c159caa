"""Find the script of each consumer in CONSUMERS."""

from ecomarket import CONSUMERS
from terminal.config import ROOT


def _find_consumer_script(consumer: str) -> str:
    simple = f"{consumer}_consumer_simple"
    return simple if (ROOT / f"{simple}.py").exists() else f"{consumer}_consumer"


# The name of each consumer's script, without ".py".
CONSUMER_SCRIPTS = {consumer: _find_consumer_script(consumer) for consumer in CONSUMERS}
