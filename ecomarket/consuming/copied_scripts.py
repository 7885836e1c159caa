"""Refuse a copy of a consumer that has kept either the original's name or its queue.

With the queue, the copy would take the original's events, and the original would get the copy's
replays. With the name, both would write to one ledger and its tables. An ephemeral queue changes
neither. A copy that keeps both is another process of the same consumer.

A ledger's table kit_scripts has a row for each script that uses it, with the scope in which that
script's events are recorded. A script keeps its row when it renames its file or its queue. Row 1
claims the name and its queue. It goes to the script that CONSUMERS lists for a new ledger, or else
to the first script that runs with a durable queue. The claim ends when its file is gone or no
longer has the name, and the next script of that name takes the row over.
"""

import sys
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path
from typing import NamedTuple

from terminal import console
from common.errors import ConfigError
from ecomarket import CONSUMERS
from ecomarket.consuming.script_names import may_have_name
from ecomarket.formats.ids import new_id
from ecomarket.scripts import CONSUMER_SCRIPTS
from ecomarket.state.commit_marks import open_existing
from ecomarket.state.damage import READ_ERRORS
from ecomarket.state.ledger import Ledger
from terminal.config import ROOT, TOPOLOGY_FILE

TABLE = "CREATE TABLE IF NOT EXISTS kit_scripts (file TEXT, queue TEXT UNIQUE, scope TEXT);"
_CLAIMANT = "SELECT file, queue FROM kit_scripts WHERE rowid = 1"
_OF_SCRIPT = "FROM kit_scripts WHERE file = ? OR queue = ? ORDER BY rowid LIMIT 1"
_NEW_ROWID = "(SELECT coalesce(max(rowid), 1) + 1 FROM kit_scripts)"  # It is never 1.
# Format 10 stored no scopes. Its first script has the scope "", and any other has its queue's name.
_MIGRATE = """UPDATE kit_scripts SET scope = CASE rowid
    WHEN (SELECT min(rowid) FROM kit_scripts) THEN '' ELSE queue END WHERE scope IS NULL"""


class _Script(NamedTuple):
    name: str
    file: str  # It is relative to the kit's folder if it is inside, because that folder may move.
    queue: str

    def line_with(self, text: str) -> int:
        """Return the number of the file's first line that has this text in quotes, or 0."""
        with suppress(OSError):
            source = (ROOT / self.file).read_text("utf-8", "replace").replace("'", '"')
            for number, line in enumerate(source.splitlines(), 1):
                if f'"{text}"' in line:
                    return number
        return 0

    def is_beside(self, other: _Script) -> bool:
        """Return whether the other script has another file, which still has that script's name."""
        return self.file != other.file and may_have_name(ROOT / other.file, other.name)

    def place_of(self, text: str) -> str:
        line = self.line_with(text)
        return f"la línea {line} de {Path(self.file).name}" if line else Path(self.file).name


def admit(ledger: Ledger, name: str, queue: str, is_ephemeral: bool) -> str:
    """Check the running script, and return the scope in which the ledger records its events.

    A run with an ephemeral queue claims neither the name nor the queue. Raises ConfigError."""
    file = Path(sys.argv[0]).resolve()
    file = file.relative_to(ROOT) if file.is_relative_to(ROOT) else file
    this = _Script(name, console.clean(file.as_posix()), queue)
    if owner := next(_other_owners_of_queue(this, ledger.path.parent), None):
        raise ConfigError(
            f"{queue} es la cola de {owner.name}, en {Path(owner.file).name}, y los eventos de"
            f" {name} se mezclarían con los suyos: cambia QUEUE, en {this.place_of(queue)}, para"
            " darle su propia cola."
        )
    ledger.add_missing_column("kit_scripts", "scope", "TEXT")
    ledger.execute("SAVEPOINT kit_admission")
    ledger.execute(_MIGRATE)  # It takes the lock, so scripts that start together take turns.
    if name in CONSUMERS and not read_script_queues(ledger):
        _claim_name(ledger, _listed(name))
    original = _original_of(this, ledger)
    if this.is_beside(original) and queue != original.queue:
        raise ConfigError(
            f"{file.name} se llama {name}, como {Path(original.file).name}, y los dos escribirían"
            f' en el mismo registro: cambia Consumer("{name}", …), en {this.place_of(name)}, para'
            " darle su propio nombre."
        )
    if is_ephemeral:
        _note_ephemeral(ledger, this)
    else:
        _claim_name(ledger, this)
    [scope] = ledger.execute(f"SELECT scope {_OF_SCRIPT}", this.file, queue).fetchone()
    ledger.execute("RELEASE kit_admission")
    return scope


def _original_of(this: _Script, ledger: Ledger) -> _Script:
    """Return the script whose claim to the name still holds, or else the one of CONSUMERS."""
    claimant = _claimant(ledger, this.name)
    if claimant and (claimant.file == this.file or this.is_beside(claimant)):
        return claimant
    return _listed(this.name) if this.name in CONSUMERS else this


def _claimant(ledger: Ledger, name: str) -> _Script | None:
    row = ledger.execute(_CLAIMANT).fetchone()
    return _Script(name, *row) if row else None


def _note_ephemeral(ledger: Ledger, this: _Script) -> None:
    """Give the script a row, or note its new file or queue in the row that it has."""
    rowid, known = _find_row(ledger, this)
    if not known:
        _add_row(ledger, this)
    elif known != this and not this.is_beside(known):
        _rename(ledger, rowid, this)


def _claim_name(ledger: Ledger, this: _Script) -> None:
    """Give the script row 1, unless it is another process of the script that has it."""
    claimant = _claimant(ledger, this.name)
    if claimant and this.is_beside(claimant):
        return
    rowid, known = _find_row(ledger, this)
    if not known:  # After a claim has ended, this script goes on with its tables and its events.
        rowid = 1 if claimant else _add_row(ledger, this)
    if known != this:
        _rename(ledger, rowid, this)
    if rowid != 1:
        ledger.execute(f"UPDATE kit_scripts SET rowid = {_NEW_ROWID} WHERE rowid = 1")
        ledger.execute("UPDATE kit_scripts SET rowid = 1 WHERE rowid = ?", rowid)


def _find_row(ledger: Ledger, this: _Script) -> tuple[int, _Script | None]:
    """Return the first row that has the script's file or its queue, or (0, None)."""
    row = ledger.execute(f"SELECT rowid, file, queue {_OF_SCRIPT}", *this[1:]).fetchone()
    return (row[0], _Script(this.name, *row[1:])) if row else (0, None)


def _add_row(ledger: Ledger, this: _Script) -> int:
    """Give the script a row with a scope that no other has, and return its rowid."""
    taken = {scope for [scope] in ledger.execute("SELECT scope FROM kit_scripts")}
    scope = next(one for one in ("", this.queue, new_id()) if one not in taken)
    insert = f"INSERT INTO kit_scripts (rowid, file, queue, scope) VALUES ({_NEW_ROWID}, ?, ?, ?)"
    return ledger.execute(insert, *this[1:], scope).lastrowid or 0


def _rename(ledger: Ledger, rowid: int, this: _Script) -> None:
    """Note the script's file and queue. This deletes any other row that has that queue."""
    update = "UPDATE OR REPLACE kit_scripts SET file = ?, queue = ? WHERE rowid = ?"
    ledger.execute(update, *this[1:], rowid)


def _listed(name: str) -> _Script:
    return _Script(name, f"{CONSUMER_SCRIPTS[name]}.py", CONSUMERS[name])


def _other_owners_of_queue(this: _Script, state_dir: Path) -> Iterator[_Script]:
    """Yield the other consumers that use this script's queue, by CONSUMERS or by their ledgers."""
    if CONSUMERS.get(this.name) == this.queue:
        return
    for other in map(_listed, CONSUMERS):
        if other.queue == this.queue and other.file != this.file and (ROOT / other.file).exists():
            yield other
    for other in _claimants_in(state_dir):
        is_rival = other.queue == this.queue and other.name != this.name
        # Its script may have been edited since it last ran.
        if is_rival and this.is_beside(other) and other.line_with(other.queue):
            yield other


def _claimants_in(state_dir: Path) -> Iterator[_Script]:
    for file in sorted(state_dir.glob("*.db")):
        if file.stem != "users":  # The service must be the first to open its file (wal.py).
            with (
                suppress(*READ_ERRORS),  # It is no ledger, or a damaged one.
                closing(open_existing(file)) as db,
            ):
                yield from [_Script(file.stem, *row) for row in db.execute(_CLAIMANT)]


def read_script_queues(ledger: Ledger) -> list[str]:
    """Return the queues of all scripts that use this ledger."""
    return [queue for [queue] in ledger.execute("SELECT queue FROM kit_scripts")]


def warn_of_queue_mismatch(consumer: str, queue: str) -> None:
    """Warn if CONSUMERS gives this consumer a different queue."""
    listed = CONSUMERS.get(consumer, queue)
    if listed != queue:
        console.print_error(
            f"Aviso: este script usa {queue}, pero en CONSUMERS la cola de {consumer} es {listed},"
            " y las claves y los retardos de esa línea son solo para ella. Escribe el mismo nombre"
            f" en QUEUE y en {TOPOLOGY_FILE}."
        )
