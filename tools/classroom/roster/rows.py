"""Read the file of a class list as rows, and name a row in a message."""

import csv
import io
import re
import unicodedata
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice
from pathlib import Path

from terminal import console
from terminal.config import KitError
from terminal.exit_codes import EXIT_BAD_DATA
from terminal.text_files import IN_NOTEPAD, UnreadableText, decode, read_bytes

IN_EXCEL = "en Excel, como «CSV UTF-8»"
HOW_TO_SAVE = f"{IN_EXCEL}; {IN_NOTEPAD}"
SAMPLE_LINES = 1000  # the header and the delimiter are looked for in the first lines only
END_SENTINEL = "\uffff"  # appended as a last row, to detect a quote that is never closed
MAX_SHOWN_LETTERS = 160  # of a line quoted in a message
OTHER_FORMATS = {  # the first two bytes of other kinds of files, in lower case
    b"pk": "un libro de Excel o de LibreOffice",
    b"\xd0\xcf": "un libro de Excel",
    b"%p": "un PDF",
    b"<h": "una página web",
    b"<t": "una página web",
    b"<!": "una página web",
}
LETTER = re.compile(r"[^\W\d_]|[\udc80-\udcff]")  # also one of an unknown code page
EMAIL_OR_ID = re.compile(r"\S*[\d@]\S*$")  # one word, such as an e-mail address or an ID number
PLAIN_LIST_ADVICE = "deja en el archivo solo los nombres, uno en cada línea"


class InvalidRoster(KitError):
    """The file cannot be read as a list of names."""

    exit_code = EXIT_BAD_DATA


@dataclass(frozen=True)
class CsvRow:
    number: int
    cells: tuple[str, ...]

    @property
    def filled(self) -> list[str]:
        return [cell for cell in self.cells if cell]

    @property
    def texts(self) -> list[str]:
        """The cells that are no number, e-mail address or code."""
        return [cell for cell in self.cells if LETTER.search(cell) and not EMAIL_OR_ID.match(cell)]


def read_roster_text(file: Path) -> str:
    try:
        raw = read_bytes(file)
        start = raw[:2].lower()
        if start in OTHER_FORMATS:
            raise InvalidRoster(
                f"{file} es {OTHER_FORMATS[start]}: ábrelo y guárdalo como CSV ({IN_EXCEL})."
            )
        text = decode(file, raw)
    except OSError as error:
        raise InvalidRoster(f"No se puede leer {file}: {console.reason(error)}.") from None
    except UnreadableText as error:
        raise InvalidRoster(error.sentence(HOW_TO_SAVE)) from None
    invisible = [ord(sign) for sign in set(text) if unicodedata.category(sign) == "Cf"]
    return text.translate(dict.fromkeys(invisible))


def guess_delimiter(text: str) -> str:
    """Return the delimiter that most lines have.

    A comma may be part of a name, «López García, Ana», and a bar part of a value, «3B|4C»."""
    filled = (line for line in io.StringIO(text) if line.strip(' "\t;,|\n'))
    lines = list(islice(filled, SAMPLE_LINES))
    first = next((line for line in lines if "," in line or "|" in line), "")
    signs = "\t;,|" if "|" not in first or re.match(r"[^|]*,\S", first) else "\t;|,"
    common = (sign for sign in signs if sum(sign in line for line in lines) * 2 >= len(lines))
    return next(common, "\t")


def parse_csv_rows(text: str, delimiter: str) -> Iterator[CsvRow]:
    """Yield the rows that are not empty."""
    stream = io.StringIO(f"{text}\n{END_SENTINEL}")
    rows = csv.reader(stream, delimiter=delimiter, skipinitialspace=True)
    number = 1  # the line on which the row begins
    try:
        for row in rows:
            if row == [END_SENTINEL]:
                return
            if row and row[-1].endswith(END_SENTINEL):
                raise csv.Error
            cells = tuple(" ".join(cell.split()) for cell in row)
            if any(cells) and not cells[0].startswith("sep="):  # Excel's delimiter hint
                yield CsvRow(number, cells)
            number = rows.line_num + 1
    except csv.Error:
        why = "no se entiende: mira si le sobra o le falta una comilla"
        raise InvalidRoster(f"La línea {number} de la lista {why}.") from None


def print_skipped_line(line: CsvRow, value: str, why: str) -> None:
    console.print_line(console.clean(build_line_error(line, value, f"{why}: no cuenta")))


def build_line_error(line: CsvRow, value: str, why: str) -> InvalidRoster:
    """Quote the value, or else the whole line."""
    value = (value or ";".join(line.filled)).encode(errors="replace").decode()
    shown = value if len(value) <= MAX_SHOWN_LETTERS else value[: MAX_SHOWN_LETTERS - 1] + "…"
    return InvalidRoster(f"La línea {line.number} de la lista, «{shown}», {why}.")
