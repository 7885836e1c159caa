"""The management API as one function, as terminal/views/management.py had it up to 3.0-3."""

from pathlib import Path
from typing import Any

from terminal.management import TIMEOUT_S, ManagementClient


def ask(
    method: str,
    address: str,
    user: str,
    password: str,
    path: str,
    body: dict | None = None,
    ca_file: Path | None = None,
    timeout_s: float = TIMEOUT_S,
) -> Any:
    """Send one request, and return the JSON of the response."""
    return ManagementClient(address, user, password, ca_file, timeout_s).request(method, path, body)
