"""What a route takes, returns and raises."""

from collections.abc import Callable, Mapping
from typing import Any


class Request(dict[str, Any]):
    """The fields of the request's JSON object, and the variable parts of its route's path.

    Except in a POST, it also has the fields of the query."""

    def __init__(self) -> None:
        self.idempotency_key = ""
        self.warnings: list[str] = []  # the server prints them, and adds them to the answer


class Refusal(Exception):
    """An error that rejects a request with this HTTP status and {"error": sentence}."""

    def __init__(self, status: int, sentence: str) -> None:
        self.status = status
        self.sentence = sentence


Response = tuple[int, Mapping[str, object]]  # the status code and the body
# By method and path, such as "POST /users" or "DELETE /users/{user_id}"
Routes = Mapping[str, Callable[[Request], Response]]
