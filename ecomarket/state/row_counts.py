"""Keep the number of rows of a table, so that count(*) need not read the table each time.

Temporary triggers count what this connection inserts and deletes, and a rollback undoes their
counting too. The triggers are not stored in the file, so they do not see what another program
writes. After another program's commit, or a change of the schema, the rows are counted again.

A row that REPLACE deletes is seen only with recursive triggers, which would change what the user's
own triggers do. So the tables of a file that has triggers are counted each time.
Source: https://www.sqlite.org/pragma.html#pragma_data_version
"""

import sqlite3

SETUP_SQL = """
PRAGMA temp_store = MEMORY;
CREATE TEMP TABLE kit_row_counts (name TEXT PRIMARY KEY, total INTEGER, version TEXT);
"""
_VERSION = """SELECT data_version || ' ' || schema_version
    FROM pragma_data_version, pragma_schema_version"""
# A view and a virtual table have no page of their own, and can have no such trigger.
_IS_PLAIN_TABLE = "SELECT 1 FROM main.sqlite_master WHERE name = ? AND rootpage > 0"


def disable_if_file_has_triggers(db: sqlite3.Connection) -> bool:
    """Stop keeping the counts if the file has triggers of its own, and return whether it has."""
    if not db.execute("SELECT 1 FROM main.sqlite_master WHERE type = 'trigger'").fetchall():
        return False
    db.execute("PRAGMA recursive_triggers = OFF")
    db.execute("DELETE FROM kit_row_counts")
    return True


def count_rows(db: sqlite3.Connection, table: str) -> int:
    """Count the rows. Call it in a transaction, on a connection that has run SETUP_SQL."""
    count_all = f'SELECT count(*) FROM "{table}"'
    if disable_if_file_has_triggers(db) or not db.execute(_IS_PLAIN_TABLE, [table]).fetchall():
        return db.execute(count_all).fetchone()[0]
    [(version,)] = db.execute(_VERSION).fetchall()
    query = "SELECT total FROM kit_row_counts WHERE name = ? AND version = ?"
    if row := db.execute(query, [table, version]).fetchone():
        return row[0]
    db.execute("PRAGMA recursive_triggers = ON")
    for statement, change in ("INSERT", "+ 1"), ("DELETE", "- 1"):
        trigger = f'"count {statement} {table}"'
        db.execute(f"DROP TRIGGER IF EXISTS temp.{trigger}")  # It follows a table that is renamed.
        db.execute(
            f'CREATE TEMP TRIGGER {trigger} AFTER {statement} ON main."{table}"'
            f" BEGIN UPDATE kit_row_counts SET total = total {change} WHERE name = '{table}'; END"
        )
    [total] = db.execute(count_all).fetchone()
    db.execute("REPLACE INTO kit_row_counts VALUES (?, ?, ?)", [table, total, version])
    return total
