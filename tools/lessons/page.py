"""Write the words of each experiment into docs/laboratorio.md: python -m tools.lessons.page"""

import re

from terminal.config import ROOT
from tools.lessons import parser

PAGE = ROOT / "docs" / "laboratorio.md"
# What stands before each paragraph there
MARKS = {
    "predice": "**Predice.** ",
    "por qué": "**Por qué.** ",
    "pregunta": "**Pregunta.** ",
    "respuesta": "</summary>\n\n",
}


def with_words(page: str) -> str:
    """An experiment is the section that has a lesson's title."""
    words = {f"## {lesson.title}": lesson.words for lesson in map(parser.read, parser.files())}
    sections = re.split(r"^(?=## )", page, flags=re.MULTILINE)
    return "".join(_filled(part, words.get(part.partition("\n")[0], {})) for part in sections)


def _filled(section: str, words: dict[str, str]) -> str:
    for key, mark in MARKS.items():
        before, found, rest = section.partition(mark)
        if found and key in words:
            section = before + mark + words[key] + rest[rest.index("\n\n") :]
    return section


if __name__ == "__main__":
    PAGE.write_bytes(with_words(PAGE.read_text(encoding="utf-8")).encode())
