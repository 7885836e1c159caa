"""A priority queue on a topic exchange. Each task is answered to its reply_to."""

import json
import signal
from dataclasses import replace

import trouble
from config import SETTINGS, log_to_terminal
from facturas import ConfirmedChannel, Subscriber


def declare(channel) -> None:
    channel.exchange_declare("jobs", "topic", durable=True)
    channel.queue_declare("tasks", durable=True, arguments={"x-max-priority": 10})
    channel.queue_bind("tasks", "jobs", "lab.#")


log_to_terminal()
settings = replace(SETTINGS, exchange="", queues=(), declare=declare)
with Subscriber("tasks", settings) as consumer, ConfirmedChannel(settings) as answers:
    signal.signal(signal.SIGTERM, consumer.stop)
    for delivery in consumer.basic_consume("tasks", prefetch_count=1):
        asked = delivery.properties
        try:
            trouble.cause(json.loads(delivery.body)["value"])
            answers.publish(
                delivery.body,
                delivery.event_id,
                routing_key=asked.reply_to,
                correlation_id=asked.correlation_id,
                priority=asked.priority,
            )
        except Exception as error:
            consumer.retry(delivery, error)
        else:
            consumer.basic_ack(delivery)
