"""The table of --csv: a row for each program of a folder."""

import csv
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from terminal import cli, console
from terminal.config import ConfigError
from tools.judge.rules import RULES, VERDICTS

COLUMNS = "archivo", "reto", "veredicto", "regla", "frase", "etapa"


class Table:
    """A CSV file that a spreadsheet in Spanish opens rightly; complete after each row. A `with`
    block. Without a path, no file. Raises ConfigError if it cannot be written."""

    def __init__(self, path: Path | None) -> None:
        """Try whether it can be written; what is there stays until the block begins."""
        if path and path.suffix.lower() != ".csv":
            cli.wrong_usage(f"el archivo de --csv tiene que acabar en .csv, y es {path.name}")
        self._path = path or Path(os.devnull)
        with self._explained():
            open(self._path, "a").close()

    def __enter__(self) -> "Table":
        with self._explained():
            self._stream = open(self._path, "w", encoding="utf-8-sig", errors="replace", newline="")
        self._writer = csv.writer(self._stream, delimiter=";")
        self._write(COLUMNS)
        return self

    def __exit__(self, *_: object) -> None:
        self._stream.close()

    def add(self, file: str, result: dict[str, Any], sentence: str) -> None:
        """result: as grade() returns it."""
        [rule, *_] = result["broken"] or [""]
        self._write(
            (
                file,
                result["challenge"] or "",
                VERDICTS[result["verdict"]][0],
                RULES.get(rule, ""),
                sentence,
                result.get("passed", ""),
            )
        )

    def _write(self, cells: tuple) -> None:
        with self._explained():
            self._writer.writerow(map(_as_text, cells))
            self._stream.flush()

    @contextmanager
    def _explained(self) -> Iterator[None]:
        try:
            yield
        except PermissionError:  # what Windows says of a file that a spreadsheet has open
            raise ConfigError(
                f"No se puede escribir {self._path}: si está abierto en la hoja de"
                " cálculo, ciérralo; si no, elige otra carpeta."
            ) from None
        except OSError as error:
            raise ConfigError(
                f"No se puede escribir {self._path} ({console.reason(error)})."
            ) from None


def _as_text(cell: object) -> str:
    """What a spreadsheet would take for a formula begins with an apostrophe
    (https://owasp.org/www-community/attacks/CSV_Injection)."""
    text = console.clean(cell)
    return f"'{text}" if text[:1] in tuple("=+-@") else text
