"""Reintenta con lo que trae el broker: basic.reject y la misma cola.

  python docs/broker_retries.py --no-limit
  python docs/broker_retries.py
  python docs/broker_retries.py --policy http://127.0.0.1:15672

Con --no-limit, la cola no limita las entregas, y el evento vuelve sin fin:
el programa lo deja a los cinco segundos. Sin esa opción, el evento acaba en
dead_letter_queue tras tres reintentos. Con --policy (la página de gestión),
RabbitMQ 4.3 lo retiene antes de entregarlo otra vez.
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
LOOP_QUEUE = "broker_loop_queue"
LOOP_ARGUMENTS = {"x-queue-type": "classic",
                  "x-expires": 300_000}  # ms; the broker then deletes it
LOOP_ATTEMPTS = 50
WORK_S = 0.1  # how long an attempt takes to fail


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


def reject_without_limit(channel):
    """Only this loop counts the attempts. The broker would go on for ever."""
    for attempt in range(1, LOOP_ATTEMPTS + 1):
        method, properties, _ = channel.basic_get(LOOP_QUEUE)
        if method is None:
            raise config.KitError(
                f"El evento ya no está en {LOOP_QUEUE}: detén los otros"
                " programas que leen de esa cola, y ejecuta este otra vez.")
        time.sleep(WORK_S)
        channel.basic_reject(method.delivery_tag, requeue=True)
        if attempt <= 3 or attempt % 10 == 0:
            console.print_line(
                f"{console.clock()} reject · id"
                f" {console.short(properties.message_id)} · intento {attempt}")
    console.print_line(
        f"El evento sigue en {LOOP_QUEUE}. Sin un límite, no terminaría nunca.")


def publish_to_new_queue(channel, queue, arguments):
    # An earlier run may have left its queue behind. The broker refuses this
    # declaration if the queue is another program's, with other arguments.
    channel.queue_declare(queue=queue, durable=True, arguments=arguments)
    channel.queue_delete(queue=queue)
    channel.queue_declare(queue=queue, durable=True, arguments=arguments)
    event = events.user_created("Prueba 1", "prueba1@eco.example")
    channel.basic_publish(
        exchange="", routing_key=queue, body=events.encode(event),
        properties=events.properties(event, 2))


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
        description=__doc__, color=False,
        formatter_class=argparse.RawDescriptionHelpFormatter)
    ways = parser.add_mutually_exclusive_group()
    ways.add_argument("--no-limit", action="store_true",
                      help="usa una cola clásica, sin límite de entregas")
    ways.add_argument("--policy", metavar="URL",
                      help="la página de gestión del broker")
    options = parser.parse_args(argv)
    settings = config.load()
    with (connect(settings) as connection,
          policy(options.policy, settings.urls[0]) if options.policy
          else nullcontext()):
        channel = connection.channel()
        if options.no_limit:
            publish_to_new_queue(channel, LOOP_QUEUE, LOOP_ARGUMENTS)
            reject_without_limit(channel)
            return cli.EXIT_OK
        channel.queue_declare(
            queue=DEAD_LETTER_QUEUE, durable=True,
            arguments=exchange.dead_letter_arguments(settings))
        publish_to_new_queue(channel, QUEUE, ARGUMENTS)
        count_before = count_dead_letters(channel)
        tag = reject_until_dead(channel)
        wait_for_dead_letter(channel, count_before)
        channel.basic_cancel(tag)
        channel.queue_delete(queue=QUEUE)
    return cli.EXIT_OK


if __name__ == "__main__":
    cli.run(main)
