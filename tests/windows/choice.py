"""Which tests run on Windows."""

import pytest

from tools.brokers.node import find_server

# With --windows: all tests of these files, and every third test function of the sample
WHOLE = {
    f"test_{name}"
    for name in (
        "windows",
        "consumers",
        "publishing",
        "dead_letters",
        "config_and_events",
        "ledger",
        "console",
        "join",
        "board_server",
        "grade",
    )
}
SAMPLE = {
    f"test_{name}"
    for name in (
        "bad_input",
        "retries",
        "outbox",
        "setup_queues",
        "foreign_events",
        "machines",
        "grade_folder",
        "common_alone",
        "take",
        "pika_traps",
    )
}
ALSO = {
    "test_a_second_ctrl_c_ends_a_wait_for_a_mail_server",
    "test_a_package_that_the_folder_lacks_is_named",
}


def chosen(items: list) -> list:
    def in_sample(item) -> bool:
        return [name for name in vars(item.module) if name.startswith("test_")].index(
            item.originalname
        ) % 3 == 0

    return [
        item
        for item in items
        if item.path.stem in WHOLE
        or item.name in ALSO
        or (item.path.stem in SAMPLE and in_sample(item))
    ]


def skip_what_cannot_run(items: list) -> None:
    has_server = find_server()
    for item in items:
        if "server" in item.fixturenames and not has_server:
            item.add_marker(pytest.mark.not_on_windows("it starts a node, and none is installed"))
        if marker := item.get_closest_marker("not_on_windows"):
            item.add_marker(pytest.mark.skip(f"not on Windows: {marker.args[0]}"))
