"""A wire that keeps a program apart from all else in its vhost, and reads what it declares.

The broker gets every name and routing key with a prefix, and the program never sees that prefix. So
its queues may have any name, also one that has messages there.
"""

import math
import secrets
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from pika.frame import decode_frame
from pika.spec import Exchange, Queue

from common.exchange import EXCHANGE
from tools.trace.topology import Binding, BrokerQueue, Topology
from tools.wire.events import WireEvent
from tools.wire.proxy import Wire
from tools.wire.relay_process import BODY, METHOD

NAMES = {
    "queue",
    "exchange",
    "source",
    "destination",
    "x-dead-letter-exchange",
    "alternate-exchange",
}
KEYS = {"routing_key", "x-dead-letter-routing-key"}


class PrefixingProxy(Wire):
    """queues: the program's declarations, by name. exchanges: their types."""

    renames = True

    def __init__(
        self,
        target: tuple[str, int],
        heard: Callable[[str, bytes, float], None],
        passes: Callable[[WireEvent], None],
    ) -> None:
        self.prefix = f"juez{secrets.token_hex(4)}."
        self.queues: dict[str, Any] = {}
        self.exchanges = {EXCHANGE: "fanout"}
        self._bindings: list[Binding] = []
        self._asked: dict[int, Any] = {}  # by channel: what the broker has not answered yet
        self._spoke_at = time.monotonic()
        super().__init__(target, heard, passes)

    @property
    def silent_s(self) -> float:
        """For how long the program has done nothing. Waiting for the broker does not count."""
        return 0 if self._asked else time.monotonic() - self._spoke_at

    def topology(self) -> Topology:
        queues = [
            BrokerQueue(
                name, each.arguments or {}, (each.arguments or {}).get("x-queue-type", "classic")
            )
            for name, each in list(self.queues.items())
        ]
        return Topology(queues, self.exchanges, self._bindings, asked_at=math.inf)

    def at_broker(self, name: str) -> str:
        return name if not name or name.startswith("amq.") else self.prefix + name

    def for_broker(self, frame: bytes) -> bytes:
        if frame[0] != METHOD or frame[1:3] == b"\0\0":
            return frame
        asked, sent = _decoded(frame), _decoded(frame)
        self._spoke_at = time.monotonic()
        self._note(asked.method)
        if asked.method.synchronous and not getattr(asked.method, "nowait", False):
            self._asked[asked.channel_number] = asked.method
        for fields in vars(sent.method), getattr(sent.method, "arguments", None) or {}:
            for field, value in fields.items():
                if isinstance(value, str) and field in NAMES | KEYS:
                    fields[field] = self.at_broker(value) or self.prefix * (field in KEYS)
        return sent.marshal()

    def for_program(self, frame: bytes) -> bytes:
        if frame[0] == BODY or (frame[0] != METHOD and self.prefix.encode() not in frame):
            return frame
        told = _decoded(frame)
        fields = vars(told.method if frame[0] == METHOD else told.properties)
        fields.update(self._without_prefix(fields))
        self._spoke_at = time.monotonic()
        asked = self._asked.pop(told.channel_number, None)
        if isinstance(asked, Queue.Declare) and not asked.queue and "queue" in fields:
            self.queues[fields["queue"]] = asked  # the broker has named it
        return told.marshal() if self.prefix.encode() in frame else frame

    def _without_prefix(self, value: Any) -> Any:
        if isinstance(value, dict):
            return {name: self._without_prefix(each) for name, each in value.items()}
        if isinstance(value, list):
            return [self._without_prefix(each) for each in value]
        return value.replace(self.prefix, "") if isinstance(value, str) else value

    def _note(self, method: Any) -> None:
        if getattr(method, "passive", False):
            return
        if isinstance(method, Queue.Declare) and method.queue:
            self.queues[str(method.queue)] = method
        elif isinstance(method, Exchange.Declare):
            self.exchanges.setdefault(str(method.exchange), str(method.type))
        elif isinstance(method, Queue.Bind):
            with suppress(StopIteration):  # without a name, it is the one declared last
                queue = str(method.queue) or next(reversed(self.queues))
                self._bindings.append(Binding(str(method.exchange), str(method.routing_key), queue))
        elif isinstance(method, Exchange.Bind):
            self._bindings.append(
                Binding(
                    str(method.source),
                    str(method.routing_key),
                    str(method.destination),
                    to_exchange=True,
                )
            )


def _decoded(frame: bytes) -> Any:
    return decode_frame(frame)[1]
