"""Abre una cuenta de lealtad con 100 puntos a cada usuario nuevo.

  python loyalty_consumer_simple.py             espera eventos
  python loyalty_consumer_simple.py --report    muestra lo procesado

Por cada evento verás una línea:
  10:31:02 lealtad activada para Juan · id … · intento 1
Las cuentas quedan en STATE_DIR/loyalty.db (SQLite).
"""

from terminal import cli, console
from common import PermanentError, exchange
from ecomarket import EXCHANGE, EXCHANGE_TYPE
from ecomarket.consumer import Consumer
from ecomarket.events import is_same_name

QUEUE = "loyalty_queue"
WELCOME_POINTS = 100
TABLES = """
CREATE TABLE IF NOT EXISTS accounts
    (user_id TEXT PRIMARY KEY, nombre TEXT NOT NULL, points INTEGER NOT NULL)
    WITHOUT ROWID;
"""


def open_account(event, db):
    """The work. It is committed with the note that the event is done, so an
    event that arrives twice adds its points once (and two different events of
    a user add twice). Points never go into another person's account."""
    account = db.execute("SELECT nombre FROM accounts WHERE user_id = ?",
                         [event.user_id]).fetchone()
    if account and not is_same_name(account[0], event.nombre):
        raise PermanentError(
            f"el user_id {event.user_id} ya tiene una cuenta con otro nombre."
            " ¿Es la misma persona? Entonces descártalo. Si es otra, por"
            " ejemplo porque el servicio numera otra vez desde 1, publícalo"
            " con un user_id propio, como un UUID")
    db.execute("INSERT INTO accounts VALUES (?, ?, ?) ON CONFLICT (user_id)"
               " DO UPDATE SET points = points + excluded.points",
               (event.user_id, event.nombre, WELCOME_POINTS))
    return f"lealtad activada para {event.nombre}"


def report(db):
    accounts, points = db.execute(
        "SELECT count(*), coalesce(sum(points), 0) FROM accounts").fetchone()
    return {"accounts": accounts, "points": points}


def draw(db):
    counts = report(db)
    return [f"cuentas: {counts['accounts']}, puntos: {counts['points']}"]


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
    with Consumer("loyalty", options, TABLES, declare=declare) as consumer:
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
                line = consumer.once(delivery, open_account)
            except PermanentError as error:  # no retry can help
                consumer.dead_letter(delivery, error)  # to dead_letter_queue
            except Exception as error:  # 5 s, then 30, then 120; then as above
                consumer.retry(delivery, error)  # copy to retry queue, then ack
            else:
                consumer.basic_ack(delivery, line)  # sent after the commit


if __name__ == "__main__":
    cli.run(main)
