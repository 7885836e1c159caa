"""Bill each order once: python consumer.py"""

import sqlite3
from decimal import Decimal
from typing import Any

from config import QUEUE, SETTINGS, log_to_terminal
from ledger import Ledger

from pedidos import Subscriber

TABLES = "CREATE TABLE IF NOT EXISTS bills (order_id TEXT, total TEXT NOT NULL);"


def bill(event: dict[str, Any], db: sqlite3.Connection) -> str:
    order_id = event.get("order_id", event["id"])
    total = Decimal(str(event["total"]))  # stored as text: a float would round it
    db.execute("INSERT INTO bills VALUES (?, ?)", (order_id, str(total)))
    return f"facturado: {total}"


if __name__ == "__main__":
    log_to_terminal()
    # Until Ctrl-C or SIGTERM. An exception of bill() is a retry, and the ack follows the commit.
    Subscriber("pedidos", SETTINGS, Ledger("pedidos.db", TABLES)).run(QUEUE, bill)
