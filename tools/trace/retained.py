"""Keep the events from which a new tracker learns about the clients that connected before it."""

from tools.wire.events import (
    BrokerBack,
    BrokerGone,
    ChannelClosed,
    ConnectionClosed,
    ConsumerCancelled,
    ConsumerStarted,
    Delivered,
    Opened,
    Settled,
    TopologyChanged,
    TrafficCounted,
    Unreadable,
    WireEvent,
)

MAX_RETAINED_EVENTS = 5000  # Above it, deliveries are not retained. Each holds up to 16 KiB.


class EventReplayBuffer:
    """Current state of all vhosts, replayed to a tracker that starts later.

    It keeps the events of open connections, declared queues, active consumers and unacknowledged
    deliveries, and the event of a broker that is down."""

    def __init__(self) -> None:
        self._broker_gone: BrokerGone | None = None
        # (connection, channel, consumer tag or delivery tag) -> event, oldest first. An event about
        # the whole connection has channel 0, and the name of its class instead of a tag.
        self._events: dict[tuple[int, int, str | int], WireEvent] = {}

    def handle(self, event: WireEvent) -> None:
        retained = self._events
        match event:
            case Delivered():
                if event.manual_ack and len(retained) < MAX_RETAINED_EVENTS:
                    retained[event.connection, event.channel, event.delivery_tag] = event
            case Settled():
                for delivery_tag in event.delivery_tags:
                    retained.pop((event.connection, event.channel, delivery_tag), None)
            case Opened() | Unreadable():
                retained[event.connection, 0, type(event).__name__] = event
            case ConsumerStarted():
                retained[event.connection, event.channel, event.consumer_tag] = event
            case TopologyChanged(declared=queue) if queue and len(retained) < MAX_RETAINED_EVENTS:
                retained[event.connection, 0, f"queue:{queue}"] = event
            case ConsumerCancelled():
                retained.pop((event.connection, event.channel, event.consumer_tag), None)
            case ChannelClosed():
                self._discard_connection_events(event.connection, event.channel)
            case ConnectionClosed():
                self._discard_connection_events(event.connection)
            case TrafficCounted():
                # The acks of the retained deliveries may be among those that were only counted.
                self._events = {
                    key: kept for key, kept in retained.items() if not isinstance(kept, Delivered)
                }
            case BrokerGone():
                self._broker_gone = event
            case BrokerBack():
                self._broker_gone = None

    def events(self) -> list[WireEvent]:
        """Return the events in the order in which a tracker must handle them."""
        events = list(self._events.values())
        if self._broker_gone:
            events.append(self._broker_gone)
        return events

    def _discard_connection_events(self, connection: int, channel: int | None = None) -> None:
        """Forget the events of one channel, or by default of the whole connection."""
        for key in list(self._events):
            if key[0] == connection and channel in (None, key[1]):
                del self._events[key]
