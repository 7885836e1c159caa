"""Store each lesson's complete steps and the step at which it was left, and which was interrupted.

Steps are identified by title, not by number, because a lesson file may gain a step later.
"""

import json
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from terminal import console
from terminal.config import KitError
from tools.lessons.parser import Lesson
from tools.system.files import write_private_file

# The keys of the file that are not the name of a lesson
POSITIONS = "positions"
INTERRUPTED = "interrupted"


class Progress:
    def __init__(self, state_dir: Path) -> None:
        self._file = state_dir / "lecciones.json"
        self._titles: dict[str, set[str]] = {}  # of the complete steps
        self._positions: dict[str, str | None] = {}  # a title, or None after the last step
        # The name of the interrupted lesson, or "". A file of 15.0 does not say it, and gives None.
        self.interrupted: str | None = None
        with suppress(OSError, ValueError, TypeError, AttributeError):  # missing or damaged
            stored = json.loads(self._file.read_bytes())
            positions = stored.pop(POSITIONS, {})
            self.interrupted = stored.pop(INTERRUPTED, None)
            self._titles = {name: set(map(str, titles)) for name, titles in stored.items()}
            self._positions = dict(positions.items())

    def is_interrupted(self, lesson: Lesson) -> bool:
        """Return whether the lesson was played last, and has neither ended nor been rewound."""
        if self.interrupted is not None:
            return lesson.name == self.interrupted
        # In a file of 15.0, the last key was played last. At step 1, it may have been rewound.
        is_latest = lesson.name == next(reversed(self._positions), "")
        return is_latest and not self.has_ended(lesson) and self.step_to_resume(lesson) > 0

    def has_ended(self, lesson: Lesson) -> bool:
        return self._positions.get(lesson.name, "") is None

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

    def rewind(self, lessons: Iterable[Lesson]) -> None:
        """Make the lessons go on at their first step. Their complete steps stay marked."""
        self._positions |= {lesson.name: lesson.steps[0].title for lesson in lessons}
        self.interrupted = ""
        self._write()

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
        interrupted = "" if position is None else lesson.name
        before = self._positions.get(lesson.name, ""), self.interrupted
        if not completed <= titles or before != (position, interrupted):
            titles |= completed
            self._positions[lesson.name] = position
            self.interrupted = interrupted
            self._write()

    def _write(self) -> None:
        stored = {**self._titles, POSITIONS: self._positions, INTERRUPTED: self.interrupted}
        try:
            write_private_file(self._file, json.dumps(stored, default=sorted))
        except KitError as error:  # the lesson can continue without saved progress
            console.print_error(str(error))
