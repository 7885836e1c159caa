"""What the board shows of a message: whose event it is, and what its headers tell of its past."""

from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any

from terminal import console
from common.exchange import retry_delay_s
from common.retry import attempt_of, replays_of
from ecomarket.events import decode, id_of
from ecomarket.formats.cloudevents import attributes_in
from ecomarket.formats.fields import MalformedEvent
from tools.wire.events import Message

# Characters, of text that others wrote
MAX_NAME = 200
MAX_ERROR = 160
MAX_ID = 200
READ_KEPT = 1000  # subjects kept, since each message passes several times
READ_BYTES = 2000  # of a body that is kept with its subject
CUT_BYTES = 16 * 1024  # a body as long as this may have been cut on its way to the board
PLAIN_ERRORS = {
    "",
    "SimulatedFailure",
    "PermanentError",
    "MalformedEvent",
    "CrashLoop",
    "delivery_limit",
}


@dataclass(frozen=True, slots=True)
class Subject:
    """id: the event's, as the terminals print it, else the message's own. problem: why the body is
    no event of the kit, "" if it is one."""

    id: str
    short: str
    name: str
    problem: str = ""


@dataclass(frozen=True, slots=True)
class Failure:
    """What a consumer of the kit wrote on the copy of an event that it could not process."""

    consumer: str
    queue: str  # from which it had the event
    error: str
    attempts: int  # failed until now


class Subjects:
    """Reads what messages are about, each once."""

    def __init__(self) -> None:
        self._read: dict[tuple[str, bytes], Subject] = {}

    def of(self, message: Message) -> Subject:
        key = message.id, message.body
        if found := self._read.get(key):
            return found
        subject = read(message)
        # In binary mode the event is in the headers, too.
        if len(message.body) <= READ_BYTES and not attributes_in(message.headers):
            if len(self._read) >= READ_KEPT:
                del self._read[next(iter(self._read))]
            self._read[key] = subject
        return subject


def read(message: Message) -> Subject:
    properties = SimpleNamespace(headers=message.headers, message_id=message.id)
    name = problem = ""
    try:
        event = decode(message.body, properties)
        event_id, name = event.id, event.nombre
    except MalformedEvent as error:
        event_id = id_of(message.body, properties)
        problem = shown(error, MAX_ERROR) if len(message.body) < CUT_BYTES else ""
    return Subject(shown(event_id, MAX_ID), console.short(event_id), shown(name, MAX_NAME), problem)


def failure_in(message: Message) -> Failure | None:
    """None if this is no copy that a consumer of the kit made of a failed event."""
    headers = message.headers
    queue, consumer = headers.get("x-source-queue"), headers.get("x-consumer")
    if message.exchange or not isinstance(queue, str) or not isinstance(consumer, str):
        return None
    kind, text = (str(headers.get(name) or "") for name in ("x-error-type", "x-error-message"))
    error = text or kind if kind in PLAIN_ERRORS else f"{kind}: {text}"
    attempts = attempt_of(headers) - (retry_delay_s(message.routing_key) is not None)
    return Failure(shown(consumer, MAX_NAME), queue, shown(error, MAX_ERROR), attempts)


def is_replay(message: Message) -> bool:
    """Whether dead_letter_consumer.py sends a dead letter to its queue again."""
    return (
        not message.exchange
        and replays_of(message.headers) > 0
        and ("x-source-queue" not in message.headers)
    )


def shown(text: Any, most: int) -> str:
    """On one line, without what hides or reorders, and cut."""
    cleaned = console.clean(text)
    return cleaned if len(cleaned) <= most else cleaned[: most - 1] + "…"
