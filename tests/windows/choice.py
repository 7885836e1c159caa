"""Which tests run on Windows. The paths are relative to tests/."""

import pytest

from tests.support.paths import ROOT
from tests.support.running import SILENT
from tools.brokers.node import find_server

# With --windows, all tests of these files run.
WHOLE = (
    "board/test_server.py",
    "commands/test_join.py",
    "common/test_publishing.py",
    "ecomarket/test_events.py",
    "ecomarket/test_ledger.py",
    "judge/test_accounts.py",
    "judge/test_grade.py",
    "scripts/test_consumers.py",
    "scripts/test_dead_letters.py",
    "scripts/test_users_service.py",
    "terminal/test_console.py",
    "terminal/test_settings.py",
    "windows/test_windows.py",
)
# Of these files, every third test function runs.
SAMPLE = (
    "commands/test_take.py",
    "common/test_alone.py",
    "common/test_pika_traps.py",
    "ecomarket/test_foreign_events.py",
    "ecomarket/test_outbox.py",
    "judge/test_grade_folder.py",
    "scripts/test_retries.py",
    "scripts/test_setup_queues.py",
    "smoke/test_smoke.py",
    "terminal/test_bad_input.py",
    "terminal/test_machines.py",
)
# Of these files, one test runs.
ALSO = {
    "commands/test_environment.py": "test_a_package_that_the_folder_lacks_is_named",
    "docs/test_lab.py": "test_the_three_tests_of_the_workshop_work_on_windows",
    "ecomarket/test_smtp.py": "test_a_second_ctrl_c_ends_a_wait_for_a_mail_server",
}
FILES = {ROOT / "tests" / name for name in (*WHOLE, *SAMPLE, *ALSO)}


def chosen(items: list) -> list:
    whole, sample = ({ROOT / "tests" / name for name in names} for names in (WHOLE, SAMPLE))
    if missing := [path for path in FILES if not path.exists()]:
        raise pytest.UsageError(f"tests/windows/choice.py names a missing file: {missing[0]}")
    return [
        item
        for item in items
        if item.path in whole
        or item.name in ALSO.values()
        or (item.path in sample and is_in_sample(item))
    ]


def is_in_sample(item) -> bool:
    functions = [name for name in vars(item.module) if name.startswith("test_")]
    return functions.index(item.originalname) % 3 == 0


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
