"""The order in which the workers take the test files. It never changes which tests run."""

import json
from collections import Counter

from tests.support.paths import ROOT

DURATIONS = ROOT / ".ci" / "durations.json"  # test id -> seconds, as pytest-split records them
DEFAULT_S = 0.2  # for a test without a record, as the quick ones are


def longest_files_first(items: list) -> list:
    """Each worker takes a whole file. In this order, none starts a long file last."""
    durations = json.loads(DURATIONS.read_text(encoding="utf-8"))
    seconds = Counter()
    for item in items:
        seconds[item.path] += durations.get(item.nodeid, DEFAULT_S)
    return sorted(items, key=lambda item: (-seconds[item.path], item.path))
