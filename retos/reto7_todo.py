"""Reto 7. Pregunta a un servicio y da 100 puntos. ¿Y si falla todo a la vez?"""

import json
import os
import sqlite3
import time
from contextlib import suppress
from urllib.request import urlopen

import pika
from dotenv import dotenv_values

ENV = dotenv_values(encoding="latin-1") | os.environ  # kit.py join writes .env
URL = ENV.get("RABBITMQ_URL", "amqp://guest:guest@127.0.0.1:5672/%2F")
db = sqlite3.connect(os.environ.get("STATE_DIR", ".") + "/loyalty.db",
                     isolation_level=None)  # each statement is a transaction
db.executescript("""CREATE TABLE IF NOT EXISTS done (event_id PRIMARY KEY);
    CREATE TABLE IF NOT EXISTS accounts (user_id PRIMARY KEY, points);""")

def on_event(channel, method, properties, body):
    try:
        event = json.loads(body)
        ids = event["id"], event["data"]["user_id"]
    except (ValueError, KeyError, TypeError):
        return channel.basic_reject(method.delivery_tag, requeue=False)
    try:
        if db.execute("INSERT OR IGNORE INTO done VALUES(?)", ids[:1]).rowcount:
            urlopen(f"{os.environ['SERVICE_URL']}/?id={ids[0]}", timeout=5)
            db.execute("INSERT INTO accounts VALUES (?, 100) ON CONFLICT"
                       " DO UPDATE SET points = points + 100", ids[1:])
    except OSError:  # 503, or nobody answers: not done, and again in a second
        db.execute("DELETE FROM done WHERE event_id = ?", ids[:1])
        channel.basic_publish("", "loyalty_queue.retry.1s", body, properties)
        while not answers and channel.is_open:
            time.sleep(0.001)
        if not answers or answers.pop().method.NAME == "Basic.Nack":
            return channel.basic_nack(method.delivery_tag)
    channel.basic_ack(method.delivery_tag)

try:
    pika.Connection(pika.URLParameters(URL)).close()
except pika.exceptions.AMQPConnectionError:
    raise SystemExit("No hay broker: usa python kit.py broker up.") from None
while True:
    arrived, answers = [], []  # pika fills them
    with suppress(pika.exceptions.AMQPError, TimeoutError), \
            pika.Connection(pika.URLParameters(URL)) as connection:
        channel = connection.channel()
        channel.confirm_delivery(answers.append)
        channel.add_on_cancel_callback(lambda _: channel.close())
        channel.basic_consume("loyalty_queue", lambda *one: arrived.append(one))
        while channel.is_open:
            time.sleep(0.01)
            while arrived:
                on_event(*arrived.pop(0))
    time.sleep(0.5)
