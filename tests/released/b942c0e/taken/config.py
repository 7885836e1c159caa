"""What the consumer and the publisher share."""

import logging
import os
import sys

from pedidos.errors import ConfigError
from pedidos.settings import LOCAL_URL, Settings

QUEUE = "pedidos_queue"
try:
    SETTINGS = Settings(
        urls=tuple(os.environ.get("RABBITMQ_URL", LOCAL_URL).split(",")),
        retry_delays=(5, 30, 120),
        exchange="pedidos_events",
        queues=(QUEUE,),  # the queue of each consumer
    )
except ConfigError as error:
    print(f"Revisa RABBITMQ_URL y config.py ({error}).", file=sys.stderr)
    sys.exit(error.exit_code)


def log_to_terminal() -> None:
    logging.basicConfig(level="INFO", format="%(asctime)s %(message)s")
    logging.getLogger("pika").setLevel("CRITICAL")  # the helpers log the same, in one line
