"""Group the connections to the broker by process, and decide which processes the page displays."""

from collections import Counter
from collections.abc import Collection, Iterator
from itertools import count

from tools.trace.log import risks, sentences
from tools.trace.log.entries import ClientProgram
from tools.trace.state.process import PUBLISHER, ClientProcess, add_if_new, consumer_label
from tools.trace.vhost.topology import DIRECT_REPLY_TO
from tools.wire.events import (
    ChannelClosed,
    ConnectionClosed,
    ConsumerCancelled,
    ConsumerStarted,
    Opened,
    Published,
    RequestRefused,
    Unreadable,
)

# Disconnected processes are remembered too, because they may reconnect. Above these limits, the
# oldest disconnected processes and closed connections are forgotten.
MAX_PROCESSES = 200
MAX_CONNECTIONS = 1000
# A process stays on the page this long after it has disconnected. It may have run for only a tenth
# of a second, and the class should see who it was and which message it held when it died.
LINGER_S = 3.0
# Programs that are not the kit's stay longer, unless another one takes their place.
FOREIGN_CONSUMER_LINGER_S = 20.0
FOREIGN_PUBLISHER_LINGER_S = 600.0
BROKER_SHUTDOWN_S = (
    2.0  # A broker closes its connections at most this long before it is seen to be down.
)


class Processes:
    """The client processes, with their connections and consumers."""

    def __init__(self) -> None:
        self.unreadable_connections = set[int]()
        self.cancelled_channels = set[tuple[int, int]]()  # Their consumer was cancelled.
        self.version = 0  # Incremented when the result of displayed_programs() changes.
        self._broker_stopped_at = 0.0  # 0 while the broker runs.
        self._processes: list[ClientProcess] = []  # Oldest first.
        self._by_connection: dict[int, ClientProcess] = {}  # Includes closed connections.
        # (connection, channel, consumer tag) -> queue
        self._consumers: dict[tuple[int, int, str], str] = {}

    # ------------------------------------------------------------ lookups

    def get_by_connection(self, connection: int) -> ClientProcess:
        """Return the process that owns a connection, or an unnamed one if it is unknown."""
        return self._by_connection.get(connection) or ClientProcess(f"p{connection}")

    def get(self, process_id: str) -> ClientProcess | None:
        """Return the process with this ClientProgram.id. Any thread may call this."""
        for process in list(self._processes):
            if process.id == process_id.partition("/")[0]:
                return process
        return None

    def all(self) -> list[ClientProcess]:
        """Return the processes, oldest first. That includes those that have disconnected."""
        return list(self._processes)

    def connected(self) -> list[ClientProcess]:
        return [process for process in self._processes if process.connections]

    def consumer_counts(self) -> Counter[str]:
        """Return the number of consumers of each queue that the wire events have shown."""
        return Counter(self._consumers.values())

    def has_consumer(self, queue: str, at: float) -> bool:
        """Return whether a process consumed from the queue at that time.

        The time may be past, because a publish can be deferred."""
        return queue in self._consumers.values() or any(
            process.disconnected_at > at and queue in process.queues for process in self._processes
        )

    # ------------------------------------------------------------ for a snapshot

    def displayed_programs(
        self, at: float, ours: Collection[int], slow: Collection[int]
    ) -> tuple[ClientProgram, ...]:
        """Return the programs to display. `ours` and `slow` hold process ids."""
        for process in self._processes:
            process.has_left |= not process.connections and process.pid not in ours
        return tuple(
            ClientProgram(
                id=process.program_id(queue),
                name=process.name,
                role=process.role,
                queue=queue,
                ours=process.is_among(ours),
                slow=process.is_among(slow),
                gone=self._disconnect_label(process, ours),
                foreign=process.is_foreign,
                language=process.language,
                exchanges=tuple(process.exchanges) if index == 0 else (),
            )
            for process in self._processes
            if self._is_displayed(process, at, ours)
            for index, queue in enumerate(process.queues or [""])
        )

    def default_exchange_routing_keys(self, at: float) -> set[str]:
        """Return the routing keys with which the current publishers use the default exchange."""
        return {
            queue
            for process in self._processes
            if process.addressed
            and self._is_running_or_recent(process, at, FOREIGN_PUBLISHER_LINGER_S)
            for queue in process.addressed
        }

    def _is_displayed(self, process: ClientProcess, at: float, ours: Collection[int]) -> bool:
        if process.connections:
            return True
        if process.role == "other":
            return False
        if at < process.disconnected_at + LINGER_S or self._may_reconnect(process, ours):
            return True
        if not process.is_foreign:
            return False
        if not process.last_consumed_queue:
            return self._is_running_or_recent(process, at, FOREIGN_PUBLISHER_LINGER_S)
        return self._is_running_or_recent(process, at, FOREIGN_CONSUMER_LINGER_S) and not any(
            other.last_consumed_queue == process.last_consumed_queue
            for other in self._later_processes(process)
        )

    def _is_running_or_recent(self, process: ClientProcess, at: float, linger_s: float) -> bool:
        """Return whether the process runs, or has just run and no later one has its name."""
        if process.connections:
            return True
        is_replaced = any(other.name == process.name for other in self._later_processes(process))
        return not (is_replaced or process.has_been_disconnected_for(linger_s, at))

    def _later_processes(self, process: ClientProcess) -> Iterator[ClientProcess]:
        """Yield the later processes that can take the place of this one."""
        for other in self._processes[self._processes.index(process) + 1 :]:
            if other.can_replace(process):
                yield other

    def _may_reconnect(self, process: ClientProcess, ours: Collection[int]) -> bool:
        """Return whether the board still runs the process, or the process waits for the broker."""
        waits_for_broker = bool(self._broker_stopped_at) and process.disconnect_cause == "broker"
        return process.is_among(ours) or waits_for_broker

    def _disconnect_label(self, process: ClientProcess, ours: Collection[int]) -> str:
        if process.connections:
            return ""
        cause = "broker" if self._may_reconnect(process, ours) else process.disconnect_cause
        return sentences.DISCONNECT_CAUSES[cause]

    # ------------------------------------------------------------ connections

    def on_connection_opened(self, event: Opened, is_ours: bool = False) -> None:
        """Add a connection to its process. A process that reconnects keeps its identity."""
        new = ClientProcess.from_connection(event.connection, event.name, event.library)
        new.pid = event.pid
        new.user = event.user
        new.is_foreign &= not is_ours
        process = self._find_known_process(new)
        if not process:
            process = new
            process.number = self._lowest_free_name_suffix(process)
            self._processes.append(process)
        self._attach_connection(event.connection, process)

    def get_refused_process(self, event: RequestRefused) -> ClientProcess:
        """Return the process that the broker has refused. It is a new one if its login failed."""
        known = self._by_connection.get(event.connection)
        return known or ClientProcess.from_connection(event.connection, event.name, event.library)

    def _attach_connection(self, connection: int, process: ClientProcess) -> None:
        process.connections.add(connection)
        process.disconnected_at = 0.0
        process.has_left = False
        self.version += 1
        self._by_connection[connection] = process

    def _find_known_process(self, new: ClientProcess) -> ClientProcess | None:
        """Return the known process, if any. A client that sends no pid is always a new process."""
        if new.pid:
            for process in self._processes:
                is_same_label = process.label == new.label or not (process.is_named or new.is_named)
                if is_same_label and (process.pid, process.user) == (new.pid, new.user):
                    return process
        return None

    def _lowest_free_name_suffix(self, process: ClientProcess) -> int:
        """Return the lowest number that no connected process with the same label has.

        An unnamed publisher keeps its number between its connections."""
        taken = {
            other.number
            for other in self._processes
            if other is not process
            and other.label == process.label
            and (other.connections or (other.label == PUBLISHER and not other.is_named))
        }
        return next(number for number in count(1) if number not in taken)

    def on_unreadable_connection(self, event: Unreadable) -> None:
        self.unreadable_connections.add(event.connection)

    def on_channel_closed(self, event: ChannelClosed) -> None:
        channel = event.connection, event.channel
        self._consumers = {
            key: queue for key, queue in self._consumers.items() if key[:2] != channel
        }
        self.cancelled_channels.discard(channel)

    def on_connection_closed(self, event: ConnectionClosed) -> None:
        connection = event.connection
        self._consumers = {
            key: queue for key, queue in self._consumers.items() if key[0] != connection
        }
        self.cancelled_channels = {key for key in self.cancelled_channels if key[0] != connection}
        self.unreadable_connections.discard(connection)
        process = self.get_by_connection(connection)
        process.connections.discard(connection)
        if not process.connections:
            process.disconnected_at = event.at
            process.disconnect_cause = (
                "broker" if self._broker_stopped_at else self.classify_disconnect(event)
            )
            self.version += 1
        self._forget_oldest()

    def classify_disconnect(self, event: ConnectionClosed) -> str:
        """Return why a connection has ended, as a key of sentences.DISCONNECT_CAUSES.

        The kit's programs close their connections unless they die. Many other programs end without
        closing theirs, which looks the same on the wire."""
        if event.cause == "killed" and self.get_by_connection(event.connection).is_foreign:
            return "dropped"
        return event.cause

    def merge(self, process: ClientProcess, into: ClientProcess) -> None:
        """Move the connections and risks of `process` to `into`, and forget `process`.

        Call this when the two turn out to be the same process.
        """
        if process is into:
            return
        for connection, owner in self._by_connection.items():
            if owner is process:
                self._by_connection[connection] = into
        into.connections |= process.connections
        if into.connections:
            into.disconnected_at = 0.0
            into.has_left = False
        else:
            into.disconnected_at = max(into.disconnected_at, process.disconnected_at)
        into.risks |= process.risks
        if process in self._processes:
            self._processes.remove(process)
        self.version += 1

    def _forget_oldest(self) -> None:
        disconnected = [process for process in self._processes if process.disconnected_at]
        excess = max(0, len(self._processes) - MAX_PROCESSES)
        for process in disconnected[:excess]:
            self._processes.remove(process)
        closed = [
            connection
            for connection, process in self._by_connection.items()
            if connection not in process.connections
        ]
        excess = max(0, len(self._by_connection) - MAX_CONNECTIONS)
        for connection in closed[:excess]:
            del self._by_connection[connection]

    # ------------------------------------------------------------ roles

    def record_publish_target(self, event: Published) -> None:
        """Record where a message was published to."""
        process = self.get_by_connection(event.connection)
        message = event.message
        if process.role == "other" and process.is_foreign:
            process = self._identify_publisher(process, event)
        is_new = add_if_new(process.exchanges, message.exchange)
        if not message.exchange:
            is_new |= add_if_new(process.addressed, message.routing_key)
        self.version += is_new

    def _identify_publisher(self, new: ClientProcess, event: Published) -> ClientProcess:
        """Return the known publisher that has reconnected for this message, or else `new`.

        If there is such a publisher, `new` is merged into it.
        """
        new.precautions = _publish_safety_flags(event)
        for known in self._processes:
            if known is not new and _is_same_publisher(known, new, event):
                break
        else:
            self._name_by_role(new, PUBLISHER)
            return new
        # Its author may have corrected it. These two rules do not show with every message.
        is_still_broken = {
            risks.UNROUTABLE: not (event.mandatory and event.delivery_tag),
            risks.TRANSIENT: not event.persistent,
        }
        known.risks = {rule: [""] for rule in known.risks if is_still_broken.get(rule)}
        known.connects_anew = True
        known.pid = new.pid
        self.merge(new, into=known)
        return known

    def record_consumed_queue(self, process: ClientProcess, queue: str) -> None:
        """Record that the process consumes from the queue of a delivery.

        This is needed for basic.get, which has no Consuming event.
        """
        if process.role == "other":
            self._name_by_role(process, consumer_label(queue))
        if process.is_foreign or not process.last_consumed_queue:
            self.version += add_if_new(process.queues, queue)

    def on_consuming(self, event: ConsumerStarted) -> None:
        process = self.get_by_connection(event.connection)
        if process.role == "other":
            self._name_by_role(process, consumer_label(event.queue))
        self._consumers[event.connection, event.channel, event.consumer_tag] = event.queue
        self.cancelled_channels.discard((event.connection, event.channel))
        consumed = [
            queue for key, queue in self._consumers.items() if key[0] in process.connections
        ]
        process.queues = list(dict.fromkeys(consumed)) if process.is_foreign else [event.queue]
        self.version += 1
        if event.queue != DIRECT_REPLY_TO:  # The broker allows no acks there.
            process.record_loss_risks(
                risks.rules_broken_by_consumer(event.manual_ack, event.has_prefetch), event.queue
            )

    def _name_by_role(self, process: ClientProcess, label: str) -> None:
        if not process.is_named:
            process.label = label
            process.number = self._lowest_free_name_suffix(process)

    def record_message_loss(
        self, rule: risks.ReliabilityRule, queue: str, publisher: str, at: float
    ) -> None:
        """Record a lost message on the process that caused the loss by breaking `rule`.

        That is the message's own publisher, if it has broken the rule. Otherwise a rule about
        a queue counts for the last process that has declared `queue` in that way. The runs before
        it had a queue of the same name, but not this message.
        """
        cause = self.get(publisher)
        # A transient message is its publisher's doing, even if that has been corrected since.
        is_proven = rule is risks.TRANSIENT and cause and cause.is_foreign
        if not (is_proven or (cause and (cause.has_broken(rule) or cause.has_broken(rule, queue)))):
            declarers = (each for each in reversed(self._processes) if each.has_broken(rule, queue))
            cause = next(declarers, None)
        if cause:
            cause.record_loss(rule, queue)
            cause.lost_at = at

    def on_cancelled(self, event: ConsumerCancelled) -> None:
        self._consumers.pop((event.connection, event.channel, event.consumer_tag), None)
        self.cancelled_channels.add((event.connection, event.channel))

    # ------------------------------------------------------------ broker restarts

    def on_broker_stopped(self, at: float) -> None:
        """Attribute the most recent disconnects to the broker. Those processes have not died."""
        self._broker_stopped_at = at
        for process in self._processes:
            if process.disconnected_at > at - BROKER_SHUTDOWN_S:
                process.disconnect_cause = "broker"

    def on_broker_started(self, at: float) -> None:
        """Give the processes that waited for the broker LINGER_S to reconnect."""
        self._broker_stopped_at = 0.0
        for process in self._processes:
            if process.disconnect_cause == "broker":
                process.disconnected_at = at


def _publish_safety_flags(event: Published) -> tuple[bool, ...]:
    return event.persistent, event.mandatory, event.expects_confirmation


def _is_same_publisher(known: ClientProcess, new: ClientProcess, event: Published) -> bool:
    """Guess whether a connection that publishes for the first time belongs to a known publisher.

    It does if it has the same name or, without a name, the same library, destination and
    precautions. A publisher that has kept its first connection open is always another one."""
    if known.role != "publisher" or (known.connections and not known.connects_anew):
        return False
    if (known.is_named, known.language, known.user) != (new.is_named, new.language, new.user):
        return False
    if new.is_named:
        return known.label == new.label
    if known.precautions != new.precautions:
        return False
    message = event.message
    if message.exchange:
        return message.exchange in known.exchanges
    return message.routing_key in known.addressed
