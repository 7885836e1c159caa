"""Store which steps of each lesson are complete, and the step at which it was left.

Steps are identified by title, not by number, because a lesson file may gain a step later.
"""

import json
from contextlib import suppress
from pathlib import Path

from terminal import console
from terminal.config import KitError
from tools.lessons.parser import Lesson
from tools.system.files import write_private_file

POSITIONS = "positions"  # the one key of the file that is not the name of a lesson


class Progress:
    def __init__(self, state_dir: Path) -> None:
        self._file = state_dir / "lecciones.json"
        self._titles: dict[str, set[str]] = {}  # of the complete steps
        # A title, or None after the last step. The lesson that was played last is the last key.
        self._positions: dict[str, str | None] = {}
        with suppress(OSError, ValueError, TypeError, AttributeError):  # missing or damaged
            stored = json.loads(self._file.read_bytes())
            positions = stored.pop(POSITIONS, {})
            self._titles = {name: set(map(str, titles)) for name, titles in stored.items()}
            self._positions = dict(positions.items())

    @property
    def latest_lesson(self) -> str:
        """The name of the lesson that was played last, or ""."""
        return next(reversed(self._positions), "")

    def completion_by_step(self, lesson: Lesson) -> list[bool]:
        """Return whether each step of the lesson is complete."""
        return [step.title in self._titles.get(lesson.name, ()) for step in lesson.steps]

    def step_to_resume(self, lesson: Lesson) -> int:
        """Return the number of the step at which the lesson was left.

        Without a position, that is the step after the last complete one. After the lesson's end,
        it is the first step that was skipped, or else the beginning."""
        titles = [step.title for step in lesson.steps]
        if (position := self._positions.get(lesson.name)) in titles:
            return titles.index(position)
        done = self.completion_by_step(lesson)
        if done[-1]:
            return 0 if all(done) else done.index(False)
        return max((number + 1 for number, is_done in enumerate(done) if is_done), default=0)

    def rewind(self, lesson: Lesson) -> None:
        """Make the lesson go on at its first step. Its complete steps stay marked."""
        if self.step_to_resume(lesson):
            self.mark_reached(lesson, 0)

    def mark_reached(self, lesson: Lesson, number: int) -> None:
        self._save(lesson, set(), number)

    def mark_completed(self, lesson: Lesson, number: int) -> None:
        step = lesson.steps[number]
        # A step with only text is complete as soon as it is shown, and may not have been read.
        is_behind = step.tasks or step.question or step is lesson.steps[-1]
        self._save(lesson, {step.title}, number + 1 if is_behind else number)

    def _save(self, lesson: Lesson, completed: set[str], number: int) -> None:
        """Add the titles and set the position. The file is written only if that changes it."""
        titles = self._titles.setdefault(lesson.name, set())
        position = lesson.steps[number].title if number < len(lesson.steps) else None
        is_in_place = lesson.name == self.latest_lesson and position == self._positions[lesson.name]
        if completed <= titles and is_in_place:
            return
        titles |= completed
        self._positions.pop(lesson.name, None)
        self._positions[lesson.name] = position
        stored = {**self._titles, POSITIONS: self._positions}
        try:
            write_private_file(self._file, json.dumps(stored, default=sorted))
        except KitError as error:  # the lesson can continue without saved progress
            console.print_error(str(error))
