"""Copy the text of each experiment into its page: python -m tools.lessons.page"""

from terminal.config import ROOT
from tools.lessons import parser

PAGES = sorted(ROOT.glob("docs/estudiantes/laboratorio/*.md"))
# The markup that precedes each paragraph on the page, by its key in the lesson file
MARKERS = {
    "predice": "**Predice.** ",
    "por qué": "**Por qué.** ",
    "pregunta": "**Pregunta.** ",
    "respuesta": "</summary>\n\n",
}


def insert_lesson_texts(page: str) -> str:
    """Return the page with the text of the lesson that has the page's title."""
    lessons = {f"# {lesson.title}": lesson.texts for lesson in map(parser.read, parser.files())}
    texts = lessons[page.partition("\n")[0]]
    for key, marker in MARKERS.items():
        before, separator, rest = page.partition(marker)
        if separator and key in texts:
            page = before + marker + texts[key] + rest[rest.index("\n\n") :]
    return page


if __name__ == "__main__":
    for file in PAGES:
        file.write_bytes(insert_lesson_texts(file.read_text(encoding="utf-8")).encode())
