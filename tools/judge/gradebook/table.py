"""The file that --csv writes, with one row for each program or each student of a folder."""

import csv
import io
import os
import re
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from terminal import console
from terminal.config import ConfigError
from terminal.usage import wrong_usage
from tools.judge.challenges.rules import RULES
from tools.judge.results import ALL_CHECKED_PASSED, VERDICTS, ChallengeResult
from tools.system import own_files

COLUMNS = "archivo", "reto", "veredicto", "regla", "frase", "etapa", "warnings"
RELEASED_COLUMNS = COLUMNS[:5], COLUMNS[:6], COLUMNS
NAMESAKES_WARNING = (  # A stored table may have this sentence in the row of a valid program.
    "en su carpeta, un nombre puede ocultar un módulo de Python ({}) y falsear el veredicto: si el"
    " programa no necesita ese nombre, cámbialo y califica otra vez"
)


class ResultsCsvWriter:
    """A context manager that writes a CSV file for a spreadsheet with a Spanish locale.

    Each row goes at once to NAME.parcial.csv, and the table is replaced only if the block ends
    without an error. Without a path, nothing is written. Raises ConfigError if a file cannot be
    written.
    """

    def __init__(
        self,
        path: Path | None,
        state: Path,
        columns: tuple[str, ...] = COLUMNS,
        is_unedited_row: Callable[[list[str]], bool] | None = None,
    ) -> None:
        """Check that the file may be written. Its contents are kept until the block ends.

        `state` is the folder in which the kit records what it has written. A table of other
        `columns` says with `is_unedited_row` how its rows are told from a teacher's."""
        if path and path.suffix.lower() != ".csv":
            wrong_usage(f"el archivo de --csv tiene que acabar en .csv, y es {path.name}")
        self._path = path
        self._partial = path and path.with_suffix(f".parcial{path.suffix}")
        self._state = state
        self._columns = columns
        self._is_unedited_row = is_unedited_row
        if path:
            with translate_os_errors(path):
                self._check_writable(path)

    def _check_writable(self, path: Path) -> None:
        if path.is_file() and not own_files.is_safe_to_overwrite(
            path, self._state, self._has_table_format
        ):
            wrong_usage(
                f"{path} ya existe y no es una tabla tal como la dejó grade, así que se queda"
                " como está: da otro nombre a --csv"
            )
        is_new = not os.path.lexists(path)
        open(path, "a").close()
        if is_new:
            path.unlink()
        elif path.stat().st_size:
            console.print_line(f"{path} es la tabla de una calificación anterior: se sustituye.")

    def _has_table_format(self, content: bytes) -> bool:
        """Return whether a file has the columns of a release, and only rows that grade writes."""
        try:
            text = io.StringIO(content.decode("utf-8-sig"), newline="")
            header, *rows = csv.reader(text, delimiter=";")
        except ValueError, csv.Error:
            return False
        if any(len(row) != len(header) for row in rows):
            return False
        if self._is_unedited_row:
            return tuple(header) == self._columns and all(map(self._is_unedited_row, rows))
        return tuple(header) in RELEASED_COLUMNS and all(
            _is_consistent_result_row(*row[1:]) for row in rows
        )

    def _back_up_unless_unchanged(self, path: Path) -> None:
        """Only a digest proves it unchanged, because the format hides a remark in a sentence."""
        if not own_files.is_safe_to_overwrite(path, self._state, has_kit_format=lambda _: False):
            backup = own_files.backup_path(path)
            shutil.copyfile(path, backup)  # The table itself keeps its permissions and its links.
            with suppress(OSError):  # Some drives refuse chmod.
                shutil.copymode(path, backup)
            console.print_line(f"La tabla anterior se conserva en {backup}.")

    def __enter__(self) -> ResultsCsvWriter:
        with translate_os_errors(self._partial):
            if self._partial:
                own_files.move_to_backup_if_changed(self._partial, self._state, lambda _: False)
            self._stream = open(
                self._partial or os.devnull, "w", encoding="utf-8-sig", errors="replace", newline=""
            )
        if self._path and self._partial and self._path.is_file():
            with suppress(OSError):  # Some drives refuse chmod.
                shutil.copymode(self._path, self._partial)
        self._writer = csv.writer(self._stream, delimiter=";")
        self.write_row(self._columns)
        return self

    def __exit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        with translate_os_errors(self._partial):
            self._stream.close()
        if not (self._path and self._partial):
            return
        try:
            if not error_type:
                with translate_os_errors(self._path):
                    self._replace_table(self._path, self._partial)
        finally:
            if self._partial.exists():
                console.print_line(f"\nLas filas ya calificadas están en {self._partial}.")

    def _replace_table(self, path: Path, partial: Path) -> None:
        if path.is_file():  # The teacher may have written in it meanwhile.
            self._back_up_unless_unchanged(path)
        shutil.copyfile(partial, path)  # The table keeps its permissions and its links.
        own_files.record_digest(path, self._state)
        partial.unlink()

    def write_result(self, file: str, result: ChallengeResult, sentence: str) -> None:
        first_rule = next(iter(result.broken), "")
        stages = result.stages
        self.write_row(
            (
                file,
                result.challenge or "",
                VERDICTS[result.verdict][0],
                RULES.get(first_rule, ""),
                sentence,
                stages.passed if stages and not stages.undecided else "",
                " | ".join(result.warnings),
            )
        )

    def write_row(self, cells: tuple) -> None:
        with translate_os_errors(self._partial):
            self._writer.writerow(map(_escape_formula, cells))
            self._stream.flush()
        if self._partial:
            own_files.record_digest(self._partial, self._state)


@contextmanager
def translate_os_errors(path: Path | None) -> Iterator[None]:
    try:
        yield
    except PermissionError:  # Windows raises this while a spreadsheet has the file open
        raise ConfigError(
            f"No se puede escribir {path}: si está abierto en la hoja de"
            " cálculo, ciérralo; si no, elige otra carpeta."
        ) from None
    except OSError as error:
        raise ConfigError(f"No se puede escribir {path} ({console.reason(error)}).") from None


def _is_consistent_result_row(
    challenge: str, verdict: str, rule: str, sentence: str, stage: str = "", warnings: str = ""
) -> bool:
    """Return whether the cells agree with each other, as in a row that `grade` writes.

    They do not if a teacher has added a mark or corrected the verdict.
    """
    stages = re.match(r"pasa (\d) de (\d) etapas(; sin comprobar)?", sentence)
    if stages and not challenge:
        passed, total, is_unchecked = stages.groups()
        expected = [VERDICTS["valid" if passed == total else "invalid"][0]]
        if is_unchecked:
            expected = [VERDICTS["unknown"][0]]
        elif passed == "0":  # In a project of the course, it may be a shared module.
            expected.append(VERDICTS["ungraded"][0])
        return verdict in expected and not rule and stage in ("", passed)
    if sentence.startswith(ALL_CHECKED_PASSED) and not challenge:
        return verdict == VERDICTS["unknown"][0] and not rule and stage.isdecimal()
    has_remark = challenge and warnings and "el juez" not in warnings  # Its own warnings name it.
    if stage or has_remark or not re.fullmatch("[1-7]?", challenge):
        return False
    if verdict == VERDICTS["valid"][0]:
        names = re.search(r"\(((?:\w+(?:\.py|/)(?:, )?)+)\)", sentence)
        return not rule and sentence == (NAMESAKES_WARNING.format(names[1]) if names else "")
    if verdict == VERDICTS["invalid"][0]:
        return rule in RULES.values()
    labels = VERDICTS["unknown"][0], VERDICTS["ungraded"][0]
    return verdict in labels and rule in ("", *RULES.values())


def _escape_formula(cell: object) -> str:
    """Put an apostrophe before text that a spreadsheet would run as a formula.

    See https://owasp.org/www-community/attacks/CSV_Injection.
    """
    text = console.clean(cell)
    return f"'{text}" if text[:1] in tuple("=+-@") else text
