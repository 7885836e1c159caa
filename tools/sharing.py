"""A pytest plugin for tools/commands/test.py: several pytests share the test files.

    python -m pytest -p tools.sharing --taken=FOLDER

Each takes the next file that no other has taken; FOLDER has an entry for each that is. (Without the
"=", pytest would look for its settings in that folder.)
"""

from pathlib import Path

import pytest

# The files that take longest, in this order: what begins late should be short.
LONGEST = [
    "test_grade_programs.py",
    "test_lessons_played.py",
    "test_cluster_faults.py",
    "test_broker_faults.py",
    "test_network_faults.py",
    "test_process_faults.py",
    "test_every_line.py",
    "test_lab.py",
    "test_poison.py",
    "test_board_page.py",
    "test_dead_letters.py",
    "test_build.py",
    "test_setup_queues.py",
    "test_board_place.py",
    "test_operators.py",
    "test_restarts.py",
    "test_board.py",
    "test_released.py",
    "test_board_class.py",
    "test_in_your_project.py",
    "test_package.py",
    "test_pika_traps.py",
    "test_consumers.py",
    "test_environment.py",
    "test_windows.py",
    "test_retries.py",
    "test_grade.py",
]
own_files: set[Path] = set()  # that this pytest has taken


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--taken", type=Path, help="the folder of the pytests that share the files")


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    ranks = {name: rank for rank, name in enumerate(LONGEST)}
    items.sort(key=lambda item: ranks.get(item.path.name, len(LONGEST)))


def pytest_runtestloop(session: pytest.Session) -> bool | None:
    """Run the tests of those files that no other pytest has."""
    if session.testsfailed:
        return None  # a file that cannot be imported: pytest's own loop says so
    for item, following in zip(session.items, [*session.items[1:], session]):
        if is_own(item):
            # What stays set up after a test is what the next one shares with it. Of another file,
            # nobody knows yet which it will be: that of the session.
            same_file = following.path == item.path
            item.config.hook.pytest_runtest_protocol(
                item=item, nextitem=following if same_file else session
            )
    return True


def is_own(item: pytest.Item) -> bool:
    """Whether this pytest has the file of a test: it takes it if no other has."""
    if item.path not in own_files:
        try:
            (item.config.getoption("--taken") / item.path.name).mkdir()
        except FileExistsError:
            return False
        own_files.add(item.path)
    return True
