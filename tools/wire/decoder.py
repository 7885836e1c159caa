"""Reads copies of what programs and broker say to each other, as Moves.

A copy holds whole frames of AMQP 0-9-1. When a lot passes, it is brief: of a message, only the
method that publishes or delivers it is there (relaying.py).
"""

from collections.abc import Callable
from typing import Any

from pika.data import decode_table
from pika.spec import Channel, Connection, methods

from tools.wire.channels import OpenChannel, Report, text
from tools.wire.events import Blocked, ChannelClosed, Closed, Counted, Opened, Unreadable, WireEvent
from tools.wire.relay_process import (
    BRIEF,
    CUT,
    ENDED,
    FRAME,
    FROM_PROGRAM,
    METHOD,
    TICK_S,
    UNREADABLE,
    WHOLE,
    copied_size,
)


class Reader:
    """Calls heard with each Move."""

    def __init__(self, heard: Callable[[WireEvent], None]) -> None:
        self._report = Report(heard)
        self._dialogues: dict[int, ConnectionDecoder] = {}
        self._counted_at = 0.0

    def read(self, connection: int, what: int, at: float, frames: bytes) -> None:
        """Read one copy of the relay process."""
        self._report.at = at
        if what in (BRIEF, WHOLE):
            self._report.is_brief = what == BRIEF
            for dialogue in self._dialogues.values():
                dialogue.drop_incomplete()
        else:
            dialogue = self._dialogues.setdefault(
                connection, ConnectionDecoder(self._report, connection)
            )
            if what in (ENDED, CUT):
                dialogue.close("cut" if what == CUT else "")
                del self._dialogues[connection]
            elif what == UNREADABLE:
                dialogue.give_up()
            else:
                dialogue.read(what == FROM_PROGRAM, frames)
        if not self._report.is_brief or at - self._counted_at > TICK_S:
            self._tell_counts()

    def close(self) -> None:
        """The relay process has ended, and with it all connections."""
        for dialogue in self._dialogues.values():
            dialogue.close("cut")
        self._dialogues.clear()

    def _tell_counts(self) -> None:
        counts = self._report.counts
        if any(counts.values()):
            self._report.tell(Counted, 0, **counts)
            self._report.counts = dict.fromkeys(counts, 0)
        self._counted_at = self._report.at


class ConnectionDecoder:
    """What a program and the broker say on a connection."""

    def __init__(self, report: Report, number: int) -> None:
        self._report, self._number = report, number
        self._name = self._user = self._vhost = ""
        self._pid = 0
        self._is_told = False  # that it is there, and not yet that it has gone
        self._is_over = False  # nothing more is read
        self._channels: dict[int, OpenChannel] = {}

    def read(self, from_program: bool, frames: bytes) -> None:
        at = 0
        try:
            while at < len(frames) and not self._is_over:
                kind, channel, length = FRAME.unpack_from(frames, at)
                end = at + copied_size(kind, length)
                self._read_frame(
                    from_program, kind, channel, length, frames[at + FRAME.size : end - 1]
                )
                at = end
        except Exception:  # a broken frame can raise almost anything
            self.give_up()

    def drop_incomplete(self) -> None:
        """The rest of the messages that are arriving does not come."""
        for channel in self._channels.values():
            channel.drop_incomplete()

    def close(self, how: str = "") -> None:
        """Count it as closed at the first Close. The broker requeues the program's messages before
        it answers. how: of Closed."""
        if self._is_told:
            self._report.tell(Closed, self._number, how)
        self._is_told, self._is_over = False, True
        self._channels.clear()

    def give_up(self) -> None:
        if not self._is_over:
            self._report.tell(Unreadable, self._number)
            self._is_told = self._is_over = True
            self._channels.clear()

    def _read_frame(
        self, from_program: bool, kind: int, number: int, length: int, payload: bytes
    ) -> None:
        channel = self._channels.get(number)
        if kind != METHOD:
            if channel:  # else one side has closed it, or this is a heartbeat
                channel.read_content(from_program, kind, payload, length)
            return
        method: Any = methods[int.from_bytes(payload[:4], "big")]()
        method.decode(payload, 4)
        if number == 0:
            self._read_own(method, from_program)
        elif isinstance(method, Channel.Open):
            self._channels[number] = OpenChannel(self._report, self._number, number, self._vhost)
        elif channel and isinstance(method, Channel.Close):  # as with connections
            del self._channels[number]
            self._report.tell(ChannelClosed, self._number, number)
        elif channel and from_program:
            channel.asked(method)
        elif channel:
            channel.answered(method)

    def _read_own(self, method: Any, from_program: bool) -> None:
        """A method that is about the connection itself."""
        match method:
            case Connection.StartOk():
                self._introduce(method)
            case Connection.Open():
                self._vhost = text(method.virtual_host)
            case Connection.OpenOk():
                self._is_told = True
                self._report.tell(
                    Opened, self._number, self._name, self._vhost, self._user, self._pid
                )
            case Connection.Blocked() | Connection.Unblocked():
                self._report.tell(Blocked, self._number, isinstance(method, Connection.Blocked))
            case Connection.Close():
                self.close("closed" if from_program else "cut")

    def _introduce(self, method: Any) -> None:
        """Who the program is, and who it logs in as."""
        told = method.client_properties or {}
        self._name = text(told.get("connection_name") or told.get("product"))
        self._pid = told["pid"] if isinstance(told.get("pid"), int) else 0
        response = method.response
        login = response if isinstance(response, bytes) else response.encode()
        if method.mechanism == "PLAIN":
            self._user = text(login.split(b"\0")[1])
        elif method.mechanism == "AMQPLAIN":
            fields, _ = decode_table(len(login).to_bytes(4, "big") + login, 0)
            self._user = text(fields["LOGIN"])
