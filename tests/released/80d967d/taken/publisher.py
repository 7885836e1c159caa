"""Publish one order: python publisher.py 19.90"""

import argparse
import json
import sys
import uuid

from config import SETTINGS, log_to_terminal

from pedidos.errors import FatalError, NotConfirmed
from pedidos.publishing import ConfirmedChannel

if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Publica un pedido.")
    parser.add_argument("total", type=float, nargs="?", default=10)
    parser.add_argument("--id", default=str(uuid.uuid4()))
    order = vars(parser.parse_args())
    log_to_terminal()
    try:
        with ConfirmedChannel(SETTINGS) as channel:
            channel.publish(json.dumps(order).encode(), order["id"])
    except (NotConfirmed, FatalError) as error:
        sys.exit(f"Sin confirmar ({error.code}): revisa el broker y RABBITMQ_URL, y repite la"
                 f" orden con --id {order['id']}")
    print(f"confirmado por el broker: {order['id']}")
