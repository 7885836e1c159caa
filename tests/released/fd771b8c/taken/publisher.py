"""Publish that an order was placed: python publisher.py 19.90"""

import argparse
import json
import re
import sys
import uuid

from config import SETTINGS, log_to_terminal

from pedidos import ConfirmedChannel, FatalError, MessageRefused, NotConfirmed


def event_of_the_command_line() -> dict[str, str]:
    parser = argparse.ArgumentParser(description="Publica un pedido.")
    parser.add_argument("total", nargs="?", default="10")  # text: a float would round it
    parser.add_argument("--id", help="el id del evento; por defecto, uno nuevo")
    parser.add_argument("--order", help="el id del pedido; por defecto, --id o uno nuevo")
    given = parser.parse_args()
    if not re.fullmatch(r"-?[0-9]+(\.[0-9]+)?", given.total):
        parser.error("escribe el total con cifras y punto decimal: 19.90")
    return {
        "id": given.id or str(uuid.uuid4()),
        "order_id": given.order or given.id or uuid.uuid4().hex[:8],
        "total": given.total,
    }


if __name__ == "__main__":
    event = event_of_the_command_line()
    log_to_terminal()
    try:
        with ConfirmedChannel(SETTINGS) as channel:
            channel.publish(json.dumps(event).encode(), event["id"])
    except (MessageRefused, FatalError) as error:
        sys.exit(f"Rechazado ({error}): corrígelo antes de repetir el comando.")
    except NotConfirmed as error:
        sys.exit(
            f"Sin confirmar ({error.code}): revisa el broker y RABBITMQ_URL, y repite el"
            f" comando con --id {event['id']} --order {event['order_id']}"
        )
    print(f"confirmado por el broker: {event['id']}")
