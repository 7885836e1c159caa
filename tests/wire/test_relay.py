"""The board's relay forwards traffic without change, loss or delay, and decodes it."""

import errno
import os
import random
import re
import signal
import socket
import subprocess
import sys
import threading
import time
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path
from queue import SimpleQueue

import pika
import pytest
from pika import spec
from pika.data import encode_table
from pika.frame import Body, Header, Method, decode_frame

from terminal.urls import BrokerUrl
from tests.support.kit import Kit, succeeded
from tests.support.nodes import relayed
from tests.support.paths import ROOT
from tests.support.waiting import WAIT_S, wait_until
from tools.brokers.control import sync_channel
from tools.system.ports import can_connect
from tools.system.processes import new_process_group_options
from tools.wire import relay_process
from tools.wire.events import (
    ChannelClosed,
    Confirmed,
    ConnectionClosed,
    ConsumerCancelled,
    ConsumerStarted,
    Delivered,
    Message,
    Opened,
    Published,
    Returned,
    Settled,
    TopologyChanged,
    TrafficCounted,
    Unreadable,
)
from tools.wire.relay import Relay

MEGABYTE = 1024 * 1024
QUIET_S = 0.3  # How long a test waits to see that nothing happens.


# ---------------------------------------------------------------- forwarding


@dataclass
class Cable:
    """A relay between two plain sockets, which play the program and the broker.

    While `reading` is cleared, the callback blocks, like a board that has fallen behind."""

    relay: Relay
    events: list
    reading: threading.Event
    server: socket.socket
    port: int

    def connect(self) -> tuple[socket.socket, socket.socket]:
        program = socket.create_connection(("127.0.0.1", self.port), 10)
        broker, _ = self.server.accept()
        broker.settimeout(10)
        return program, broker


@pytest.fixture
def cable(request):
    """Yield a Cable. The optional parameter is the connection limit."""
    events, reading, on_event = event_recorder()
    relay = Relay(on_event, getattr(request, "param", relay_process.MAX_CONNECTIONS))
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(10)
        yield Cable(relay, events, reading, server, relay.listen(0, server.getsockname()))
    relay.close()


def event_recorder():
    """Return a list of events, the `reading` flag, and the callback that fills the list."""
    events: list = []
    reading = threading.Event()
    reading.set()

    def on_event(event) -> None:
        events.append(event)
        reading.wait(WAIT_S)

    return events, reading, on_event


def is_running(pid: int) -> bool:
    """Return False for a zombie too: process 1 of a container may never reap it."""
    state = subprocess.run(["ps", "-o", "stat=", "-p", str(pid)], capture_output=True, text=True)
    return state.stdout.strip()[:1] not in ("", "Z")


def read_all(end: socket.socket, pause_s: float = 0) -> bytes:
    received = bytearray()
    while chunk := end.recv(100_000):
        received += chunk
        time.sleep(pause_s)
    return bytes(received)


@pytest.mark.slow
def test_both_directions_arrive_unchanged_and_each_end_by_itself(cable):
    up, down = (random.Random(seed).randbytes(20 * MEGABYTE) for seed in (1, 2))
    program, broker = cable.connect()
    arrived = {}

    def talk(name, end, data, pause_s):
        sender = threading.Thread(target=lambda: (end.sendall(data), end.shutdown(socket.SHUT_WR)))
        sender.start()
        arrived[name] = read_all(end, pause_s)
        sender.join()

    other = threading.Thread(target=talk, args=("broker", broker, down, 0.001))
    other.start()
    talk("program", program, up, 0)
    other.join()
    assert arrived == {"broker": up, "program": down}
    wait_until(lambda: len(cable.events) == 2, "the events", lambda: str(cable.events))
    assert [type(event) for event in cable.events] == [Unreadable, ConnectionClosed]


def test_after_the_end_of_a_program_the_broker_may_still_answer(cable):
    program, broker = cable.connect()
    program.sendall(b"question")
    program.shutdown(socket.SHUT_WR)
    assert read_all(broker) == b"question"
    broker.sendall(b"answer")
    broker.close()
    assert read_all(program) == b"answer"
    program.close()
    wait_until(lambda: cable.relay.count_open_connections() == 0, "the end of the connection")


@pytest.mark.skipif(
    sys.platform != "linux", reason="only Linux reports what the relay has received"
)
@pytest.mark.parametrize("reset", [False, True], ids=["closed", "reset"])
def test_what_a_program_sent_before_it_was_gone_arrives(cable, reset):
    """This holds even if the broker reads much later, and the program ended with a reset."""
    import fcntl
    import termios

    program, broker = cable.connect()
    data = random.Random(3).randbytes(2 * MEGABYTE)
    program.sendall(data)
    wait_until(lambda: not any(fcntl.ioctl(program, termios.TIOCOUTQ, bytes(4))), "all to be taken")
    broker.sendall(b"nobody reads this")
    if reset:
        program.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, relay_process.RESET_AT_CLOSE)
    program.close()
    time.sleep(QUIET_S)
    assert read_all(broker, 0.001) == data


def test_a_program_that_only_sends_gets_an_error_when_the_broker_is_gone(cable):
    program, broker = cable.connect()
    broker.close()
    program.settimeout(0.1)

    def fails() -> bool:
        try:
            program.sendall(b"one more event")
        except ConnectionError:
            return True
        return False

    wait_until(fails, "an error")


def test_a_side_that_does_not_read_stops_the_other_and_not_the_rest(cable):
    program, broker = cable.connect()
    program.settimeout(2 * QUIET_S)
    sent, block = 0, bytes(MEGABYTE)
    with suppress(TimeoutError):
        while sent < 200 * MEGABYTE:
            sent += program.send(block)
    assert sent < 100 * MEGABYTE  # Only the buffers of the four sockets fill up.
    second_program, second_broker = cable.connect()
    second_program.sendall(b"hello")
    assert second_broker.recv(5) == b"hello"
    program.shutdown(socket.SHUT_WR)
    assert len(read_all(broker)) == sent


@pytest.mark.not_on_windows("Wine reports no reset, not even between two plain sockets")
def test_a_cut_resets_both_sides_of_one_connection(cable):
    (program, broker), (other_program, other_broker) = cable.connect(), cable.connect()
    cable.relay.cut_connection(1)
    for end in (program, broker):
        with pytest.raises(ConnectionResetError):
            end.recv(1)
    other_program.sendall(b"x")
    assert other_broker.recv(1) == b"x"
    assert cable.relay.count_open_connections() == 1
    cable.relay.cut_connection(1)  # A second cut has no effect.


def test_a_connection_that_the_broker_refuses_is_closed_at_once(cable):
    cable.server.close()
    with suppress(ConnectionResetError):  # it may come as soon as the connection is open
        program = socket.create_connection(("127.0.0.1", cable.port), 10)
        assert program.recv(1) == b""
    assert cable.relay.count_open_connections() == 0


def test_a_released_port_is_free_and_its_connections_keep_their_target(cable):
    program, broker = cable.connect()
    cable.relay.stop_listening()
    with socket.create_server(("127.0.0.1", cable.port)):
        program.sendall(b"x")
        assert broker.recv(1) == b"x"
        with pytest.raises(OSError, match=f"Errno {errno.EADDRINUSE}"):
            cable.relay.listen(cable.port, cable.server.getsockname())
    assert cable.relay.listen(cable.port, cable.server.getsockname()) == cable.port
    with socket.create_server(("127.0.0.1", 0)) as other:
        cable.relay.stop_listening()
        cable.relay.listen(cable.port, ("localhost", other.getsockname()[1]))
        socket.create_connection(("127.0.0.1", cable.port)).close()
        other.settimeout(10)
        other.accept()[0].close()
    broker.sendall(b"y")
    assert program.recv(1) == b"y"


def test_a_class_of_forty_with_three_consumers_each_passes(cable):
    """A consumer has two connections once an event has failed."""
    count = 40 * 3 * 2
    assert relay_process.reserve_connection_capacity(count) == count  # This process has both ends.
    ends = [cable.connect() for _ in range(count)]
    for program, broker in ends:
        program.sendall(b"x")
        assert broker.recv(1) == b"x"
    assert (
        cable.relay.count_open_connections() == count
        and cable.relay.connection_limit_notice() == ""
    )


@pytest.mark.parametrize("cable", [3], indirect=True)
def test_more_connections_than_fit_wait_for_a_free_slot_and_a_sentence_says_so(cable):
    ends = [cable.connect() for _ in range(3)]
    late = socket.create_connection(("127.0.0.1", cable.port), 10)
    late.sendall(b"late")
    cable.server.settimeout(QUIET_S)
    with pytest.raises(TimeoutError):
        cable.server.accept()
    assert cable.relay.connection_limit_notice() == (
        "Por el tablero ya pasan 3 conexiones y no caben más: cierra programas que no uses, y"
        " entrarán los que esperan."
    )
    for end in ends.pop():
        end.close()
    cable.server.settimeout(10)
    assert cable.server.accept()[0].recv(4) == b"late"


@pytest.mark.slow
def test_the_backlog_of_a_slow_board_is_bounded_and_delays_no_traffic(cable):
    first, _ = cable.connect()
    cable.reading.clear()
    first.sendall(b"no AMQP")
    wait_until(lambda: cable.events, "the board to be busy")
    program, broker = cable.connect()
    frame = Method(1, spec.Queue.Declare(queue="q", arguments={"long": "x" * 100_000})).marshal()
    count = 4 * relay_process.MAX_BACKLOG_BYTES // len(frame)
    sender = threading.Thread(
        target=lambda: (
            program.sendall(relay_process.PROTOCOL_HEADER + frame * count),
            program.shutdown(socket.SHUT_WR),
        )
    )
    sender.start()
    assert len(read_all(broker)) == len(relay_process.PROTOCOL_HEADER) + len(frame) * count
    sender.join()
    if sys.platform == "linux":
        status = Path(f"/proc/{cable.relay.pid}/status").read_text(encoding="utf-8")
        assert (
            int(re.search(r"VmHWM:\s*(\d+) kB", status)[1]) * 1024
            < 3 * relay_process.MAX_BACKLOG_BYTES
        )
    broker.close()
    cable.reading.set()
    wait_until(lambda: len(cable.events) == 3, "the events", lambda: str(cable.events))
    assert [type(event) for event in cable.events] == [Unreadable, Unreadable, ConnectionClosed]


BOARD = """
import sys, time
from tools.wire.relay import Relay
relay = Relay(print)
print(relay.listen(0, ("127.0.0.1", int(sys.argv[1]))), relay.pid, flush=True)
time.sleep(600)
"""


@pytest.mark.slow
@pytest.mark.parametrize("name", ["SIGKILL", "SIGINT"])
def test_when_the_board_is_killed_its_relay_serves_what_is_open_and_ends(name):
    """Ctrl-C goes to all processes of a terminal."""
    if os.name == "nt" and name == "SIGINT":
        pytest.skip("Windows cannot send a Ctrl-C to a process")
    with socket.create_server(("127.0.0.1", 0)) as server:
        board = subprocess.Popen(
            [sys.executable, "-c", BOARD, str(server.getsockname()[1])],
            cwd=ROOT,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            **new_process_group_options(),
        )
        port, pid = map(int, board.stdout.readline().split())
        program = socket.create_connection(("127.0.0.1", port), 10)
        broker, _ = server.accept()
        if os.name == "nt":
            board.kill()
        else:
            os.killpg(board.pid, getattr(signal, name))
        board.communicate(timeout=WAIT_S)
        wait_until(lambda: not can_connect("127.0.0.1", port), "the port to be free")
        for _ in range(100):
            program.sendall(b"question")
            assert broker.recv(8) == b"question"
            broker.sendall(b"answer")
            assert program.recv(6) == b"answer"
        if os.name != "nt":  # there is no ps
            assert is_running(pid)
        program.close()
        broker.close()
        server.close()  # The relay may have passed on a connection of can_connect() too.
        if os.name != "nt":
            wait_until(lambda: not is_running(pid), "the relay to end")


# ---------------------------------------------------------------- decoding


@dataclass
class Observed:
    """A Kit behind a relay, and the events that the relay has emitted."""

    kit: Kit
    events: list
    reading: threading.Event

    def of_type(self, *kinds: type) -> list:
        return [event for event in self.events if isinstance(event, kinds)]

    def wait_for(self, kind: type, count: int = 1) -> list:
        wait_until(
            lambda: len(self.of_type(kind)) >= count,
            f"{count} × {kind.__name__}",
            lambda: "\n".join(map(str, self.events)),
        )
        return self.of_type(kind)


@pytest.fixture
def observed(kit, shared_node):
    events, reading, on_event = event_recorder()
    with relayed(shared_node, on_event) as node:
        url = BrokerUrl(kit.url).with_address("127.0.0.1", node.port)
        behind = kit.using(url=url, started=[], node=node)
        yield Observed(behind, events, reading)
        behind.close()


def without_times(events: list) -> list:
    return [replace(event, at=0) for event in events]


def test_each_step_of_a_message_is_an_event_with_all_its_fields(observed):
    headers = {
        "x-attempt": 2,
        "deep": {"list": [1, None, True, {"a": b"\xff"}]},
        "when": datetime(2026, 1, 2, tzinfo=UTC),
        "price": Decimal("1.25"),
    }
    vhost = BrokerUrl(observed.kit.url).vhost
    with observed.kit.channel() as channel:
        channel.queue_declare("q", durable=True)
        channel.queue_declare("q", passive=True)
        channel.confirm_delivery()
        channel.basic_publish(
            "",
            "q",
            b"hola",
            pika.BasicProperties(message_id="m1", delivery_mode=2, headers=headers),
            mandatory=True,
        )
        method, _, _ = channel.basic_get("q")
        channel.basic_nack(method.delivery_tag, requeue=True)
        arrived: SimpleQueue = SimpleQueue()
        tag = channel.basic_consume("q", lambda *event: arrived.put(event))
        channel.basic_ack(arrived.get(timeout=WAIT_S)[1].delivery_tag)
        channel.basic_cancel(tag)
        channel.queue_delete("q")
    observed.wait_for(ConnectionClosed)
    message = Message("m1", "", "q", headers, b"hola")
    assert without_times(observed.events) == [
        Opened(0, 1, observed.of_type(Opened)[0].name, vhost, "guest"),
        TopologyChanged(0, 1, vhost),
        Published(0, 1, 1, message, True, 1),
        Confirmed(0, 1, 1, (1,), True),
        Delivered(0, 1, 1, 1, "q", False, message),
        Settled(0, 1, 1, (1,), "nack", True),
        ConsumerStarted(0, 1, 1, tag, "q"),
        Delivered(0, 1, 1, 2, "q", True, message),
        Settled(0, 1, 1, (2,), "ack"),
        ConsumerCancelled(0, 1, 1, tag),
        TopologyChanged(0, 1, vhost),
        ChannelClosed(0, 1, 1),
        ConnectionClosed(0, 1, "closed"),
    ]


class RawClient:
    """A client that sends and reads single methods, including those that pika never uses."""

    def __init__(self, url: str, mechanism: str = "PLAIN", response: bytes = b"\0guest\0guest"):
        parts = BrokerUrl(url)
        self.socket = socket.create_connection(parts.address, WAIT_S)
        self._received = b""
        self.socket.sendall(relay_process.PROTOCOL_HEADER)
        self.read(spec.Connection.Start)
        self.send(0, spec.Connection.StartOk({"product": "raw"}, mechanism, response, "en_US"))
        self.read(spec.Connection.Tune)
        self.send(0, spec.Connection.TuneOk(2047, 131072, 0), spec.Connection.Open(parts.vhost))
        self.read(spec.Connection.OpenOk)
        self.send(1, spec.Channel.Open())
        self.read(spec.Channel.OpenOk)

    def send(self, channel: int, *methods) -> None:
        self.socket.sendall(b"".join(Method(channel, method).marshal() for method in methods))

    def publish(self, queue: str, *bodies: bytes) -> None:
        self.socket.sendall(
            b"".join(
                Method(1, spec.Basic.Publish(routing_key=queue)).marshal()
                + Header(1, len(body), pika.BasicProperties()).marshal()
                + Body(1, body).marshal()
                for body in bodies
            )
        )

    def read(self, kind: type):
        """Return the next method of this kind, and skip the frames before it."""
        while True:
            size, frame = decode_frame(self._received)
            self._received = self._received[size:]
            if not size:
                more = self.socket.recv(100_000)
                assert more, f"the connection ended before {kind.__name__}"
                self._received += more
            elif isinstance(frame, Method) and isinstance(frame.method, kind):
                return frame.method


def test_names_that_the_broker_chooses_and_requests_without_an_answer_are_read(observed):
    login = {"LOGIN": "guest", "PASSWORD": "guest"}
    pieces: list[bytes] = []
    encode_table(pieces, login)
    program = RawClient(
        observed.kit.url, "AMQPLAIN", b"".join(pieces[1:])
    )  # without the table's size
    program.send(
        1,
        spec.Queue.Declare(exclusive=True),
        spec.Basic.Consume(),
        spec.Basic.Consume(consumer_tag="mine", no_ack=True, nowait=True),
    )
    queue = program.read(spec.Queue.DeclareOk).queue
    tag = program.read(spec.Basic.ConsumeOk).consumer_tag
    program.publish(queue, *[b"%d" % number for number in range(4)])
    observed.wait_for(Delivered, 4)
    program.send(1, spec.Basic.Recover(requeue=True))
    observed.wait_for(Delivered, 6)
    program.socket.close()
    observed.wait_for(ConnectionClosed)
    [opened] = observed.of_type(Opened)
    assert (opened.name, opened.user, opened.pid) == ("raw", "guest", 0)
    assert [(event.consumer_tag, event.queue) for event in observed.of_type(ConsumerStarted)] == [
        (tag, queue),
        ("mine", queue),
    ]
    assert {event.queue for event in observed.of_type(Delivered)} == {queue}
    unacked = {event.delivery_tag for event in observed.of_type(Delivered)[:4] if event.manual_ack}
    [settled] = observed.of_type(Settled)
    assert len(unacked) == 2 and set(settled.delivery_tags) == unacked and settled.requeue


def test_messages_that_no_queue_takes_come_back_and_a_large_one_is_cut_short(observed):
    body = random.Random(4).randbytes(MEGABYTE)
    with observed.kit.channel() as channel:
        with pytest.raises(sync_channel.Returned):
            channel.basic_publish("", "nowhere", body, mandatory=True)
        channel.queue_declare("q", exclusive=True)
        channel.basic_publish("", "q", body)
        assert channel.basic_get("q", auto_ack=True)[2] == body
    observed.wait_for(ConnectionClosed)
    [returned], [delivered] = observed.of_type(Returned), observed.of_type(Delivered)
    assert (returned.reason, returned.message.routing_key) == ("NO_ROUTE", "nowhere")
    assert returned.message.body == delivered.message.body == body[: relay_process.MAX_BODY_BYTES]
    assert returned.message.id == delivered.message.id != "" and not delivered.manual_ack


def test_after_a_broken_frame_a_connection_is_passed_on_unread(observed):
    program = RawClient(observed.kit.url)
    program.publish("q", b"read")
    observed.wait_for(Published)
    program.socket.sendall(b"\x01\x00\x01\x00\x00\x00\x04no frame at all")
    assert program.read(spec.Connection.Close).reply_code in (501, 505)
    program.socket.close()
    observed.wait_for(ConnectionClosed)
    assert [type(event) for event in observed.events] == [
        Opened,
        Published,
        Unreadable,
        ConnectionClosed,
    ]


def test_the_closed_event_says_how_the_connection_ended(observed):
    observed.kit.channel().close()
    killed = RawClient(observed.kit.url)
    killed.socket.close()
    cut = RawClient(observed.kit.url)
    observed.wait_for(Opened, 3)
    observed.kit.node.relay.cut_connection(3)
    refused = RawClient(observed.kit.url)
    refused.send(1, spec.Channel.Open())  # twice: the broker ends the connection
    refused.read(spec.Connection.Close)
    observed.wait_for(ConnectionClosed, 4)
    assert {event.connection: event.cause for event in observed.of_type(ConnectionClosed)} == {
        1: "closed",
        2: "killed",
        3: "cut",
        4: "cut",
    }
    cut.socket.close()


def test_a_closed_channel_and_a_deleted_queue_are_reported(observed):
    with observed.kit.channel() as channel:
        channel.queue_declare("q", durable=True)
        tag = channel.basic_consume("q", lambda *event: None)
        with observed.kit.channel() as other:
            other.queue_delete("q")
        observed.wait_for(ConsumerCancelled)
        with pytest.raises(pika.exceptions.ChannelClosedByBroker):
            channel.queue_declare("q", passive=True)
    observed.wait_for(ConnectionClosed, 2)
    assert [
        (event.connection, event.consumer_tag) for event in observed.of_type(ConsumerCancelled)
    ] == [(1, tag)]
    assert Counter(event.connection for event in observed.of_type(ChannelClosed)) == {1: 1, 2: 1}


def test_the_scripts_of_the_kit_are_identified_by_name_and_process(observed):
    """Each delivery is settled once, and each publish is confirmed once."""
    observed.kit = observed.kit.using(delays="0.1")
    consumer = observed.kit.start_consumer("loyalty")
    succeeded(
        observed.kit.run(
            "simulate_fail_publisher.py",
            "--mode",
            "transient",
            "--consumer",
            "loyalty",
            "--count",
            "5",
        )
    )
    wait_until(lambda: observed.kit.depth("dead_letter_queue") == 5, "5 dead letters")
    assert consumer.interrupt() == 0
    observed.wait_for(ConnectionClosed, len(observed.of_type(Opened)))
    assert ("loyalty_consumer_simple.py", consumer.process.pid) in {
        (event.name, event.pid) for event in observed.of_type(Opened)
    }
    delivered = [
        (event.connection, event.channel, event.delivery_tag)
        for event in observed.of_type(Delivered)
    ]
    settled = [
        (event.connection, event.channel, tag)
        for event in observed.of_type(Settled)
        for tag in event.delivery_tags
    ]
    assert len(delivered) >= 10 and sorted(delivered) == sorted(settled)
    confirmed = [
        (event.connection, event.channel, tag)
        for event in observed.of_type(Confirmed)
        for tag in event.delivery_tags
    ]
    assert sorted(confirmed) == sorted(
        (event.connection, event.channel, event.delivery_tag)
        for event in observed.of_type(Published)
        if event.delivery_tag
    )


def test_heavy_traffic_is_only_counted_and_decoding_resumes_afterwards(observed):
    """Each message either has an event or is counted, and the same holds for its ack."""
    count, body = 5000, bytes(2000)
    program = RawClient(observed.kit.url)
    program.send(
        1,
        spec.Queue.Declare(queue="q", exclusive=True),
        spec.Confirm.Select(),
        spec.Basic.Consume(queue="q"),
    )
    program.read(spec.Basic.ConsumeOk)
    observed.wait_for(ConsumerStarted)
    observed.reading.clear()
    sender = threading.Thread(target=lambda: program.publish("q", *[body] * count))
    sender.start()
    for number in range(count):
        assert program.read(spec.Basic.Deliver).delivery_tag == number + 1
    sender.join()
    observed.reading.set()
    program.send(1, spec.Basic.Ack(count, multiple=True))

    def is_decoding_again() -> bool:
        nonlocal count
        program.publish("q", b"again")
        count += 1
        return any(event.message.body == b"again" for event in observed.of_type(Delivered))

    def counted(name: str) -> int:
        return sum(getattr(event, name) for event in observed.of_type(TrafficCounted))

    def tags(kind: type) -> list[int]:
        return sorted(tag for event in observed.of_type(kind) for tag in event.delivery_tags)

    wait_until(is_decoding_again, "messages to be read again")
    wait_until(
        lambda: len(observed.of_type(Delivered)) + counted("delivered") == count, "all of them"
    )
    program.send(1, spec.Basic.Ack(0, multiple=True))
    wait_until(lambda: len(tags(Settled)) + counted("settled") == count, "all acks")
    assert counted("delivered") > 0
    assert len(observed.of_type(Published)) + counted("published") == count
    assert tags(Settled) == [event.delivery_tag for event in observed.of_type(Delivered)]
    assert tags(Confirmed) == [event.delivery_tag for event in observed.of_type(Published)]
