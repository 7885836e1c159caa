"""A dead letter as the scripts show it: common/dead_letters.py, whose it is, and its event."""

import base64
import re
from collections.abc import Iterator
from functools import cached_property
from typing import cast

import pika

from common import dead_letters
from common.errors import ConfigError
from common.exchange import DEAD_LETTER_QUEUE, retry_delay_s
from common.history import cut, journey_of, kept_headers, routing_key_of
from common.plumbing.channels import Connection
from common.settings import Settings
from ecomarket import CONSUMERS
from ecomarket.events import Event, decode
from ecomarket.formats.fields import MalformedEvent
from ecomarket.formats.ids import id_of, prepare_copy
from terminal.config.url_parts import NAME_BYTES
from terminal.ownership import Declaration, Probe

REASONS = {
    "delivery_limit": "el broker lo entregó demasiadas veces sin ack",
    "rejected": "rechazado sin reintento",
    "expired": "caducó",
    "maxlen": "la cola estaba llena",
}
UNKNOWN = "desconocido"
# In the names of the headers in which other libraries say what failed: Spring's x-exception-message
# and x-original-exchange, MassTransit's MT-Fault-Message, Watermill's reason_poisoned
_ERROR_HEADER_NAME = re.compile("(?i)exception|error|(?<!de)fault|fail|reason|^x-original-")
_CONSUMER_BY_QUEUE = {queue: name for name, queue in CONSUMERS.items()}


class NoDeadLetterQueue(ConfigError):
    """The settings name a queue that has another purpose."""

    def __init__(self, settings: Settings) -> None:
        super().__init__(
            f"{settings.dead_letter_queue} no es una cola de mensajes fallidos de tipo"
            f" {settings.queue_type}: pon en --queue el dead_letter_queue del servicio, y en"
            " --queue-type su queue_type."
        )


class DeadLetter(dead_letters.DeadLetter):
    """A dead letter with the kit's Spanish names. Its body is parsed only when it is needed."""

    def __init__(self, properties: pika.BasicProperties, body: bytes, tag: int = 0) -> None:
        super().__init__(properties, body, tag)
        if not dead_letters.can_be_source(self.source_queue):
            self.source_queue = ""
        self.is_of_kit = self.source_queue in _CONSUMER_BY_QUEUE
        # A dead letter that the broker made has no x-consumer, so it is named after its queue.
        self.consumer = (
            _CONSUMER_BY_QUEUE.get(self.source_queue)
            or cut(self.consumer, NAME_BYTES)
            or self.source_queue.removesuffix("_queue")
            or UNKNOWN
        )
        self.error_type = self.error_type or UNKNOWN
        self.error_message = REASONS.get(self.reason, self.error_message)
        if not self.message_id:  # read now, because a replay may make up a message_id
            self.id = id_of(body, properties)

    def is_of(self, name: str) -> bool:
        """Whether this is the name of its consumer or of its queue."""
        return name == self.consumer or self.source_queue in (name, f"{name}_queue")

    def died_into(self, queue: str) -> bool:
        """Whether a consumer or the broker gave up on it and put it into this queue."""
        journey = journey_of(self.headers)
        if self.reason:
            return self.source_queue != queue and not retry_delay_s(self.source_queue)
        return bool(journey) and journey[-1]["to"] == queue

    @cached_property
    def id(self) -> str:
        """The id of its event, as the consumer printed it."""
        if self.event.id and not self.event.is_flat:
            return self.event.id  # of a valid CloudEvent, whose body is thus read only once
        return id_of(self.body, self.properties)

    @cached_property
    def event(self) -> Event:
        try:
            return decode(self.body, self.properties, routing_key_of(self.headers))
        except MalformedEvent:
            if self.is_of_kit or self.error_type == MalformedEvent.__name__:
                return Event("", "evento inválido", "")
            return Event("", str(self.properties.type or "mensaje"), "")  # of its own format

    @property
    def error_headers(self) -> dict[str, str]:
        """What another library wrote about the failure. The longest value comes last."""
        names = kept_headers(dict.fromkeys(self.headers, ""))  # not the kit's or the broker's
        headers = [
            (name, _decode_header_value(self.headers[name]))
            for name in names
            if isinstance(name, str) and _ERROR_HEADER_NAME.search(name)
        ]
        return dict(sorted(headers, key=lambda header: len(header[1])))

    @property
    def digest(self) -> int:
        """The same for one dead letter, however often the broker has delivered it."""
        return hash(
            (
                self.message_id,
                self.consumer,
                self.source_queue,
                self.failed_at,
                self.error_type,
                self.error_message,
                self.attempts,
                self.replays,
                self.body,
            )
        )

    def as_json(self) -> dict:
        """Return its fields for --json. A body that is not UTF-8 is given as `body_base64`."""
        shown = {
            "id": self.id,
            "type": self.event.type,
            "consumer": self.consumer,
            "source_queue": self.source_queue,
            "error_type": self.error_type,
            "error_message": self.error_message,
            "attempts": self.attempts,
            "replays": self.replays,
            "failed_at": self.failed_at,
            "journey": journey_of(self.headers),
        }
        if self.error_location:
            shown["error_location"] = self.error_location
        if error_headers := self.error_headers:
            shown["error_headers"] = error_headers
        try:
            return shown | {"body": self.body.decode()}
        except UnicodeDecodeError:
            return shown | {"body_base64": base64.b64encode(self.body).decode()}


def _decode_header_value(value: object) -> str:
    return value.decode("utf-8", "replace") if isinstance(value, bytes) else str(value)


class DeadLetters(dead_letters.DeadLetters):
    """The dead letters of a queue that exists and that really is a dead letter queue."""

    kind = DeadLetter

    def __iter__(self) -> Iterator[DeadLetter]:
        queue = self._settings.dead_letter_queue
        with Probe(cast(Connection, self._connection)) as probe:
            probe.refuse_differences(
                self._settings, [Declaration(queue, arguments=self._arguments)]
            )
            if not probe.exists(queue):  # a look would declare it, and so take its name
                return
        # No argument tells a classic dead letter queue from a queue of work. Its messages do.
        may_hold_work = queue != DEAD_LETTER_QUEUE and self._settings.queue_type == "classic"
        for dead_letter in cast(Iterator[DeadLetter], super().__iter__()):
            if may_hold_work and not dead_letter.died_into(queue):
                raise NoDeadLetterQueue(self._settings)
            if not dead_letters.can_be_source(dead_letter.source_queue, queue):
                dead_letter.source_queue = ""
            yield dead_letter

    def publish_copy(self, found: dead_letters.DeadLetter, body: bytes | None = None) -> bool:
        """Begin a replay. A dead letter that the broker made may need a message_id first."""
        prepare_copy(found.body if body is None else body, found.properties)
        return super().publish_copy(found, body)
