"""What still holds of all that was heard, in every vhost: a story that begins later is told it."""

from tools.wire.events import (
    BrokerBack,
    BrokerGone,
    Cancelled,
    ChannelClosed,
    Closed,
    Consuming,
    Counted,
    Delivered,
    Opened,
    Settled,
    Unreadable,
    WireEvent,
)

MAX_EVENTS_KEPT = 5000  # from then on, deliveries are left out; of a body, each has at most 16 KiB


class Standing:
    def __init__(self) -> None:
        self._broker: BrokerGone | None = None
        # By connection, channel, and consumer tag or number of the delivery; the oldest first. What
        # is about the whole connection has channel 0.
        self._moves: dict[tuple[int, int, str | int], WireEvent] = {}

    def heard(self, move: WireEvent) -> None:
        moves = self._moves
        match move:
            case Delivered():
                if move.manual_ack and len(moves) < MAX_EVENTS_KEPT:
                    moves[move.connection, move.channel, move.delivery_tag] = move
            case Settled():
                for number in move.delivery_tags:
                    moves.pop((move.connection, move.channel, number), None)
            case Opened() | Unreadable():
                moves[move.connection, 0, type(move).__name__] = move
            case Consuming():
                moves[move.connection, move.channel, move.tag] = move
            case Cancelled():
                moves.pop((move.connection, move.channel, move.tag), None)
            case ChannelClosed():
                self._forget(move.connection, {move.channel})
            case Closed():
                self._forget(move.connection)
            case Counted():  # the acks of what was held may have passed unread
                self._moves = {
                    key: each for key, each in moves.items() if not isinstance(each, Delivered)
                }
            case BrokerGone():
                self._broker = move
            case BrokerBack():
                self._broker = None

    def _forget(self, connection: int, channels: set[int] | None = None) -> None:
        """All of a connection, or of some of its channels."""
        for key in [
            key
            for key in self._moves
            if key[0] == connection and (channels is None or key[1] in channels)
        ]:
            del self._moves[key]

    def moves(self) -> list[WireEvent]:
        return [*self._moves.values(), *([self._broker] if self._broker else [])]
