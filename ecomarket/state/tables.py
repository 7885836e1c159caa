"""Compare the tables that a script asks for with those that its file already has.

CREATE TABLE IF NOT EXISTS leaves an existing table as it is, so a new column never reaches it.
"""

import os
import sqlite3
from contextlib import closing, suppress
from pathlib import Path

from terminal import console
from ecomarket.state.commit_marks import open_existing
from ecomarket.state.damage import READ_ERRORS

ColumnsByTable = dict[str, list[str]]  # by table


def expected_and_actual_columns(path: Path, tables: str) -> tuple[ColumnsByTable, ColumnsByTable]:
    """Return the columns that the SQL `tables` creates, and those of the file."""
    with closing(sqlite3.connect(":memory:")) as new, closing(open_existing(path)) as db:
        new.executescript(tables)
        return _columns_by_table(new), _columns_by_table(db)


def describe_column_differences(expected: ColumnsByTable, actual: ColumnsByTable) -> list[str]:
    """Return a clause for each table that has other columns than expected."""
    return [
        f"la tabla {table} tiene las columnas ({', '.join(actual[table])}), y TABLES pide"
        f" ({', '.join(columns)})"
        for table, columns in expected.items()
        if actual.get(table, columns) != columns
    ]


def warn_of_column_mismatch(path: Path, tables: str) -> None:
    """Warn if the file's tables have other columns than `tables` creates.

    It is not an error: the script may not use the new columns yet, or may add them itself."""
    if not os.path.isfile(path) or "attach " in tables.lower():  # A trial would write other files.
        return
    with suppress(*READ_ERRORS):  # Opening the file for the work reports it.
        if clauses := describe_column_differences(*expected_and_actual_columns(path, tables)):
            console.print_error(
                f"Aviso: en {path.name}, {'; '.join(clauses)}. CREATE TABLE IF NOT EXISTS no cambia"
                " una tabla que ya existe, así que los eventos pueden fallar. Dale otro nombre a la"
                " tabla en todo el script, o detén el consumidor y aparta, sin borrarlo, el archivo"
                f" {path}. Para conservar las filas, mira docs/estudiantes/cambiar-el-kit.md."
            )


def _columns_by_table(db: sqlite3.Connection) -> ColumnsByTable:
    names = db.execute("SELECT name FROM sqlite_master WHERE type = 'table'").fetchall()
    return {
        name: [column for [column] in db.execute("SELECT name FROM pragma_table_info(?)", [name])]
        for [name] in names
    }
