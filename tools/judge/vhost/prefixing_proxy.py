"""A proxy that isolates a client from everything else in its virtual host.

Every name and routing key reaches the broker with a prefix that the client never sees. A program
may therefore give a queue any name, even that of an existing queue with messages.
"""

import math
import secrets
from collections.abc import Callable
from typing import Any

from pika.frame import decode_frame
from pika.spec import Basic, Exchange, Queue

from terminal.broker.safe_deletion import dead_letters_at_least_once
from tools.judge.vhost._recovery import RecoveryTracker, is_recoverable
from tools.judge.vhost.declarations import SERVER_NAMED_PREFIX
from tools.trace.vhost.dead_lettering import list_deaths
from tools.trace.vhost.topology import DIRECT_REPLY_TO
from tools.wire.channels import field_as_text
from tools.wire.events import WireEvent
from tools.wire.proxy import CLOSE_METHODS, AmqpProxy, ProxiedConnection
from tools.wire.relay_process import BODY, HEADER, METHOD

EXCHANGE_FIELDS = {
    "exchange",
    "source",
    "destination",
    "x-dead-letter-exchange",
    "alternate-exchange",
}
KEY_FIELDS = {"routing_key", "x-dead-letter-routing-key"}


class PrefixingProxy(AmqpProxy):
    """A proxy that prefixes the names that a client sends, and strips those it receives.

    `on_request` gets each AMQP method of the client, without the prefix. A 404 that the client may
    recover from waits in `recovery`, and becomes the `refusal` only through uphold_not_found().
    """

    rewrites_names = True
    ttl_divisor = 1  # The broker gets each TTL divided by this. Nobody else sees that.

    def __init__(
        self,
        target: tuple[str, int],
        prefix: str,
        on_request: Callable[[Any], None],
        on_message: Callable[[str, bytes, float], None] = lambda *_: None,
        on_event: Callable[[WireEvent], None] = lambda _: None,
    ) -> None:
        # What was declared, by its name at the broker. Every one of them has the prefix.
        self.created_queues: set[str] = set()
        self.at_least_once_queues: set[str] = set()
        self.created_exchanges: set[str] = set()
        self.unanswered: set[int] = set()  # channels with a request that waits for the broker
        self._prefix = prefix
        self._original_ttls: dict[int, int] = {}  # by the milliseconds that the broker has got
        self._on_request = on_request
        self.recovery = RecoveryTracker()

        def track_and_report(event: WireEvent) -> None:
            self.recovery.on_wire_event(event)
            on_event(event)

        super().__init__(target, on_message, track_and_report)

    def cut_connections(self) -> None:
        super().cut_connections()
        self.unanswered.clear()
        self.recovery = RecoveryTracker()  # the client starts again, and repeats its steps

    def uphold_not_found(self) -> None:
        """Count as a refusal the 404 that the client has not recovered from, if there is one."""
        if pending := self.recovery.pending:
            self.refusal = pending.text

    def rewrite_for_broker(self, frame: bytes) -> bytes:
        if frame[0] == HEADER and self.ttl_divisor > 1:
            return _convert_expirations(frame, self._shorten_ttl)
        if frame[0] != METHOD or frame[1:3] == b"\0\0":
            return frame
        request = _parse_frame(frame).method
        sent = _parse_frame(frame)
        if isinstance(request, Queue.Declare) and not request.queue and not request.passive:
            # The broker would choose a name without the prefix.
            request.queue = sent.method.queue = SERVER_NAMED_PREFIX + secrets.token_hex(8)
        if (
            request.synchronous
            and not getattr(request, "nowait", False)
            and not is_polling_request(request)
        ):
            self.unanswered.add(sent.channel_number)
        self._on_request(request)
        for fields in vars(sent.method), getattr(sent.method, "arguments", None) or {}:
            for field, value in fields.items():
                if self._needs_prefix(field, value):
                    prefix = self._prefix if isinstance(value, str) else self._prefix.encode()
                    fields[field] = prefix + value
                elif field == "x-message-ttl" and isinstance(value, int) and self.ttl_divisor > 1:
                    fields[field] = self._shorten_ttl(value)
        self._record_declaration(sent.method)
        return sent.marshal()

    def _shorten_ttl(self, ttl_ms: int) -> int:
        shortened_ms = math.ceil(ttl_ms / self.ttl_divisor)
        self._original_ttls[shortened_ms] = ttl_ms
        return shortened_ms

    def _restore_ttl(self, shortened_ms: int) -> int:
        """The TTL of another proxy's client is only known as it was rounded."""
        return self._original_ttls.get(shortened_ms, shortened_ms * self.ttl_divisor)

    def rewrite_for_client(self, frame: bytes) -> bytes:
        if frame[0] == HEADER and self.ttl_divisor > 1:
            frame = _convert_expirations(frame, self._restore_ttl)
        if frame[0] == METHOD:
            self.unanswered.discard(int.from_bytes(frame[1:3], "big"))
        if frame[0] == BODY or self._prefix.encode() not in frame:
            return frame
        received = _parse_frame(frame)
        fields = vars(received.method if frame[0] == METHOD else received.properties)
        fields.update(self._strip_prefix(fields))
        return received.marshal()

    def _inspect_broker_frame(self, connection: ProxiedConnection, frame: bytes) -> list[WireEvent]:
        if connection.method_id(frame) in CLOSE_METHODS:
            close = _parse_frame(frame).method
            if is_recoverable(close):
                self.recovery.on_not_found(field_as_text(close.reply_text))
                events, _ = connection.decode_frame(False, frame)
                return events
        return super()._inspect_broker_frame(connection, frame)

    def _needs_prefix(self, field: str, value: object) -> bool:
        """Return whether the field holds a name or a routing key that must get the prefix.

        The broker's built-in exchanges and the empty queue name do not get it.
        """
        if not isinstance(value, (str, bytes)) or str(value).startswith(DIRECT_REPLY_TO):
            return False
        if field in EXCHANGE_FIELDS:
            return bool(value) and not str(value).startswith("amq.")
        return field in KEY_FIELDS or (field == "queue" and bool(value))

    def _record_declaration(self, method: Any) -> None:
        match method:
            case Queue.Declare(passive=False, exclusive=False):  # the broker deletes the others
                if str(method.queue).startswith(self._prefix):
                    self.created_queues.add(str(method.queue))
                    if dead_letters_at_least_once(method.arguments):
                        self.at_least_once_queues.add(str(method.queue))
            case Exchange.Declare(passive=False):
                if str(method.exchange).startswith(self._prefix):
                    self.created_exchanges.add(str(method.exchange))

    def _strip_prefix(self, value: Any) -> Any:
        if isinstance(value, dict):
            return {name: self._strip_prefix(item) for name, item in value.items()}
        if isinstance(value, list):
            return [self._strip_prefix(item) for item in value]
        return value.replace(self._prefix, "") if isinstance(value, str) else value


def is_polling_request(request: Any) -> bool:
    """Return whether an idle program may repeat this request for ever."""
    return isinstance(request, Basic.Get) or getattr(request, "passive", False)


def _convert_expirations(frame: bytes, convert: Callable[[int], int]) -> bytes:
    """Convert a message's expiration, and the earlier ones that the broker keeps in x-death."""
    header = _parse_frame(frame)
    places = [(vars(header.properties), "expiration")]
    places += [(death, "original-expiration") for death in list_deaths(header.properties.headers)]
    places = [(fields, name) for fields, name in places if str(fields.get(name)).isdecimal()]
    for fields, name in places:
        fields[name] = str(convert(int(fields[name])))
    return header.marshal() if places else frame


def _parse_frame(frame: bytes) -> Any:
    return decode_frame(frame)[1]
