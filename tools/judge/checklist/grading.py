"""Play the README's two demos in one project, and return its row of the checklist."""

import time
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from pathlib import Path

from tools.judge.checklist import columns as items
from tools.judge.checklist import projects
from tools.judge.checklist.attempts import Attempt, list_attempts, list_failing
from tools.judge.checklist.columns import NO, UNCHECKED, YES, Cell, Findings
from tools.judge.checklist.projects import (
    ANALYTICS,
    EMAIL,
    LOYALTY,
    PUBLISHER,
    READER,
    SETUP,
    SIMULATOR,
)
from tools.judge.checklist.runs import QUIET_S, TTL_DIVISOR, Demo, Run, idle_s
from tools.system.wait import wait_until

ITEMS = (
    *("archivos", "fanout", "demo", "nivel 2", "nivel 3", "reenvío"),
    *("ack", "durables", "reintentos", "DLQ"),
)
COLUMNS = "estudiante", *ITEMS, "síes", UNCHECKED, "motivos"
USER = "--nombre", "Juan", "--email", "juan@eco.com"
MAX_RETRIES_S = 45  # for all the retries of an event, with their shortened delays
RETRIES_POLL_S = 0.2
MAX_READING_S = 8  # for a reader that polls


@dataclass
class Row:
    student: str
    cells: dict[str, Cell] = field(default_factory=dict)
    remarks: list[str] = field(default_factory=list)

    def list_reasons(self) -> list[str]:
        """Return a sentence for each cell that is no «sí», and the remarks."""
        by_cell: dict[Cell, list[str]] = {}
        for item in ITEMS:
            by_cell.setdefault(self.cells[item], []).append(item)
        sentences = [
            f"{', '.join(named)} ({cell.mark}): {cell.reason}"
            for cell, named in by_cell.items()
            if cell.mark != YES
        ]
        return [*sentences, *dict.fromkeys(self.remarks)]

    def as_json(self) -> dict[str, str | int]:
        marks = [self.cells[item].mark for item in ITEMS]
        counts = marks.count(YES), marks.count(UNCHECKED)
        return dict(zip(COLUMNS, (self.student, *marks, *counts, " | ".join(self.list_reasons()))))


def is_unedited_row(row: list[str]) -> bool:
    """Return whether the cells agree with their counts. They do not after a teacher's change."""
    _, *marks, yeses, unchecked, _ = row
    counts = str(marks.count(YES)), str(marks.count(UNCHECKED))
    return set(marks) <= {YES, NO, UNCHECKED} and (yeses, unchecked) == counts


def check_project(url: str, folder: Path, on_step: Callable[[str], None] = lambda _: None) -> Row:
    """Any error becomes the row's reason, so that the other projects are checked."""
    try:
        if scripts := projects.find_scripts(folder):
            return _Project(url, folder, scripts, on_step).check()
        reason = projects.explain_no_scripts(folder)
    except Exception as error:
        reason = f"el juez falló con él ({type(error).__name__}: {error}): repite el comando"
    return Row(folder.name, dict.fromkeys(ITEMS, Cell(UNCHECKED, reason)))


class _Project:
    def __init__(
        self, url: str, folder: Path, scripts: dict[str, Path], on_step: Callable[[str], None]
    ) -> None:
        self._new_demo = lambda: Demo(url, folder, scripts)
        self._scripts = scripts
        self._on_step = on_step
        self._row = Row(folder.name, remarks=[*projects.list_remarks(folder, scripts)])

    def check(self) -> Row:
        self._tick("archivos", projects.SCRIPTS, lambda: iter(()))
        fixed: dict[str, dict[str, None]] = {}  # the scripts of each warning of a fixed address
        for play in self._play_publishing, self._play_retries:
            with self._new_demo() as demo:
                play(demo)
                demo.require_broker()
                for run in demo.runs:
                    if warning := run.guard.warn_of_fixed_address():
                        fixed.setdefault(warning, {})[run.name] = None
        for warning, names in fixed.items():
            self._row.remarks.append(f"en {projects.name_scripts(names)}, {warning}")
        return self._row

    def _tick(self, item: str, needed: Collection[str], check: Callable[[], Findings]) -> None:
        """Call it while the scripts of the check still run. Both demos may add to a cell."""
        missing = [name for name in needed if name not in self._scripts]
        findings = [Cell(NO, f"falta {', '.join(missing)}")] if missing else check()
        self._row.cells[item] = items.mark([self._row.cells.get(item, Cell(YES)), *findings])

    @property
    def _consumers(self) -> list[str]:
        """If one of the two is missing, «archivos» and «demo» say so, and the other is judged."""
        return [name for name in (EMAIL, LOYALTY) if name in self._scripts] or [EMAIL, LOYALTY]

    def _play_publishing(self, demo: Demo) -> None:
        self._on_step("la demo de publicar, con los niveles 1, 2 y 3")
        consumers = demo.listen(EMAIL, LOYALTY)
        levels: dict[int, Run] = {}
        was_cut = False
        if PUBLISHER in self._scripts:
            levels = {n: demo.finish(PUBLISHER, "--level", str(n), *USER) for n in (1, 2)}
            levels[3] = demo.prepare(PUBLISHER, "--level", "3", *USER)
            was_cut = _run_and_cut_confirm(levels[3])
            demo.wait_until_quiet(consumers.values())
        topology = demo.sandbox.declared.build_topology()
        self._tick(
            "demo",
            (PUBLISHER, EMAIL, LOYALTY),
            lambda: items.check_both_receive(
                levels[1], consumers[EMAIL], consumers[LOYALTY], topology
            ),
        )
        self._tick("nivel 2", [PUBLISHER], lambda: items.check_persistent(levels[2]))
        self._tick("nivel 3", [PUBLISHER], lambda: items.check_confirmed(levels[3]))
        self._tick("reenvío", [PUBLISHER], lambda: items.check_sent_again(levels[3], was_cut))
        some = self._consumers
        self._tick(
            "fanout",
            (PUBLISHER, *some),
            lambda: items.check_fanout(demo.runs, [*consumers.values(), levels[1]]),
        )
        attempts = list_attempts(consumers.values(), demo.sandbox.declared)
        self._tick("ack", some, lambda: items.check_acks(consumers.values(), attempts))

    def _play_retries(self, demo: Demo) -> None:
        self._on_step("la demo de reintentos: un evento espera a los consumidores")
        declared = demo.sandbox.declared
        ran = {SETUP: demo.finish(SETUP)} if SETUP in self._scripts else {}
        after_setup = declared.build_topology()
        if PUBLISHER in self._scripts:
            ran[PUBLISHER] = demo.finish(PUBLISHER, "--level", "2", *USER)
        consumers = demo.listen(EMAIL, LOYALTY, ANALYTICS, READER)
        if READER in consumers:
            ran[READER] = consumers.pop(READER)
        workers = [*consumers.values()]
        demo.wait_until_quiet(workers)

        self._on_step(f"tres eventos fallan, con los retardos divididos por {TTL_DIVISOR}")
        if SIMULATOR in self._scripts:
            ran[SIMULATOR] = demo.finish(SIMULATOR, "--count", "3")
        attempts = _wait_for_retries(demo, workers)
        if READER in ran:
            ran[READER] = _wait_for_reader(demo, ran[READER], attempts)

        some = self._consumers
        simulated = list_failing(attempts, ran.get(SIMULATOR))
        failing = [each for each in attempts if each.move or each.previous or each in simulated]
        healthy = [each for each in attempts if each not in failing]
        self._tick("fanout", (), lambda: items.check_fanout(demo.runs))
        self._tick("ack", (), lambda: items.check_acks(workers, healthy))
        self._tick("ack", (), lambda: items.check_acks_of_failures(workers, failing))
        self._tick(
            "durables",
            (SETUP, PUBLISHER, *some),
            lambda: items.check_durable(
                ran[SETUP], after_setup, ran[PUBLISHER], [consumers[name] for name in some]
            ),
        )
        self._tick(
            "reintentos",
            (SIMULATOR, *some),
            lambda: items.check_retries(
                ran[SIMULATOR], workers, attempts, declared.subscribed_queues
            ),
        )
        self._tick(
            "DLQ",
            (SIMULATOR, READER, *some),
            lambda: items.check_dead_letters(ran[SIMULATOR], workers, attempts, ran[READER]),
        )
        if 0 < max((each.move.delay_s for each in attempts if each.move), default=0) < 1:
            self._row.remarks.append("ningún reintento espera 1 s: un TTL se da en milisegundos")


def _run_and_cut_confirm(publisher: Run) -> bool:
    """Cut its connection just before its first confirm reaches it. Return whether one came."""
    breakpoint = publisher.proxy.catch("confirm")
    publisher.program.start()
    publisher.wait(breakpoint.caught.is_set)
    if was_caught := breakpoint.caught.is_set():
        publisher.proxy.cut_connections()
        publisher.wait()
    return was_caught


def _wait_for_retries(demo: Demo, consumers: list[Run]) -> list[Attempt]:
    """Wait until no event can come back any more, and return all attempts."""
    started_at = time.monotonic()
    attempts: list[Attempt] = []

    def have_ended() -> bool:
        attempts[:] = list_attempts(consumers, demo.sandbox.declared)
        delays = [each.move.delay_s for each in attempts if each.move and not each.has_returned]
        longest_s = max(delays, default=0) / TTL_DIVISOR
        is_quiet = idle_s(consumers, started_at) > longest_s + QUIET_S
        return is_quiet or bool(items.find_looping(attempts))

    wait_until(have_ended, MAX_RETRIES_S, RETRIES_POLL_S)
    return attempts


def _wait_for_reader(demo: Demo, reader: Run, attempts: list[Attempt]) -> Run:
    """A reader that ends when its queue is empty has come too early, and runs once more."""
    is_due = any(each.move and not each.is_retried for each in attempts)
    if is_due and not items.has_read_a_failure(reader, attempts):
        if reader.has_ended:
            reader = demo.listen(READER)[READER]
        wait_until(lambda: items.has_read_a_failure(reader, attempts), MAX_READING_S)
    return reader
