"""Refuse a copy of a consumer that has kept either the original's name or its queue.

With the queue, the copy would take the original's events. With the name it would share the ledger,
and each would skip the events that the other has done. A copy that keeps both is another process of
the same consumer.

The first row of a ledger's table kit_scripts is its original, which may rename its file or its
queue. Any other row is a copy whose events were stored before format 10, in a scope of their own.
A script with an ephemeral queue claims nothing, so it writes no row there.

The table kit_scopes has the scope that each script got at its first start. The script keeps it,
whoever claims its name or its queue later, or it would do its events again.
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
from ecomarket.consuming.scripts import CONSUMER_SCRIPTS
from ecomarket.state.ledger import Ledger
from ecomarket.state.sqlite_uri import sqlite_uri
from terminal.config import ROOT, TOPOLOGY_FILE

TABLE = """CREATE TABLE IF NOT EXISTS kit_scripts (file TEXT, queue TEXT UNIQUE);
CREATE TABLE IF NOT EXISTS kit_scopes (scope TEXT PRIMARY KEY, file TEXT, queue TEXT);"""
_ROWS = "SELECT file, queue FROM kit_scripts ORDER BY rowid"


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

    def place_of(self, text: str) -> str:
        line = self.line_with(text)
        return f"la línea {line} de {Path(self.file).name}" if line else Path(self.file).name


def admit(ledger: Ledger, name: str, queue: str, is_ephemeral: bool) -> str:
    """Check the running script, and return the scope in which the ledger records its events.

    An ephemeral copy takes nobody's events, and a scope keeps its own apart. Raises ConfigError."""
    file = Path(sys.argv[0]).resolve()
    file = file.relative_to(ROOT) if file.is_relative_to(ROOT) else file
    this = _Script(name, console.clean(file.as_posix()), queue)
    scope = _check_claims(ledger, this, is_ephemeral)
    is_in_batch = ledger.db.in_transaction  # of an earlier loop, which may hold half of an event
    ledger.begin()  # Another script may be starting too.
    scope = _keep_scope(ledger, this, scope)
    if not is_in_batch:
        ledger.commit()
    return scope


def _keep_scope(ledger: Ledger, this: _Script, wanted: str) -> str:
    """Return the scope that the script has had before, or else one that no other script has."""
    rows = ledger.execute("SELECT * FROM kit_scopes").fetchall()
    files = {scope: file for scope, file, _ in rows if (ROOT / file).exists()}
    own = [scope for scope, _, queue in rows if queue == this.queue]
    own += [scope for scope, file, _ in rows if file == this.file]
    scope = own[0] if own else wanted
    while not own and scope in files:  # A script whose file is gone may be this one, renamed.
        scope += "+"
    replace = "REPLACE INTO kit_scopes VALUES (?, ?, ?)"
    ledger.execute(replace, scope, files.get(scope, this.file), this.queue)
    return scope


def _check_claims(ledger: Ledger, this: _Script, is_ephemeral: bool) -> str:
    """Return the scope of a copy, or "" for the original. Raises ConfigError."""
    name, file, queue = this
    if owner := next(_other_owners_of_queue(this, ledger.path.parent), None):
        if is_ephemeral:
            return queue
        raise ConfigError(
            f"{queue} es la cola de {owner.name}, y {name} le quitaría sus eventos: cambia QUEUE,"
            f" en {this.place_of(queue)}, para darle su propia cola."
        )
    first = _listed(name) if name in CONSUMERS else this
    if not is_ephemeral:
        ledger.execute(
            "INSERT OR IGNORE INTO kit_scripts (rowid, file, queue) VALUES (1, ?, ?)", *first[1:]
        )
    stored = [_Script(name, *row) for row in ledger.execute(_ROWS).fetchall()]
    original, *copies = stored or [first]
    stored_copy = next((one for one in copies if one.file == this.file or one.queue == queue), None)
    is_copy = this.file != original.file and (ROOT / original.file).exists()
    if this == original or (is_copy and queue == original.queue):
        return ""
    if is_copy:
        if not is_ephemeral:
            raise ConfigError(
                f"{Path(file).name} se llama {name}, como {Path(original.file).name}, y cada uno"
                f' se saltaría los eventos del otro: cambia Consumer("{name}", …), en'
                f" {this.place_of(name)}, para darle su propio nombre."
            )
        return (stored_copy or this).queue
    if stored_copy and queue != original.queue:
        return stored_copy.queue
    if not is_ephemeral:
        ledger.execute("UPDATE kit_scripts SET file = ?, queue = ? WHERE rowid = 1", *this[1:])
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
    for other in _originals_in(state_dir):
        is_rival = other.queue == this.queue and other.name != this.name and other.file != this.file
        # Its script may have been edited since it last ran.
        if is_rival and other.line_with(other.name) and other.line_with(other.queue):
            yield other


def _originals_in(state_dir: Path) -> Iterator[_Script]:
    for file in sorted(state_dir.glob("*.db")):
        if file.stem != "users":  # The service must be the first to open its file (wal.py).
            with (
                suppress(sqlite3.Error),  # It is no ledger.
                # With mode=ro, SQLite would leave a -shm file behind.
                closing(sqlite3.connect(sqlite_uri(file, "mode=rw"), uri=True)) as db,
            ):
                yield from [_Script(file.stem, *row) for row in db.execute(f"{_ROWS} LIMIT 1")]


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
