"""What ecomarket/__init__.py and events_publisher_levels.py lacked up to version 7.0.

Today's scripts get these if one of those two files is of an earlier version (LACKED, in names.py).
The functions import late, because the kit's modules ask for them while they are being imported.
"""

from argparse import Namespace
from typing import Any

EXCHANGE = "user_events"
EXCHANGE_TYPE = "fanout"


def routing_key(event: Any) -> str:
    return ""


def event_for(nombre: str, email: str, options: Namespace) -> Any:
    from ecomarket.events import user_created

    return user_created(nombre, email, options.format)


def flags() -> Any:
    from terminal.cli import Parser

    return Parser("")
