"""The queues that get the events of the exchange without being in CONSUMERS.

One may be a student's own subscriber. Or it has left CONSUMERS, and now fills up for ever.
"""

import re
from collections.abc import Collection
from typing import Any, NamedTuple

from terminal import console
from admin.queues.findings import OK, WARNING, Finding
from terminal.broker.queue_arguments import main_queue
from terminal.config import ScriptSettings


class OtherQueue(NamedTuple):
    """Its counts are the management API's, or None if the broker has not counted yet.

    AMQP would be more exact, but asking it keeps a queue with x-expires alive."""

    name: str
    messages: int | None
    consumers: int | None
    is_exclusive: bool = False

    def describe(self) -> str:
        count = "aún sin contar" if self.messages is None else self.messages
        return f"{console.clean(self.name)} está enlazada, fuera de CONSUMERS (mensajes: {count})"

    def as_json(self) -> dict[str, Any]:
        return {"name": self.name, "messages": self.messages, "consumers": self.consumers}

    def as_finding(self) -> Finding:
        if self.consumers != 0 or self.is_exclusive:  # An exclusive queue goes with its program.
            return Finding(OK, "other_queue", self.describe())
        advice = (
            f"Nadie lee ahora de {console.clean(self.name)}. Si ya no hace falta, bórrala"
            f" {_how_to_remove(self.name)}"
        )
        return Finding(WARNING, "other_queue", self.describe(), advice)


def _how_to_remove(name: str) -> str:
    """Return the command, unless a shell could change the name or --remove would refuse it."""
    if not re.fullmatch(r"\w[\w.:/@#,+ -]*", name) or main_queue(name) != name:
        return "en la página de gestión."
    argument = name if re.fullmatch(r"[\w.-]+", name) else f'"{name}"'
    return f"con python setup_queues.py --remove {argument}"


def find(
    settings: ScriptSettings, bound: Collection[str], listed: list[dict[str, Any]]
) -> list[OtherQueue]:
    """Return those of the `bound` queues that are not the kit's. `listed` is the API's list."""
    own = {*settings.queues, settings.dead_letter_queue}
    return sorted(
        OtherQueue(
            queue["name"],
            queue.get("messages"),
            queue.get("consumers"),
            bool(queue.get("exclusive")),
        )
        for queue in listed
        if queue["name"] in bound and main_queue(queue["name"]) not in own
    )
