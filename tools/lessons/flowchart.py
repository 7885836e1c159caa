"""The flowchart that a step without tasks shows instead of the live diagram.

Each line of a lesson file is a row: a title, and the boxes that follow each other in time.

    Con retardo: El servidor se cae -> El evento espera -> * El reintento sale bien

A box that begins with * is a good outcome, and one that begins with ! is a bad one.
"""

import re
from typing import TypedDict

from tools.lessons.spelling import LessonSyntaxError

ARROW = re.compile("->|→")
OUTCOMES = {"*": "good", "!": "bad"}
MIN_BOXES = 2
MAX_BOXES = 4
MAX_ROWS = 3
MAX_TEXT_LENGTH = 60  # of a title or a box, in characters


class FlowchartBox(TypedDict):
    text: str
    outcome: str  # a value of OUTCOMES, "unknown" for the question mark, or ""


class FlowchartRow(TypedDict):
    title: str
    boxes: list[FlowchartBox]


def parse_row(text: str) -> FlowchartRow:
    """Parse a line of the key `esquema`. Raises LessonSyntaxError."""
    first, *others = ARROW.split(text)
    title, _, first = first.partition(":")
    boxes = [_parse_box(part.strip()) for part in (first, *others)]
    texts = [title.strip(), *(box["text"] for box in boxes)]
    if not (all(texts) and MIN_BOXES <= len(boxes) <= MAX_BOXES):
        raise LessonSyntaxError(
            f"una fila del esquema lleva un título, dos puntos, y de {MIN_BOXES} a {MAX_BOXES}"
            " cajas separadas por ->"
        )
    if max(map(len, texts)) > MAX_TEXT_LENGTH:
        raise LessonSyntaxError(
            f"un texto del esquema tiene {MAX_TEXT_LENGTH} caracteres como mucho"
        )
    return {"title": texts[0], "boxes": boxes}


def hide_answer(rows: list[FlowchartRow]) -> list[FlowchartRow]:
    """Return the rows with a question mark in place of all but their first box."""
    unknown: FlowchartBox = {"text": "?", "outcome": "unknown"}
    return [{"title": row["title"], "boxes": [row["boxes"][0], unknown]} for row in rows]


def _parse_box(text: str) -> FlowchartBox:
    outcome = OUTCOMES.get(text[:1], "")
    return {"text": text[1:].strip() if outcome else text, "outcome": outcome}
