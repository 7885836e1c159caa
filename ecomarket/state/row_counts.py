"""Keep the number of rows of a table, so that count(*) need not read the table each time.

Temporary triggers count what this connection inserts and deletes, and a rollback undoes their
counting too. The triggers are not stored in the file, so they do not see what another program
writes. After another program's commit, the rows are therefore counted again.

A row that REPLACE deletes is seen only with recursive triggers, which would change what the user's
own triggers do. So the tables of a file that has triggers are counted each time.
Source: https://www.sqlite.org/pragma.html#pragma_data_version
"""

import sqlite3

SETUP_SQL = """
PRAGMA temp_store = MEMORY;
CREATE TEMP TABLE row_counts (name TEXT PRIMARY KEY, total INTEGER, data_version INTEGER);
"""


def disable_if_file_has_triggers(db: sqlite3.Connection) -> bool:
    """Stop keeping the counts if the file has triggers of its own, and return whether it has."""
    if not db.execute("SELECT 1 FROM main.sqlite_master WHERE type = 'trigger'").fetchall():
        return False
    db.execute("PRAGMA recursive_triggers = OFF")
    db.execute("DELETE FROM temp.row_counts")
    return True


def count_rows(db: sqlite3.Connection, table: str) -> int:
    """Count the rows. Call it in a transaction, on a connection that has run SETUP_SQL."""
    count_all = f'SELECT count(*) FROM main."{table}"'
    if disable_if_file_has_triggers(db):
        return db.execute(count_all).fetchone()[0]
    [version] = db.execute("PRAGMA data_version").fetchone()
    query = "SELECT total FROM temp.row_counts WHERE name = ? AND data_version = ?"
    if row := db.execute(query, [table, version]).fetchone():
        return row[0]
    db.execute("PRAGMA recursive_triggers = ON")
    for statement, change in ("INSERT", "+ 1"), ("DELETE", "- 1"):
        db.execute(
            f'CREATE TEMP TRIGGER IF NOT EXISTS "count {statement} {table}"'
            f' AFTER {statement} ON main."{table}"'
            f" BEGIN UPDATE row_counts SET total = total {change} WHERE name = '{table}'; END"
        )
    [total] = db.execute(count_all).fetchone()
    db.execute("REPLACE INTO temp.row_counts VALUES (?, ?, ?)", [table, total, version])
    return total
