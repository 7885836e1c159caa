"""A project in the style of the course's handout: its second login, the settings in a module, flat
events, and a script for each of six consumers."""

CONSUMERS = "email", "loyalty", "analytics", "notifications", "inventory", "recommendations"
ADDRESS = "pika.ConnectionParameters(HOST, PORT, VHOST, CREDENTIALS)"
SETTINGS = """\
import pika

HOST, PORT, VHOST = "127.0.0.1", {port}, {vhost!r}
CREDENTIALS = pika.PlainCredentials("ecomarket_user", "ecomarket_password")
PARAMETERS = {address}
"""
ACK = "channel.basic_ack(method.delivery_tag)"
REJECT = "channel.basic_nack(method.delivery_tag, requeue=False)"
BIND_DEAD_LETTERS = 'channel.queue_bind("dead_letter_queue", "dead_letters")'
CONSUMER = f"""\
import json

import pika
from settings import PARAMETERS

QUEUE = "NAME_queue"


def on_event(channel, method, properties, body):
    try:
        event = json.loads(body)
        if event.get("event_type") != "UsuarioCreado":
            raise ValueError("Inválido")
        print("done", event["nombre"], flush=True)
        {ACK}
    except ValueError:
        {REJECT}


channel = pika.BlockingConnection(PARAMETERS).channel()
channel.exchange_declare("user_events", "fanout", durable=True)
channel.exchange_declare("dead_letters", "fanout", durable=True)
channel.queue_declare("dead_letter_queue", durable=True)
{BIND_DEAD_LETTERS}
channel.queue_declare(QUEUE, durable=True, arguments={{"x-dead-letter-exchange": "dead_letters"}})
channel.queue_bind(QUEUE, "user_events")
channel.basic_qos(prefetch_count=1)
channel.basic_consume(QUEUE, on_event)
print("waiting", flush=True)
channel.start_consuming()
"""


def write(folder, port, vhost="/"):
    """Write the project, and return the files of its consumers."""
    folder.mkdir(exist_ok=True)
    settings = SETTINGS.format(port=port, vhost=vhost, address=ADDRESS)
    (folder / "settings.py").write_text(settings, "utf-8")
    files = [folder / f"{name}_consumer.py" for name in CONSUMERS]
    for name, file in zip(CONSUMERS, files):
        file.write_text(CONSUMER.replace("NAME", name), "utf-8")
    return files
