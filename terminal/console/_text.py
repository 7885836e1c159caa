"""Turn values into text for a terminal. Nothing here prints."""

import errno
import re
import time
from collections.abc import Collection
from pathlib import Path

from terminal import windows

_HIDDEN = re.compile(
    "[\0-\x1f\x7f-\x9f\ud800-\udfff\u2028\u2029"  # C0, C1, surrogates, line ends
    "\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]"  # marks that change the direction of text
)
_REASONS = {
    "EACCES": "sin permiso",
    "EPERM": "sin permiso",
    "ENOSPC": "no queda espacio",
    "EDQUOT": "no queda espacio",
    "EROFS": "es de solo lectura",
    "ENOENT": "no existe",
    "ENOTDIR": "hay un archivo donde iría una carpeta",
    "EISDIR": "es una carpeta",
    "EEXIST": "hay un archivo donde iría una carpeta",
    "ENAMETOOLONG": "el nombre es muy largo",
}
SHORT_ID = 8  # characters


def clean(text: object) -> str:
    """Replace each character that could move the cursor, or hide or reorder text."""
    text = str(text)
    return text if text.isprintable() else _HIDDEN.sub("\ufffd", text)


def reason(error: OSError) -> str:
    """Return, in Spanish, why a file or folder cannot be used."""
    if isinstance(error.filename, str) and windows.is_bad_name(Path(error.filename)):
        return "Windows no admite ese nombre"
    name = errno.errorcode.get(error.errno or 0, "")
    return _REASONS.get(name, error.strerror or "error de disco")


def clock() -> str:
    return time.strftime("%H:%M:%S")


def short(identifier: object) -> str:
    """Return the end of an id. Ids that are made at the same time differ only there."""
    return clean(identifier or "-")[-SHORT_ID:]


def bar(count: int, most: int, width: int = 24) -> str:
    """Return a bar for `count`, on a scale where `most` fills `width`. Only 0 gets an empty bar."""
    return "█" * max(1, round(width * count / most)) if count else ""


def bars(counts: dict[str, int]) -> list[str]:
    """Return a line with a bar for each name."""
    most = max(counts.values(), default=0)
    return table(
        [(f"  {name}", number, bar(number, most)) for name, number in counts.items()], right={1}
    )


def table(rows: list[tuple], right: Collection[int] = ()) -> list[str]:
    """Return the rows as lines with aligned columns.

    `right` has the indexes of right-aligned ones."""
    cells = [[clean(cell) for cell in row] for row in rows]
    widths = [max(map(len, column)) for column in zip(*cells)]
    return [
        "  ".join(
            cell.rjust(width) if index in right else cell.ljust(width)
            for index, (cell, width) in enumerate(zip(row, widths))
        ).rstrip()
        for row in cells
    ]


def format_number(number: float) -> str:
    """Return the number with a decimal comma, and with fewer decimals the larger it is."""
    if number >= 10:
        return f"{number:.0f}"
    return f"{round(number, 1 if number >= 1 else 2):g}".replace(".", ",")
