"""The lines of the kit's source code that a step shows.

A lesson file names them by their content, because line numbers change:

    events_publisher_levels.py: def level_1_simple > basic_publish ... delivery_mode

That is the first line with `basic_publish` after the one with `def level_1_simple`, up to the next
line with `delivery_mode`. The lines are read when the step begins, because students edit the files.
"""

import re
import textwrap
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TypedDict

from ecomarket import CONSUMERS
from ecomarket.scripts import SCRIPTS
from terminal.config import ROOT
from tools.lessons.moved_files import DROPPED_UNDERSCORE, MOVED, SPLIT
from tools.lessons.spelling import LessonSyntaxError, quote, unrecognized_text_error

OTHER_SOURCES = (
    "common/**/*.py",
    "ecomarket/**/*.py",
    "retos/reto[0-9]_*.py",
    "docs/broker_retries.py",
    "lecciones/subscriber.py",
    "lecciones/key_publisher.py",
)
MAX_LINES = 12
COMMENT = re.compile(r"(^\s*|\s\s)# .*")  # they are in English, and the page adds its own
# What happens to a message when a statement with this text runs. page/code.js has their captions.
MOMENTS_BY_CALL = {
    "basic_publish(": "publish",
    "queue_bind(": "bind",
    "basic_consume(": "deliver",
    ".once(": "work",
    "basic_ack(": "ack",
    ".retry(": "retry",
    ".dead_letter(": "dead",
    "basic_reject(": "reject",
    "publish_copy(": "replay",
}


class RenderedLine(TypedDict):
    text: str
    moment: str  # a value of MOMENTS_BY_CALL, or ""


class RenderedExcerpt(TypedDict):
    """An excerpt, as the page receives it."""

    file: str
    queue: str  # the queue that the file consumes from, or ""
    lines: list[RenderedLine]  # empty if they are no longer in the file


@dataclass(frozen=True)
class CodeExcerpt:
    file: str
    after: str
    first: str
    last: str

    def read(self) -> RenderedExcerpt:
        lines: list[RenderedLine] = []
        moment = ""
        open_brackets = 0
        for text in textwrap.dedent(
            "\n".join(self.find_lines(allowed_source_files()))
        ).splitlines():
            if open_brackets <= 0:  # otherwise the statement of the previous line continues
                moment = next((name for call, name in MOMENTS_BY_CALL.items() if call in text), "")
                open_brackets = 0
            open_brackets += text.count("(") - text.count(")")
            lines.append({"text": text, "moment": moment})
        queue = CONSUMERS.get(self.file.partition("_")[0], "")
        return {"file": self.file, "queue": queue, "lines": lines}

    def find_lines(self, files: Mapping[str, Path]) -> list[str]:
        """Return the lines without their comments, or [] if the file does not have them."""
        try:
            source = files[self.file].read_text(encoding="utf-8", errors="replace")
        except KeyError, OSError:
            return []
        lines = [code for line in source.splitlines() if (code := COMMENT.sub("", line).rstrip())]
        for text in self.after, self.first:
            lines = lines[_find_line_index(lines, text) :]
        end = _find_line_index(lines, self.last)
        return lines[: end + 1][:MAX_LINES] if end < len(lines) else []


def parse(text: str, files: Mapping[str, Path]) -> CodeExcerpt:
    """Parse a line of the key `código`, which must name one of these files.

    Raises LessonSyntaxError.
    """
    file, _, lines = (part.strip() for part in text.partition(":"))
    file = MOVED.get(file, file)
    if file not in files:
        raise LessonSyntaxError(f"{quote(file)} no es un archivo de código del kit")
    if file in SPLIT:
        lines = DROPPED_UNDERSCORE.sub("", lines)
    after, _, lines = lines.rpartition(" > ")
    first, _, last = lines.partition(" ... ")
    if not first:
        raise unrecognized_text_error(text)
    quoted = CodeExcerpt(file, after.strip(), first.strip(), last.strip())
    in_parts = (replace(quoted, file=part) for part in SPLIT.get(file, ()))
    return next((excerpt for excerpt in in_parts if excerpt.find_lines(files)), quoted)


def allowed_source_files() -> dict[str, Path]:
    """Return the files that a lesson may show. A link is left out, as it may lead anywhere."""
    root = ROOT.resolve()
    files = [file for pattern in (*SCRIPTS, *OTHER_SOURCES) for file in root.glob(pattern)]
    return {file.relative_to(root).as_posix(): file for file in files if file.resolve() == file}


def _find_line_index(lines: list[str], text: str) -> int:
    """Return the index of the first line with this text, or len(lines) if there is none."""
    return next((index for index, line in enumerate(lines) if text in line), len(lines))
