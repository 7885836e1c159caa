"""The virtual host in which a program runs, and how the judge observes the broker there.

A PrivateVhost is created on the judge's own node, which may be killed. A SharedVhost works next to
the queues of others: in the student's own virtual host, and in every stage.
"""

import math
import secrets
import threading
import uuid
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import Any, Protocol

import pika
from pika.exceptions import AMQPError
from pika.spec import Basic

from common import exchange
from common.plumbing.parameters import parameters
from ecomarket import CONSUMERS
from terminal.broker.safe_deletion import delete_queues
from terminal.management import ALL_PERMISSIONS, ManagementClient
from terminal.urls import BrokerUrl
from tools.brokers.control.sync_channel import SyncChannel
from tools.judge.vhost.declarations import DeclarationTracker
from tools.judge.vhost.prefixing_proxy import PrefixingProxy
from tools.system.wait import wait_until
from tools.wire.events import Delivered, Published, WireEvent
from tools.wire.proxy import AmqpProxy

QUEUE = CONSUMERS["loyalty"]
# The program's login. It has no management rights, so it cannot reach the judge's own queue.
USER = "alumno"
PASSWORD = "alumno"
FIREHOSE = "amq.rabbitmq.trace"
TIMEOUT_S = 30
FIREHOSE_POLL_S = 0.1


class DisposableBroker(Protocol):
    """A broker that belongs to the judge, which may stop it and kill it."""

    @property
    def url(self) -> str: ...

    @property
    def management(self) -> ManagementClient: ...

    @property
    def running(self) -> bool: ...

    def start(self) -> None: ...

    def stop(self) -> object: ...

    def kill(self) -> None: ...


class SandboxListener(Protocol):
    """Receives the sandbox's events. For the first two methods, see AmqpProxy."""

    def on_message(self, kind: str, body: bytes, moment: float) -> None: ...

    def on_wire_event(self, wire_event: WireEvent) -> None: ...

    def on_request(self, request: Any) -> None: ...

    def on_delivered(self, queue: str, body: bytes, redelivered: bool) -> None: ...

    def on_routed(self, queues: Collection[str], body: bytes) -> None: ...


class Sandbox(Protocol):
    """An isolated set of queues. A `depth` argument counts the ready messages of a queue."""

    url: str  # for the judge's own connections
    queues: tuple[str, ...]  # the queues that are bound to the exchange at the start
    declared: DeclarationTracker  # empty in a PrivateVhost, where the broker can be asked

    @property
    def is_awaiting_broker_reply(self) -> bool:
        """Whether the program is known to be waiting for an answer of the broker."""

    def open_proxy(self, listener: SandboxListener) -> AmqpProxy:
        """Start the proxy that the program connects to."""

    def program_url(self, port: int) -> str:
        """Return the program's RABBITMQ_URL for a proxy on this port."""

    def start_monitoring(self) -> None:
        """Start reporting to the listener. Raises AMQPError and OSError."""

    def wait_until_monitoring(self) -> None:
        """Wait until reporting has started."""

    def ping(self) -> None:
        """Wait for an answer of the broker. Raises AMQPError and OSError."""

    def has_seen_all_publishes(self, published: int, depth: Callable[[str], int]) -> bool:
        """Return whether the broker and the listener have all that the program has published."""

    def message_counts(self, depth: Callable[[str], int]) -> dict[str, int]:
        """Count the ready and unacked messages of each queue that the program uses or declared."""

    def is_loyalty_queue_bound(self) -> bool:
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

    is_awaiting_broker_reply = False

    def __init__(self, node: DisposableBroker, seed: int) -> None:
        self.node = node
        self.declared = DeclarationTracker()
        self._is_created = False
        self._vhost = f"reto-{seed}-{uuid.uuid4().hex[:6]}"
        self.url = BrokerUrl(node.url).with_vhost(self._vhost)
        self.queues = tuple(CONSUMERS.values())
        self._traced = 0  # how many of the program's messages the firehose has reported
        self._closed = threading.Event()
        self._tracing = threading.Event()
        self._watcher = threading.Thread(target=self._consume_firehose, daemon=True)

    def open_proxy(self, listener: SandboxListener) -> AmqpProxy:
        self._listener = listener
        return AmqpProxy(BrokerUrl(self.url).address, listener.on_message, listener.on_wire_event)

    def program_url(self, port: int) -> str:
        return proxied_url(BrokerUrl(self.url).with_login(USER, PASSWORD), port)

    def start_monitoring(self) -> None:
        self.node.management.create_vhost(self._vhost)
        self._is_created = True
        self._call_management_api("PUT", f"users/{USER}", {"password": PASSWORD, "tags": ""})
        self._call_management_api("PUT", f"permissions/{self._vhost}/{USER}", ALL_PERMISSIONS)
        self._watcher.start()

    def wait_until_monitoring(self) -> None:
        self._tracing.wait(TIMEOUT_S)

    def ping(self) -> None:
        self._call_management_api("GET", "whoami")

    def mark_monitoring_stopped(self) -> None:
        """Record that monitoring has stopped. A broker's restart turns the firehose off.

        Call it just before the broker stops.
        """
        self._tracing.clear()

    def has_seen_all_publishes(self, published: int, depth: Callable[[str], int]) -> bool:
        return self._traced >= published

    def message_counts(self, depth: Callable[[str], int]) -> dict[str, int]:
        """Read the counts from the management API. They are up to one second old."""
        others = {exchange.DEAD_LETTER_QUEUE, *self.queues} - {QUEUE}
        queues = self._call_management_api(
            "GET",
            f"queues/{self._vhost}?columns=name,exclusive,messages"
            "&disable_stats=true&enable_queue_totals=true",
        )
        return {
            queue["name"]: queue.get("messages", 0)
            for queue in queues
            if queue["name"] not in others and not queue.get("exclusive")
        }

    def is_loyalty_queue_bound(self) -> bool:
        return any(
            (binding["source"], binding["destination"]) == (exchange.EXCHANGE, QUEUE)
            for binding in self._call_management_api("GET", f"bindings/{self._vhost}")
        )

    def close(self) -> None:
        self._closed.set()
        if self._watcher.is_alive():
            self._watcher.join(TIMEOUT_S)
        if self._is_created and self.node.running:
            with suppress(OSError):
                self.node.management.delete_vhost(self._vhost)

    def _call_management_api(self, method: str, path: str, body: dict | None = None) -> Any:
        return self.node.management.request(method, path, body)

    def _consume_firehose(self) -> None:
        """Turn the firehose on and consume it, again after each restart. Runs in its own thread."""
        while not self._closed.is_set():
            with suppress(AMQPError, OSError), SyncChannel(parameters(self.url, None)) as channel:
                self._call_management_api("PUT", f"vhosts/{self._vhost}", {"tracing": True})
                queue = channel.queue_declare("", exclusive=True).method.queue
                for key in ("publish.#", "deliver.#"):
                    channel.queue_bind(queue, FIREHOSE, key)
                channel.basic_consume(queue, self._on_firehose_message, auto_ack=True)
                self._tracing.set()
                wait_until(
                    lambda: not channel.is_open or self._closed.is_set(), math.inf, FIREHOSE_POLL_S
                )
            self._closed.wait(FIREHOSE_POLL_S)

    def _on_firehose_message(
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


class SharedVhost:
    """A sandbox inside a virtual host that others may be using.

    Two proxies, the program's and the judge's, put a random prefix before every name. Nothing
    without that prefix is read, filled or deleted. A student may not use the firehose, so
    deliveries and routing are derived from the frames that pass through the program's proxy.
    """

    def __init__(self, url: str, queues: tuple[str, ...] = ()) -> None:
        self.queues = queues
        self.declared = DeclarationTracker()
        self._broker_url = url
        self._address = BrokerUrl(url).address
        self._prefix = f"juez{secrets.token_hex(8)}."
        self._proxies = [PrefixingProxy(self._address, self._prefix, self.declared.apply_request)]
        self.url = self.program_url(self._proxies[0].port)
        self._neighbour: SyncChannel | None = None
        self._report_lock = threading.Lock()  # the proxy has two threads for each connection
        self._copied = 0  # how many of the program's messages were routed to loyalty_queue

    def open_proxy(self, listener: SandboxListener) -> PrefixingProxy:
        def on_request(request: Any) -> None:
            self.declared.apply_request(request)
            listener.on_request(request)

        def on_event(wire_event: WireEvent) -> None:
            with self._report_lock:
                self._notify_listener(listener, wire_event)
            listener.on_wire_event(wire_event)

        self._proxy = PrefixingProxy(
            self._address, self._prefix, on_request, listener.on_message, on_event
        )
        self._proxies.append(self._proxy)
        return self._proxy

    def program_url(self, port: int) -> str:
        return proxied_url(self._broker_url, port)

    def start_monitoring(self) -> None:
        """Do nothing, because the proxy reports from its start."""

    def wait_until_monitoring(self) -> None:
        """Return at once, because the proxy reports from its start."""

    @property
    def is_awaiting_broker_reply(self) -> bool:
        return bool(self._proxy.unanswered)

    def add_other_subscriber(self, on_body: Callable[[bytes], None]) -> None:
        """Subscribe to the exchange, with a queue that the program cannot reach."""
        channel = SyncChannel(parameters(self._broker_url, None))
        self._neighbour = channel
        queue = channel.queue_declare("", exclusive=True).method.queue
        channel.queue_bind(queue, self._prefix + exchange.EXCHANGE)
        channel.basic_consume(queue, lambda *message: on_body(message[-1]), auto_ack=True)

    def ping(self) -> None:
        """Ping the broker over the other subscriber's connection.

        That connection does not survive a restart of the broker.
        """
        assert self._neighbour
        self._neighbour.basic_qos()

    def has_seen_all_publishes(self, published: int, depth: Callable[[str], int]) -> bool:
        """Return whether loyalty_queue has every message that the program routed to it.

        The queue's depth is checked because the proxy reports a message before it arrives.
        """
        return depth(QUEUE) >= self._copied

    def message_counts(self, depth: Callable[[str], int]) -> dict[str, int]:
        counts = {
            name: depth(name)
            for name, queue in self.declared.queues.copy().items()
            if name != exchange.DEAD_LETTER_QUEUE and not queue.exclusive
        }
        if QUEUE in counts:
            counts[QUEUE] += self._proxy.unacked_count
        return counts

    def is_loyalty_queue_bound(self) -> bool:
        return QUEUE in self.declared.subscribed_queues

    def close(self) -> None:
        for proxy in self._proxies:
            proxy.close()
        if self._neighbour:
            with suppress(TimeoutError):
                self._neighbour.close()
        with (
            suppress(AMQPError, OSError),
            SyncChannel(parameters(self._broker_url, None)) as channel,
        ):
            for proxy in self._proxies:
                queues = proxy.created_queues.copy()
                delete_queues(channel.connection, queues, expiring=proxy.at_least_once_queues)
                for name in proxy.created_exchanges.copy():
                    channel.exchange_delete(name)

    def _notify_listener(self, listener: SandboxListener, event: WireEvent) -> None:
        if isinstance(event, Delivered):
            listener.on_delivered(event.queue, event.message.body, event.redelivered)
        elif isinstance(event, Published):
            message = event.message
            queues = self.declared.route(message.exchange, message.routing_key, message.headers)
            if QUEUE in queues:
                self._copied += 1
            listener.on_routed(queues, message.body)
