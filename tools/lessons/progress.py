"""Which steps of each lesson are done, by their titles: a file may gain a step meanwhile."""

import json
from contextlib import suppress
from pathlib import Path

from terminal import console
from terminal.config import KitError
from tools.lessons.parser import Lesson
from tools.system.files import write_private


class Progress:
    def __init__(self, state_dir: Path) -> None:
        self._file = state_dir / "lecciones.json"
        self._done: dict[str, list[str]] = {}
        with suppress(OSError, ValueError, TypeError, AttributeError):  # none yet, or damaged
            self._done = {
                name: list(titles) for name, titles in json.loads(self._file.read_bytes()).items()
            }

    def of(self, lesson: Lesson) -> list[bool]:
        return [step.title in self._done.get(lesson.name, ()) for step in lesson.steps]

    def note(self, lesson: Lesson, number: int) -> None:
        if not self.of(lesson)[number]:
            self._done.setdefault(lesson.name, []).append(lesson.steps[number].title)
            try:
                write_private(self._file, json.dumps(self._done))
            except KitError as error:  # the lesson goes on
                console.print_error(str(error))
