"""Store which steps of each lesson are complete.

Steps are identified by title, not by number, because a lesson file may gain a step later.
"""

import json
from contextlib import suppress
from pathlib import Path

from terminal import console
from terminal.config import KitError
from tools.lessons.parser import Lesson
from tools.system.files import write_private_file


class Progress:
    def __init__(self, state_dir: Path) -> None:
        self._file = state_dir / "lecciones.json"
        self._titles: dict[str, set[str]] = {}
        with suppress(OSError, ValueError, TypeError, AttributeError):  # missing or damaged
            self._titles = {
                name: set(map(str, titles))
                for name, titles in json.loads(self._file.read_bytes()).items()
            }

    def completion_by_step(self, lesson: Lesson) -> list[bool]:
        """Return whether each step of the lesson is complete."""
        return [step.title in self._titles.get(lesson.name, ()) for step in lesson.steps]

    def mark_completed(self, lesson: Lesson, number: int) -> None:
        titles = self._titles.setdefault(lesson.name, set())
        title = lesson.steps[number].title
        if title not in titles:
            titles.add(title)
            try:
                write_private_file(self._file, json.dumps(self._titles, default=sorted))
            except KitError as error:  # the lesson can continue without saved progress
                console.print_error(str(error))
