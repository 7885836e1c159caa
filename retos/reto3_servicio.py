"""Reto 3. Pregunta a un servicio y da 100 puntos. ¿Y si el servicio falla?"""

import json
import os
import sqlite3
import time
from urllib.request import urlopen

import pika
from dotenv import dotenv_values

ENV = dotenv_values(encoding="latin-1") | os.environ  # kit.py join writes .env
URL = ENV.get("RABBITMQ_URL", "amqp://guest:guest@127.0.0.1:5672/%2F")
STATE = os.environ.get("STATE_DIR", ".state/retos")
SERVICE = os.environ.get("SERVICE_URL", "http://127.0.0.1:8000")

os.makedirs(STATE, exist_ok=True)
db = sqlite3.connect(os.path.join(STATE, "loyalty.db"))
db.execute("CREATE TABLE IF NOT EXISTS accounts (user_id PRIMARY KEY, points)")
db.execute("CREATE TABLE IF NOT EXISTS done (event_id PRIMARY KEY)")


def on_event(channel, method, properties, body):
    event = json.loads(body)
    ids = event["id"], event["data"]["user_id"]
    try:
        urlopen(f"{SERVICE}/?id={ids[0]}", timeout=5).close()
    except OSError as error:  # 503, or nobody answers
        print("el servicio falla:", error)
        return channel.basic_nack(method.delivery_tag, requeue=True)
    with db:  # one transaction
        if db.execute("INSERT OR IGNORE INTO done VALUES(?)", ids[:1]).rowcount:
            db.execute("INSERT INTO accounts VALUES (?, 100) ON CONFLICT"
                       " DO UPDATE SET points = points + 100", ids[1:])
    channel.basic_ack(method.delivery_tag)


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
