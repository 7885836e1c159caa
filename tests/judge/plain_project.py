"""A right project of the course on pika's BlockingConnection, which corpus.py edits.

Each of the project's seven scripts calls one function of this module.
"""

import argparse
import json
import os
import time
import uuid

import pika

EXCHANGE = "user_events"
QUEUES = ["email_queue", "loyalty_queue", "analytics_queue"]
DLQ = "dead_letter_queue"
WAITS_MS = [5000, 30_000, 120_000]
STATE = {}


def connect():
    return pika.BlockingConnection(pika.URLParameters(os.environ["RABBITMQ_URL"]))


def declare_exchange(channel):
    channel.exchange_declare(EXCHANGE, "fanout", durable=True)


def declare(channel, queue):
    declare_exchange(channel)
    channel.queue_declare(DLQ, durable=True)  # for the copies
    channel.queue_declare(queue, durable=True)
    channel.queue_bind(queue, EXCHANGE)
    for wait_ms in WAITS_MS:
        arguments = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}
        arguments["x-message-ttl"] = wait_ms
        channel.queue_declare(f"{queue}.{wait_ms}", durable=True, arguments=arguments)


def new_event(nombre, fails):
    return json.dumps({"id": str(uuid.uuid4()), "nombre": nombre, "fails": fails})


def send(body, level):
    with connect() as connection:
        channel = connection.channel()
        declare_exchange(channel)
        if level == 3:
            channel.confirm_delivery()
        properties = pika.BasicProperties(delivery_mode=min(level, 2))
        channel.basic_publish(EXCHANGE, "", body, properties)


def publish():
    parser = argparse.ArgumentParser()
    parser.add_argument("--level", type=int)
    parser.add_argument("--nombre")
    parser.add_argument("--email")
    options = parser.parse_args()
    body = new_event(options.nombre, fails=False)
    for _ in range(3):
        try:
            return send(body, options.level)
        except pika.exceptions.AMQPError:
            time.sleep(0.2)


def simulate():
    parser = argparse.ArgumentParser()
    parser.add_argument("--count", type=int)
    for number in range(parser.parse_args().count):
        send(new_event(f"Ana {number}", fails=True), 3)


def set_up():
    with connect() as connection:
        for queue in QUEUES:
            declare(connection.channel(), queue)


def retry(channel, queue, method, properties, body):
    failures = (properties.headers or {}).get("failures", 0)
    copy = pika.BasicProperties(delivery_mode=2, headers={"failures": failures + 1})
    exchange = ""
    key = f"{queue}.{WAITS_MS[failures]}" if failures < len(WAITS_MS) else DLQ
    channel.basic_publish(exchange, key, body, copy)
    channel.basic_ack(method.delivery_tag)  # after the copy


def consume(queue):
    def on_event(channel, method, properties, body):
        if json.loads(body)["fails"]:
            retry(channel, queue, method, properties, body)
        else:
            channel.basic_ack(method.delivery_tag)

    channel = connect().channel()
    declare(channel, queue)
    channel.basic_qos(prefetch_count=1)
    channel.basic_consume(queue, on_event)
    channel.start_consuming()


def read():
    reading = connect().channel()
    reading.queue_declare(DLQ, durable=True)
    for method, _, _ in reading.consume(DLQ):
        reading.basic_ack(method.delivery_tag)
