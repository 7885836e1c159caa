"""Notice a copy of a consumer that has kept the name of the original, and so shares its ledger.

Without this, each of the two would skip the events that the other has done. The ledger lists the
scripts that use it. The first is the original, which may rename its queue or its file. A copy has
another file, another queue and other code, and its events are recorded apart. What the ledger
had recorded before it listed any script is done for all of them.
"""

import ast
import sys
from pathlib import Path
from typing import NamedTuple

from terminal import console
from ecomarket import CONSUMERS
from ecomarket._scripts import CONSUMER_SCRIPTS
from ecomarket.ledger import Ledger
from terminal.config import ROOT, TOPOLOGY_FILE

TABLE = "CREATE TABLE IF NOT EXISTS kit_scripts (file TEXT, queue TEXT UNIQUE);"
# The table at the top of ledger.py explains the fractions. Another process may have listed its
# script meanwhile, and what it has recorded since then is its own.
_SHARE_EARLIER_ROWS = """UPDATE done SET done_at = done_at - 0.25
    WHERE done_at - CAST(done_at AS INTEGER) = 0.5 AND NOT EXISTS (SELECT 1 FROM kit_scripts)"""


class _ConsumerScript(NamedTuple):
    file: str  # It is relative to the kit's folder if it is inside, because that folder may move.
    queue: str

    def read_normalized_code(self) -> list[str]:
        """Return the script's statements in a form that can be compared with another's.

        Comments, the docstring, declare() and the name of the queue are left out.
        """
        try:
            statements = ast.parse((ROOT / self.file).read_bytes()).body
        except (OSError, SyntaxError, ValueError):
            return [self.file]
        return [
            ast.dump(statement).replace(repr(self.queue), "")
            for statement in statements
            if not isinstance(statement, ast.Expr) and getattr(statement, "name", "") != "declare"
        ]


def assign_ledger_scope(ledger: Ledger, consumer: str, queue: str) -> str:
    """Return the scope under which the running script records its events.

    The original script has the scope "". A new or renamed script is recorded in the
    ledger, and a copy that has kept the original's consumer name gets a warning.
    """
    file = Path(sys.argv[0]).resolve()
    file = file.relative_to(ROOT) if file.is_relative_to(ROOT) else file
    this = _ConsumerScript(console.clean(file.as_posix()), queue)
    listed = this
    if consumer in CONSUMER_SCRIPTS:
        listed = _ConsumerScript(f"{CONSUMER_SCRIPTS[consumer]}.py", CONSUMERS[consumer])
    if not _read_recorded_scripts(ledger):
        ledger.execute(_SHARE_EARLIER_ROWS)
        ledger.execute(
            "INSERT OR IGNORE INTO kit_scripts (rowid, file, queue) VALUES (1, ?, ?)", *listed
        )
    original, *copies = _read_recorded_scripts(ledger)
    if this.queue == original.queue:
        return ""
    known = next((copy for copy in copies if copy.file == this.file or copy.queue == queue), None)
    if not known and (this.file == original.file or not (ROOT / original.file).exists()):
        ledger.execute("UPDATE kit_scripts SET file = ?, queue = ? WHERE rowid = 1", *this)
        return ""
    console.print_error(
        f"Aviso: {file.name} se llama {consumer}, como {Path(original.file).name}, y los dos"
        f' escriben en {ledger.path.name}. Si es otro consumidor, cambia Consumer("{consumer}", …)'
        " para darle su propio nombre."
    )
    if known:
        return known.queue
    if this.read_normalized_code() == original.read_normalized_code():
        return ""
    ledger.execute("INSERT OR IGNORE INTO kit_scripts VALUES (?, ?)", *this)
    return queue


def read_script_queues(ledger: Ledger) -> list[str]:
    """Return the queues of the original script and of its copies."""
    return [script.queue for script in _read_recorded_scripts(ledger)]


def _read_recorded_scripts(ledger: Ledger) -> list[_ConsumerScript]:
    rows = ledger.execute("SELECT file, queue FROM kit_scripts ORDER BY rowid")
    return [_ConsumerScript(*row) for row in rows]


def warn_if_queue_is_taken(consumer: str, queue: str) -> None:
    """Warn if CONSUMERS gives this queue to another consumer.

    That happens when a copied script has a new name but keeps the original's queue.
    """
    for other, its_queue in CONSUMERS.items():
        if its_queue == queue and other != consumer:
            console.print_error(
                f"Aviso: {queue} es la cola de {other}, que no recibirá los eventos que procese"
                f" {consumer}. Si es otro consumidor, dale su propia cola en QUEUE."
            )


def warn_of_queue_mismatch(consumer: str, queue: str) -> None:
    """Warn if CONSUMERS gives this consumer a different queue."""
    listed = CONSUMERS.get(consumer, queue)
    if listed != queue:
        console.print_error(
            f"Aviso: este script usa {queue}, pero en CONSUMERS la cola de {consumer} es {listed},"
            " y las claves y los retardos de esa línea son solo para ella. Escribe el mismo nombre"
            f" en QUEUE y en {TOPOLOGY_FILE}."
        )
