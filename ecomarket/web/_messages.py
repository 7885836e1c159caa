"""What a route takes, returns and raises."""

from collections.abc import Callable, Mapping
from typing import Any


class Request(dict[str, Any]):
    """The JSON object of a POST; empty for any other method."""

    def __init__(self) -> None:
        self.idempotency_key = ""
        self.warnings: list[str] = []  # the server prints them, and adds them to the answer


class Refusal(Exception):
    """The request is answered with this status and {"error": sentence}."""

    def __init__(self, status: int, sentence: str) -> None:
        self.status = status
        self.sentence = sentence


Response = tuple[int, Mapping[str, object]]  # the status code and the body
Routes = Mapping[str, Callable[[Request], Response]]  # by method and path, such as "POST /users"
