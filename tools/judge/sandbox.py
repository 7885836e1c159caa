"""The virtual host in which a challenge runs, and how the judge observes the broker there.

A PrivateVhost is created on the judge's own node, which may be killed. A StudentVhost is for a
machine without RabbitMQ: the judge works next to the student's own queues.
"""

import math
import threading
import uuid
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import Any, Protocol

import pika
from pika.exceptions import AMQPError, ChannelClosedByBroker
from pika.spec import Basic, Exchange, Queue, methods

from common import exchange
from common.connection import parameters
from ecomarket import CONSUMERS
from terminal.config import Settings
from terminal.management import ALL_PERMISSIONS, ManagementClient
from terminal.urls import BrokerUrl
from tools.brokers.sync_channel import SyncChannel
from tools.system.wait import wait_until
from tools.wire.events import Delivered, Message, Published, WireEvent
from tools.wire.proxy import AmqpProxy
from tools.wire.relay_process import METHOD

QUEUE = CONSUMERS["loyalty"]
# The program's login. It has no management rights, so it cannot reach the judge's own queue.
USER = PASSWORD = "alumno"
FIREHOSE = "amq.rabbitmq.trace"
TIMEOUT_S = 30
FIREHOSE_POLL_S = 0.1
REPLACED_CHARACTERS = 8  # at the start of each name in a StudentVhost
PROBE = b"juez"  # the message that tests whether a queue is bound
DECLARES = {
    Queue.Declare.INDEX.to_bytes(4, "big"): "queue",
    Exchange.Declare.INDEX.to_bytes(4, "big"): "exchange",
}


class DisposableBroker(Protocol):
    """A broker that belongs to the judge, which may stop it and kill it."""

    @property
    def url(self) -> str: ...

    @property
    def management(self) -> ManagementClient: ...

    @property
    def running(self) -> bool: ...

    def start(self) -> None: ...

    def stop(self) -> None: ...

    def kill(self) -> None: ...


class SandboxListener(Protocol):
    """Receives the sandbox's delivery and routing events."""

    def on_delivered(self, queue: str, body: bytes, redelivered: bool) -> None: ...

    def on_routed(self, queues: Collection[str], body: bytes) -> None: ...


class Sandbox(Protocol):
    """An isolated set of queues. A `depth` argument counts the ready messages of a queue."""

    url: str  # for the judge's own connections
    queues: tuple[str, ...]  # the queues that are bound to the exchange at the start
    bound: bool  # whether they are bound now

    def open_proxy(
        self, on_message: Callable[[str, bytes, float], None], on_event: Callable[[WireEvent], None]
    ) -> AmqpProxy:
        """Start the proxy that the program connects to."""

    def program_url(self, port: int) -> str:
        """Return the program's RABBITMQ_URL for a proxy on this port."""

    def watch(self, listener: SandboxListener) -> None:
        """Start reporting to the listener. Raises AMQPError and OSError."""

    def wait_until_watched(self) -> None:
        """Wait until reporting has started."""

    def has_reported(self, published: int, depth: Callable[[str], int]) -> bool:
        """Return whether the broker and the listener have all that the program has published."""

    def message_counts(self, depth: Callable[[str], int]) -> dict[str, int]:
        """Count the ready and unacked messages of each queue that the program uses or declared."""

    def is_bound(self, channel: SyncChannel, depth: Callable[[str], int]) -> bool:
        """Return whether events reach loyalty_queue. Call it after the program has ended."""

    def close(self) -> None:
        """Delete everything that was created in the sandbox."""


def proxied_url(url: str, port: int) -> str:
    """Return a URL with the same login and virtual host for a proxy on this machine."""
    broker = BrokerUrl(url)
    proxy = BrokerUrl(f"amqp://127.0.0.1:{port}").with_login(broker.user, broker.password)
    return BrokerUrl(proxy).with_vhost(broker.vhost)


class PrivateVhost:
    """A new virtual host, observed with the firehose: https://www.rabbitmq.com/docs/firehose."""

    def __init__(self, node: DisposableBroker, seed: int) -> None:
        self.node, self.bound = node, True
        self._vhost = f"reto-{seed}-{uuid.uuid4().hex[:6]}"
        self.url = BrokerUrl(node.url).with_vhost(self._vhost)
        self.queues = tuple(CONSUMERS.values())
        self._traced = 0  # how many of the program's messages the firehose has reported
        self._closed, self._tracing = threading.Event(), threading.Event()
        self._watcher = threading.Thread(target=self._consume_firehose, daemon=True)

    def open_proxy(
        self, on_message: Callable[[str, bytes, float], None], on_event: Callable[[WireEvent], None]
    ) -> AmqpProxy:
        return AmqpProxy(BrokerUrl(self.url).address, on_message, on_event)

    def program_url(self, port: int) -> str:
        return proxied_url(BrokerUrl(self.url).with_login(USER, PASSWORD), port)

    def watch(self, listener: SandboxListener) -> None:
        self.node.management.create_vhost(self._vhost)
        self._manage("PUT", f"users/{USER}", {"password": PASSWORD, "tags": ""})
        self._manage("PUT", f"permissions/{self._vhost}/{USER}", ALL_PERMISSIONS)
        self._listener = listener
        self._watcher.start()

    def wait_until_watched(self) -> None:
        self._tracing.wait(TIMEOUT_S)

    def stop_watching(self) -> None:
        """Note that the broker is about to stop. A restart turns the firehose off."""
        self._tracing.clear()

    def has_reported(self, published: int, depth: Callable[[str], int]) -> bool:
        return self._traced >= published

    def message_counts(self, depth: Callable[[str], int]) -> dict[str, int]:
        """Read the counts from the management API. They are up to one second old."""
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
            self._watcher.join(TIMEOUT_S)
        if self.node.running:
            with suppress(OSError):
                self.node.management.delete_vhost(self._vhost)

    def _manage(self, method: str, path: str, body: dict | None = None) -> Any:
        return self.node.management.request(method, path, body)

    def _consume_firehose(self) -> None:
        """Turn the firehose on and consume it, again after each restart. Runs in its own thread."""
        while not self._closed.is_set():
            with suppress(AMQPError, OSError), SyncChannel(parameters(self.url, None)) as channel:
                self._manage("PUT", f"vhosts/{self._vhost}", {"tracing": True})
                queue = channel.queue_declare("", exclusive=True).method.queue
                for key in ("publish.#", "deliver.#"):
                    channel.queue_bind(queue, FIREHOSE, key)
                channel.basic_consume(queue, self._on_traced, auto_ack=True)
                self._tracing.set()
                wait_until(
                    lambda: not channel.is_open or self._closed.is_set(), math.inf, FIREHOSE_POLL_S
                )
            self._closed.wait(FIREHOSE_POLL_S)

    def _on_traced(
        self, _: object, method: Basic.Deliver, properties: pika.BasicProperties, body: bytes
    ) -> None:
        """Report a traced message of the program. Runs in pika's thread for this channel."""
        headers = properties.headers or {}
        action, _, queue = str(method.routing_key).partition(".")
        if headers.get("user") != USER:
            return
        if action == "deliver":
            self._listener.on_delivered(queue, body, bool(headers.get("redelivered")))
        else:
            self._listener.on_routed([*map(str, headers.get("routed_queues") or ())], body)
            self._traced += 1


class StudentVhost:
    """A sandbox inside a virtual host that is already in use.

    The proxies replace the kit's names with others of the same length, so the student's own
    queues are never read, filled or deleted. A student may not use the firehose, so deliveries
    and routing are derived from the frames that pass through the proxy.
    """

    def __init__(self, url: str, settings: Settings) -> None:
        self._broker_url, self._address = url, BrokerUrl(url).address
        prefix = f"juez{uuid.uuid4().hex}"[:REPLACED_CHARACTERS]
        self._names = {
            name.encode(): (prefix + name[REPLACED_CHARACTERS:]).encode()
            for name in (exchange.EXCHANGE, exchange.DEAD_LETTER_QUEUE, *CONSUMERS.values())
        }
        self._judge_proxy = AmqpProxy(self._address, lambda *_: None, lambda _: None, self._names)
        self.url, self.bound = self.program_url(self._judge_proxy.port), True
        self.queues: tuple[str, ...] = (QUEUE,)
        # What close() deletes. Whatever the program creates is added to it.
        self._owned = {
            "queue": {queue.name for queue in exchange.topology(settings, QUEUE)},
            "exchange": {exchange.EXCHANGE},
        }
        self._report_lock = threading.Lock()  # the proxy has two threads for each connection
        self._copied = 0  # how many of the program's messages were routed to loyalty_queue

    def open_proxy(
        self, on_message: Callable[[str, bytes, float], None], on_event: Callable[[WireEvent], None]
    ) -> AmqpProxy:
        def report_and_forward(wire_event: WireEvent) -> None:
            with self._report_lock:
                self._report(wire_event)
            on_event(wire_event)

        self._proxy = AmqpProxy(
            self._address, on_message, report_and_forward, self._names, self._track_declaration
        )
        return self._proxy

    def program_url(self, port: int) -> str:
        return proxied_url(self._broker_url, port)

    def watch(self, listener: SandboxListener) -> None:
        self._listener = listener

    def wait_until_watched(self) -> None:
        """Return at once: the proxy reports from its start."""

    def has_reported(self, published: int, depth: Callable[[str], int]) -> bool:
        """Check the queue's depth, because the proxy reports a message before it arrives."""
        return depth(QUEUE) >= self._copied

    def message_counts(self, depth: Callable[[str], int]) -> dict[str, int]:
        found = {name: depth(name) for name in self._owned["queue"] - {exchange.DEAD_LETTER_QUEUE}}
        return found | {QUEUE: found[QUEUE] + self._proxy.unacked}

    def is_bound(self, channel: SyncChannel, depth: Callable[[str], int]) -> bool:
        before = depth(QUEUE)
        channel.basic_publish(exchange.EXCHANGE, "", PROBE)
        return depth(QUEUE) > before

    def close(self) -> None:
        with suppress(AMQPError, OSError), SyncChannel(parameters(self.url, None)) as channel:
            for queue in self._owned["queue"]:
                channel.queue_delete(queue)
            for name in self._owned["exchange"]:
                channel.exchange_delete(name)
        self._judge_proxy.close()

    def _report(self, event: WireEvent) -> None:
        if isinstance(event, Delivered):
            self._listener.on_delivered(event.queue, event.message.body, event.redelivered)
        elif isinstance(event, Published):
            queues = self._route(event.message)
            if QUEUE in queues:
                self._copied += 1
            self._listener.on_routed(queues, event.message.body)

    def _route(self, message: Message) -> Collection[str]:
        """Return the queues that the broker will route the message to."""
        if not message.exchange and message.routing_key in self._owned["queue"]:
            return [message.routing_key]
        return self.queues if message.exchange == exchange.EXCHANGE and self.bound else []

    def _track_declaration(self, frame: bytes) -> None:
        """Mark a new queue or exchange of the program for deletion. Runs in a proxy thread."""
        kind = DECLARES.get(frame[7:11]) if frame[0] == METHOD else None
        if not kind:
            return
        method: Any = methods[int.from_bytes(frame[7:11], "big")]()
        method.decode(frame, 11)
        name = str(getattr(method, kind))
        if not name or name in self._owned[kind] or method.passive:
            return
        try:
            with SyncChannel(parameters(self.url, None)) as channel:
                getattr(channel, f"{kind}_declare")(name, passive=True)
        except ChannelClosedByBroker:
            if not getattr(method, "exclusive", False):  # the broker deletes an exclusive queue
                self._owned[kind].add(name)
