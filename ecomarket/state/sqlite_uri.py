"""The URI with which SQLite opens a file in a certain mode.

Source: https://www.sqlite.org/uri.html
"""

import os
from pathlib import Path
from urllib.parse import quote


def sqlite_uri(path: Path, parameters: str) -> str:
    """Return the argument for sqlite3.connect(…, uri=True), with parameters such as "mode=ro".

    Path.as_uri() turns the server of a Windows share into the URI's host, which SQLite refuses.
    Here the separators are escaped too, so SQLite gets the path exactly as the system writes it."""
    return f"file:{quote(os.fsencode(path), safe='')}?{parameters}"
