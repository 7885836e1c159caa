"""Take the addresses out of the rows that a ledger of format 11 has for people (people.py)."""

from ecomarket.database import StateFile
from ecomarket.state.people import key_of

# No id has a line break. A key of format 12 begins with two. One of format 11 begins with one, and
# has the address. So a range of the table's index holds all that is left to migrate.
_NOT_MIGRATED = "event_id >= char(10, 32) AND event_id < char(11)"
_VACUUM_IS_DUE = "\nvacuum"  # This row lies in that range, so a killed migration is taken up again.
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
        "UPDATE OR REPLACE done SET event_id = migrated_key(event_id)"
        f" WHERE {_NOT_MIGRATED} AND event_id != ?",
        _VACUUM_IS_DUE,
    )
    _keep_rowids(ledger)
    ledger.execute("COMMIT /* migration */")  # A handler's COMMIT must not reuse it.
    ledger.execute("VACUUM")  # The old keys are still in the unused parts of the file's pages.
    [(is_blocked, *_)] = ledger.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()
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
