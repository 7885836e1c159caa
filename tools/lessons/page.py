"""Copy the text of each experiment into docs/laboratorio.md: python -m tools.lessons.page"""

import re

from terminal.config import ROOT
from tools.lessons import parser

PAGE = ROOT / "docs" / "laboratorio.md"
# The markup that precedes each paragraph on the page, by its key in the lesson file
MARKERS = {
    "predice": "**Predice.** ",
    "por qué": "**Por qué.** ",
    "pregunta": "**Pregunta.** ",
    "respuesta": "</summary>\n\n",
}


def update(page: str) -> str:
    """Return the page with the text of each lesson in the section that has the lesson's title."""
    texts = {f"## {lesson.title}": lesson.texts for lesson in map(parser.read, parser.files())}
    sections = re.split(r"^(?=## )", page, flags=re.MULTILINE)
    return "".join(
        _update_section(part, texts.get(part.partition("\n")[0], {})) for part in sections
    )


def _update_section(section: str, texts: dict[str, str]) -> str:
    for key, marker in MARKERS.items():
        before, found, rest = section.partition(marker)
        if found and key in texts:
            section = before + marker + texts[key] + rest[rest.index("\n\n") :]
    return section


if __name__ == "__main__":
    PAGE.write_bytes(update(PAGE.read_text(encoding="utf-8")).encode())
