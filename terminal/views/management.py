"""What AMQP does not tell, the unacked messages and which queues there are, from the management API
where it answers (https://www.rabbitmq.com/docs/management#http-api)."""

import time
from contextlib import suppress
from urllib.error import HTTPError

from terminal.config import Settings
from terminal.management import ManagementClient, segment
from terminal.urls import BrokerUrl
from terminal.views.inspection import API_ERRORS, bound_queues

ASK_AGAIN_S = 10  # after no answer: a view that looks every second must not wait every second


class Management:
    """problem: why the last queues() was empty, one Spanish sentence; "" if it was not. policies:
    what the broker's policies add to each queue, by name, as of then."""

    def __init__(self, settings: Settings):
        self._settings, self.problem, self._ask_at = settings, "", 0.0
        self.policies: dict[str, dict] = {}
        self._answering = ""  # the URL whose API answered the last queues()

    def queues(self) -> dict[str, int | None]:
        """The unacked messages of each queue of the vhost, some seconds old; None: not counted yet.
        Empty if no URL's management API answers."""
        if time.monotonic() < self._ask_at:
            return {}
        for url in self._settings.urls:
            client = ManagementClient.for_settings(self._settings, url)
            try:
                answer = client.request(
                    "GET",
                    f"queues/{segment(BrokerUrl(url).vhost)}?columns=name,"
                    "messages_unacknowledged,effective_policy_definition",
                )
                self.problem, self._answering = "", url
                self.policies = {
                    queue["name"]: queue.get("effective_policy_definition") or {}
                    for queue in answer
                }
                return {queue["name"]: queue.get("messages_unacknowledged") for queue in answer}
            except Exception as error:  # whatever it is that answers there
                why = f"da {error.code}" if isinstance(error, HTTPError) else "no responde"
                remedy = "--management-url"
                if why == "da 401":  # AMQP took the same password
                    remedy = (
                        f"¿tiene {client.user} la etiqueta management? rabbitmqctl set_user_tags"
                    )
                self.problem = f"Sin ack: no se sabe; {client.address} {why} ({remedy})."
        self._ask_at, self._answering = time.monotonic() + ASK_AGAIN_S, ""
        return {}

    def bound_queues(self) -> set[str] | None:
        """After queues(), those that the exchange routes to; None if the API does not tell."""
        if self._answering:
            client = ManagementClient.for_settings(self._settings, self._answering)
            with suppress(*API_ERRORS):
                return bound_queues(
                    client, segment(BrokerUrl(self._answering).vhost), self._settings.exchange
                )
        return None
