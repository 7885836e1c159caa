"""The file that --csv writes, with one row for each program of a folder."""

import csv
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from terminal import cli, console
from terminal.config import ConfigError
from tools.judge.results import VERDICTS, ChallengeResult
from tools.judge.rules import RULES

COLUMNS = "archivo", "reto", "veredicto", "regla", "frase", "etapa", "warnings"


class Table:
    """A context manager that writes a CSV file for a spreadsheet with a Spanish locale.

    Each row is flushed at once. Without a path, nothing is written. Raises ConfigError if the
    file cannot be written.
    """

    def __init__(self, path: Path | None) -> None:
        """Check that the file can be written. Its contents are kept until the block is entered."""
        if path and path.suffix.lower() != ".csv":
            cli.wrong_usage(f"el archivo de --csv tiene que acabar en .csv, y es {path.name}")
        self._path = path or Path(os.devnull)
        with self._explain_errors():
            open(self._path, "a").close()

    def __enter__(self) -> "Table":
        with self._explain_errors():
            self._stream = open(self._path, "w", encoding="utf-8-sig", errors="replace", newline="")
        self._writer = csv.writer(self._stream, delimiter=";")
        self._write(COLUMNS)
        return self

    def __exit__(self, *_: object) -> None:
        self._stream.close()

    def add(self, file: str, result: ChallengeResult, sentence: str) -> None:
        first_rule, stages = next(iter(result.broken), ""), result.stages
        self._write(
            (
                file,
                result.challenge or "",
                VERDICTS[result.verdict][0],
                RULES.get(first_rule, ""),
                sentence,
                stages.passed if stages and not stages.undecided else "",
                " | ".join(stages.warnings) if stages else "",
            )
        )

    def _write(self, cells: tuple) -> None:
        with self._explain_errors():
            self._writer.writerow(map(_as_text, cells))
            self._stream.flush()

    @contextmanager
    def _explain_errors(self) -> Iterator[None]:
        try:
            yield
        except PermissionError:  # Windows raises this while a spreadsheet has the file open
            raise ConfigError(
                f"No se puede escribir {self._path}: si está abierto en la hoja de"
                " cálculo, ciérralo; si no, elige otra carpeta."
            ) from None
        except OSError as error:
            raise ConfigError(
                f"No se puede escribir {self._path} ({console.reason(error)})."
            ) from None


def _as_text(cell: object) -> str:
    """Put an apostrophe before text that a spreadsheet would run as a formula.

    See https://owasp.org/www-community/attacks/CSV_Injection.
    """
    text = console.clean(cell)
    return f"'{text}" if text[:1] in tuple("=+-@") else text
