"""Take the addresses out of the rows that a ledger of format 11 has for people (people.py)."""

import sqlite3
from contextlib import suppress

from terminal import console
from common.ledger.sqlite_errors import result_code
from ecomarket.database import StateError, StateFile
from ecomarket.state.people import key_of

# No id has a line break. A key of format 12 begins with two. One of format 11 begins with one, and
# has the address. So a range of the table's index holds all that is left to migrate.
_NOT_MIGRATED = "event_id >= char(10, 32) AND event_id < char(11)"
_VACUUM_IS_DUE = "\nvacuum"  # This row lies in that range, so a killed migration is taken up again.
_CHECKPOINT = "PRAGMA wal_checkpoint(TRUNCATE)"
_TABLES_WITHOUT_KEY = """SELECT name FROM sqlite_master AS t
    WHERE type = 'table' AND rootpage > 0 AND name NOT GLOB 'sqlite_*'
    AND NOT EXISTS (SELECT 1 FROM pragma_table_info(t.name) WHERE pk)
    AND NOT EXISTS (SELECT 1 FROM pragma_index_list(t.name))"""


def migrate(ledger: StateFile) -> None:
    """Replace the keys of format 11, and leave no trace of their addresses in the file."""
    if not ledger.execute(f"SELECT 1 FROM done WHERE {_NOT_MIGRATED} LIMIT 1").fetchall():
        return
    ledger.db.create_function("migrated_key", 1, _migrated_key)
    ledger.execute("BEGIN IMMEDIATE")
    ledger.execute("INSERT OR IGNORE INTO done VALUES (?, 0, 0)", _VACUUM_IS_DUE)
    ledger.execute(
        # Format 11 has noted only the people whose sign-up was incomplete.
        "UPDATE OR REPLACE done SET event_id = migrated_key(event_id), person = NULL"
        f" WHERE {_NOT_MIGRATED} AND event_id != ?",
        _VACUUM_IS_DUE,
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
        ledger.execute("DELETE FROM done WHERE event_id = ?", _VACUUM_IS_DUE)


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
    return key_of(user_id, email, scope)
