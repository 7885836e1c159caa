"""Lo que comparten los siete scripts: conectar, declarar, publicar, consumir
y reintentar."""

import json
import os
import re
import signal
import sys
import time
from contextlib import contextmanager

import pika
from pika.adapters.utils.connection_workflow import AMQPConnectorException
from pika.exceptions import AMQPError

URL = os.environ.get("RABBITMQ_URL", "amqp://guest:guest@127.0.0.1:5672/%2F")
EXCHANGE = "user_events"
DEAD_LETTER_QUEUE = "dead_letter_queue"
DELAYS_S = (5, 30, 120)
CONFIRM_TIMEOUT_S = 5
RECONNECT_PAUSE_S = 2
REFUSAL = r"(PRECONDITION_FAILED|ACCESS_REFUSED|NOT_ALLOWED) - .*\w"

# Ctrl-C ends a script at once. The broker delivers again what has no ack.
signal.signal(signal.SIGINT, signal.SIG_DFL)
sys.stdout.reconfigure(errors="replace", line_buffering=True)  # any name prints


class BrokerError(Exception):
    """A failure that may be gone on a new connection."""


class Returned(BrokerError):
    """The broker has no queue for the message."""


@contextmanager
def connect():
    """Open a connection for a `with`. A refusal ends the script."""
    try:
        parameters = pika.URLParameters(URL)
    except Exception:  # its text may quote the password
        sys.exit("RABBITMQ_URL no es válida: usa amqp://usuario:clave@equipo.")
    parameters.max_inbound_message_body_size = 2**29  # all that a broker takes
    try:
        with pika.Connection(parameters) as connection:
            yield connection
    except (AMQPError, AMQPConnectorException, OSError, ValueError) as error:
        reason = re.search(REFUSAL, str(error))
        if not reason or "connection limit" in reason[0]:
            raise BrokerError("No hay conexión con el broker") from error
        advice = ("libera ese nombre como explica README.md"
                  if "inequivalent" in reason[0] else "revisa RABBITMQ_URL")
        sys.exit(f"El broker se niega ({reason[0]}): {advice}.")


def declare_exchange(channel):
    # A fanout gives a copy of each event to every queue that is bound to it.
    channel.exchange_declare(EXCHANGE, exchange_type="fanout", durable=True)


def declare(channel, queue):
    """Declare all that a consumer needs. Doing it again changes nothing."""
    declare_exchange(channel)
    channel.queue_declare(DEAD_LETTER_QUEUE, durable=True)
    if queue == DEAD_LETTER_QUEUE:
        return
    channel.queue_declare(queue, durable=True, arguments={
        "x-dead-letter-exchange": "",  # pika rejects what it cannot decode
        "x-dead-letter-routing-key": DEAD_LETTER_QUEUE})
    channel.queue_bind(queue, EXCHANGE)
    for delay_s in DELAYS_S:  # nobody reads these: an event expires and returns
        channel.queue_declare(
            retry_queue(queue, delay_s), durable=True, arguments={
                "x-message-ttl": delay_s * 1000,
                "x-dead-letter-exchange": "",  # the fanout would reach everyone
                "x-dead-letter-routing-key": queue})


def retry_queue(queue, delay_s):
    return f"{queue}.retry.{delay_s}s"


def publish_confirmed(connection, body, properties, exchange=EXCHANGE, key=""):
    """Publish, and return only when the broker confirms that a queue has it."""
    answers = []  # pika fills it
    channel = connection.channel()  # a new one: its answers are about this body
    channel.confirm_delivery(lambda frame: answers.append(frame.method.NAME))
    channel.add_on_return_callback(lambda *_: answers.append("Basic.Return"))
    channel.basic_publish(exchange, key, body, properties, mandatory=True)
    deadline = time.monotonic() + CONFIRM_TIMEOUT_S
    while not answers and channel.is_open and time.monotonic() < deadline:
        time.sleep(0.01)
    if "Basic.Return" in answers:  # it comes first, and an ack follows it
        raise Returned("Ninguna cola recibió el mensaje")
    if answers != ["Basic.Ack"]:
        raise BrokerError("El broker no confirmó el mensaje")
    channel.close()


def consume(queue, on_event):
    """Call on_event() for each message, and connect again after a failure."""
    while True:
        try:
            with connect() as connection:
                consume_until_closed(connection, queue, on_event)
        except BrokerError as error:
            print(f"{error}: otro intento en {RECONNECT_PAUSE_S} s.")
        time.sleep(RECONNECT_PAUSE_S)


def consume_until_closed(connection, queue, on_event):
    arrived = []  # pika fills it; the work is done here, one by one
    channel = connection.channel()
    declare(channel, queue)
    channel.add_on_cancel_callback(lambda _: channel.close())  # queue deleted
    channel.basic_qos(prefetch_count=10)
    channel.basic_consume(queue, lambda *event: arrived.append(event))
    print(f"escucha {queue}. Ctrl-C para terminar.")
    while channel.is_open:
        if arrived:
            on_event(connection, *arrived.pop(0))
        else:
            time.sleep(0.01)
    raise BrokerError("El broker ya no entrega eventos")


def read_user(body):
    """Return the event's user, or fail if simulate_fail_publisher.py asks."""
    user = json.loads(body)["data"]
    if user.get("simulate_fail"):
        raise RuntimeError("fallo simulado")
    return user


def retry(connection, queue, properties, body, error):
    """Copy a failed event to its next retry queue or, at last, to the DLQ."""
    targets = [retry_queue(queue, delay_s) for delay_s in DELAYS_S]
    targets.append(DEAD_LETTER_QUEUE)
    failures = (properties.headers or {}).get("x-failures")
    if not isinstance(failures, int) or not 0 <= failures < len(targets):
        failures = 0  # the first one, or a header that somebody else wrote
    reason = repr(error)[:200]
    # New properties: the old ones may expire the copy, or route it elsewhere.
    copy = pika.BasicProperties(
        delivery_mode=2, message_id=properties.message_id,
        content_type=properties.content_type,
        headers={"x-failures": failures + 1, "x-source-queue": queue,
                 "x-error-message": reason})
    target = targets[failures]  # the exchange "" routes by the queue's name
    publish_confirmed(connection, body, copy, exchange="", key=target)
    print(f"falló el intento {failures + 1} y va a {target}: {reason}")
