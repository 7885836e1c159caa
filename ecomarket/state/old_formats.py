"""Read the rows that earlier formats have left in a ledger, and migrate those of format 11."""

import sqlite3
from contextlib import suppress

from terminal import console
from common.ledger.sqlite_errors import result_code
from ecomarket.database import StateError, StateFile
from ecomarket.events import Event
from ecomarket.formats.fields import as_uuid
from ecomarket.state import checksums, ledger_rows
from ecomarket.state.ledger_rows import (
    DONE_FOR_ANY_SOURCE,
    DONE_IN_EVERY_SCOPE,
    IS_PERSON_OF_FORMAT_11,
    VACUUM_IS_DUE,
    event_key,
)

_CHECKPOINT = "PRAGMA wal_checkpoint(TRUNCATE)"
_TABLES_WITHOUT_KEY = """SELECT name FROM sqlite_master AS t
    WHERE type = 'table' AND rootpage > 0 AND name NOT GLOB 'sqlite_*'
    AND NOT EXISTS (SELECT 1 FROM pragma_table_info(t.name) WHERE pk)
    AND NOT EXISTS (SELECT 1 FROM pragma_index_list(t.name))"""


# ---------------------------------------------------------------- rows that stay as they are


def is_done_under_another_key(ledger: StateFile, event: Event, scope: str) -> bool:
    """Look for a row from before format 10 that covers the event, whoever it is about."""
    if scope and _fraction_of(ledger, event_key(event, scope="")) == DONE_IN_EVERY_SCOPE:
        return True
    uuid = as_uuid(event.id)  # Each row with a whole done_at has a UUID as its key.
    return uuid is not None and _fraction_of(ledger, uuid.bytes) == DONE_FOR_ANY_SOURCE


def _fraction_of(ledger: StateFile, key: bytes | bytearray | str) -> float | None:
    """Return the fraction of done_at, or None if no row without a checksum has this key."""
    select = "SELECT done_at FROM done WHERE event_id = ? AND person IS NULL"
    row = ledger.execute(select, key).fetchone()
    return row[0] % 1 if row else None


def is_row_of(event: Event, checksum: int | None) -> bool:
    """Format 10 has the person's checksum for any type of event, and earlier formats have none."""
    return checksum in (None, checksums.of_person(event))


def person_key_of_format_12(event: Event, scope: str) -> str:
    """In format 12, no id with an @ stands at the front of its key."""
    return ledger_rows.join_person_key("", event.user_id, event.email, scope)


# ---------------------------------------------------------------- the migration of format 11


def migrate(ledger: StateFile) -> None:
    """Replace the keys of format 11, and leave no trace of their addresses in the file."""
    if not ledger.execute(f"SELECT 1 FROM done WHERE {IS_PERSON_OF_FORMAT_11} LIMIT 1").fetchall():
        return
    ledger.db.create_function("migrated_key", 1, _migrated_key)
    ledger.execute("BEGIN IMMEDIATE")
    ledger.execute("INSERT OR IGNORE INTO done VALUES (?, 0, 0)", VACUUM_IS_DUE)
    ledger.execute(
        # Format 11 has noted only the people whose sign-up was incomplete.
        "UPDATE OR REPLACE done SET event_id = migrated_key(event_id), person = NULL"
        f" WHERE {IS_PERSON_OF_FORMAT_11} AND event_id != ?",
        VACUUM_IS_DUE,
    )
    _keep_rowids(ledger)
    ledger.execute("COMMIT /* migration */")  # A handler's COMMIT must not reuse it.
    try:
        _erase_old_keys(ledger)
    except (StateError, sqlite3.Error) as error:
        cause = error.__cause__ or error
        if result_code(cause) == sqlite3.SQLITE_CORRUPT:
            raise
        with suppress(sqlite3.Error):  # This frees the room that the attempt has taken.
            ledger.db.execute(_CHECKPOINT).fetchall()
        console.print_error(
            f"No se pudo compactar {ledger.path} ({console.clean(cause)}), y quizá conserve"
            " direcciones de correo que ya no usa. El consumidor sigue, y lo intenta otra vez en su"
            " próximo arranque: deja libre el triple de lo que ocupa el archivo, en su disco y en"
            " la carpeta temporal."
        )


def _erase_old_keys(ledger: StateFile) -> None:
    """Rewrite the file, because the old keys are still in the unused parts of its pages."""
    ledger.execute("VACUUM")
    [(is_blocked, *_)] = ledger.execute(_CHECKPOINT).fetchall()
    if not is_blocked:  # While another program reads the old pages, they cannot be overwritten.
        ledger.execute("DELETE FROM done WHERE event_id = ?", VACUUM_IS_DUE)


def _keep_rowids(ledger: StateFile) -> None:
    """Give an empty index to each table that has no key and no index.

    VACUUM renumbers the rows of such a table, and a handler may use those numbers. The index stays,
    because another process may be about to run its own VACUUM."""
    for [table] in ledger.execute(_TABLES_WITHOUT_KEY).fetchall():
        name = table.replace('"', '""')
        ledger.execute(f'CREATE INDEX "kit_rowids_of_{name}" ON "{name}" (0 + 0) WHERE 0')


def _migrated_key(key: str) -> str:
    _, user_id, rest = key.split("\n", 2)
    email, scope = rest.split("\t", 1)
    return ledger_rows.person_key(user_id, email, scope)
