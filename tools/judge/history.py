"""What a harness records: a journal for the rules, and the AMQP traffic for the HTML page."""

import time
from dataclasses import dataclass, replace

from common.exchange import EXCHANGE
from tools.judge.program import Program
from tools.judge.results import HistoryItem
from tools.wire.events import Closed, Delivered, Message, Opened, Published, WireEvent

VHOST = "/"  # the recording uses this name for any virtual host
JUDGE_CONNECTION = 0  # the proxy numbers the program's connections from 1

# A program that loops would otherwise fill the memory.
MAX_ENTRIES = 20_000
MAX_RECORDING_BYTES = 30_000_000
EVENT_OVERHEAD_BYTES = 1000  # estimated size of a wire event without its message body


@dataclass(frozen=True)
class JournalEntry:
    """One thing that happened during a run. `text` is for the screen; code reads the other fields.

    `kind` is one of:
        the judge's actions: published, started, killed, cut, broker, binding
        the program's traffic: delivered, ack, nack, reject, copied, shared, unroutable
        the program's other actions: effect, call, claim, ended
        the closing line of a history: end
    """

    at: float  # seconds since the harness was created
    event: str | None  # the event's id, or None if the entry concerns all events
    kind: str
    text: str
    repeated: bool = False  # the event was published again, or redelivered
    status: int = 0  # the HTTP status of a call; 0 if the service did not answer

    def as_json(self) -> HistoryItem:
        return {"at": round(self.at, 3), "kind": self.kind, "what": self.text}


@dataclass(frozen=True)
class BindingChanged(WireEvent):
    """The judge bound the queues to the exchange, or unbound them."""

    is_bound: bool


class Recording:
    """The wire events of a run, in order, up to MAX_RECORDING_BYTES."""

    def __init__(self) -> None:
        self.events: list[WireEvent] = []
        self._bytes = 0
        self.add(Opened(0, JUDGE_CONNECTION, "juez", VHOST, ""))

    def add(self, event: WireEvent) -> None:
        """Append an event with the current time. May be called from any thread."""
        message = getattr(event, "message", None)
        self._bytes += EVENT_OVERHEAD_BYTES + len(message.body if message else b"")
        if self._bytes < MAX_RECORDING_BYTES:
            self.events.append(replace(event, at=time.time()))

    def add_from_proxy(self, event: WireEvent, program: Program) -> None:
        """Append an event of one of the program's connections."""
        if isinstance(event, Opened):
            number = program.number
            event = replace(event, name=f"proceso {number}", pid=number, vhost=VHOST)
        elif isinstance(event, Closed) and program.killed:
            event = replace(event, cause="killed")  # even if the judge then cut the connection
        self.add(event)

    def add_published(self, event_id: str, body: bytes) -> None:
        """Append a message that the judge publishes with confirms."""
        message = Message(event_id, EXCHANGE, "", {}, body)
        self.add(Published(0, JUDGE_CONNECTION, 1, message, True, 1))

    def messages(self) -> list[Message]:
        """Return each message once for every time that it was published or delivered."""
        return [event.message for event in self.events if isinstance(event, (Published, Delivered))]
