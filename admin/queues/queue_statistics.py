"""Ask the management API for what AMQP does not tell: the queues and their unacked messages.

Source: https://www.rabbitmq.com/docs/management#http-api
"""

import time
from contextlib import suppress
from typing import Any
from urllib.error import HTTPError

from admin.queues import other_queues, transit
from admin.queues.inspection import bindings_of, list_queues
from terminal.config import ScriptSettings
from terminal.management import API_ERRORS, ManagementClient, NoApiAnswers, ask_any_api

# After a failure, the API is left alone for this long, so that a live view does not keep waiting.
ASK_AGAIN_S = 10


class Management:
    """Reads the queues of a vhost from the management API.

    If the API did not answer, `problem` says why in one Spanish sentence; otherwise it is empty."""

    def __init__(self, settings: ScriptSettings):
        self._settings = settings
        self.problem = ""
        self._ask_at = 0.0
        self.other_keys: dict[str, list[str]] = {}
        self.other_queues: list[other_queues.OtherQueue] = []
        self._knows_bindings = False
        self._listed: dict[str, dict[str, Any]] = {}
        self._answering: tuple[ManagementClient, str] | None = None  # with its vhost

    def queues(self) -> dict[str, int | None]:
        """Return the number of unacked messages of each queue, or {} if no management API answers.

        The numbers are some seconds old. None means that the broker has not told."""
        if time.monotonic() < self._ask_at:
            return {}
        try:
            return ask_any_api(self._settings, self._read_queues)
        except NoApiAnswers as failure:
            self.problem = _describe_failure(failure.client, failure.error)
        self._ask_at = time.monotonic() + ASK_AGAIN_S
        self._answering = None
        self._listed = {}
        return {}

    def _read_queues(self, client: ManagementClient, vhost: str) -> dict[str, int | None]:
        self._listed = list_queues(client, vhost)
        self.problem = ""
        self._answering = client, vhost
        return {name: queue.get("messages_unacknowledged") for name, queue in self._listed.items()}

    def total(self, queue: str) -> int:
        """After queues(), return all messages of the queue, counted together with its unacked."""
        return self._listed.get(queue, {}).get("messages") or 0

    def in_transit(self, queue: str) -> int | None:
        """After queues(), return the queue's messages in transit, or None if no API answered."""
        return transit.count(self._listed.get(queue, {})) if self._answering else None

    def overdue(self, queue: str) -> int | None:
        """Like in_transit(), but count only the messages that have stayed so for some seconds."""
        if self._answering:
            with suppress(*API_ERRORS):
                return transit.count_overdue(*self._answering, self._listed.get(queue, {}))
        return None

    def bound_queues(self) -> set[str] | None:
        """After queues(), return the queues that the exchange routes to, or None if unknown.

        It also sets `other_keys`: the keys with which each queue is bound besides its own, and
        `other_queues`: the bound queues that are not the kit's."""
        self.other_keys = {}
        self.other_queues = []
        self._knows_bindings = False
        if self._answering:
            with suppress(*API_ERRORS):
                bound, self.other_keys = bindings_of(*self._answering, self._settings)
                listed = list(self._listed.values())
                self.other_queues = other_queues.find(self._settings, self.other_keys, listed)
                self._knows_bindings = True
                return bound
        return None

    def other_queues_as_json(self) -> list[dict[str, Any]] | None:
        """After bound_queues(), return `other_queues` for JSON, or None if they are unknown."""
        return [queue.as_json() for queue in self.other_queues] if self._knows_bindings else None


def _describe_failure(client: ManagementClient, error: Exception) -> str:
    why = f"da {error.code}" if isinstance(error, HTTPError) else "no responde"
    remedy = "--management-url"
    if isinstance(error, HTTPError) and error.code == 401:  # AMQP has accepted the same password.
        remedy = f"¿tiene {client.user} la etiqueta management? rabbitmqctl set_user_tags"
    return f"Sin ack: no se sabe; {client.address} {why} ({remedy})."
