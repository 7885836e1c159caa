"""Cuenta los eventos por tipo, por día y por dominio de correo.

  python analytics_consumer.py             espera eventos
  python analytics_consumer.py --report    muestra las cuentas

Por cada evento verás una línea:
  10:31:02 contado: UsuarioCreado, eco.com · id … · intento 1
Las cuentas quedan en STATE_DIR/analytics.db (SQLite).
"""

from terminal import cli, console
from common import PermanentError, exchange
from ecomarket import EXCHANGE, EXCHANGE_TYPE
from ecomarket.consumer import Consumer
from ecomarket.formats.times import local_zone

QUEUE = "analytics_queue"
TABLES = """
CREATE TABLE IF NOT EXISTS counters
    (kind TEXT, name TEXT, count INTEGER NOT NULL, PRIMARY KEY (kind, name))
    WITHOUT ROWID;
"""
KINDS = {"by_type": "por tipo", "by_day": f"por día ({local_zone()})",
         "by_domain": "por dominio"}


def count(event, db):
    """The work. It is committed with the note that the event is done, so an
    event that arrives twice counts once."""
    domain = event.email.rpartition("@")[2].lower()
    db.executemany("INSERT INTO counters VALUES (?, ?, 1)"
                   " ON CONFLICT (kind, name) DO UPDATE SET count = count + 1",
                   zip(KINDS, (event.type, event.day, domain)))
    return f"contado: {event.type}, {domain}"


def report(db):
    counts = {kind: dict(db.execute(
        "SELECT name, count FROM counters WHERE kind = ?"
        " ORDER BY count DESC, name", [kind])) for kind in KINDS}
    return {"events": sum(counts["by_type"].values()), **counts}


def draw(db):
    counts = report(db)
    lines = [f"eventos contados: {counts['events']}"]
    for kind, title in KINDS.items():
        lines += ["", title, *console.bars(counts[kind])]
    return lines


def summary(db):
    counts = report(db)
    domains = [f"{name} {n}" for name, n in counts["by_domain"].items()]
    return f"resumen: eventos {counts['events']} · {', '.join(domains[:3])}"


def declare(channel, settings):
    """Runs on each new connection, and now and then. What is there already
    stays as it is. durable: it is still there when the broker restarts."""
    # The kit's exchange is a fanout: each bound queue gets every event.
    channel.exchange_declare(EXCHANGE, EXCHANGE_TYPE, durable=True)
    channel.queue_declare(
        QUEUE, durable=True, arguments=exchange.work_arguments(settings))
    # The retry queues of 5, 30 and 120 s, and dead_letter_queue.
    exchange.declare_retries(channel, settings, QUEUE)
    for key in settings.keys_of(QUEUE):  # A fanout exchange ignores the key.
        channel.queue_bind(QUEUE, EXCHANGE, routing_key=key)


def main(argv=None):
    options = cli.consumer_options(__doc__, argv)
    with Consumer("analytics", options, TABLES, summary,
                  declare) as consumer:
        if options.report:
            return console.print_report(consumer.ledger.db, report, draw)
        # The broker keeps each event until its ack. If this process dies first,
        # it delivers the event again; once() skips what was committed.
        # basic_ack, retry and dead_letter only note what to do. The loop does
        # it: first the commit, then the ack. To see the real lines:
        #   connect      open_connection() in common/connection.py
        #   backoff      backoff_s() in common/connection.py
        #   ack          _ack() in common/consuming/batch.py
        #   retry copy   publish() in common/consuming/copies.py
        for delivery in consumer.basic_consume(
                QUEUE, prefetch_count=options.prefetch):
            try:
                line = consumer.once(delivery, count)
            except PermanentError as error:  # no retry can help
                consumer.dead_letter(delivery, error)  # to dead_letter_queue
            except Exception as error:  # 5 s, then 30, then 120; then as above
                consumer.retry(delivery, error)  # copy to retry queue, then ack
            else:
                consumer.basic_ack(delivery, line)  # sent after the commit


if __name__ == "__main__":
    cli.run(main)
