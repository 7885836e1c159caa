"""Scripted logs, and a board server that serves one, for the tests of the page.

WrittenLog simulates a small broker, so that its steps and counts agree as those of a real one do.
"""

import threading
import time
from dataclasses import replace
from itertools import count
from typing import Any

from common.exchange import DEAD_LETTER_QUEUE, EXCHANGE, retry_queue
from ecomarket import CONSUMERS
from terminal.config import KitError
from tools.board.log import Log, LogRecord
from tools.board.server import Server
from tools.trace.log.entries import LEAVING, ClientProgram, LogEntry, Queue, Snapshot, Step

DELAYS_S = (5.0, 30.0, 120.0)


class WrittenLog:
    """Each method appends to `entries`. Their time is `at`, which advances with each step."""

    def __init__(self, at: float | None = None, delays: tuple[float, ...] = DELAYS_S) -> None:
        self.at = at or time.time()
        self.delays = delays
        self.entries: list[LogEntry] = []
        self.copies: dict[str, Step] = {}
        self.programs: dict[str, ClientProgram] = {}
        self.broker, self.notice, self.rates = "up", "", {}
        self._ids, self._copy_ids = count(0x6705EC63, 7919 * 65537), count(1)
        self.snapshot()

    def step(self, copy: str, state: str, place: str, why: str, **more: Any) -> None:
        before = self.copies.get(copy)
        known = (
            {
                name: getattr(before, name)
                for name in ("message", "short", "name", "attempt", "replays", "origin")
            }
            if before
            else {}
        )
        self.at += 0.002
        step = Step(
            len(self.entries) + 1,
            self.at,
            copy,
            state=state,
            place=place,
            why=why,
            **(known | more),
        )
        self.copies[copy] = step
        self.entries.append(step)

    def snapshot(self, **changes: Any) -> None:
        standing = [step for step in self.copies.values() if step.state not in LEAVING]

        def named(name: str, delay_s: float = 0, retries: tuple[Queue, ...] = ()) -> Queue:
            held = {f"program:{each.id}" for each in self.programs.values() if each.queue == name}
            return Queue(
                name,
                sum(step.place == f"queue:{name}" for step in standing),
                sum(step.place in held for step in standing),
                delay_s,
                retries,
                kit=True,
                dead_letters=name == DEAD_LETTER_QUEUE,
            )

        queues = [
            named(name, 0, tuple(named(retry_queue(name, delay), delay) for delay in self.delays))
            for name in CONSUMERS.values()
        ]
        values = {
            "broker": self.broker,
            "exchange": EXCHANGE,
            "notice": self.notice,
            "queues": (*queues, named(DEAD_LETTER_QUEUE)),
            "programs": tuple(self.programs.values()),
        } | changes
        self.entries.append(Snapshot(len(self.entries) + 1, self.at, **values))

    def start(self, consumer: str, ours: bool = True, **more: Any) -> ClientProgram:
        others = sum(each.queue == CONSUMERS[consumer] for each in self.programs.values())
        program = ClientProgram(
            f"p{len(self.entries) + 1}",
            f"{consumer} {others + 1}" if others else consumer,
            "consumer",
            CONSUMERS[consumer],
            ours,
            **more,
        )
        self.programs[program.id] = program
        self.snapshot()
        return program

    def publish(self, name: str = "Juan", **more: Any) -> dict[str, str]:
        """Return the copy in each consumer's queue."""
        number = next(self._ids) % 16**8
        message = {
            "message": f"019b33a4-0000-7000-8000-{number:012x}",
            "short": f"{number:08x}",
            "name": name,
            **more,
        }
        copies = {}
        for consumer, into in CONSUMERS.items():
            copies[consumer] = copy = f"c{next(self._copy_ids)}"
            self.step(
                copy,
                "published",
                "exchange",
                "events_publisher_levels.py lo publica en user_events.",
                **message,
            )
            self.step(
                copy,
                "queued",
                f"queue:{into}",
                f"user_events pone una copia en {into}, para {consumer}.",
            )
        return copies

    def deliver(self, copy: str, program: ClientProgram, again: bool = False) -> None:
        name = program.name
        why = (
            f"{name} lo recibe otra vez (reentregado), porque {name} murió antes del ack."
            if again
            else f"{name} lo tiene, sin ack: hasta el ack, sigue siendo de {program.queue}."
        )
        self.step(copy, "held", f"program:{program.id}", why, again=again)

    def ack(self, copy: str) -> None:
        self.step(
            copy,
            "done",
            self.copies[copy].place,
            "Da el ack, y el broker lo borra de su cola.",
        )

    def fail(self, copy: str) -> str:
        """Fail a copy, and return the new one in a retry queue or in the dead letter queue."""
        old = self.copies[copy]
        [program] = [each for each in self.programs.values() if old.place == f"program:{each.id}"]
        message = {
            "message": old.message,
            "short": old.short,
            "name": old.name,
            "replays": old.replays,
            "origin": copy,
        }
        new = f"c{next(self._copy_ids)}"
        if old.attempt > len(self.delays):
            self.step(
                new,
                "dead",
                f"queue:{DEAD_LETTER_QUEUE}",
                f"{program.name} falló {old.attempt} veces: SimulatedFailure. No hay más"
                " reintentos: aquí espera a que una persona lo mire.",
                **message,
                attempt=old.attempt,
            )
        else:
            delay = self.delays[old.attempt - 1]
            self.step(
                new,
                "waiting",
                f"queue:{retry_queue(program.queue, delay)}",
                f"{program.name} falló: SimulatedFailure. Espera aquí {delay:g} s, y el"
                f" broker lo devuelve a {program.queue}.",
                **message,
                attempt=old.attempt + 1,
                due=self.at + delay,
            )
        self.step(
            copy,
            "failed",
            old.place,
            f"{program.name} falló, dejó una copia a la espera y dio el ack de esta.",
        )
        return new

    def back(self, copy: str, consumer: str) -> None:
        self.at = max(self.at, self.copies[copy].due)
        self.step(
            copy,
            "queued",
            f"queue:{CONSUMERS[consumer]}",
            f"Ya esperó: el broker lo devuelve a {CONSUMERS[consumer]}.",
        )

    def end(self, program: ClientProgram, gone: str = "") -> None:
        """End a program and requeue its messages. With `gone`, it stays visible with that text."""
        del self.programs[program.id]
        if gone:
            self.programs[program.id] = replace(program, gone=gone, ours=False)
        for copy, step in list(self.copies.items()):
            if step.place == f"program:{program.id}" and step.state == "held":
                self.step(
                    copy,
                    "queued",
                    f"queue:{program.queue}",
                    again=True,
                    why=f"{program.name} murió antes del ack: el broker lo devuelve a"
                    f" {program.queue}.",
                )
        self.snapshot()


class WrittenBoard(Server):
    """The board's real server with a scripted log. It records requests and executes none."""

    def __init__(self, log: WrittenLog) -> None:
        self.written, self._flushed = log, 0
        self.requests: list[dict[str, Any]] = []
        self.answer = "Hecho."
        self.error = ""
        self.status: dict[str, Any] | None = None  # the response to GET /lesson
        super().__init__(0, _Log(), self._record, lessons=lambda with_list: self.status)
        self.flush()
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def flush(self) -> None:
        """Send the entries that were written since the last call."""
        new = self.written.entries[self._flushed :]
        self._flushed += len(new)
        for entry in new:
            self.log.add(entry)

    def hang_up(self, is_off: bool) -> None:
        """Disconnect all pages, or accept them again."""
        self.log.is_off = is_off  # type: ignore[attr-defined]

    def _record(self, request: dict[str, Any]) -> str:
        self.requests.append(request)
        if self.error:
            raise KitError(self.error)
        return self.answer


class _Log(Log):
    is_off = False

    def read(self, after: int = 0, timeout_s: float = 0) -> list[LogRecord]:
        for _ in range(round(timeout_s / 0.05)):
            if self.is_off:
                raise ConnectionAbortedError
            if found := super().read(after, 0.05):
                return found
        return []


def write_acks(log: WrittenLog, program, count: int) -> None:
    for _ in range(count):
        copy = log.publish()["email"]
        log.deliver(copy, program)
        log.snapshot()
        log.ack(copy)
