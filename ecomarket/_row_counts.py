"""Keep the number of rows of a table, so that count(*) need not read the table each time.

Temporary triggers count what this connection inserts and deletes, and a rollback undoes their
counting too. The triggers are not stored in the file, so they do not see what another program
writes. After another program's commit, the rows are therefore counted again.
Source: https://www.sqlite.org/pragma.html#pragma_data_version
"""

import sqlite3

SET_UP = """
PRAGMA temp_store = MEMORY;
PRAGMA recursive_triggers = ON;  -- so that a row which REPLACE deletes is counted
CREATE TEMP TABLE row_counts (name TEXT PRIMARY KEY, total INTEGER, data_version INTEGER);
"""


def count(db: sqlite3.Connection, table: str) -> int:
    """Return the number of rows. Call it in a transaction, on a connection that has run SET_UP."""
    [version] = db.execute("PRAGMA data_version").fetchone()
    query = "SELECT total FROM temp.row_counts WHERE name = ? AND data_version = ?"
    if row := db.execute(query, [table, version]).fetchone():
        return row[0]
    for statement, change in ("INSERT", "+ 1"), ("DELETE", "- 1"):
        db.execute(
            f'CREATE TEMP TRIGGER IF NOT EXISTS "count {statement} {table}"'
            f' AFTER {statement} ON main."{table}"'
            f" BEGIN UPDATE row_counts SET total = total {change} WHERE name = '{table}'; END"
        )
    [total] = db.execute(f'SELECT count(*) FROM main."{table}"').fetchone()
    db.execute("REPLACE INTO temp.row_counts VALUES (?, ?, ?)", [table, total, version])
    return total
