"""Bill each order once: python consumer.py"""

import signal
import sqlite3
from decimal import Decimal
from typing import Any

from config import QUEUE, SETTINGS, log_to_terminal
from ledger import Ledger

from pedidos.subscribing import Subscriber

TABLES = "CREATE TABLE IF NOT EXISTS bills (order_id TEXT, total TEXT NOT NULL);"


def bill(event: dict[str, Any], db: sqlite3.Connection) -> str:
    order_id = event.get("order_id", event["id"])
    total = Decimal(str(event["total"]))  # stored as text: a float would round it
    db.execute("INSERT INTO bills VALUES (?, ?)", (order_id, str(total)))
    return f"facturado: {total}"


if __name__ == "__main__":
    log_to_terminal()
    with Subscriber("pedidos", SETTINGS, Ledger("pedidos.db", TABLES)) as consumer:
        signal.signal(signal.SIGINT, consumer.stop)
        signal.signal(signal.SIGTERM, consumer.stop)
        for delivery in consumer.basic_consume(QUEUE):
            try:
                line = consumer.once(delivery, bill)
            except Exception as error:
                consumer.retry(delivery, error)  # a PermanentError gets no retry
            else:
                consumer.basic_ack(delivery, line)  # sent after the commit
