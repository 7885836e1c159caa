"""Read and check the exchange and the consumers that ecomarket/__init__.py states."""

import re
from importlib import import_module

from common import settings
from common.errors import ConfigError
from terminal.config._values import ADVICE, parse_delays
from terminal.config.url_parts import NAME_BYTES

# The topology is a settings file that is written in Python, as Django's is. This package needs
# nothing else of the shop.
TOPOLOGY_FILE = "ecomarket/__init__.py"
_TOPOLOGY = import_module("ecomarket")
CONSUMERS: dict[str, str] = _TOPOLOGY.CONSUMERS
EXCHANGE: str = _TOPOLOGY.EXCHANGE
# The type may be a member of pika's ExchangeType.
EXCHANGE_TYPE: str = getattr(_TOPOLOGY.EXCHANGE_TYPE, "value", _TOPOLOGY.EXCHANGE_TYPE)
# The default settings have the exchange that the lessons and the challenges name.
_COURSE_SETTINGS = settings.Settings()
_EXCHANGE_TYPES = re.compile("fanout|direct|topic|headers|x-.+")  # A plugin's type begins with x-.


def check_exchange() -> None:
    """Check the name and the type of the exchange. Raises ConfigError."""
    if not (EXCHANGE and _is_valid_amqp_name(EXCHANGE)):
        raise ConfigError(
            f"En {TOPOLOGY_FILE}, EXCHANGE no vale: escribe un nombre entre comillas, como"
            ' "user_events".'
        )
    if not (isinstance(EXCHANGE_TYPE, str) and _EXCHANGE_TYPES.fullmatch(EXCHANGE_TYPE)):
        raise ConfigError(
            f'En {TOPOLOGY_FILE}, EXCHANGE_TYPE no vale: escribe "fanout", "direct", "topic" o'
            ' "headers".'
        )


def _is_valid_amqp_name(value: object) -> bool:
    """Return whether AMQP takes this value as a name or as a key."""
    return isinstance(value, str) and len(value.encode()) <= NAME_BYTES


def require_course_exchange(who: str) -> None:
    """Raise ConfigError if the kit's exchange has been changed. `who` is a plural subject."""
    if (_COURSE_SETTINGS.exchange, _COURSE_SETTINGS.exchange_type) != (EXCHANGE, EXCHANGE_TYPE):
        raise ConfigError(
            f"{who} usan el exchange {_COURSE_SETTINGS.exchange}, de tipo"
            f" {_COURSE_SETTINGS.exchange_type}, y este kit usa {EXCHANGE}, de tipo"
            f" {EXCHANGE_TYPE}: deshaz ese cambio en {TOPOLOGY_FILE}, o usa otra copia del kit."
        )


def _entry_binding_keys(entry: str) -> list[str]:
    """Return the keys of an entry of CONSUMERS, whose `key` may be one or several."""
    key = getattr(entry, "key", "")
    return list(key) if isinstance(key, list | tuple | set) else [key]


def queue_binding_keys(queue: str) -> tuple[str, ...]:
    """Return each key that CONSUMERS gives to a queue. Several entries may name the same queue."""
    keys = [
        key for entry in CONSUMERS.values() if entry == queue for key in _entry_binding_keys(entry)
    ]
    return tuple(dict.fromkeys(keys))


def load_per_queue_retry_delays() -> dict[str, tuple[float, ...]]:
    """Check the entries of CONSUMERS, and return their delays by queue. Raises ConfigError."""
    delays = {}
    for consumer, queue in CONSUMERS.items():
        wrong = f"En {TOPOLOGY_FILE}, la línea de {consumer} no vale"
        keys = _entry_binding_keys(queue)
        if not (queue and isinstance(queue, str) and keys and all(map(_is_valid_amqp_name, keys))):
            raise ConfigError(f"{wrong}: escríbela como muestra el comentario de CONSUMERS.")
        if (own := getattr(queue, "retry_delays", None)) is not None:
            try:
                delays[str(queue)] = parse_delays(str(own).strip("()"))
            except ValueError:
                raise ConfigError(f"{wrong}: {ADVICE['RETRY_DELAYS']}.") from None
    return delays
