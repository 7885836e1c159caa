"""Open an SQLite file in STATE_DIR, and explain each of its errors in one sentence.

Source: https://www.sqlite.org/pragma.html#pragma_synchronous
"""

import os
import sqlite3
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from terminal import console
from common.errors import PermanentError, Stopped
from common.ledger.sqlite import LOCK_POLL_S, SharedFile
from common.ledger.sqlite_errors import (
    is_lock_error,
    is_unfinished_write,
    reproduce_file_error,
    result_code,
)
from ecomarket.state import commit_marks, row_counts
from ecomarket.state.damage import READ_ERRORS, has_damaged_header_or_schema
from ecomarket.state.tables import describe_column_differences, expected_and_actual_columns
from ecomarket.state.wal import WalDatabaseFile
from terminal.config import KitError

NO_DATA_LOST = "Lo que ya estaba en el broker o en STATE_DIR no se pierde."
_LOCK_TIMEOUT_S = 2  # how long a request waits while another program writes
_CHECKPOINT_INTERVAL_S = 1
_ADVICE = {
    sqlite3.SQLITE_FULL: "el disco está lleno: libera espacio",
    sqlite3.SQLITE_CORRUPT: "está dañado: apártalo, sin borrarlo,",
    sqlite3.SQLITE_NOTADB: "no es una base de datos: apártalo, sin borrarlo,",
    sqlite3.SQLITE_READONLY: "es de solo lectura: da permiso de escritura",
    sqlite3.SQLITE_CANTOPEN: "no se puede abrir: revisa los permisos de la carpeta",
    sqlite3.SQLITE_IOERR: "SQLite no pudo leerlo o escribirlo (disk I/O error); si lo borraste con"
    " otro proceso en marcha, detén ese proceso; si no, revisa el disco o, si es de red, pon"
    " STATE_DIR en otro",
    sqlite3.SQLITE_PROTOCOL: "su disco, quizá de red, no sirve para SQLite; pon STATE_DIR en otro",
    sqlite3.SQLITE_BUSY: "otro programa lo tiene bloqueado: ciérralo",
}
_UNFINISHED_WRITE_ADVICE = "el trabajo de un evento dejó un RETURNING sin leer: usa fetchall()"
_HANDLER_COMMITS = "el trabajo de un evento no hace commit ni rollback: los hace el kit"


class StateError(KitError):
    """The state on disk cannot be used."""

    exit_code = 78


class _LockedError(StateError, sqlite3.OperationalError):
    """A file is locked, and it may be the kit's or the program's own. So it is both errors."""


class StateFile(SharedFile):
    """A SharedFile whose errors are explained in Spanish. Raises StateError or Stopped."""

    def open(self, tables: str) -> None:
        try:
            self.path.parent.mkdir(parents=True, exist_ok=True)
        except OSError as error:
            raise _unwritable_error(self.path, error) from None
        with state_errors(self.path):
            commit_marks.require_own_wal(self.path)
            super().open(tables)

    def write_mark(self) -> None:
        """Call it in each transaction that writes (state/commit_marks.py)."""
        self.execute(commit_marks.NEW_MARK)

    def outdate_backups(self) -> None:
        """Move the committed mark into the main file, so that the -wal fits no earlier copy of it.

        If another program is in the way, or the disk is full, a later checkpoint does that."""
        with suppress(sqlite3.Error):
            self.db.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()

    def add_missing_column(self, table: str, column: str, column_type: str) -> None:
        """Migrate a table of an earlier format. Its stored rows get NULL in the new column."""
        query = "SELECT 1 FROM pragma_table_info(?) WHERE name = ?"
        if not self.execute(query, table, column).fetchall():
            self.execute("BEGIN IMMEDIATE")
            if not self.execute(query, table, column).fetchall():  # Another process may be faster.
                self.execute(f"ALTER TABLE {table} ADD COLUMN {column} {column_type}")
            self.execute("COMMIT /* migration */")  # A handler's COMMIT must not reuse it.

    def explain(self, error: sqlite3.Error) -> BaseException:
        return problem(self.path, error)

    def handler_commit_error(self) -> PermanentError:
        return PermanentError(_HANDLER_COMMITS)

    def missing_file_error(self) -> StateError:
        return StateError(
            f"El archivo {self.path} se borró, se movió o se sustituyó con el script en marcha, y"
            " ya no se guarda nada: arranca el script de nuevo. Lo que está en el broker no se"
            " pierde."
        )

    def still_locked(self, error: sqlite3.Error, polls: int) -> None:
        if self.stop_wanted():
            raise Stopped("Terminado.")
        if polls == 20:
            console.print_line(
                f"{console.clock()} Otro proceso está usando {self.path.name}: se espera a que"
                " termine.",
                "warn",
            )
        if polls == 200:  # That is 20 s. On some network drives, every file is always locked.
            console.print_line(
                f"{console.clock()} {self.path.name} sigue bloqueado: si nadie más lo usa, su"
                " disco, quizá de red, no sirve para SQLite; pon STATE_DIR en otro.",
                "warn",
            )
        # When two processes create the file together, SQLite fails without waiting.
        time.sleep(LOCK_POLL_S / 10)


class _ServiceFile(StateFile):
    """A file that stays as it is, down to its journal mode, if its tables are another program's."""

    def open(self, tables: str) -> None:
        if os.path.isfile(self.path):
            self.db = sqlite3.connect(self.path, timeout=LOCK_POLL_S)
            with closing(self.db):
                self.execute("SELECT count(*) FROM sqlite_master")  # It waits for a lock.
            _require_matching_tables(self.path, tables)
        super().open(tables)


class Database:
    """The database of a service, which its threads use in turn. Without a folder, it is in memory.

    SQLite first writes each commit to the -wal file. Within a `with` block, a commit reaches the
    main file within a second. After the block, the main file alone holds everything.

    `tables` is SQL made of CREATE … IF NOT EXISTS statements. Raises StateError."""

    def __init__(self, folder: Path | None, name: str, tables: str) -> None:
        self._path = folder / name if folder else Path(":memory:")
        self._file = WalDatabaseFile(self._path) if folder else None
        self._lock = threading.RLock()
        self._closed = threading.Event()
        if self._file and self._file.has_mismatched_wal():
            untouched = f"si no has tocado el archivo, borra {name}-mark"
            raise StateError(f"{_explain_foreign_wal(self._path)}; {untouched}.")
        with state_errors(self._path):
            _ServiceFile(self._path, tables).db.close()
            self._db = sqlite3.connect(
                self._path, timeout=_LOCK_TIMEOUT_S, isolation_level=None, check_same_thread=False
            )
            self._db.executescript("PRAGMA synchronous = FULL; PRAGMA fullfsync = ON;")
            self._db.executescript(row_counts.SETUP_SQL + tables)
        if self._file:
            self._file.record_file_identity()

    def __enter__(self) -> Database:
        with suppress(StateError):  # The first transaction that meets the fault reports it.
            if self._file:
                _wait_for_write_lock(self._path)
            self._checkpoint()
        threading.Thread(target=self._checkpoint_until_closed, daemon=True).start()
        return self

    def __exit__(self, _kind: object, error: object, _traceback: object) -> None:
        name = self._path.name
        with self._lock, closing(self):
            try:
                if self._checkpoint(_LOCK_TIMEOUT_S):
                    return
                cause = f"Lo último sigue en {name}-wal, quizá porque otro programa usa {name}"
            except StateError as fault:
                if not isinstance(error, StateError):  # One sentence about the file is enough.
                    console.print_error(str(fault))
                if not (self._file and self._file.wal_has_commits()):
                    return
                cause = f"Lo último sigue en {name}-wal"
            console.print_error(f"{cause}: si haces una copia, copia los dos archivos.")

    def close(self) -> None:
        with self._lock:
            self._closed.set()
            if self._file:
                self._file.close(self._db)
            else:
                self._db.close()

    @contextmanager
    def transaction(self) -> Iterator[sqlite3.Connection]:
        """Commit what the block writes, or roll it back if the block raises.

        Raises StateError if the file has been deleted, moved or replaced."""
        with self._lock:
            with state_errors(self._path):
                self._require_usable_file()
                row_counts.disable_if_file_has_triggers(self._db)
                self._db.execute("BEGIN")
            changes_before = self._db.total_changes
            try:
                yield self._db
            except BaseException as error:  # The block is the program's own code.
                with state_errors(self._path):
                    fault = reproduce_file_error(self._db, error, writes=True)
                    self._db.rollback()
                    if fault:
                        raise
                # After its first write, a transaction has the lock of its own file.
                has_no_lock = self._db.total_changes == changes_before
                if has_no_lock and is_lock_error(error) and not isinstance(error, StateError):
                    locked = _LockedError(
                        f"No se puede usar {self._path}, u otro archivo de SQLite que abra el"
                        " script: otro programa lo tiene bloqueado (database is locked): ciérralo,"
                        f" o espera a que termine. {NO_DATA_LOST}"
                    )
                    vars(locked).update(vars(error))  # such as sqlite_errorcode
                    raise locked from error
                raise
            with state_errors(self._path), self._db:  # It commits, or rolls back if that fails.
                pass
            self._require_usable_file()

    def count(self, table: str) -> int:
        """Return the number of rows of a table. Call it in a transaction."""
        with self._lock, state_errors(self._path):
            return row_counts.count_rows(self._db, table)

    def _require_usable_file(self) -> None:
        """Raise StateError if the file is closed or gone.

        SQLite would go on writing to a deleted file."""
        if self._closed.is_set():
            raise StateError("El servicio está terminando: repite la petición cuando arranque.")
        if self._file and not self._file.is_same_file_on_disk():
            raise StateError(
                f"El archivo {self._path} se borró, se movió o se sustituyó con el servicio en"
                " marcha, y ya no se guarda nada: arranca el servicio de nuevo."
            )

    def _checkpoint_until_closed(self) -> None:
        while not self._closed.wait(_CHECKPOINT_INTERVAL_S):
            if self._file and self._file.wal_has_commits():
                with suppress(StateError):  # The commits are safe in the -wal file.
                    self._checkpoint()

    def _checkpoint(self, timeout_s: float = 0) -> bool:
        """Copy the commits from the -wal file into the main file, if it is still the opened one.

        Return False if another program is in the way, and raise StateError for any other failure.
        In both cases, the commits stay in the -wal file and are not lost."""
        with self._lock:
            if not self._file or self._closed.is_set() or not self._file.is_same_file_on_disk():
                return True
            try:
                self._db.execute(f"PRAGMA busy_timeout = {timeout_s * 1000:.0f}")
                try:
                    return self._file.checkpoint(self._db)
                finally:
                    self._db.execute(f"PRAGMA busy_timeout = {_LOCK_TIMEOUT_S * 1000}")
            except OSError as error:
                raise _unwritable_error(self._path.parent, error) from None
            except READ_ERRORS as error:
                fault = problem(self._path, error)
                if is_lock_error(error) or not isinstance(fault, StateError):
                    return False
                raise fault from None


def _wait_for_write_lock(path: Path) -> None:
    """Opening a file whose tables exist only reads it, and so passes another program's write."""
    file = StateFile(path)
    with closing(file.db):
        file.execute("BEGIN IMMEDIATE")


def _require_matching_tables(path: Path, tables: str) -> None:
    """Raise StateError if the file's tables do not match those that `tables` creates.

    Another program has made such a file, and the kit must not delete its rows.
    """
    expected, actual = expected_and_actual_columns(path, tables)
    clauses = describe_column_differences(expected, actual)
    if clauses or (actual and not expected.keys() & actual.keys()):
        detail = f" En ese archivo, {'; '.join(clauses)}." if clauses else ""
        raise StateError(
            f"Las tablas de {path} no son las de este script, y no se tocan: apártalo, sin"
            f" borrarlo, o usa otro STATE_DIR.{detail}"
        )


def open_database(
    path: Path, tables: str, stop_wanted: Callable[[], bool] = lambda: False
) -> sqlite3.Connection:
    """Open or create a file that several processes share.

    `tables` is SQL made of CREATE … IF NOT EXISTS statements."""
    return StateFile(path, tables, stop_wanted).db


def problem(path: Path, error: BaseException) -> BaseException:
    """Return the kit's error for a known SQLite error, and any other error unchanged.

    Pass only an error of the kit's own statements. For the program's code, see
    reproduce_file_error()."""
    if isinstance(error, commit_marks.ForeignWal):
        return StateError(f"{_explain_foreign_wal(path)}.")
    code = result_code(error)
    if code == sqlite3.SQLITE_AUTH:  # Ledger.once() forbids commit and rollback.
        return PermanentError(_HANDLER_COMMITS)
    if (
        code not in _ADVICE
        and isinstance(error, READ_ERRORS)
        and has_damaged_header_or_schema(path)
    ):
        code = sqlite3.SQLITE_CORRUPT
    advice = _UNFINISHED_WRITE_ADVICE if is_unfinished_write(error) else _ADVICE.get(code)
    return unusable_file_error(path, advice) if advice else error


def _explain_foreign_wal(path: Path) -> str:
    wal = commit_marks.name_wal(path)
    return (
        f"El archivo {path} se ha sustituido, y {wal} guarda cambios del anterior. Si"
        f" restauraste una copia, aparta {wal}, sin borrarlo, y arranca de nuevo"
    )


def unusable_file_error(path: Path, advice: str) -> StateError:
    return StateError(f"No se puede usar {path}: {advice} y arranca de nuevo. {NO_DATA_LOST}")


def _unwritable_error(path: Path, error: OSError) -> StateError:
    return StateError(
        f"No se puede escribir en {path} ({console.reason(error)}): revisa STATE_DIR, sus permisos"
        f" y el espacio libre. {NO_DATA_LOST}"
    )


@contextmanager
def state_errors(path: Path) -> Iterator[None]:
    """Replace an SQLite error of the block with the error that problem() returns for it."""
    try:
        yield
    except READ_ERRORS as error:
        raise problem(path, error) from None
