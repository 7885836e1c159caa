"""Check the projects of a class, several at once. Each demo has its own names in the broker."""

import math
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor

from tools.judge.checklist.grading import Row, make_row
from tools.judge.checklist.projects import Project
from tools.judge.checklist.runs import Watcher
from tools.judge.vhost.sandbox import DisposableBroker
from tools.system.wait import wait_until

AT_ONCE = 4  # A project waits for three quarters of its time. On two cores, eight were slower.


def check_class(
    broker: DisposableBroker | str,
    projects: list[Project],
    on_row: Callable[[Row], None],
    on_progress: Callable[[int], None],
    on_step: Callable[[str], None],
) -> None:
    """Pass the rows to `on_row` in their order, also those that are complete after a Ctrl-C.

    `on_progress` gets how many of the projects with scripts are done."""
    watcher = Watcher(on_step)
    rows: list[Future[Row]] = []
    running: set[Future[Row]] = set()
    reported = done = 0
    pool = ThreadPoolExecutor(AT_ONCE)
    try:
        while reported < len(projects):
            while len(rows) < len(projects) and len(running) < AT_ONCE:
                rows.append(pool.submit(make_row, _find_url(broker), projects[len(rows)], watcher))
                running.add(rows[-1])
            wait_until(lambda: any(row.done() for row in running), math.inf)
            for row in [row for row in running if row.done()]:
                running.remove(row)
                if projects[rows.index(row)].scripts:
                    done += 1
                    on_progress(done)
            while reported < len(rows) and rows[reported] not in running:
                reported += 1
                on_row(rows[reported - 1].result())
    finally:
        watcher.stop.set()
        pool.shutdown()
        for row in rows[reported:]:
            if not row.exception():
                on_row(row.result())


def _find_url(broker: DisposableBroker | str) -> str:
    """The judge's own broker is started again if a project has brought it down."""
    if isinstance(broker, str):
        return broker
    if not broker.running:
        broker.start()
    return broker.url
