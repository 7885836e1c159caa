"""A proxy that isolates a program from everything else in its virtual host.

Every name and routing key reaches the broker with a prefix that the program never sees. The
program may therefore give a queue any name, even that of an existing queue with messages.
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
from tools.wire.proxy import AmqpProxy
from tools.wire.relay_process import BODY, METHOD

NAME_FIELDS = {
    "queue",
    "exchange",
    "source",
    "destination",
    "x-dead-letter-exchange",
    "alternate-exchange",
}
KEY_FIELDS = {"routing_key", "x-dead-letter-routing-key"}


class PrefixingProxy(AmqpProxy):
    """Adds and removes the prefix, and keeps track of what the program declares."""

    renames = True

    def __init__(
        self,
        target: tuple[str, int],
        on_message: Callable[[str, bytes, float], None],
        on_event: Callable[[WireEvent], None],
    ) -> None:
        self.prefix = f"juez{secrets.token_hex(4)}."
        self.queues: dict[str, Any] = {}  # name -> the program's Queue.Declare
        self.exchanges = {EXCHANGE: "fanout"}  # name -> type
        self._bindings: list[Binding] = []
        self._pending: dict[int, Any] = {}  # channel -> request that the broker has not answered
        self._active_at = time.monotonic()
        super().__init__(target, on_message, on_event)

    @property
    def idle_s(self) -> float:
        """Seconds since the program's last activity, or 0 while it waits for the broker."""
        return 0 if self._pending else time.monotonic() - self._active_at

    def topology(self) -> Topology:
        queues = [
            BrokerQueue(
                name, each.arguments or {}, (each.arguments or {}).get("x-queue-type", "classic")
            )
            for name, each in list(self.queues.items())
        ]
        return Topology(queues, self.exchanges, self._bindings, asked_at=math.inf)

    def at_broker(self, name: str) -> str:
        """Return the name that a queue or an exchange has at the broker."""
        return name if not name or name.startswith("amq.") else self.prefix + name

    def for_broker(self, frame: bytes) -> bytes:
        if frame[0] != METHOD or frame[1:3] == b"\0\0":
            return frame
        request, sent = _decoded(frame), _decoded(frame)
        self._active_at = time.monotonic()
        self._track_declaration(request.method)
        if request.method.synchronous and not getattr(request.method, "nowait", False):
            self._pending[request.channel_number] = request.method
        for fields in vars(sent.method), getattr(sent.method, "arguments", None) or {}:
            for field, value in fields.items():
                if isinstance(value, str) and field in NAME_FIELDS | KEY_FIELDS:
                    is_empty_key = not value and field in KEY_FIELDS
                    fields[field] = self.prefix if is_empty_key else self.at_broker(value)
        return sent.marshal()

    def for_program(self, frame: bytes) -> bytes:
        if frame[0] == BODY or (frame[0] != METHOD and self.prefix.encode() not in frame):
            return frame
        received = _decoded(frame)
        fields = vars(received.method if frame[0] == METHOD else received.properties)
        fields.update(self._without_prefix(fields))
        self._active_at = time.monotonic()
        request = self._pending.pop(received.channel_number, None)
        if isinstance(request, Queue.Declare) and not request.queue and "queue" in fields:
            self.queues[fields["queue"]] = request  # a server-named queue
        return received.marshal() if self.prefix.encode() in frame else frame

    def _without_prefix(self, value: Any) -> Any:
        if isinstance(value, dict):
            return {name: self._without_prefix(each) for name, each in value.items()}
        if isinstance(value, list):
            return [self._without_prefix(each) for each in value]
        return value.replace(self.prefix, "") if isinstance(value, str) else value

    def _track_declaration(self, method: Any) -> None:
        if getattr(method, "passive", False):
            return
        if isinstance(method, Queue.Declare) and method.queue:
            self.queues[str(method.queue)] = method
        elif isinstance(method, Exchange.Declare):
            self.exchanges.setdefault(str(method.exchange), str(method.type))
        elif isinstance(method, Queue.Bind):
            with suppress(StopIteration):  # an empty name means the last declared queue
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
