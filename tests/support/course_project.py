"""A typical project of the course, as a student writes it: python course_project.py PROGRAM …

    publish NAME…                               publish a UsuarioCreado event for each name
    consume QUEUE [--delays MS…] [--fails N]    fail N times with each event, or "always"
    dead_letters                                declare the dead letter queue, and read it

It uses nothing of the kit, and does not name its connections. RABBITMQ_URL has the broker. Each
consumer prints "waiting" when it is ready.
"""

import argparse
import json
import math
import os
import uuid
import warnings

import pika

EXCHANGE = "user_events"
QUEUES = ["email_queue", "loyalty_queue", "analytics_queue"]
RETRY_EXCHANGE = "retries"
DEAD_LETTER_EXCHANGE = "dead_letters"
DEAD_LETTER_QUEUE = "dead_letter_queue"
DELAYS_MS = [2000, 4000, 6000]
COUNTER = "x-retry-count"


def connect():
    return pika.BlockingConnection(pika.URLParameters(os.environ["RABBITMQ_URL"]))


def retry_queue(queue, delay_ms):
    return f"{queue}.retry.{delay_ms}"


def publish(names):
    with connect() as connection:
        channel = connection.channel()
        channel.exchange_declare(EXCHANGE, "fanout", durable=True)
        for name in names:
            event = {
                "event_type": "UsuarioCreado",
                "event_id": str(uuid.uuid4()),
                "user_id": str(uuid.uuid4()),
                "nombre": name,
                "email": f"{name.lower()}@example.com",
            }
            properties = pika.BasicProperties(content_type="application/json", delivery_mode=2)
            channel.basic_publish(EXCHANGE, "", json.dumps(event), properties)


def declare(channel, queue, delays_ms):
    channel.exchange_declare(EXCHANGE, "fanout", durable=True)
    channel.queue_declare(
        queue, durable=True, arguments={"x-dead-letter-exchange": DEAD_LETTER_EXCHANGE}
    )
    channel.queue_bind(queue, EXCHANGE)
    channel.exchange_declare(RETRY_EXCHANGE, "direct", durable=True)
    for delay_ms in delays_ms:
        name = retry_queue(queue, delay_ms)
        arguments = {
            "x-message-ttl": delay_ms,
            "x-dead-letter-exchange": "",
            "x-dead-letter-routing-key": queue,
        }
        channel.queue_declare(name, durable=True, arguments=arguments)
        channel.queue_bind(name, RETRY_EXCHANGE, name)


def publish_retry(queue, body, retries):
    with connect() as connection:
        properties = pika.BasicProperties(delivery_mode=2, headers={COUNTER: retries})
        connection.channel().basic_publish(RETRY_EXCHANGE, queue, body, properties)


def consume(queue, delays, fails):
    def on_event(channel, method, properties, body):
        retries = (properties.headers or {}).get(COUNTER, 0)
        name = json.loads(body)["nombre"]
        if retries >= fails:
            channel.basic_ack(method.delivery_tag)
            print("done", name, flush=True)
        elif retries < len(delays):
            publish_retry(retry_queue(queue, delays[retries]), body, retries + 1)
            channel.basic_ack(method.delivery_tag)
            print("retry", retries + 1, name, flush=True)
        else:
            channel.basic_nack(method.delivery_tag, requeue=False)
            print("rejected", name, flush=True)

    with connect() as connection:
        channel = connection.channel()
        declare(channel, queue, delays)
        channel.basic_qos(prefetch_count=1)
        channel.basic_consume(queue, on_event)
        print("waiting", flush=True)
        channel.start_consuming()


def read_dead_letters():
    def on_dead_letter(channel, method, properties, body):
        channel.basic_ack(method.delivery_tag)
        print("dead letter", json.loads(body)["nombre"], flush=True)

    with connect() as connection:
        channel = connection.channel()
        channel.exchange_declare(DEAD_LETTER_EXCHANGE, "fanout", durable=True)
        channel.queue_declare(DEAD_LETTER_QUEUE, durable=True)
        channel.queue_bind(DEAD_LETTER_QUEUE, DEAD_LETTER_EXCHANGE)
        channel.basic_consume(DEAD_LETTER_QUEUE, on_dead_letter)
        print("waiting", flush=True)
        channel.start_consuming()


def failure_count(text):
    return math.inf if text == "always" else int(text)


def main():
    parser = argparse.ArgumentParser()
    programs = parser.add_subparsers(required=True)
    publisher = programs.add_parser("publish")
    publisher.add_argument("names", nargs="+")
    publisher.set_defaults(program=publish)
    consumer = programs.add_parser("consume")
    consumer.add_argument("queue")
    consumer.add_argument("--delays", nargs="+", type=int, default=DELAYS_MS)
    consumer.add_argument("--fails", type=failure_count, default=0)
    consumer.set_defaults(program=consume)
    programs.add_parser("dead_letters").set_defaults(program=read_dead_letters)
    arguments = vars(parser.parse_args())
    warnings.simplefilter("ignore")  # BlockingConnection is deprecated
    arguments.pop("program")(**arguments)


if __name__ == "__main__":
    main()
