"""Settings of every script: flag > environment > `.env` > default.

_loading.py     load(), which chooses and checks each value
_settings.py    ScriptSettings, its result
_values.py      the defaults, and the values that each setting takes
_dotenv.py      reads `.env`
_topology.py    reads ecomarket/__init__.py
flags.py        the flag of each setting
url_parts.py    a broker that is given as host, user and password
class_login.py  the teacher's account in a class
sources.py      where each value came from
"""

from common.errors import ConfigError, FatalError
from terminal.config._loading import CLASS_FOLDER, ROOT, dotenv, load, parse_ca_file
from terminal.config._settings import CLASS_VHOST, TEACHER, ScriptSettings, is_of_class
from terminal.config._topology import (
    CONSUMERS,
    EXCHANGE,
    EXCHANGE_TYPE,
    TOPOLOGY_FILE,
    require_course_exchange,
)
from terminal.config._values import DEFAULTS, EVENT_FORMATS, SMTP_PORTS, split_sender

__all__ = [
    "CLASS_FOLDER",
    "CLASS_VHOST",
    "CONSUMERS",
    "DEFAULTS",
    "EVENT_FORMATS",
    "EXCHANGE",
    "EXCHANGE_TYPE",
    "ROOT",
    "SMTP_PORTS",
    "TEACHER",
    "TOPOLOGY_FILE",
    "ConfigError",
    "KitError",
    "ScriptSettings",
    "dotenv",
    "is_of_class",
    "load",
    "parse_ca_file",
    "require_course_exchange",
    "split_sender",
]

KitError = FatalError  # cli.run() prints it as one Spanish sentence
