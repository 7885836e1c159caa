"""How messages are matched with the broker's answers. A stand-in for pika plays the broker.

The test decides what the broker answers, and when: what a real one does only now and then.
"""

import _thread
import threading
import time
from dataclasses import replace
from functools import partial
from itertools import chain
from types import SimpleNamespace

import pika
import pytest
from pika.exceptions import StreamLostError

from terminal import config
from common import ACK, NACK, RETURN, TIMEOUT, connection
from common.errors import NotConfirmed
from common.publishing import channel as publishing
from common.publishing import confirms
from common.publishing.channel import ConfirmedChannel
from common.publishing.message import Message
from ecomarket.outbox import Outbox
from terminal.sentences.listening import listen
from tests.support.waiting import wait_until

pytestmark = pytest.mark.windows(reason="Windows has coarser timers, and Ctrl-C ends fewer waits")
Ack, Nack = pika.spec.Basic.Ack, pika.spec.Basic.Nack
Blocked, Unblocked = pika.spec.Connection.Blocked, pika.spec.Connection.Unblocked


class Broker:
    """Replaces common.connection.Connection: all of it happens in the thread of the test."""

    def __init__(self):
        self.connections: list[FakeConnection] = []
        self.refuses = 0  # how many new connections it breaks off before anything is sent
        self.on_publish = lambda: None  # what happens whenever a message arrives,
        self.on_wait = lambda: None  # and while the channel waits for an answer

    def connect(self, parameters, **more):
        self.connections.append(FakeConnection(self))
        return self.connections[-1]

    @property
    def published(self) -> list[list[bytes]]:
        """The bodies that arrived on each connection."""
        return [made.published for made in self.connections]

    def answer(self, kind, tag, multiple=False, at=-1) -> None:
        self.connections[at].on_confirm(SimpleNamespace(method=kind(tag, multiple)))

    def answer_last(self, kind) -> None:
        self.answer(kind, len(self.connections[-1].published))

    def give_back(self, number, at=-1) -> None:
        self.connections[at].on_return(
            None,
            SimpleNamespace(exchange="", routing_key="q"),
            pika.BasicProperties(message_id=str(number)),
            b"%d" % number,
        )

    def alarm(self, method) -> None:
        self.connections[-1].on_alarm[method](None, SimpleNamespace(method=method()))

    def lose(self) -> None:
        self.connections[-1].is_open = False

    def ack_all(self) -> None:
        """From now on, each message at once."""
        self.on_publish = lambda: self.answer_last(Ack)

    def passes_time(self) -> bool:
        """The channel asks whether to give up, again and again while it waits: no."""
        self.on_wait()
        return False


class FakeConnection:
    """A connection, and the one channel on it."""

    blocked, unblocked_at = False, 0.0
    watch_alarms = connection.Connection.watch_alarms
    _on_blocked = connection.Connection._on_blocked
    _on_unblocked = connection.Connection._on_unblocked

    def __init__(self, broker: Broker):
        self.broker, self.is_open, self.published, self.on_alarm = broker, True, [], {}

    def add_on_connection_blocked_callback(self, callback):
        self.on_alarm[Blocked] = callback

    def add_on_connection_unblocked_callback(self, callback):
        self.on_alarm[Unblocked] = callback

    def add_on_return_callback(self, callback):
        self.on_return = callback

    def confirm_delivery(self, on_confirm):
        self.on_confirm = on_confirm
        if self.broker.refuses:
            self.broker.refuses -= 1
            raise StreamLostError("lost")

    def add_callback_threadsafe(self, function):
        if not self.is_open:
            raise StreamLostError("lost")
        function()

    def basic_publish(self, exchange, routing_key, body, properties, mandatory):
        assert (exchange, mandatory) == ("", True)
        if not self.is_open:
            raise StreamLostError("lost")
        pika.spec.Basic.Publish(routing_key=routing_key).encode()
        self.published.append(body)
        self.broker.on_publish()

    def close(self, timeout=None):
        self.is_open = False


@pytest.fixture
def broker(monkeypatch):
    monkeypatch.setattr(connection, "FIRST_BACKOFF_S", 0.02)
    monkeypatch.setattr(publishing, "BATCH", 1)  # each message goes out at once
    monkeypatch.setattr(confirms, "AGAIN_S", 0.05)
    monkeypatch.setattr(publishing, "_repeat", lambda _: None)  # no thread beside the test's
    own = Broker()
    listen()
    monkeypatch.setattr(connection, "Connection", own.connect)
    monkeypatch.setattr(connection, "open_channel", lambda made: made)
    return own


@pytest.fixture
def declared() -> list:
    """The channels on which the queues were declared, once for each time."""
    return []


@pytest.fixture
def channel(broker, declared):
    made = new_channel(declare=declared.append, give_up=broker.passes_time)
    yield made
    made.give_all_up()


def new_channel(declare=lambda _: None, **more) -> ConfirmedChannel:
    return ConfirmedChannel(config.load({"RABBITMQ_URL": "amqp://h"}), declare=declare, **more)


def publish(channel, *numbers: int, to: str = "q") -> None:
    for number in numbers:
        channel.basic_publish(
            "", to, b"%d" % number, pika.BasicProperties(message_id=str(number)), mandatory=True
        )


def answers(channel, most_unanswered: int) -> list[tuple[str, str]]:
    return [(message.id, answer) for message, answer in channel.answers(most_unanswered)]


def nacked(broker, channel, tag: int) -> Message:
    """Refuse the only message under way, the one that is called 1."""
    broker.answer(Nack, tag)
    [(message, answer)] = channel.answers(0)
    assert (message.id, answer) == ("1", NACK)
    return message


def test_a_multiple_ack_confirms_all_messages_up_to_its_tag(broker, channel):
    publish(channel, 1, 2, 3)
    broker.answer(Ack, 2, multiple=True)
    assert answers(channel, 1) == [("1", ACK), ("2", ACK)]
    broker.answer(Ack, 3)
    assert answers(channel, 0) == [("3", ACK)]


def test_an_answer_that_overtakes_others_is_of_its_own_message(broker, channel):
    publish(channel, 1, 2, 3)
    broker.answer(Nack, 3)
    broker.answer(Ack, 2)
    broker.answer(Ack, 1)
    assert answers(channel, 0) == [("1", ACK), ("2", ACK), ("3", NACK)]


def test_unconfirmed_messages_of_a_lost_connection_are_sent_again_in_order(broker, channel):
    publish(channel, 1, 2, 3)
    broker.answer(Ack, 1)
    broker.lose()
    broker.ack_all()
    assert answers(channel, 0) == [("1", ACK), ("2", ACK), ("3", ACK)]
    assert broker.published == [[b"1", b"2", b"3"], [b"2", b"3"]]


def test_a_late_answer_of_an_old_connection_means_no_message_of_the_new_one(broker, channel):
    def answer_late() -> None:
        broker.answer(Ack, 1, at=0)
        broker.give_back(1, at=0)
        broker.answer_last(Nack)

    publish(channel, 1)
    broker.lose()
    broker.on_publish = answer_late
    assert answers(channel, 0) == [("1", NACK)]
    assert broker.published == [[b"1"], [b"1"]]


def test_nothing_is_sent_on_a_connection_that_is_lost_before_its_channel_is_ready(
    broker, channel, declared
):
    broker.refuses = 2
    broker.ack_all()
    publish(channel, 1)
    assert answers(channel, 0) == [("1", ACK)]
    publish(channel, 2)
    assert broker.published == [[], [], [b"1", b"2"]]
    assert [made.is_open for made in broker.connections] == [False, False, True]


def test_a_connection_that_opens_after_it_was_given_up_is_closed_and_gets_nothing(
    broker, monkeypatch
):
    opens = threading.Event()

    def connect_late(*arguments, **more):
        assert opens.wait(10)
        return broker.connect(*arguments, **more)

    monkeypatch.setattr(connection, "Connection", connect_late)
    channel = new_channel(give_up=lambda: True)
    publish(channel, 1)
    assert answers(channel, 0) == [("1", TIMEOUT)]
    opens.set()
    wait_until(lambda: [made.is_open for made in broker.connections] == [False], "its end")
    assert broker.published == [[]]


def test_the_queues_are_declared_on_each_new_channel_before_anything_is_sent(broker):
    sent_before: list[list[bytes]] = []
    channel = new_channel(lambda new: sent_before.append([*new.published]), timeout_s=60)
    publish(channel, 1)
    broker.lose()
    broker.ack_all()
    assert answers(channel, 0) == [("1", ACK)]
    assert sent_before == [[], []] and broker.published == [[b"1"], [b"1"]]


def test_a_return_affects_only_its_own_message(broker, channel):
    publish(channel, 1, 2, 2)
    broker.give_back(2)
    broker.answer(Ack, 3, multiple=True)
    assert answers(channel, 0) == [("1", ACK), ("2", RETURN), ("2", ACK)]


def test_two_returns_of_one_id_are_of_two_messages(broker, channel):
    publish(channel, 1, 1)
    broker.give_back(1)
    broker.give_back(1)
    broker.answer(Ack, 2, multiple=True)
    assert answers(channel, 0) == [("1", RETURN), ("1", RETURN)]


def test_a_return_is_of_the_copy_to_its_own_queue(broker, channel):
    publish(channel, 1, to="other")
    publish(channel, 1)
    broker.give_back(1)
    broker.answer(Ack, 2, multiple=True)
    assert [(message.routing_key, answer) for message, answer in channel.answers(0)] == [
        ("other", ACK),
        ("q", RETURN),
    ]


def test_a_nacked_message_has_no_answer_until_it_is_sent_again(broker, channel, declared):
    publish(channel, 1)
    channel.publish_again(nacked(broker, channel, 1))
    assert answers(channel, 1) == [] and broker.published == [[b"1"]]
    broker.ack_all()
    assert answers(channel, 0) == [("1", ACK)]
    assert broker.published == [[b"1", b"1"]] and len(declared) == 1


def test_a_returned_message_is_sent_again_to_a_queue_that_is_declared_again(
    broker, channel, declared
):
    publish(channel, 1)
    broker.give_back(1)
    broker.answer(Ack, 1)
    [(message, answer)] = channel.answers(0)
    assert answer == RETURN and len(declared) == 1
    channel.publish_again(message)
    broker.ack_all()
    assert answers(channel, 0) == [("1", ACK)]
    assert broker.published == [[b"1", b"1"]] and len(declared) == 2


def test_a_channel_that_nacks_a_message_for_long_is_replaced(broker, channel, capsys, monkeypatch):
    """However quickly it does."""
    monkeypatch.setattr(confirms, "CONFIRM_TIMEOUT_S", 4 * confirms.AGAIN_S)
    broker.on_publish = lambda: broker.answer_last(Nack if len(broker.connections) == 1 else Ack)
    publish(channel, 1)
    outcomes = []
    for message, answer in channel.answers(0):
        outcomes.append(answer)
        if answer == NACK:
            channel.publish_again(message)
            assert len(outcomes) < 99, "it is refused for ever"
    assert outcomes.count(NACK) > 1 and outcomes[-1] == ACK
    assert "el broker no confirmó en" in capsys.readouterr().out
    assert [made.is_open for made in broker.connections] == [False, True]


def test_a_message_refused_for_long_costs_a_new_connection_no_time_of_its_own(broker, channel):
    publish(channel, 1)
    message = nacked(broker, channel, 1)
    channel.answered_at -= confirms.CONFIRM_TIMEOUT_S + 1
    broker.lose()
    channel.publish_again(message)
    broker.on_publish = lambda: broker.answer_last(Nack)
    for _ in range(3):
        [(message, answer)] = channel.answers(0)
        assert answer == NACK
        channel.publish_again(message)
    assert broker.published == [[b"1"], [b"1", b"1", b"1"]]


def test_a_new_message_is_no_answer_to_a_refused_one(broker, channel):
    publish(channel, 1)
    broker.answer(Nack, 1)
    answered_at = channel.answered_at
    publish(channel, 2)
    assert channel.answered_at == answered_at


def test_each_failure_in_a_row_makes_the_pause_longer(broker, channel, monkeypatch):
    waits: list[int] = []
    monkeypatch.setattr(connection, "backoff_s", lambda failures: waits.append(failures) or 0.02)
    broker.refuses = 3
    publish(channel, 1)
    broker.ack_all()
    assert answers(channel, 0) == [("1", ACK)]
    broker.lose()
    publish(channel, 2)
    assert answers(channel, 0) == [("2", ACK)]
    assert waits == [0, 1, 2, 0]


def test_a_message_that_pika_cannot_write_is_the_error_of_its_caller_alone(broker, channel):
    """On pika's thread it would end the connection (docs/facts.md, pika 16)."""
    with pytest.raises(pika.exceptions.ShortStringTooLong):
        channel.basic_publish("", "q", b"x", pika.BasicProperties(message_id="m" * 256), True)
    with pytest.raises(pika.exceptions.ShortStringTooLong):
        publish(channel, 1, to="q" * 256)
    assert [made.is_open for made in broker.connections] == [True]


def test_a_connection_that_is_lost_while_pika_publishes_is_replaced(broker, channel, monkeypatch):
    monkeypatch.setattr(publishing, "BATCH", 2)
    monkeypatch.setattr(publishing, "BATCH_S", 0.5)
    channel._batch_at = time.monotonic()  # both go out together
    broker.on_publish = broker.lose
    publish(channel, 1, 2)
    broker.ack_all()
    assert answers(channel, 0) == [("1", ACK), ("2", ACK)]
    assert broker.published == [[b"1"], [b"1", b"2"]]


def test_a_queue_that_the_broker_does_not_declare_holds_up_nobody_who_gives_up(broker):
    declared, asked_again = [], threading.Event()

    def declare(channel) -> None:
        declared.append(channel)
        if len(declared) == 2:  # after the return
            asked_again.set()
            test_ended.wait(60)
            returned.set()

    test_ended, returned = threading.Event(), threading.Event()
    channel = new_channel(declare=declare, give_up=asked_again.is_set)
    publish(channel, 1)
    broker.give_back(1)
    broker.answer(Ack, 1)
    [(message, _)] = channel.answers(0)
    channel.publish_again(message)
    assert answers(channel, 0) == [("1", TIMEOUT)]
    assert not returned.is_set()
    test_ended.set()


def test_a_broker_that_stays_silent_gets_a_new_connection(broker, channel, capsys, monkeypatch):
    monkeypatch.setattr(confirms, "CONFIRM_TIMEOUT_S", 0.1)
    broker.on_publish = lambda: len(broker.connections) == 3 and broker.answer_last(Ack)
    publish(channel, 1)
    assert answers(channel, 0) == [("1", ACK)]
    assert broker.published == [[b"1"], [b"1"], [b"1"]]
    assert [made.is_open for made in broker.connections] == [False, False, True]
    assert "el broker no confirmó en 0.1 s" in capsys.readouterr().out


def test_a_broker_with_an_alarm_is_not_silent(broker, channel, monkeypatch):
    """At its end, the time for an answer begins anew."""
    moments = chain([None] * 5, [partial(broker.alarm, Unblocked), partial(broker.answer, Ack, 1)])
    monkeypatch.setattr(confirms, "CONFIRM_TIMEOUT_S", 2 * publishing.POLL_S)
    publish(channel, 1)
    broker.alarm(Blocked)
    broker.on_wait = lambda: (next(moments) or bool)()
    assert answers(channel, 0) == [("1", ACK)]
    assert broker.published == [[b"1"]]


def test_an_alarm_ends_with_its_connection(broker, channel, monkeypatch):
    monkeypatch.setattr(confirms, "CONFIRM_TIMEOUT_S", 0.1)
    publish(channel, 1)
    broker.alarm(Blocked)
    broker.lose()
    broker.on_publish = lambda: len(broker.connections) == 3 and broker.answer_last(Ack)
    assert answers(channel, 0) == [("1", ACK)]
    assert broker.published == [[b"1"], [b"1"], [b"1"]]  # the second was silent


def test_an_answer_after_a_message_was_given_up_does_not_count(broker):
    channel = new_channel(give_up=lambda: True)
    publish(channel, 1)
    assert answers(channel, 0) == [("1", TIMEOUT)]
    broker.answer(Ack, 1)
    assert answers(channel, 0) == []


def test_an_ack_that_comes_while_the_connection_closes_counts(broker):
    with new_channel(timeout_s=0.1) as channel:
        publish(channel, 1)
        broker.connections[-1].close = lambda *_: broker.answer(Ack, 1)
    assert channel.left == {ACK: 1}


def test_a_second_ctrl_c_leaves_the_last_batch_and_the_last_answers_in_the_outbox(
    broker, monkeypatch, tmp_path
):
    interrupted = threading.Event()

    def close(*_) -> None:
        broker.answer(Ack, 1)
        _thread.interrupt_main()
        interrupted.wait(10)

    outbox = Outbox(tmp_path)
    channel = new_channel(timeout_s=9, outbox=outbox)
    publish(channel, 1)
    assert outbox.count() == 1
    wait_in_their_batch(monkeypatch)
    publish(channel, 2)
    broker.connections[-1].close = close
    with pytest.raises(KeyboardInterrupt):
        channel.close()
    interrupted.set()
    assert channel.left == {ACK: 1, TIMEOUT: 1}
    assert outbox.db.execute("SELECT event_id FROM unconfirmed").fetchall() == [("2",)]


def wait_in_their_batch(monkeypatch) -> None:
    """The next messages do, until an answer is waited for."""
    monkeypatch.setattr(publishing, "BATCH", 9)
    monkeypatch.setattr(publishing, "BATCH_S", 1e9)


def test_a_message_is_not_given_up_before_it_was_sent(broker, monkeypatch):
    channel = new_channel(timeout_s=60)
    broker.ack_all()
    publish(channel, 1)
    assert answers(channel, 0) == [("1", ACK)]
    wait_in_their_batch(monkeypatch)
    publish(channel, 2)
    channel.answered_at -= 1000  # for so long
    assert answers(channel, 1) == [] and broker.published == [[b"1"]]
    assert answers(channel, 0) == [("2", ACK)]


def test_a_message_that_was_given_up_is_not_sent_by_a_later_connection(broker):
    gives_up = [True]
    channel = new_channel(give_up=lambda: gives_up[-1])
    publish(channel, 1)
    assert answers(channel, 0) == [("1", TIMEOUT)]
    gives_up.append(False)
    publish(channel, 2)
    broker.answer(Ack, 1, at=0)
    broker.lose()
    broker.ack_all()
    assert answers(channel, 0) == [("2", ACK)]
    assert broker.published == [[b"1"], [b"2"], [b"2"]]


def test_a_publisher_goes_on_once_its_window_has_room(broker, channel):
    publish(channel, 1, 2, 3)
    broker.on_wait = lambda: broker.answer(Ack, 1)
    assert answers(channel, 2) == [("1", ACK)]
    assert len(channel.unanswered) == 2


def test_a_multiple_ack_confirms_no_message_after_its_tag(broker, channel):
    publish(channel, 1, 2, 3)
    broker.answer(Ack, 2, multiple=True)
    assert [message.answer for message in channel.unanswered] == [ACK, ACK, ""]


def test_a_return_finds_a_message_that_was_sent_before_two_others_shared_an_id(broker, channel):
    publish(channel, 1, 2, 2)
    broker.give_back(1)
    broker.answer(Ack, 3, multiple=True)
    assert answers(channel, 0) == [("1", RETURN), ("2", ACK), ("2", ACK)]


def test_a_message_whose_publish_has_timed_out_is_not_sent_with_the_next_one(broker):
    settings = replace(config.load({"RABBITMQ_URL": "amqp://h"}), exchange="")
    gives_up = [True]
    with ConfirmedChannel(
        settings, declare=lambda _: None, give_up=lambda: gives_up[-1]
    ) as channel:
        with pytest.raises(NotConfirmed):
            channel.publish(b"1", "1")
        gives_up.append(False)
        broker.ack_all()
        channel.publish(b"2", "2")
    assert broker.published[-1] == [b"2"]


def test_a_message_is_in_the_outbox_from_before_it_is_sent_until_its_ack(broker, tmp_path):
    outbox = Outbox(tmp_path)
    stored_when_sent = []
    broker.on_publish = lambda: stored_when_sent.append(outbox.count())
    with new_channel(outbox=outbox) as channel:
        publish(channel, 1, 2, 3)
        broker.answer(Nack, 1)
        broker.give_back(2)
        broker.answer(Ack, 3, multiple=True)
        assert answers(channel, 0) == [("1", NACK), ("2", RETURN), ("3", ACK)]
    assert stored_when_sent == [1, 2, 3]
    assert outbox.db.execute("SELECT event_id FROM unconfirmed").fetchall() == [("1",), ("2",)]
