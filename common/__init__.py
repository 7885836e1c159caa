"""Helpers for a service that uses RabbitMQ. They need pika 1.5.2 or newer, and nothing else.

    settings.py       where the broker is
    exchange.py       the exchange, which copies each event to the queue of each consumer
    publishing.py     send an event, and learn that the broker has it
    subscribing.py    take events from a queue, and apply the effect of each once
    sqlite_ledger.py  note in SQLite which events are done, together with their effects
    retry.py          where an event goes that failed
    dead_letters.py   read, replay and delete those that failed for good
    connection.py     connect, and connect again
    errors.py         what they raise

The other files are parts of these. Each says its job in its first line.

Copy the folder into your project, under any name. It prints nothing. What happens goes to the
logger of that name, and each record has a `code`.
"""

import importlib
import logging
from pathlib import Path

logging.getLogger(__name__).addHandler(logging.NullHandler())

# In the kit only: programs of its earlier versions import other names from here.
if __name__ == "common" and Path(__file__).parents[1].joinpath("ecomarket", "released").is_dir():
    importlib.import_module("ecomarket.released")
