"""What one run of a script printed, in a form that its author may be given. It decides no cell."""

import re
from collections import deque
from collections.abc import Mapping

from terminal import console
from tools.judge.checklist.projects import USERS
from tools.judge.harness.program import PASSWORD, PIKA_PROGRESS, TAIL_BYTES

KEPT_LINES = 40  # of its beginning, and as many of its end
MAX_LINE = 300  # characters
NEW_LINES = 5
MAX_SHAPES = 2000  # A line of any later shape counts as new each time.
ESCAPE = re.compile(r"\x1b(\[[0-?]*[ -/]*[@-~]|\][^\a\x1b]*(\a|\x1b\\)|[ -/]*[0-~])")
OTHER_PASSWORD = re.compile(
    r"""(://[^\s:/]*):(?!\d{1,5}[/?#,"'])\S*(?=@)"""
)  # of any URL; not a port
# Python's guess is among the teacher's packages, and differs from run to run.
GUESSED_MODULE = re.compile(r"(No module named '[^']*')\. Did you mean.*")
# A number, an id, or one of the judge's users
VARYING = re.compile(rf"(?<![\w-])(?:[\w-]*\d[\w-]*|(?i:{'|'.join(USERS)})\b)")


class Transcript:
    """Its size is bounded, because a script may print without end.

    The thread that reads the output calls add(). `short_names` has a text for each path of the
    judge's computer."""

    def __init__(self, demo: str, command: str, short_names: Mapping[str, str]) -> None:
        self.demo = demo
        self.command = command
        self.ending = ""
        self._short_names = sorted(short_names.items(), key=lambda each: -len(each[0]))
        self._count = 0
        self._first: list[str] = []
        self._last: deque[str] = deque(maxlen=KEPT_LINES)
        self._new: deque[str] = deque(maxlen=NEW_LINES)
        self._shapes: set[int] = set()

    def add(self, output: bytes) -> None:
        for line in output[:TAIL_BYTES].decode("utf-8", "replace").splitlines() or [""]:
            self._count += 1
            (self._first if self._count <= KEPT_LINES else self._last).append(line)
            shape = hash(shape_of(line))
            if shape not in self._shapes and line.strip() and not PIKA_PROGRESS.search(line):
                self._new.append(line)
                if len(self._shapes) < MAX_SHAPES:
                    self._shapes.add(shape)

    def list_lines(self) -> list[str]:
        omitted = self._count - len(self._first) - len(self._last)
        gap = [f"[… líneas omitidas: {omitted}]"] if omitted else []
        return [*map(self.clean, self._first), *gap, *map(self.clean, self._last.copy())]

    def list_new_lines(self) -> list[str]:
        """Return the last lines that said something new. A loop only repeats itself."""
        return [*map(self.clean, self._new.copy())]

    def clean(self, line: str) -> str:
        """A line is cut last, because half of a password or of a path would not be recognized."""
        line = PASSWORD.sub(r"\1\2", ESCAPE.sub("", line))
        line = GUESSED_MODULE.sub(r"\1", OTHER_PASSWORD.sub(r"\1", line))
        for path, name in self._short_names:
            line = line.replace(path, name).replace(repr(path)[1:-1], name)
        line = line.expandtabs().rstrip()
        return console.clean(line[:MAX_LINE]) + "…" * (len(line) > MAX_LINE)


def shape_of(line: str) -> str:
    """Return what stays the same when a script prints this line again."""
    return VARYING.sub("#", line[:MAX_LINE])
