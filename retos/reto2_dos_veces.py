"""Reto 2. Da 100 puntos a cada usuario nuevo. ¿Y si un evento vuelve?"""

import json
import os
import sqlite3
import time

import pika
from dotenv import dotenv_values

ENV = dotenv_values(encoding="latin-1") | os.environ  # kit.py join writes .env
URL = ENV.get("RABBITMQ_URL", "amqp://guest:guest@127.0.0.1:5672/%2F")
STATE = os.environ.get("STATE_DIR", ".state/retos")

os.makedirs(STATE, exist_ok=True)
db = sqlite3.connect(os.path.join(STATE, "loyalty.db"))
db.execute("CREATE TABLE IF NOT EXISTS accounts (user_id PRIMARY KEY, points)")


def on_event(channel, method, properties, body):
    user = json.loads(body)["data"]
    db.execute("INSERT INTO accounts VALUES (?, 100) ON CONFLICT (user_id)"
               " DO UPDATE SET points = points + 100", (user["user_id"],))
    db.commit()
    channel.basic_ack(method.delivery_tag)
    print("100 puntos para", user["nombre"])


arrived = []  # pika fills it; the work is done here, one by one
try:
    channel = pika.Connection(pika.URLParameters(URL)).channel()
except pika.exceptions.AMQPConnectionError:
    raise SystemExit("No hay broker: usa python kit.py broker up.") from None
channel.add_on_cancel_callback(lambda _: channel.close())  # queue deleted
channel.basic_qos(prefetch_count=10)
channel.basic_consume("loyalty_queue", lambda *event: arrived.append(event))
while channel.is_open:
    time.sleep(0.01)
    while arrived:
        on_event(*arrived.pop(0))
raise SystemExit("El broker ya no entrega eventos.")
