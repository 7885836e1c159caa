"""A service on common/ alone, with the ledger of `take`: python service.py ACT

ACT is publish, send, consume, run or replay. It makes the calls that the kit's scripts do not, so
that their lines can be killed too.
"""

import json
import os
import signal
import sqlite3
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from pathlib import Path

import pika

from common import (
    ConfirmedChannel,
    DeadLetters,
    FatalError,
    NotConfirmed,
    OutboxSender,
    Settings,
    Subscriber,
    connect,
)
from tools.templates.service.ledger import Ledger

QUEUE, DEAD, KEY = "orders", "orders.dead", "order.placed"
TABLES = "CREATE TABLE IF NOT EXISTS bills (order_id TEXT);"


def declare(channel):
    channel.exchange_declare("shop", "topic", durable=True)
    channel.queue_declare(QUEUE, durable=True)
    channel.queue_bind(QUEUE, "shop", "order.*")


def settings_of(url):
    return Settings(
        (f"{url}?heartbeat=20",), (0.1,), exchange="shop", declare=declare, dead_letter_queue=DEAD
    )


def publish(settings, state):
    """Write the id of each message that is reported as confirmed to a file."""

    def report(*ids):
        with open(state / "confirmed.txt", "a", encoding="utf-8") as file:
            file.write("".join(f"{one}\n" for one in ids))

    def publish_one(name):
        with suppress(NotConfirmed):
            channel.publish(
                b"{}",
                f"{os.getpid()}-{name}",
                routing_key="nowhere" if name == "returned" else KEY,
                expiration="soon" if name == "refused" else None,
            )
            report(f"{os.getpid()}-{name}")

    batch = [f"{os.getpid()}-{number}" for number in range(5)]
    with ConfirmedChannel(settings, timeout_s=60) as channel, ThreadPoolExecutor(4) as pool:
        list(pool.map(publish_one, ["a", "refused", "b", "returned", "c"]))
        for one in batch:
            channel.basic_publish("shop", KEY, b"{}", pika.BasicProperties(message_id=one), True)
    report(*batch)


def consume(settings, state):
    """Leave the loop after each event, settle it twice, and end with a handler's FatalError."""

    def bill(event, db):
        db.execute("INSERT INTO bills VALUES (?)", [event["id"]])
        if event.get("commits") and not (state / "mended").exists():
            consumer.finish()  # A handler may not commit the batch.
        if event.get("fails") or delivery.routing_key != KEY:
            raise OSError("the bank does not answer")

    ledger = Ledger(state / "bills.db", TABLES)
    with Subscriber("billing", settings, ledger, idle_timeout=1) as consumer, suppress(FatalError):
        while delivery := next(consumer.basic_consume(QUEUE), None):
            try:
                consumer.once(delivery, bill, before=json.dumps)
            except OSError as error:
                consumer.retry(delivery, error)
            except Exception:
                pass
            consumer.basic_ack(delivery)


def send(settings, state):
    """Send the rows of outbox.db until only those are left that cannot go: first on a thread, whose
    first deletion fails, and then with run(), until a SIGTERM."""

    def read(count):
        rows = db.execute("SELECT * FROM outbox ORDER BY rowid LIMIT ?", [count]).fetchall()
        if all(key != KEY or not body for _, body, key in rows):
            on_end()
        return rows

    def delete(ids):
        if failures:
            raise failures.pop()
        with db:
            db.executemany("DELETE FROM outbox WHERE id = ?", zip(ids))

    db = sqlite3.connect(state / "outbox.db", check_same_thread=False)
    failures, ended = [OSError("the database is away")], threading.Event()
    on_end = ended.set
    with OutboxSender(settings, read, delete) as sender:
        sender.wake()
        ended.wait()
    on_end = partial(signal.raise_signal, signal.SIGTERM)
    OutboxSender(settings, read, delete).run()


def run(settings, state):
    """Use run(), with a Subscriber for which the first attempt of event 2 fails after once()."""

    class FailsLate(Subscriber):
        def once(self, delivery, handler, before=None):
            super().once(delivery, handler, before)
            if (delivery.event["id"], delivery.attempt) == (2, 1):
                raise OSError("the mail server is down")

    def bill(event, db):
        db.execute("INSERT INTO bills VALUES (?)", [event["id"]])

    ledger = Ledger(state / "bills.db", TABLES)
    FailsLate("billing", settings, ledger, idle_timeout=1).run(QUEUE, bill)


def replay(settings, _):
    with connect(settings) as connection, DeadLetters(connection, settings) as dead_letters:
        for found in dead_letters:
            dead_letters.replay(found)


if __name__ == "__main__":
    act = {one.__name__: one for one in (publish, send, consume, run, replay)}[sys.argv[1]]
    act(settings_of(os.environ["RABBITMQ_URL"]), Path(os.environ["STATE_DIR"]))
