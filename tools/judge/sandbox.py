"""Where a program is graded, and who tells the judge there what the broker does.

A PrivateVhost is made on a node of the judge's own, which may be killed. A StudentVhost is for a
machine without RabbitMQ: the judge works beside what its owner has there.
"""

import threading
import uuid
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import Any, Protocol
from urllib.parse import urlsplit

import pika
from pika.exceptions import AMQPError, ChannelClosedByBroker
from pika.spec import Basic, Exchange, Queue, methods

from common import exchange
from common.connection import parameters
from ecomarket import CONSUMERS
from terminal.config import Settings
from terminal.urls import BrokerUrl
from tools.brokers.node import Node
from tools.brokers.sync_channel import SyncChannel
from tools.wire.events import Delivered, Published, WireEvent
from tools.wire.proxy import Wire
from tools.wire.relay_process import METHOD

QUEUE = CONSUMERS["loyalty"]
USER = PASSWORD = "alumno"  # without management rights: it cannot reach the judge's own queue
FIREHOSE = "amq.rabbitmq.trace"
START_S = 30
MANGLED = 8  # letters at the beginning of a name
PROBE = b"juez"  # a message that tells whether a queue is bound
DECLARES = {
    Queue.Declare.INDEX.to_bytes(4, "big"): "queue",
    Exchange.Declare.INDEX.to_bytes(4, "big"): "exchange",
}


class Witness(Protocol):
    """Whom a place tells what the broker does with the program's messages."""

    def note_taken(self, queue: str, body: bytes, again: bool) -> None: ...

    def note_copied(self, queues: Collection[str], body: bytes) -> None: ...


class Sandbox(Protocol):
    """url: for the judge's own connections. queues: those that the exchange has at first."""

    url: str
    queues: tuple[str, ...]
    bound: bool  # whether the exchange has them now

    def wire(
        self, heard: Callable[[str, bytes, float], None], passes: Callable[[WireEvent], None]
    ) -> Wire:
        """What the program is to connect to."""

    def url_at(self, port: int) -> str:
        """The program's URL."""

    def watch(self, witness: Witness) -> None:
        """Tell it everything from now on. Raises AMQPError, OSError."""

    def wait_until_watched(self) -> None: ...

    def has_told(self, published: int, depth: Callable[[str], int]) -> bool:
        """Whether the witness knows of so many messages that the program has published."""

    def messages(self, depth: Callable[[str], int]) -> dict[str, int]:
        """Of each queue that the program works on, or made: its messages, also those without ack.
        depth: asks the broker for the others."""

    def is_bound(self, channel: SyncChannel, depth: Callable[[str], int]) -> bool:
        """Whether events reach loyalty_queue. Asked after the program's end."""

    def close(self) -> None:
        """Delete what was made here."""


class PrivateVhost:
    """Its broker's firehose tells of each message (https://www.rabbitmq.com/docs/firehose)."""

    def __init__(self, node: Node, seed: int) -> None:
        self.node, self.bound = node, True
        self._vhost = f"reto-{seed}-{uuid.uuid4().hex[:6]}"
        self.url = f"amqp://guest:guest@127.0.0.1:{node.port}/{self._vhost}"
        self.queues = tuple(CONSUMERS.values())
        self._traced = 0  # messages that the program published
        self._closed, self._tracing = threading.Event(), threading.Event()
        self._watcher = threading.Thread(target=self._follow, daemon=True)

    def wire(
        self, heard: Callable[[str, bytes, float], None], passes: Callable[[WireEvent], None]
    ) -> Wire:
        return Wire(("127.0.0.1", self.node.port), heard, passes)

    def url_at(self, port: int) -> str:
        return f"amqp://{USER}:{PASSWORD}@127.0.0.1:{port}/{self._vhost}"

    def watch(self, witness: Witness) -> None:
        self.node.management.create_vhost(self._vhost)
        self._manage("PUT", f"users/{USER}", {"password": PASSWORD, "tags": ""})
        self._manage(
            "PUT",
            f"permissions/{self._vhost}/{USER}",
            {"configure": ".*", "write": ".*", "read": ".*"},
        )
        self._witness = witness
        self._watcher.start()

    def wait_until_watched(self) -> None:
        self._tracing.wait(START_S)

    def stop_watching(self) -> None:
        """The broker is about to stop: the firehose is off after its start."""
        self._tracing.clear()

    def has_told(self, published: int, depth: Callable[[str], int]) -> bool:
        return self._traced >= published

    def messages(self, depth: Callable[[str], int]) -> dict[str, int]:
        """Up to a second old."""
        others = {exchange.DEAD_LETTER_QUEUE, *self.queues} - {QUEUE}
        found = self._manage(
            "GET",
            f"queues/{self._vhost}?columns=name,exclusive,messages"
            "&disable_stats=true&enable_queue_totals=true",
        )
        return {
            queue["name"]: queue.get("messages", 0)
            for queue in found
            if queue["name"] not in others and not queue.get("exclusive")
        }

    def is_bound(self, channel: SyncChannel, depth: Callable[[str], int]) -> bool:
        return any(
            (binding["source"], binding["destination"]) == (exchange.EXCHANGE, QUEUE)
            for binding in self._manage("GET", f"bindings/{self._vhost}")
        )

    def close(self) -> None:
        self._closed.set()
        if self._watcher.is_alive():
            self._watcher.join(START_S)
        if self.node.running:
            with suppress(OSError):
                self.node.management.delete_vhost(self._vhost)

    def _manage(self, method: str, path: str, body: dict | None = None) -> Any:
        return self.node.management.request(method, path, body)

    def _follow(self) -> None:
        """A thread: the firehose, which is off after each start of the broker."""
        while not self._closed.is_set():
            with suppress(AMQPError, OSError), SyncChannel(parameters(self.url, None)) as channel:
                self._manage("PUT", f"vhosts/{self._vhost}", {"tracing": True})
                queue = channel.queue_declare("", exclusive=True).method.queue
                for key in ("publish.#", "deliver.#"):
                    channel.queue_bind(queue, FIREHOSE, key)
                channel.basic_consume(queue, self._on_traced, auto_ack=True)
                self._tracing.set()
                while channel.is_open and not self._closed.wait(0.1):
                    pass
            self._closed.wait(0.1)

    def _on_traced(
        self, _: object, method: Basic.Deliver, properties: pika.BasicProperties, body: bytes
    ) -> None:
        """In pika's thread for this channel."""
        headers = properties.headers or {}
        what, _, where = str(method.routing_key).partition(".")
        if headers.get("user") != USER:
            return
        if what == "deliver":
            self._witness.note_taken(where, body, bool(headers.get("redelivered")))
        else:
            self._witness.note_copied([*map(str, headers.get("routed_queues") or ())], body)
            self._traced += 1


class StudentVhost:
    """The names that judge and program use are others there, of the same length: the wires change
    them on their way. So what is there already is neither read nor filled nor deleted.

    A student may not use the firehose: here the frames on the wire tell."""

    def __init__(self, url: str, settings: Settings) -> None:
        parts = urlsplit(url)
        login = parts.netloc.rpartition("@")[0] or "guest:guest"
        self._address, self._url = (
            BrokerUrl(url).address,
            f"amqp://{login}@127.0.0.1:PORT{parts.path}",
        )
        mangled = f"juez{uuid.uuid4().hex}"[:MANGLED]
        self._names = {
            name.encode(): (mangled + name[MANGLED:]).encode()
            for name in (exchange.EXCHANGE, exchange.DEAD_LETTER_QUEUE, *CONSUMERS.values())
        }
        self._own_wire = Wire(self._address, lambda *_: None, lambda _: None, self._names)
        self.url, self.bound = self.url_at(self._own_wire.port), True
        self.queues: tuple[str, ...] = (QUEUE,)
        # What there is by these names, and is deleted at the end; the program may add some.
        self._there = {
            "queue": {queue.name for queue in exchange.topology(settings, QUEUE)},
            "exchange": {exchange.EXCHANGE},
        }
        self._telling = threading.Lock()  # the wire has two threads for each connection
        self._copied = 0  # messages of the program, to loyalty_queue

    def wire(
        self, heard: Callable[[str, bytes, float], None], passes: Callable[[WireEvent], None]
    ) -> Wire:
        def tell(move: WireEvent) -> None:
            with self._telling:
                self._tell(move)
            passes(move)

        self._wire = Wire(self._address, heard, tell, self._names, self._note_new)
        return self._wire

    def url_at(self, port: int) -> str:
        return self._url.replace("PORT", str(port))

    def watch(self, witness: Witness) -> None:
        self._witness = witness

    def wait_until_watched(self) -> None:
        """It is from the beginning."""

    def has_told(self, published: int, depth: Callable[[str], int]) -> bool:
        """Each is told of on its way; the broker has it when the queue has it."""
        return depth(QUEUE) >= self._copied

    def messages(self, depth: Callable[[str], int]) -> dict[str, int]:
        found = {name: depth(name) for name in self._there["queue"] - {exchange.DEAD_LETTER_QUEUE}}
        return found | {QUEUE: found[QUEUE] + self._wire.unacked}

    def is_bound(self, channel: SyncChannel, depth: Callable[[str], int]) -> bool:
        before = depth(QUEUE)
        channel.basic_publish(exchange.EXCHANGE, "", PROBE)
        return depth(QUEUE) > before

    def close(self) -> None:
        with suppress(AMQPError, OSError), SyncChannel(parameters(self.url, None)) as channel:
            for queue in self._there["queue"]:
                channel.queue_delete(queue)
            for name in self._there["exchange"]:
                channel.exchange_delete(name)
        self._own_wire.close()

    def _tell(self, move: WireEvent) -> None:
        if isinstance(move, Delivered):
            self._witness.note_taken(move.queue, move.message.body, move.redelivered)
        elif isinstance(move, Published):
            to, key = move.message.exchange, move.message.routing_key
            queues = (
                [key]
                if not to and key in self._there["queue"]
                else self.queues
                if to == exchange.EXCHANGE and self.bound
                else []
            )
            self._copied += QUEUE in queues
            self._witness.note_copied(queues, move.message.body)

    def _note_new(self, frame: bytes) -> None:
        """In a thread of the wire. If the program declares what is not there yet, it is deleted at
        the end, too."""
        kind = DECLARES.get(frame[7:11]) if frame[0] == METHOD else None
        if not kind:
            return
        method: Any = methods[int.from_bytes(frame[7:11], "big")]()
        method.decode(frame, 11)
        name = str(getattr(method, kind))
        if not name or name in self._there[kind] or method.passive:
            return
        try:
            with SyncChannel(parameters(self.url, None)) as channel:
                getattr(channel, f"{kind}_declare")(name, passive=True)
        except ChannelClosedByBroker:
            if not getattr(method, "exclusive", False):  # that goes with its connection
                self._there[kind].add(name)
