"""Refuse a copy of a consumer that has kept either the original's name or its queue.

With the queue, the copy would take the original's events. With the name it would share the ledger,
and each would skip the events that the other has done. A copy that keeps both is another process of
the same consumer.

The first row of a ledger's table kit_scripts is its original, which may rename its file or its
queue. Any other row is a copy, whose events are in a scope of their own. Only the script of row 1
claims the name and its queue. While the original has run only with an ephemeral queue, it has
row 0, and a copy may take row 1. Higher rows were stored before format 10.
"""

import sqlite3
import sys
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path
from typing import NamedTuple

from terminal import console
from common.errors import ConfigError
from ecomarket import CONSUMERS
from ecomarket.scripts import CONSUMER_SCRIPTS
from ecomarket.state.ledger import Ledger
from ecomarket.state.sqlite_uri import sqlite_uri
from terminal.config import ROOT, TOPOLOGY_FILE

TABLE = "CREATE TABLE IF NOT EXISTS kit_scripts (file TEXT, queue TEXT UNIQUE);"
_ROWS = "SELECT file, queue FROM kit_scripts ORDER BY rowid"
_CLAIMANT = "SELECT file, queue FROM kit_scripts WHERE rowid = 1"
_ADD_ROW = "INSERT OR IGNORE INTO kit_scripts (rowid, file, queue) SELECT ?, ?, ?"
_RENAME = "UPDATE kit_scripts SET file = ?, queue = ? WHERE queue = ?"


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
        """Return whether the other script has another file, which still exists."""
        return self.file != other.file and (ROOT / other.file).exists()

    def place_of(self, text: str) -> str:
        line = self.line_with(text)
        return f"la línea {line} de {Path(self.file).name}" if line else Path(self.file).name


def admit(ledger: Ledger, name: str, queue: str, is_ephemeral: bool) -> str:
    """Check the running script, and return the scope in which the ledger records its events.

    An ephemeral copy takes nobody's events, and a scope keeps its own apart. Raises ConfigError."""
    file = Path(sys.argv[0]).resolve()
    file = file.relative_to(ROOT) if file.is_relative_to(ROOT) else file
    this = _Script(name, console.clean(file.as_posix()), queue)
    owner = next(_other_owners_of_queue(this, ledger.path.parent), None)
    if owner and not is_ephemeral:
        raise ConfigError(
            f"{queue} es la cola de {owner.name}, y {name} le quitaría sus eventos: cambia QUEUE,"
            f" en {this.place_of(queue)}, para darle su propia cola."
        )
    if owner:  # It may have begun its ledger before the owner came.
        return "" if read_script_queues(ledger)[:1] == [queue] else queue
    first = _listed(name) if name in CONSUMERS else this
    row = 0 if is_ephemeral and name not in CONSUMERS else 1
    ledger.execute(f"{_ADD_ROW} WHERE NOT EXISTS (SELECT 1 FROM kit_scripts)", row, *first[1:])
    if not is_ephemeral:
        _claim_name(ledger, this)
    return _scope_of(ledger, this)


def _claim_name(ledger: Ledger, this: _Script) -> None:
    """Give the script row 1 if that is free. Raises ConfigError if another consumer has it."""
    original = _Script(this.name, *ledger.execute(_ROWS).fetchall()[0])
    if this.queue == original.queue or not this.is_beside(original):
        promote = "UPDATE OR IGNORE kit_scripts SET rowid = 1, file = ?, queue = ? WHERE rowid = 0"
        ledger.execute(promote, *this[1:])
    ledger.execute(_ADD_ROW, 1, *this[1:])
    claimant = _Script(this.name, *ledger.execute(_CLAIMANT).fetchone())
    if this.queue != claimant.queue and this.is_beside(claimant):
        raise ConfigError(
            f"{Path(this.file).name} se llama {this.name}, como {Path(claimant.file).name}, y cada"
            f' uno se saltaría los eventos del otro: cambia Consumer("{this.name}", …), en'
            f" {this.place_of(this.name)}, para darle su propio nombre."
        )


def _scope_of(ledger: Ledger, this: _Script) -> str:
    """Return the scope of a copy, or "" for the original, whose new file or queue is noted."""
    original, *copies = (_Script(this.name, *row) for row in ledger.execute(_ROWS).fetchall())
    stored = next((one for one in copies if one.file == this.file or one.queue == this.queue), None)
    if this.queue != original.queue and (stored or this.is_beside(original)):
        if stored and not this.is_beside(stored):  # The queue of its row stays: it is its scope.
            ledger.execute(_RENAME, this.file, stored.queue, stored.queue)
        return (stored or this).queue
    if this != original and not this.is_beside(original):
        ledger.execute(_RENAME, *this[1:], original.queue)
    return ""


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
        is_rival = other.queue == this.queue and other.name != this.name and other.file != this.file
        # Its script may have been edited since it last ran.
        if is_rival and other.line_with(other.name) and other.line_with(other.queue):
            yield other


def _claimants_in(state_dir: Path) -> Iterator[_Script]:
    for file in sorted(state_dir.glob("*.db")):
        if file.stem != "users":  # The service must be the first to open its file (wal.py).
            with (
                suppress(sqlite3.Error),  # It is no ledger.
                # With mode=ro, SQLite would leave a -shm file behind.
                closing(sqlite3.connect(sqlite_uri(file, "mode=rw"), uri=True)) as db,
            ):
                yield from [_Script(file.stem, *row) for row in db.execute(_CLAIMANT)]


def read_script_queues(ledger: Ledger) -> list[str]:
    """Return the queues of the original script and of its copies."""
    return [queue for _, queue in ledger.execute(_ROWS)]


def warn_of_queue_mismatch(consumer: str, queue: str) -> None:
    """Warn if CONSUMERS gives this consumer a different queue."""
    listed = CONSUMERS.get(consumer, queue)
    if listed != queue:
        console.print_error(
            f"Aviso: este script usa {queue}, pero en CONSUMERS la cola de {consumer} es {listed},"
            " y las claves y los retardos de esa línea son solo para ella. Escribe el mismo nombre"
            f" en QUEUE y en {TOPOLOGY_FILE}."
        )
