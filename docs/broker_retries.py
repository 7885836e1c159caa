"""Reintenta con lo que trae el broker: basic.reject y la misma cola.

  python docs/broker_retries.py
  python docs/broker_retries.py --policy http://127.0.0.1:15672

Sin --policy, cada reject devuelve el evento al momento. Con --policy (la
página de gestión), RabbitMQ 4.3 lo retiene antes de entregarlo otra vez.
Tras tres reintentos, el evento acaba en dead_letter_queue.
"""

import argparse
import sys
import time
from contextlib import contextmanager, nullcontext
from pathlib import Path
from queue import Empty, SimpleQueue

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from terminal import cli, config, console
from common import connect, exchange
from ecomarket import events
from terminal.management import ManagementClient, segment
from terminal.urls import BrokerUrl

QUEUE = "broker_retry_queue"
DEAD_LETTER_QUEUE = exchange.DEAD_LETTER_QUEUE
LIMIT = 3  # retries; the next reject makes it a dead letter
HANDOVER_S = 10  # the longest wait for the dead letter
ARGUMENTS = {"x-queue-type": "quorum", "x-delivery-limit": LIMIT,
             **exchange.dead_lettering(DEAD_LETTER_QUEUE)}
POLICY = {"pattern": f"^{QUEUE}$", "apply-to": "quorum_queues",
          "definition": {"delayed-retry-type": "failed",
                         "delayed-retry-min": 1_000,  # ms
                         "delayed-retry-max": 60_000}}


@contextmanager
def policy(management_url, amqp_url):
    """The policy of the queue, while it is needed."""
    management = ManagementClient.for_url(amqp_url, management_url,
                                          timeout_s=30)
    path = f"policies/{segment(BrokerUrl(amqp_url).vhost)}/broker-retries"
    try:
        management.request("PUT", path, POLICY)
    except OSError as error:
        raise config.KitError(
            f"El broker no admite la política ({error}): hace falta RabbitMQ"
            " 4.3, y la dirección de su página de gestión.") from None
    try:
        yield
    finally:
        management.request("DELETE", path)


def reject_until_dead(channel):
    """Return the tag of the consumer, which is still subscribed."""
    arrived = SimpleQueue()  # pika fills it, in a thread of its own
    before = time.monotonic()
    tag = channel.basic_consume(QUEUE, lambda _, *one: arrived.put(one))
    while channel.is_open:
        try:
            method, properties, _ = arrived.get(timeout=0.1)
        except Empty:
            continue
        wait_s = time.monotonic() - before
        before = time.monotonic()
        headers = properties.headers or {}
        attempt = headers.get("x-delivery-count", 0) + 1
        console.print_line(
            f"{console.clock()} reject · id"
            f" {console.short(properties.message_id)} · intento {attempt}"
            f" · {wait_s:.0f} s después")
        channel.basic_reject(method.delivery_tag, requeue=True)
        if attempt > LIMIT:
            break
    return tag


def count_dead_letters(channel):
    declared = channel.queue_declare(DEAD_LETTER_QUEUE, passive=True)
    return declared.method.message_count


def wait_for_dead_letter(channel, count_before):
    """The queue keeps the event until dead_letter_queue has confirmed it, so
    deleting the queue any sooner could lose the event."""
    for _ in range(HANDOVER_S):
        time.sleep(1)
        if count_dead_letters(channel) > count_before:
            return
    raise config.KitError(
        f"El evento no aparece en {DEAD_LETTER_QUEUE} tras {HANDOVER_S} s, así"
        f" que {QUEUE} no se borra. Revisa la cola de mensajes fallidos con"
        " python setup_queues.py --check.")


def main(argv=None):
    parser = argparse.ArgumentParser(
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--policy", metavar="URL",
                        help="la página de gestión del broker")
    options = parser.parse_args(argv)
    settings = config.load()
    with (connect(settings) as connection,
          policy(options.policy, settings.urls[0]) if options.policy
          else nullcontext()):
        channel = connection.channel()
        channel.queue_declare(
            queue=DEAD_LETTER_QUEUE, durable=True,
            arguments=exchange.dead_letter_arguments(settings))
        # An interrupted run leaves its queue behind. The broker refuses this
        # declaration if the queue is another program's, with other arguments.
        channel.queue_declare(queue=QUEUE, durable=True, arguments=ARGUMENTS)
        channel.queue_delete(queue=QUEUE)
        channel.queue_declare(queue=QUEUE, durable=True, arguments=ARGUMENTS)
        event = events.user_created("Prueba 1", "prueba1@eco.com")
        channel.basic_publish(
            exchange="", routing_key=QUEUE, body=events.encode(event),
            properties=events.properties(event, 2))
        count_before = count_dead_letters(channel)
        tag = reject_until_dead(channel)
        wait_for_dead_letter(channel, count_before)
        channel.basic_cancel(tag)
        channel.queue_delete(queue=QUEUE)
    return cli.EXIT_OK


if __name__ == "__main__":
    cli.run(main)
