"""A plain pika program makes each mistake that the board reports, and then follows its remedy to
the letter. Each function below returns whether the harm was avoided."""

import pika
import pytest
from pika.exceptions import ChannelClosedByBroker, NackError, UnroutableError

from tests.support.waiting import WAIT_S, wait_until
from tools.trace.log import risks

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated"),
]


def connect(kit):
    return pika.BlockingConnection(pika.URLParameters(kit.url))


def holds_a_message(kit, connection, queue):
    """Return whether the queue exists, and has a message before one that is published now."""
    try:
        # A BlockingConnection may raise a refusal again later, so another connection asks.
        with kit.channel() as other:
            other.queue_declare(queue, passive=True)
    except ChannelClosedByBroker:
        return False
    channel = connection.channel()
    channel.basic_publish("", queue, b"last")
    return next(channel.consume(queue, inactivity_timeout=WAIT_S))[2] == b"Hola"


def receive(channel, arguments=None, auto_ack=False, **flags):
    """Declare the queue q, and return the delivery tag of a message in it."""
    channel.queue_declare("q", durable=True, arguments=arguments, **flags)
    channel.basic_publish("", "q", b"Hola")
    return next(channel.consume("q", auto_ack))[0].delivery_tag


def learns_of_a_refusal(kit, channel, follows):
    full = {"x-max-length": 0, "x-overflow": "reject-publish"}
    channel.queue_declare("q", durable=True, arguments=full)
    if follows:
        channel.confirm_delivery()
    try:
        channel.basic_publish("", "q", b"Hola")
    except NackError:
        return True
    return False


def reaches_a_queue(kit, channel, follows):
    channel.queue_declare("q", durable=True)
    if follows:
        channel.confirm_delivery()
    try:
        channel.basic_publish("amq.fanout", "", b"Hola", mandatory=True)
    except UnroutableError:
        channel.queue_bind("q", "amq.fanout")
        channel.basic_publish("amq.fanout", "", b"Hola", mandatory=True)
    return holds_a_message(kit, channel.connection, "q")


def outlives_its_consumer(mistake):
    def program(kit, channel, follows):
        with connect(kit) as consumer:
            receive(consumer.channel(), **{mistake: not follows})
        return holds_a_message(kit, channel.connection, "q")

    return program


def leaves_work_for_others(kit, channel, follows):
    channel.queue_declare("q", durable=True)
    if follows:
        channel.basic_qos(prefetch_count=10)
    channel.basic_consume("q", lambda *_: None)
    channel.confirm_delivery()
    for _ in range(11):
        channel.basic_publish("", "q", b"Hola")
    return channel.basic_get("q")[2] == b"Hola"


def keeps_a_rejected_message(arguments_of_the_mistake):
    def program(kit, channel, follows):
        if follows:
            channel.exchange_declare("fallidos", "fanout")
            channel.queue_declare("otra", durable=True)
            channel.queue_bind("otra", "fallidos")
        arguments = TO_DEAD_LETTERS if follows else arguments_of_the_mistake
        channel.basic_reject(receive(channel, arguments), requeue=False)
        channel.cancel()
        if follows:
            kit.wait_for_depth("otra", 1)
        return any(holds_a_message(kit, channel.connection, queue) for queue in ("otra", "q"))

    return program


def comes_back_after_a_delay(kit, channel, follows):
    """Without the last two arguments, the retry expires and is lost."""
    way_back = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"} if follows else {}
    channel.queue_declare("espera", durable=True, arguments={"x-message-ttl": 100} | way_back)
    channel.confirm_delivery()
    tag = receive(channel)
    channel.cancel()
    channel.basic_publish("", "espera", b"Hola")
    channel.basic_ack(tag)
    wait_until(lambda: not kit.depth("espera"), "the end of the delay")
    return holds_a_message(kit, channel.connection, "q")


TO_DEAD_LETTERS = {"x-dead-letter-exchange": "fallidos"}
# The name of a rule -> its program, and the words of the remedy that the program follows
PROGRAMS = {
    "UNCONFIRMED": (learns_of_a_refusal, "confirm_delivery()"),
    "UNROUTABLE": (reaches_a_queue, "enlaza confirm_delivery() mandatory=True UnroutableError"),
    "EXCLUSIVE": (outlives_its_consumer("exclusive"), "durable=True exclusive"),
    "AUTO_DELETE": (outlives_its_consumer("auto_delete"), "durable=True auto_delete"),
    "AUTO_ACK": (outlives_its_consumer("auto_ack"), "auto_ack=False"),
    "NO_PREFETCH": (leaves_work_for_others, "basic_qos(prefetch_count=10)"),
    "NO_DEAD_LETTERS": (keeps_a_rejected_message({}), "fanout enlázale x-dead-letter-exchange"),
    "UNROUTABLE_DEAD_LETTERS": (keeps_a_rejected_message(TO_DEAD_LETTERS), "fanout enlázale"),
    "REQUEUE_LOOP": (comes_back_after_a_delay, "x-message-ttl x-dead-letter-routing-key"),
}


@pytest.mark.parametrize("follows", [False, True], ids=["mistake", "remedy"])
@pytest.mark.parametrize("rule", PROGRAMS)
def test_a_remedy_removes_the_harm_that_its_mistake_does(kit, rule, follows):
    program, words = PROGRAMS[rule]
    assert all(word in getattr(risks, rule).remedy for word in words.split())
    with connect(kit) as connection:
        assert program(kit, connection.channel(), follows) == follows


@pytest.mark.heavy(reason="it takes many seconds")
def test_the_remedies_for_a_restart_keep_the_message(own_kit):
    queues = {"remedy": (True, 2), "TRANSIENT": (True, 1), "NOT_DURABLE": (False, 2)}
    rules = {
        name for name, value in vars(risks).items() if isinstance(value, risks.ReliabilityRule)
    }
    assert rules <= {*PROGRAMS, *queues}
    with connect(own_kit) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        for queue, (durable, mode) in queues.items():
            channel.queue_declare(queue, durable=durable)
            channel.basic_publish("", queue, b"Hola", pika.BasicProperties(delivery_mode=mode))
    own_kit.node.stop()
    own_kit.node.start()
    with connect(own_kit) as connection:
        assert [queue for queue in queues if holds_a_message(own_kit, connection, queue)] == [
            "remedy"
        ]
