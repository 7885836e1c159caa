"""Helpers for a service that uses RabbitMQ. They need pika 1.5.2 or newer, and nothing else.

    Settings           where the broker is, and how its queues are made
    Subscriber         takes each Delivery from a queue, and retries an event that fails
    SQLiteLedger       notes which events are done, together with their effects
    ConfirmedChannel   publishes an event, and waits until the broker has it
    OutboxSender       publishes the events that a service has stored in its own database
    DeadLetters        reads, replays and deletes the events that failed for good
    connect, exchange  open a plain connection, and declare the topology

The other names of __all__ are the errors. Copy the folder into your project, under any name. It
prints nothing: what happens goes to the logger of that name, and each record has a `code`.
"""

import importlib
import logging
import os  # in the kit only
from types import MethodType, ModuleType  # in the kit only
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from . import exchange
    from ._outbox import OutboxSender
    from .connection import connect
    from .dead_letters import DeadLetters
    from .errors import BrokerRefuses, BrokerUnavailable, ConfigError, FatalError, PermanentError
    from .publishing import ConfirmedChannel, MessageRefused, NotConfirmed
    from .settings import Settings
    from .sqlite_ledger import SQLiteLedger
    from .subscribing import Delivery, Subscriber

__all__ = [
    "BrokerRefuses", "BrokerUnavailable", "ConfigError", "ConfirmedChannel", "DeadLetters",
    "Delivery", "FatalError", "MessageRefused", "NotConfirmed", "OutboxSender", "PermanentError",
    "SQLiteLedger", "Settings", "Subscriber", "connect", "exchange",
]  # fmt: skip
_MODULE_OF = {
    "Settings": ".settings", "connect": ".connection", "ConfirmedChannel": ".publishing",
    "Subscriber": ".subscribing", "Delivery": ".delivery", "SQLiteLedger": ".sqlite_ledger",
    "OutboxSender": "._outbox", "DeadLetters": ".dead_letters",
}  # fmt: skip
logging.getLogger(__name__).addHandler(logging.NullHandler())


def __getattr__(name: str) -> Any:
    """Import a name at its first use, so that Settings can be read before pika is installed."""
    if name == "exchange":
        return importlib.import_module(".exchange", __name__)
    if name in __all__:
        return getattr(importlib.import_module(_MODULE_OF.get(name, ".errors"), __name__), name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


# In the kit only: two ways to ecomarket/released/, for the programs of its earlier versions.
def _earlier(owner: object, name: str) -> Any:
    if name.startswith("_") and name != "__all__":  # every import tries such names
        return object.__getattribute__(owner, name)
    return importlib.import_module("ecomarket.released").earlier_value(owner, name)


class _Package(ModuleType):
    def __setattr__(self, name: str, value: Any) -> None:  # `import` sets each module that it loads
        super().__setattr__(name, value)
        if isinstance(value, ModuleType) and getattr(value.__spec__, "parent", "") == self.__name__:
            vars(value).setdefault("__getattr__", MethodType(_earlier, value))
            if value.__name__ == "common.dead_letters":
                value.DeadLetter.__getattr__ = _earlier

    def __getattr__(self, name: str) -> Any:  # `import common` once gave common.terminal too
        had = self.__name__ == "common" and f"{name}.py" in os.listdir(_EARLIER)
        return importlib.import_module(f"common.{name}") if had else self.__getattribute__(name)


_EARLIER = os.path.join(os.path.dirname(__path__[0]), "ecomarket", "released", "common")
if __name__ == "common" and os.path.isdir(_EARLIER):
    __path__.insert(0, _EARLIER)  # first, because an older kit may have left its files here
    importlib.import_module(__name__).__class__ = _Package
