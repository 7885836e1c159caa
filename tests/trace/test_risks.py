"""The board says where a program can lose events, and why the broker has refused it."""

import json
import sys
from contextlib import suppress

import pika
import pytest
from pika.exceptions import AMQPError

from common.exchange import EXCHANGE
from tests.support.running import Running
from tests.support.waiting import wait_until
from tests.support.watched_broker import watched
from tests.support.written_wire import WrittenWire
from tools.judge import reference
from tools.judge.skeleton import SKELETONS
from tools.lessons import parser
from tools.trace import clients, links, process, refusals, risks
from tools.trace.entries import DONE, WAITING, Exchange, Queue
from tools.trace.topology import Binding, BrokerQueue, Topology
from tools.wire.events import Consuming, Message, TopologyChanged

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

PERSISTENT = pika.BasicProperties(delivery_mode=2)
# Without a routing key of its own, a dead letter would return to the queue that it came from.
TO_REJECTED = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "rejected"}
RULES = [value for value in vars(risks).values() if isinstance(value, risks.Rule)]


@pytest.fixture
def board(kit):
    with watched(kit) as own:
        yield own


def connect(board, **changes):
    parameters = pika.URLParameters(board.kit.url)
    for name, value in changes.items():
        setattr(parameters, name, value)
    return pika.BlockingConnection(parameters)


def listed(board):
    return [risk.text for risk in board.snapshot().risks]


def wait_for_end(board, name):
    """Wait until a snapshot shows that this program has ended. All that it did comes before."""
    wait_until(
        lambda: any(
            program.name == name and program.gone
            for snapshot in board.snapshots()
            for program in snapshot.programs
        ),
        f"the end of {name}",
    )


def careful_program(board, channel, mistake=""):
    """Publish a message and reject it, with no mistake but the named one."""
    channel.queue_declare("rejected", durable=True)
    arguments = {} if mistake == "x-dead-letter-exchange" else TO_REJECTED
    flags = {"exclusive": mistake == "exclusive", "auto_delete": mistake == "auto_delete"}
    channel.queue_declare("q", durable=True, arguments=arguments, **flags)
    wait_until(lambda: "q" in board.tracker.state.topology.queues, "the queue")
    if mistake != "confirm_delivery":
        channel.confirm_delivery()
    if mistake == "mandatory=True":
        channel.basic_publish("", "nowhere", "Hola", PERSISTENT)
    channel.basic_publish("", "q", "Hola", None if mistake == "delivery_mode" else PERSISTENT, True)
    if mistake != "basic_qos":
        channel.basic_qos(prefetch_count=1)
    requeues = risks.MAX_REQUEUES + (mistake == "cola de reintento")
    for count, (method, _, _) in enumerate(channel.consume("q", mistake == "auto_ack")):
        if mistake != "auto_ack":
            channel.basic_reject(method.delivery_tag, requeue=count < requeues)
        if mistake == "auto_ack" or count == requeues:
            break


@pytest.mark.parametrize(
    "mistake",
    [
        "",
        "confirm_delivery",
        "delivery_mode",
        "mandatory=True",
        "exclusive",
        "auto_delete",
        "auto_ack",
        "basic_qos",
        "x-dead-letter-exchange",
        "cola de reintento",
    ],
)
def test_each_mistake_gets_one_entry_that_says_what_to_write(board, mistake):
    with connect(board, client_properties={"connection_name": "mío.py"}) as connection:
        careful_program(board, connection.channel(), mistake)
    wait_for_end(board, "mío.py")
    wait_until(lambda: listed(board) or not mistake, "the entry")
    assert len(listed(board)) == bool(mistake)
    for text in listed(board):
        assert mistake in text and text.startswith("mío.py "), board.text()


def test_a_queue_that_is_not_durable_breaks_one_rule():
    """RabbitMQ 4.3 refuses such a queue, so no broker is asked."""
    assert list(risks.of_queue(False, False, False)) == [risks.NOT_DURABLE]


def test_a_committed_transaction_counts_as_a_confirm(board):
    with connect(board) as connection:
        channel = connection.channel()
        channel.queue_declare("q", durable=True)
        channel.tx_select()
        channel.basic_publish("", "q", "Hola", PERSISTENT)
        channel.tx_commit()
    wait_for_end(board, "publicador 1")
    assert listed(board) == []


def test_the_kits_level_3_and_its_consumer_would_get_no_entry_under_other_names(board, monkeypatch):
    monkeypatch.setattr(process, "KIT_NAMES", ())
    board.kit.declare()
    consumer = board.kit.start_consumer("email")
    board.kit.run_ok("events_publisher_levels.py", "--level=3", "--nombre=Ana", "--email=a@eco.com")
    board.kit.run_ok("simulate_fail_publisher.py", "--mode=flaky", "--consumer=email")
    board.wait_for(state=WAITING)
    board.wait_for(2, state=DONE)
    assert consumer.interrupt() == 0
    wait_for_end(board, "email")
    assert all(program.foreign for program in board.snapshot().programs)
    assert not any(snapshot.risks or snapshot.refusal for snapshot in board.snapshots())


def test_the_reference_solution_of_build_gets_no_entry(board, tmp_path):
    skeleton = (SKELETONS / "consumer.py.txt").read_text("utf-8")
    file = tmp_path / "mío.py"
    file.write_text(skeleton.replace("    # Aquí va lo tuyo.", reference.PYTHON.body(8)), "utf-8")
    program = Running([sys.executable, str(file)], board.kit.environment(), tmp_path)
    board.kit.started.append(program)
    wait_until(lambda: any(each.queue for each in board.snapshot().programs), "the consumer")
    with connect(board) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.basic_publish(EXCHANGE, "", json.dumps({"id": "a", "falla": 9}), PERSISTENT)
    wait_until(lambda: board.kit.depth("mis_fallidos") == 1, "the dead letter", program.text)
    program.kill()
    wait_for_end(board, "mío.py")
    assert listed(board) == []


def test_every_rule_names_a_lesson_that_exists():
    titles = {file.name: parser.read(file).title for file in parser.files()}
    for rule in RULES:
        name = risks.LESSON_NAMES[rule.lesson].removeprefix("el experimento ").strip("«»")
        assert titles[rule.lesson].split(".")[0] == name


# ---------------------------------------------------------------- programs without a name


@pytest.fixture
def wire():
    bindings = [Binding(name, "", "q") for name in ("uno", "dos")]
    return WrittenWire(Topology([BrokerQueue("q")], {"uno": "fanout", "dos": "fanout"}, bindings))


def publish_and_leave(wire, exchange="uno", level=1):
    connection = wire.connect("amqplib")
    wire.publish(connection, Message("m", exchange, ""), level=level)
    wire.close(connection, "closed")


def names(wire, later_s=0):
    return [each.name for each in wire.processes.programs(wire.at + later_s, (), ())]


def test_a_publisher_that_connects_for_each_message_is_one_program(wire):
    for exchange in "uno", "uno", "dos", "uno":
        publish_and_leave(wire, exchange)
    assert names(wire, later_s=60) == ["publicador 1", "publicador 2"]
    assert names(wire, later_s=clients.FOREIGN_PUBLISHER_LINGER_S) == []


def test_a_message_is_called_unroutable_only_once_the_bindings_are_known(wire):
    wire.set_topology(Topology([], {"uno": "fanout"}, problem="no responde"))
    publish_and_leave(wire, level=3)
    assert list(wire.processes.risks(wire.at, str)) == []
    wire.set_topology(Topology([], {"uno": "fanout"}))
    wire.tracker.tick(wire.at)
    [risk] = wire.processes.risks(wire.at, str)
    assert "mandatory=True" in risk.text


def test_a_message_is_unroutable_although_an_equal_one_with_another_key_was_delivered(wire):
    """Without a message_id, two messages with the same body have the same id."""
    connection = wire.consume("amqplib", "q")
    wire.handle(TopologyChanged, connection, "/")
    for key in "nowhere", "q":
        wire.publish(connection, Message("m", "", key), level=3)
    wire.deliver(connection, "q", Message("m", "", "q"))
    wire.set_topology(Topology([BrokerQueue("q")]))
    assert any("mandatory=True" in risk.text for risk in wire.processes.risks(wire.at, str))


def test_a_dead_letter_exchange_that_nobody_has_declared_has_no_type():
    topology = Topology([BrokerQueue("q", {"x-dead-letter-exchange": "olvidado"})])
    found = links.links_of(topology, [Queue("q")], ())
    assert links.exchanges_of(topology, found, ()) == (Exchange("olvidado", ""),)


def test_two_publishers_that_stay_connected_are_two_programs(wire):
    for _ in range(2):
        wire.publish(wire.connect("amqplib"), Message("m", "uno", ""))
    assert names(wire) == ["publicador 1", "publicador 2"]


def test_the_entries_of_a_program_go_when_it_is_corrected(wire):
    publish_and_leave(wire, level=1)
    assert len(list(wire.processes.risks(wire.at, str))) == 2
    publish_and_leave(wire, level=3)
    assert list(wire.processes.risks(wire.at, str)) == []


def test_a_consumer_of_two_queues_stands_beside_each_with_its_own_deliveries(wire):
    connection = wire.consume("amqplib", "q")
    wire.handle(Consuming, connection, 1, "other tag", "otra")
    programs = wire.processes.programs(wire.at, (), ())
    assert [(each.name, each.queue) for each in programs] == [
        ("consumidor 1", "q"),
        ("consumidor 1", "otra"),
    ]
    for program in programs:
        wire.deliver(connection, program.queue, Message(program.queue, "uno", ""))
        assert wire.steps[-1].place == f"program:{program.id}"
        assert wire.processes.get(program.id).connections == {connection}


# ---------------------------------------------------------------- refusals


def ack_twice(channel):
    channel.basic_ack(7)
    channel.basic_qos(prefetch_count=1)


@pytest.mark.parametrize(
    "mistake, words",
    [
        (lambda channel: channel.basic_consume("nadie", print), "404: la cola «nadie» no existe"),
        (lambda channel: channel.queue_bind("q", "nada"), "404: el exchange «nada» no existe"),
        (
            lambda channel: channel.exchange_declare("x", "fanout"),
            "406: «x» ya existe con durable = «true»",
        ),
        (
            lambda channel: channel.queue_declare("q", durable=True, arguments={"x-expires": 9000}),
            "406: «q» ya existe sin x-expires",
        ),
        (lambda channel: channel.exchange_declare("amq.mío"), "403: el nombre «amq.mío» empieza"),
        (ack_twice, "406: dio el ack de una entrega que no lo esperaba"),
    ],
)
def test_a_refused_request_is_explained(board, mistake, words):
    with connect(board) as connection:
        with suppress(AMQPError):
            connection.channel().queue_declare("solo pregunta", passive=True)
        channel = connection.channel()
        channel.queue_declare("q", durable=True)
        channel.exchange_declare("x", "fanout", durable=True)
        with pytest.raises(AMQPError):
            mistake(channel)
    wait_until(lambda: words in board.snapshot().refusal, words, lambda: board.snapshot().refusal)
    assert not any("solo pregunta" in snapshot.refusal for snapshot in board.snapshots())


@pytest.mark.parametrize(
    "changes, words",
    [
        ({"credentials": pika.PlainCredentials("guest", "luna-7")}, "la contraseña no valen"),
        ({"virtual_host": "otro"}, "el vhost otro no existe"),
    ],
)
def test_a_refused_login_is_explained_without_its_password(board, changes, words):
    with pytest.raises(AMQPError):
        connect(board, **changes)
    wait_until(lambda: words in board.snapshot().refusal, words, lambda: board.snapshot().refusal)
    assert "luna-7" not in repr(board.entries)


def test_an_unknown_refusal_is_quoted_as_text():
    sentence = refusals.describe("mío.py", 540, "NOT_IMPLEMENTED - {0}\u202e")
    assert "«NOT_IMPLEMENTED - {0}\ufffd»" in sentence
