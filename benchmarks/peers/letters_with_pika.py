"""Bare pika loops that do to COUNT dead letters what dead_letter_consumer.py does.

    python letters_with_pika.py URL COUNT summary|replay
    python letters_with_pika.py URL COUNT export FILE

They leave the same result: the counts, the lines of the file, the copies in the source queue. They
are told how many there are, trust every header and body, and import nothing of the kit.
"""

import json
import sys
import time
import zlib
from collections import Counter
from collections.abc import Callable
from typing import Any

import pika

QUEUE = "dead_letter_queue"
# The same values as in the kit
PREFETCH = 5000
WINDOW = 1000


def look(url: str, count: int, see: Callable[[dict, bytes], object]) -> None:
    """Take every message, return them all, and wait until the queue has them again."""
    seen = 0

    def on_message(channel: Any, deliver: Any, properties: Any, body: bytes) -> None:
        nonlocal seen
        see(properties.headers, body)
        seen += 1
        if seen == count:
            channel.stop_consuming()
        elif seen % PREFETCH == 0:  # nothing is acked, so this consumer gets no more
            channel.basic_consume(QUEUE, on_message)

    with pika.BlockingConnection(pika.URLParameters(url)) as connection:
        channel = connection.channel()
        channel.basic_qos(prefetch_count=PREFETCH)
        channel.basic_consume(QUEUE, on_message)
        channel.start_consuming()
        channel.basic_nack(0, multiple=True, requeue=True)
        while channel.queue_declare(QUEUE, passive=True).method.message_count < count:
            time.sleep(0.05)


def summary(url: str, count: int) -> None:
    counts = Counter[tuple[str, str]]()

    def add(headers: dict, body: bytes) -> None:
        counts[headers["x-error-type"], headers["x-consumer"]] += 1

    look(url, count, add)
    print(counts)


def export(url: str, count: int, path: str) -> None:
    def write(headers: dict, body: bytes) -> None:
        event = json.loads(body)
        fields = {
            "id": event["id"],
            "type": event["type"],
            "consumer": headers["x-consumer"],
            "source_queue": headers["x-source-queue"],
            "error_type": headers["x-error-type"],
            "error_message": headers["x-error-message"],
            "attempts": headers["x-attempt"],
            "replays": headers.get("x-replays", 0),
            "failed_at": headers["x-failed-at"],
            "journey": headers["x-journey"],
            "body": body.decode(),
            "body_checksum": zlib.crc32(json.dumps(event, sort_keys=True).encode()),
            "body_json": event,
        }
        file.write(json.dumps(fields, ensure_ascii=False) + "\n")

    with open(path, "w", encoding="utf-8") as file:
        look(url, count, write)


def replay(url: str, count: int) -> None:
    """Publish a copy of each, and ack the original after the confirm. BlockingConnection would wait
    for each confirm, so this is a SelectConnection, whose prefetch is its window."""
    unconfirmed: set[int] = set()  # a copy has the same number as the delivery of its original

    def on_channel(channel: Any) -> None:
        def on_message(channel: Any, deliver: Any, properties: Any, body: bytes) -> None:
            headers = properties.headers
            properties.headers = {"x-attempt": 1, "x-replays": headers.get("x-replays", 0) + 1}
            channel.basic_publish("", headers["x-source-queue"], body, properties, mandatory=True)
            unconfirmed.add(deliver.delivery_tag)

        def on_confirm(frame: Any) -> None:
            nonlocal count
            if not isinstance(frame.method, pika.spec.Basic.Ack):
                sys.exit("a copy was refused")
            tag = frame.method.delivery_tag
            multiple = frame.method.multiple
            confirmed = (
                {sent_tag for sent_tag in unconfirmed if sent_tag <= tag} if multiple else {tag}
            )
            channel.basic_ack(tag, multiple)
            unconfirmed.difference_update(confirmed)
            count -= len(confirmed)
            if not count:  # a close alone can lose acks: rabbitmq-server issue 10327
                channel.basic_cancel(consumer_tag, lambda _: connection.close())

        channel.add_on_return_callback(lambda *_: sys.exit("a copy was returned"))
        channel.confirm_delivery(on_confirm)
        channel.basic_qos(prefetch_count=WINDOW)
        consumer_tag = channel.basic_consume(QUEUE, on_message)

    connection = pika.SelectConnection(
        pika.URLParameters(url),
        on_open_callback=lambda opened: opened.channel(on_open_callback=on_channel),
        on_close_callback=lambda closed, _: closed.ioloop.stop(),
    )
    connection.ioloop.start()


if __name__ == "__main__":
    url, count, action, *rest = sys.argv[1:]
    actions: dict[str, Callable] = {"summary": summary, "export": export, "replay": replay}
    actions[action](url, int(count), *rest)
