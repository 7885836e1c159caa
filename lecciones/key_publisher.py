"""Publica un mensaje con una clave, para los suscriptores de subscriber.py.

  python lecciones/key_publisher.py --type topic --key pago.hecho
"""

import sys
import uuid
from pathlib import Path

import pika

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from terminal import cli, console
from common import connect


def main() -> None:
    parser = cli.Parser(__doc__)
    parser.add_argument("--type", choices=("direct", "topic"), required=True)
    parser.add_argument("--key", required=True, help="la clave del mensaje")
    options = parser.parse_args()
    exchange = f"leccion_{options.type}"
    key = options.key
    body = f"Un aviso con la clave {key}"
    properties = pika.BasicProperties(message_id=str(uuid.uuid4()))
    with connect(options.settings) as connection:
        channel = connection.channel()
        channel.basic_publish(exchange, key, body, properties)
    console.print_line(f"Enviado con la clave {key}, sin confirmación.")


if __name__ == "__main__":
    cli.run(main)
