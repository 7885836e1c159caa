"""What happened between the judge, the broker and the program, as the board's story hears it."""

import time
from dataclasses import dataclass, replace

from common.exchange import EXCHANGE
from tools.judge.program import Program
from tools.wire.events import Closed, Delivered, Message, Opened, Published, WireEvent

VHOST = "/"  # whatever it is called
JUDGE = 0  # the number of its connection; the wire counts those of the program from 1
MAX_BYTES = 30_000_000  # a program that loops fills it
MOVE_BYTES = 1000  # of each, beside its body


@dataclass(frozen=True)
class Bound(WireEvent):
    """The judge bound the queues to the exchange, or unbound them."""

    is_bound: bool


class Recording:
    """moves: in order, until there is no room."""

    def __init__(self) -> None:
        self.moves: list[WireEvent] = []
        self._bytes = 0
        self.add(Opened(0, JUDGE, "juez", VHOST, ""))

    def add(self, move: WireEvent) -> None:
        """It happens now. From any thread."""
        message = getattr(move, "message", None)
        self._bytes += MOVE_BYTES + len(message.body if message else b"")
        if self._bytes < MAX_BYTES:
            self.moves.append(replace(move, at=time.time()))

    def messages(self) -> list[Message]:
        """Each as often as it was published or delivered."""
        return [move.message for move in self.moves if isinstance(move, (Published, Delivered))]

    def passes(self, move: WireEvent, program: Program) -> None:
        """On its wire."""
        if isinstance(move, Opened):
            number = program.number
            move = replace(move, name=f"proceso {number}", pid=number, vhost=VHOST)
        elif isinstance(move, Closed) and program.killed:
            move = replace(move, how="")  # whoever cut its connection afterwards
        self.add(move)

    def publishes(self, event: str, body: bytes) -> None:
        """The judge, with confirms."""
        self.add(Published(0, JUDGE, 1, Message(event, EXCHANGE, "", {}, body), True, 1))
