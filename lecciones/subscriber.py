"""Un suscriptor de las lecciones: muestra lo que le llega.

  python lecciones/subscriber.py cupones
  python lecciones/subscriber.py pagos --type topic --key "pago.*"

Sin --type, se suscribe a user_events. Su cola es exclusiva: desaparece con
él, y así la lección no deja nada en el broker.
"""

import sys
import time
from argparse import Namespace
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from terminal import cli, console
from common import BrokerRefuses, ConfigError, connect


def subscribe_to_all(channel: Any, queue: str) -> None:
    channel.queue_declare(queue, exclusive=True)
    channel.queue_bind(queue, "user_events")


def subscribe_by_key(channel: Any, queue: str, kind: str, key: str) -> None:
    exchange = f"leccion_{kind}"
    channel.queue_declare(queue, exclusive=True)
    channel.exchange_declare(exchange, kind, auto_delete=True)
    channel.queue_bind(queue, exchange, routing_key=key)


def on_message(channel: Any, method: Any, properties: Any, body: bytes) -> None:
    text = console.clean(body.decode(errors="replace"))
    console.print_line(f"{console.clock()} recibido: {text}")
    channel.basic_ack(method.delivery_tag)


def main() -> None:
    parser = cli.Parser(__doc__)
    parser.add_argument("nombre", help="su cola se llama NOMBRE_queue")
    parser.add_argument("--type", choices=("direct", "topic"))
    parser.add_argument("--key", default="", help="la clave de su enlace")
    options = parser.parse_args()
    if bool(options.type) != bool(options.key):
        parser.error("--type y --key van juntos")
    queue = f"{options.nombre}_queue"
    sys.argv[0] = options.nombre  # connect() names the connection after it
    try:
        listen(options, queue)
    except BrokerRefuses as refusal:
        if refusal.code != "exclusive":
            raise
        # The broker answers the same whether that queue is exclusive or not.
        raise ConfigError(
            f"Ya existe una cola {queue}, y este suscriptor necesita crear la"
            " suya: cierra el programa que la usa y, si sigue ahí, bórrala en"
            " la página de gestión. Con ella se borran sus mensajes.") from None


def listen(options: Namespace, queue: str) -> None:
    with connect(options.settings) as connection:
        channel = connection.channel()
        if options.type:
            subscribe_by_key(channel, queue, options.type, options.key)
        else:
            channel.exchange_declare("user_events", "fanout", durable=True)
            subscribe_to_all(channel, queue)
        channel.basic_qos(prefetch_count=10)
        channel.basic_consume(queue, on_message)
        console.print_line(f"Espera mensajes en {queue}. Ctrl-C para terminar.")
        while channel.is_open:
            time.sleep(0.1)


if __name__ == "__main__":
    cli.run(main)
