"""What the consumer and the publisher share."""

import logging
import os

from pedidos.settings import LOCAL_URL, Settings

QUEUE = "pedidos_queue"
SETTINGS = Settings(
    urls=tuple(os.environ.get("RABBITMQ_URL", LOCAL_URL).split(",")),
    retry_delays=(5, 30, 120),
    exchange="pedidos_events",
    queues=(QUEUE,),  # the queue of each consumer
)


def log_to_terminal() -> None:
    logging.basicConfig(level="INFO", format="%(asctime)s %(message)s")
    logging.getLogger("pika").setLevel("CRITICAL")  # the helpers log the same, in one line
