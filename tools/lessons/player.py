"""A step under way. The broker completes its tasks, whoever did them: a button or a terminal."""

import time
from typing import Any

from ecomarket import CONSUMERS
from terminal.windows import IS_WINDOWS
from tools.lessons import actions
from tools.lessons.conditions import Seen, owner
from tools.lessons.parser import Lesson, Task
from tools.trace.entries import Entry, Snapshot

BROKER = {
    "down": "El broker está parado: pulsa su «Arrancar».",
    "frozen": "El broker está congelado: pulsa «Descongelar».",
}
UNDER_WAY_S = 20  # after the right button: then the strip points at it again


class Playing:
    def __init__(self, lesson: Lesson, number: int, scene: Snapshot) -> None:
        self.lesson, self.number, self.step = lesson, number, lesson.steps[number]
        self._seen = Seen(scene)
        self._done = 0  # tasks
        self._is_asking = bool(self.step.question and not self.step.tasks)
        self._mistake, self._presses, self._rate = "", 0, 0
        self._under_way_until = 0.0
        self.look()

    @property
    def task(self) -> Task | None:
        return next(iter(self.step.tasks[self._done :]), None)

    @property
    def is_done(self) -> bool:
        return not self.task and not self._is_asking

    def handle(self, entry: Entry) -> None:
        if self.task:
            self._seen.handle(entry)
            if isinstance(entry, Snapshot):  # a count may hold only for a moment
                self.look()

    def look(self) -> None:
        while self.task and self.task.until and self._seen.shows(self.task.until):
            self._next_task()

    def go_on(self) -> None:
        """The person has done what the broker cannot show, or wants the answer."""
        self._is_asking = False
        if self.task and not self.task.until:
            self._next_task()

    def _next_task(self) -> None:
        self._done, self._mistake, self._under_way_until = self._done + 1, "", 0
        self._seen.begin_task()

    def pressed(self, order: actions.Order) -> actions.Order:
        """The order of a button, with what the lesson adds to it, as a consumer's prefetch."""
        if not self.task or order.get("act") in ("start", "thaw"):
            return order
        whose = next(
            (
                owner(program.queue)
                for program in self._seen.scene.programs
                if program.id == order.get("program")
            ),
            None,
        )
        self._mistake = actions.difference({"consumer": whose} | order, self.task.order)
        self._presses += 1
        self._rate = order.get("rate", self._rate)
        is_wanted = not self._mistake and order["do"] == self.task.order["do"]
        if is_wanted and order.get("rate") == self.task.order.get("rate"):
            self._under_way_until = time.monotonic() + UNDER_WAY_S
        return self.task.order | order if is_wanted else order

    # ------------------------------------------------------------ what went another way

    def _detour(self, task: Task) -> str:
        if task.order["do"] == "broker":  # everybody is away for a moment
            return self._mistake
        return (
            BROKER.get(self._seen.scene.broker)
            or self._wrong_consumer()
            or self._mistake
            or self._wrong_failure(task.order)
            or self._wrong_rate(task.order)
        )

    def _wrong_rate(self, order: actions.Order) -> str:
        asked = [task.order for task in self.step.tasks[: self._done] if task.order["do"] == "rate"]
        if order["do"] == "rate" or not asked or asked[-1]["rate"] == self._rate:
            return ""
        return f"Con ese ritmo puede no salir. {actions.instruction(asked[-1])}"

    def _wrong_consumer(self) -> str:
        """Of those that no task has touched yet."""
        so_far = [task.order for task in self.step.tasks[: self._done + 1]]
        wanted = {order["consumer"] for order in self.step.consumers}
        for name in CONSUMERS:
            if any(_touches(order, name) for order in so_far):
                continue
            listens = self._seen.counts[f"{name} consumidores"]
            if name in wanted and not listens:
                return f"Este paso necesita a {name}, que no escucha: pulsa su «Arrancar»."
            if name not in wanted and listens:
                return f"Este paso es sin {name}: páralo aquí o en su terminal, y «Repetir»."
        return ""

    def _wrong_failure(self, order: actions.Order) -> str:
        newest = next(reversed(self._seen.ways.values()), {})
        failed = {who for who, way in newest.items() if {"espera", "fallido"} & set(way)}
        failed &= CONSUMERS.keys()
        if order["do"] != "fail" or order["consumer"] == "all" or failed <= {order["consumer"]}:
            return ""
        return actions.published_for("all" if len(failed) > 1 else min(failed), order["consumer"])

    # ------------------------------------------------------------ for the strip

    def as_json(self) -> dict[str, Any]:
        step, task = self.step, self.task
        told: dict[str, Any] = {
            "lesson": self.lesson.name,
            "step": self.number,
            "steps": len(self.lesson.steps),
            "title": step.title,
            "text": step.point if self.is_done else step.question,
            "notes": step.notes,
            "done": self.is_done,
            "task": self._done,
            "tasks": len(step.tasks),
            "presses": self._presses,
            "go_on": "Ver la respuesta" * self._is_asking,
            "has_rate": any(each.order["do"] == "rate" for each in step.tasks),
            "rate": self._rate,
        }
        if task:
            told |= {
                "order": task.order,
                "instruction": actions.instruction(task.order),
                "command": _as_typed(task.order.get("command", "")),
                "under_way": time.monotonic() < self._under_way_until,
                "detour": self._detour(task),
                "go_on": "" if task.until else "Ya está",
            }
        return told


def _as_typed(command: str) -> str:
    """In a terminal in which nobody has activated .venv."""
    folder = ".venv\\Scripts\\" if IS_WINDOWS else ".venv/bin/"
    return folder + command if command.startswith("python ") else command


def _touches(order: actions.Order, consumer: str) -> bool:
    """Whether that consumer may come or go by it."""
    return f"{consumer}_consumer" in order.get("command", "") or (
        order.get("consumer") in (consumer, "all")
        and (order["do"] in actions.OF_A_CONSUMER or order.get("mode") == "crash")
    )
