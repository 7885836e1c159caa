"""Envía un correo de bienvenida a cada usuario nuevo.

  python email_consumer_simple.py             espera eventos
  python email_consumer_simple.py --report    muestra lo procesado

Por cada evento verás una línea:
  10:31:02 correo enviado a juan@eco.com · id … · intento 1
El correo queda en STATE_DIR/email.db (SQLite). Con SMTP_URL sale además por
ese servidor:
  python email_consumer_simple.py --smtp-url smtp://127.0.0.1:1025
"""

from functools import partial

from terminal import cli, console
from common import PermanentError, exchange
from ecomarket import EXCHANGE, EXCHANGE_TYPE, mail
from ecomarket.consumer import Consumer
from ecomarket.mailer import Mailer

QUEUE = "email_queue"
TABLES = """
CREATE TABLE IF NOT EXISTS outbox
    (event_id TEXT PRIMARY KEY, recipient TEXT NOT NULL, message BLOB NOT NULL);
"""


def compose(event):
    """Return the subject and the text of the e-mail that is sent and stored."""
    subject = f"Te damos la bienvenida, {event.nombre}"
    text = (f"Hola, {event.nombre}:\n\n"
            "Tu cuenta de Ecomarket está lista. ¡Te damos la bienvenida!")
    return subject, text


def record_email(sender, event, db):
    """The work. It is committed with the note that the event is done, so an
    event that arrives twice makes one e-mail."""
    message = mail.message_for(event, compose, sender)
    db.execute("INSERT OR REPLACE INTO outbox VALUES (?, ?, ?)",
               (event.key, event.email, message))
    return f"correo enviado a {event.email}"


def report(db):
    return {"emails": db.execute("SELECT count(*) FROM outbox").fetchone()[0]}


def draw(db):
    newest = db.execute("SELECT message FROM outbox"
                        " ORDER BY rowid DESC LIMIT 1")
    return [f"correos enviados: {report(db)['emails']}",
            *(line for [message] in newest for line in mail.as_text(message))]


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
    smtp_url = options.settings.smtp_url
    sender = options.settings.smtp_from or mail.sender(smtp_url)
    work = partial(record_email, sender)
    # An e-mail cannot be taken back, so the server gets it before its row is
    # committed. A crash between the two sends it again, same Message-ID.
    send = Mailer(smtp_url, sender, compose).send if smtp_url else None
    with Consumer("email", options, TABLES, declare=declare) as consumer:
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
                line = consumer.once(delivery, work, before=send)
            except PermanentError as error:  # no retry can help
                consumer.dead_letter(delivery, error)  # to dead_letter_queue
            except Exception as error:  # 5 s, then 30, then 120; then as above
                consumer.retry(delivery, error)  # copy to retry queue, then ack
            else:
                consumer.basic_ack(delivery, line)  # sent after the commit


if __name__ == "__main__":
    cli.run(main)
