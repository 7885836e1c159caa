"""Which tests run on Windows: those marked `windows` or `only_on_windows`."""

import re
from pathlib import Path

import pytest

from tests.support.running import SILENT
from tools.brokers.private.node import find_server

MARKER = re.compile(r"\bmark\.(only_on_)?windows\(")


def has_tests_for_windows(file: Path) -> bool:
    return bool(MARKER.search(file.read_text(encoding="utf-8")))


def skip_what_needs_windows(items: list) -> None:
    for item in items:
        if marker := item.get_closest_marker("only_on_windows"):
            item.add_marker(pytest.mark.skip(f"only on Windows: {marker.kwargs['reason']}"))


def skip_what_cannot_run(items: list) -> None:
    has_server = find_server()
    for item in items:
        if "server" in item.fixturenames and not has_server:
            item.add_marker(pytest.mark.not_on_windows("it starts a node, and none is installed"))
        if marker := item.get_closest_marker("not_on_windows"):
            item.add_marker(pytest.mark.skip(f"not on Windows: {marker.args[0]}"))


def repeat_after_a_silent_start(items: list) -> None:
    """Under Wine, a script has stayed silent from its start, once in thousands of starts and for an
    unknown reason. With pytest-rerunfailures, only that failure repeats a test, and only once."""
    for item in items:
        if not item.get_closest_marker("flaky"):
            item.add_marker(pytest.mark.flaky(reason="a start under Wine", only_rerun=SILENT))
