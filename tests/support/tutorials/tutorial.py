"""Programs with the topologies of RabbitMQ's tutorials 1 to 6: python tutorial.py NAME ARGUMENTS…

Like a beginner's, they use nothing of the kit, and do not name their connections.
(https://www.rabbitmq.com/tutorials)
"""

import os
import sys
import warnings

import pika

PERSISTENT = pika.BasicProperties(delivery_mode=2)


def show(channel, method, properties, body):
    print("received", body.decode(), flush=True)


def show_and_ack(channel, method, properties, body):
    show(channel, method, properties, body)
    channel.basic_ack(method.delivery_tag)


def wait(channel):
    print("waiting", flush=True)
    channel.start_consuming()


def send(channel, text):
    channel.queue_declare("hello", durable=True)
    channel.basic_publish("", "hello", text)


def receive(channel):
    channel.queue_declare("hello", durable=True)
    channel.basic_consume("hello", show, auto_ack=True)
    wait(channel)


def new_task(channel, text):
    channel.queue_declare("task_queue", durable=True)
    channel.basic_publish("", "task_queue", text, PERSISTENT)


def worker(channel):
    channel.queue_declare("task_queue", durable=True)
    channel.basic_qos(prefetch_count=1)
    channel.basic_consume("task_queue", show_and_ack)
    wait(channel)


def emit(channel, exchange, kind, key, text):
    channel.exchange_declare(exchange, kind)
    channel.basic_publish(exchange, key, text)


def subscribe(channel, exchange, kind, *keys):
    channel.exchange_declare(exchange, kind)
    queue = channel.queue_declare("", exclusive=True).method.queue
    for key in keys or [""]:
        channel.queue_bind(queue, exchange, key)
    channel.basic_consume(queue, show, auto_ack=True)
    wait(channel)


def rpc_server(channel):
    def answer(channel, method, properties, body):
        reply = pika.BasicProperties(correlation_id=properties.correlation_id)
        channel.basic_publish("", properties.reply_to, str(int(body) ** 2), reply)
        channel.basic_ack(method.delivery_tag)

    channel.queue_declare("rpc_queue", durable=True)
    channel.basic_qos(prefetch_count=1)
    channel.basic_consume("rpc_queue", answer)
    wait(channel)


def rpc_client(channel, number):
    queue = channel.queue_declare("", exclusive=True).method.queue
    channel.basic_consume(queue, lambda *_: channel.stop_consuming(), auto_ack=True)
    request = pika.BasicProperties(reply_to=queue, correlation_id="1")
    channel.basic_publish("", "rpc_queue", number, request)
    channel.start_consuming()


if __name__ == "__main__":
    warnings.simplefilter("ignore")  # BlockingConnection is deprecated
    with pika.BlockingConnection(pika.URLParameters(os.environ["RABBITMQ_URL"])) as connection:
        globals()[sys.argv[1]](connection.channel(), *sys.argv[2:])
