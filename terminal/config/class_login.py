"""The teacher's login to the class that this folder has created, so that nobody has to type it.

tools/classroom/store.py writes the file.
"""

import json
from pathlib import Path

from common.errors import ConfigError
from terminal.urls import BrokerUrl, endpoints

FILE = "class.json"


def as_teacher(urls: tuple[str, ...], folder: Path) -> tuple[str, ...]:
    """Return the URLs of the class's broker with the teacher's login. Raises ConfigError.

    Return `urls` if the folder has no class, or if they have the login of one of its students."""
    file = folder / FILE
    try:
        stored = json.loads(file.read_text(encoding="utf-8"))
        if BrokerUrl(urls[0]).user in (student["user"] for student in stored["students"]):
            return urls
        # The class may have been created with --url, on another broker than that of the settings.
        if stored["reached"] not in (endpoints([url]) for url in urls):
            host, _, port = stored["reached"].rpartition(":")
            urls = (BrokerUrl(stored["address"]).with_address(host, int(port)),)
        login = stored["teacher"]["user"], stored["teacher"]["password"]
        return tuple(BrokerUrl(url).with_login(*login) for url in urls)
    except FileNotFoundError, NotADirectoryError:
        return urls
    except OSError, ValueError, TypeError, KeyError, AttributeError:
        raise ConfigError(
            f"No se puede leer {file}, con las cuentas de la clase: python kit.py classroom show"
            " dice qué hacer."
        ) from None
