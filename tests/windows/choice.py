"""Which tests run on Windows: those marked `windows` or `only_on_windows`."""

import re
from pathlib import Path

import pytest

from tests.support.paths import ROOT, is_withheld
from tests.support.running import SILENT
from tools.brokers.node import find_server

# All tests of these files get the marker `windows`, with this reason.
WHOLE_FILES = {
    ROOT / "tests" / name: reason
    for name, reason in {
        "board/test_server.py": "Windows binds and resets sockets in its own way",
        "commands/test_join.py": "students join a class from Windows, which writes their .env",
        "common/test_publishing.py": "Windows has coarser timers, and Ctrl-C ends fewer waits",
        "ecomarket/test_events.py": "Windows has another clock and other limits for dates",
        "ecomarket/test_ledger.py": "Windows locks SQLite's files in its own way",
        "judge/test_accounts.py": "the judge reads files that another process has open",
        "judge/test_grade.py": "the judge starts and kills programs without POSIX signals",
        "scripts/test_consumers.py": "a class starts and stops the consumers on Windows",
        "scripts/test_dead_letters.py": "exports have the paths and encodings of Windows",
        "scripts/test_users_file.py": "Windows locks and replaces an open file in its own way",
        "scripts/test_users_service.py": "Windows binds and resets sockets in its own way",
        "terminal/test_console.py": "Windows has its own consoles and code pages",
        "terminal/test_settings.py": "editors and shells of Windows write .env differently",
    }.items()
}
MARKER = re.compile(r"\bmark\.(only_on_)?windows\(")


def has_tests_for_windows(file: Path) -> bool:
    return file in WHOLE_FILES or bool(MARKER.search(file.read_text(encoding="utf-8")))


def mark_whole_files(items: list) -> None:
    if missing := [path for path in WHOLE_FILES if not (path.exists() or is_withheld(path))]:
        raise pytest.UsageError(f"tests/windows/choice.py names a missing file: {missing[0]}")
    for item in items:
        if reason := WHOLE_FILES.get(item.path):
            item.add_marker(pytest.mark.windows(reason=reason))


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
