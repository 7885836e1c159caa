"""The board says where a program can lose events, and why the broker has refused it."""

import json
import re
import sys
from contextlib import suppress

import pika
import pytest
from pika.exceptions import AMQPError

from common.exchange import EXCHANGE, work_arguments
from tests.support.running import Running
from tests.support.waiting import wait_until
from tests.support.watched_broker import watched
from tests.support.written_restarts import count_until_certain, fates, wire_with
from tests.support.written_wire import WrittenWire
from tools.judge.stages import catalog
from tools.judge.stages.skeleton import SKELETONS
from tools.lessons import parser
from tools.trace.log import refusals, risks
from tools.trace.log.entries import DONE, LOST, UNKNOWN, WAITING, Exchange, Queue
from tools.trace.state import clients, links, process, risk_list
from tools.trace.vhost.topology import Binding, BrokerQueue, Topology
from tools.wire.events import (
    BrokerBack,
    BrokerGone,
    ConsumerStarted,
    Message,
    Published,
    QueueDeclaration,
    RequestRefused,
    TopologyChanged,
)

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

PERSISTENT = pika.BasicProperties(delivery_mode=2)
# Without a routing key of its own, a dead letter would return to the queue that it came from.
TO_REJECTED = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "rejected"}
RULES = [value for value in vars(risks).values() if isinstance(value, risks.ReliabilityRule)]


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


@pytest.mark.parametrize("confirms", [False, True])
def test_mandatory_without_confirms_stays_a_risk_but_is_not_called_a_loss(board, confirms):
    with connect(board) as connection, suppress(pika.exceptions.UnroutableError):
        channel = connection.channel()
        if confirms:
            channel.confirm_delivery()
        channel.basic_publish("amq.fanout", "", "Hola", PERSISTENT, mandatory=True)
        channel.basic_qos()  # Its answer comes after the return.
    [step] = board.wait_for(state=LOST)
    assert "solo se entera si" in step.why
    wait_for_end(board, "publicador 1")
    wait_until(lambda: ("UnroutableError" in str(listed(board))) != confirms, "the entry")
    assert not any(risk.lost for risk in board.snapshot().risks)


def test_a_frameworks_control_traffic_is_neither_narrated_nor_a_risk(board):
    with connect(board) as connection:
        channel = connection.channel()
        channel.exchange_declare("celeryev", "topic")
        channel.basic_publish("celeryev", "worker.heartbeat", "{}")
        channel.exchange_declare("celery.pidbox", "fanout")
        channel.queue_declare("celery@aula.celery.pidbox", exclusive=True)
        channel.queue_bind("celery@aula.celery.pidbox", "celery.pidbox")
        channel.basic_consume("celery@aula.celery.pidbox", print, auto_ack=True)
        channel.basic_publish("celery.pidbox", "", "{}")
        channel.queue_declare("tareas", durable=True)
        channel.confirm_delivery()
        channel.basic_publish("", "tareas", json.dumps("Inválido"), PERSISTENT)
        board.wait_for(place="queue:tareas", text='"Inválido"')
    assert "celery" not in repr(board.entries) and listed(board) == []


def test_a_queue_that_is_not_durable_breaks_one_rule():
    """RabbitMQ 4.3 refuses such a queue, so no broker is asked."""
    assert list(risks.rules_broken_by_queue(False, False, False)) == [risks.NOT_DURABLE]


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
    monkeypatch.setattr(process, "KIT_CONNECTION_NAMES", ())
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
    file.write_text(skeleton.replace("    # Aquí va lo tuyo.", catalog.code_for_stage(8)), "utf-8")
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
        name = risks.LESSON_NAMES[rule.lesson].split()[-1]
        assert titles[rule.lesson].split(".")[0] == name


# ---------------------------------------------------------------- programs without a name


@pytest.fixture
def wire():
    bindings = [Binding(name, "", "q") for name in ("uno", "dos")]
    queues = [BrokerQueue("q", kind="classic"), BrokerQueue("quorum")]
    return WrittenWire(Topology(queues, {"uno": "fanout", "dos": "fanout"}, bindings))


def publish_and_leave(wire, exchange="uno", level=1, name="amqplib"):
    connection = wire.connect(name)
    wire.publish(connection, Message("m", exchange, ""), level=level)
    wire.close(connection, "closed")


def names(wire, later_s=0):
    return [each.name for each in wire.processes.displayed_programs(wire.at + later_s, (), ())]


def test_a_publisher_that_connects_for_each_message_is_one_program(wire):
    for exchange in "uno", "uno", "dos", "uno":
        publish_and_leave(wire, exchange)
    assert names(wire, later_s=60) == ["publicador 1", "publicador 2"]
    assert names(wire, later_s=clients.FOREIGN_PUBLISHER_LINGER_S) == []


def test_a_message_is_called_unroutable_only_once_the_bindings_are_known(wire):
    wire.set_topology(Topology([], {"uno": "fanout"}, problem="no responde"))
    publish_and_leave(wire, level=3)
    assert wire.snapshot().risks == ()
    assert wire.steps[-1].reason == UNKNOWN
    wire.set_topology(Topology([], {"uno": "fanout"}))
    publish_and_leave(wire, level=3)
    [risk] = wire.snapshot().risks
    assert "mandatory=True" in risk.text


def test_a_message_is_unroutable_although_an_equal_one_with_another_key_was_delivered():
    """Without a message_id, two messages with the same body have the same id."""
    wire = WrittenWire(Topology())
    connection = wire.consume("amqplib", "q")
    wire.handle(TopologyChanged, connection, "/")
    for key in "nowhere", "q":
        wire.publish(connection, Message("m", "", key), level=3)
    wire.deliver(connection, "q", Message("m", "", "q"))
    wire.set_topology(Topology([BrokerQueue("q")]))
    assert any("mandatory=True" in risk.text for risk in wire.snapshot().risks)


def test_a_dead_letter_exchange_that_nobody_has_declared_has_no_type():
    topology = Topology([BrokerQueue("q", {"x-dead-letter-exchange": "olvidado"})])
    found = links.build_routing_links(topology, [Queue("q")], ())
    assert links.displayed_exchanges(topology, found, ()) == (Exchange("olvidado", ""),)


def test_two_publishers_that_stay_connected_are_two_programs(wire):
    for _ in range(2):
        wire.publish(wire.connect("amqplib"), Message("m", "uno", ""))
    assert names(wire) == ["publicador 1", "publicador 2"]


def test_the_entries_of_a_program_go_when_it_is_corrected(wire):
    publish_and_leave(wire, level=1, name="mío.py")
    assert len(wire.snapshot().risks) == 2
    publish_and_leave(wire, level=3, name="mío.py")
    assert wire.snapshot().risks == ()


@pytest.mark.parametrize("consumes", [False, True], ids=["does nothing", "consumes"])
def test_a_script_that_shares_a_publishers_name_does_not_take_its_place(wire, consumes):
    def assert_publisher_has_sent(total):
        snapshot = wire.snapshot(clients.LINGER_S)
        assert "p1" in [program.id for program in snapshot.programs]
        assert [sum(each.totals.values()) for each in snapshot.sent] == [total]
        [risk] = snapshot.risks
        assert risk.text.startswith("tienda publica sin esperar")

    publish_and_leave(wire, level=2, name="tienda")
    wire.close(wire.consume("tienda", "quorum") if consumes else wire.connect("tienda"), "closed")
    assert_publisher_has_sent(1)
    publish_and_leave(wire, level=2, name="tienda")
    assert_publisher_has_sent(2)


@pytest.mark.parametrize("consumes", [False, True], ids=["does nothing", "consumes"])
def test_the_entry_of_a_run_that_only_declared_goes_with_any_next_run(wire, consumes):
    first = wire.connect("tienda")
    wire.handle(TopologyChanged, first, "/", declared="q", durable=False)
    wire.close(first)
    assert len(wire.snapshot().risks) == 1
    wire.close(wire.consume("tienda", "q") if consumes else wire.connect("tienda"), "closed")
    assert wire.snapshot().risks == ()


def test_a_careful_publisher_does_not_remove_the_entries_of_a_careless_one(wire):
    for level in 1, 3, 3:
        publish_and_leave(wire, level=level)
    assert names(wire) == ["publicador 1", "publicador 2"]
    assert [risk.programs for risk in wire.snapshot().risks] == [("p1",), ("p1",)]


def test_a_consumer_of_another_queue_does_not_remove_the_entry_of_one_that_had_its_name(wire):
    careless = wire.connect("amqplib")
    wire.handle(ConsumerStarted, careless, 1, "tag", "q", manual_ack=False)
    wire.close(careless)
    wire.consume("amqplib", "quorum")
    [risk] = wire.snapshot().risks
    assert risk.text.startswith("consumidor de q consume sin acks")
    wire.consume("amqplib", "q")  # This one may be the same program, corrected.
    assert wire.snapshot().risks == ()


@pytest.mark.parametrize("queue, entries", [("q", 1), ("quorum", 0)])
def test_a_message_that_is_not_persistent_is_a_risk_only_in_a_classic_queue(wire, queue, entries):
    wire.handle(Published, wire.connect("amqplib"), 1, Message("m", "", queue), False, 1)
    assert [risk.lesson for risk in wire.snapshot().risks] == [risks.TRANSIENT.lesson] * entries


def test_each_kind_has_one_entry_with_losses_first_and_ended_programs_last(wire):
    publish_and_leave(wire, level=2, name="terminado.py")
    wire.at += risk_list.FOLD_AFTER_S
    for name in "a.py", "b.py", "c.py":
        wire.handle(ConsumerStarted, wire.connect(name), 1, "tag", "q", has_prefetch=False)
    loser = wire.consume("pierde.py", "q")
    wire.settle(loser, wire.deliver(loser, "q", Message("m", "uno", "")), verb="reject")
    wire.close(loser)
    lost, running, ended = wire.snapshot().risks
    assert (lost.lost, lost.programs) == (True, ("p5",))
    assert (running.lost, running.ended, running.programs) == (False, False, ("p2", "p3", "p4"))
    assert running.text.endswith("Ocurre lo mismo con b.py y c.py.")
    assert (ended.lost, ended.ended, ended.programs) == (False, True, ("p1",))
    wire.consume("pierde.py", "q")  # Its queue still has no dead-letter exchange.
    assert wire.snapshot().risks[0].lost
    assert [risk.program for risk in wire.snapshot(risk_list.FORGET_AFTER_S).risks] == ["p2"]


def test_a_weakness_comes_first_once_it_has_lost_a_message(wire):
    publish_and_leave(wire, level=1)
    assert [risk.lost for risk in wire.snapshot().risks] == [False, False]
    wire.handle(BrokerGone, 0)
    wire.handle(BrokerBack, 0)
    for _ in range(2):
        wire.count(after_s=1.1, q=0)
    assert wire.steps[-1].state == LOST
    first, second = wire.snapshot().risks
    assert (first.lesson, first.lost, second.lost) == (risks.TRANSIENT.lesson, True, False)


def restart(wire):
    wire.handle(BrokerGone, 0)
    wire.handle(BrokerBack, 0)


def entries_of(wire, rule):
    """Return whether each entry of this rule is a loss, and its programs."""
    found = [risk for risk in wire.snapshot().risks if rule.remedy in risk.text]
    return [(risk.lost, risk.programs) for risk in found]


def test_a_program_that_has_lost_nothing_is_not_named_in_the_loss_of_another():
    wire = WrittenWire(Topology([BrokerQueue(name, kind="classic") for name in "ab"]))
    for queue in "ab":
        wire.publish(wire.connect(f"{queue}.py"), Message(queue, "", queue), level=1)
    restart(wire)
    for _ in range(2):
        wire.count(after_s=1.1, a=0, b=1)
    assert entries_of(wire, risks.TRANSIENT) == [(True, ("p1",)), (False, ("p2",))]


@pytest.mark.parametrize(
    "older, batches, kept, blamed",
    [
        (0, [(2, 21)], 1, ["p1"]),
        (0, [(2, 21)], 20, ["p1"]),
        (0, [(2, 21)], 21, []),
        (5, [(2, 21)], 21, []),  # All that is missing may be older than the board.
        (5, [(2, 21)], 20, ["p1"]),
        (0, [(2, 10), (2, 3)], 10, []),
        (0, [(2, 10), (2, 3)], 3, ["p1"]),
        (0, [(2, 10), (2, 3)], 2, ["p1", "p2"]),
        (0, [(3, 10), (2, 3)], 12, ["p2"]),
    ],
)
def test_a_loss_of_unknown_messages_names_who_published_more_than_can_be_left(
    older, batches, kept, blamed
):
    wire = wire_with()
    wire.count(q=older)
    for index, (level, size) in enumerate(batches):
        publisher = wire.connect(f"{index}.py")
        for number in range(size):
            if tag := wire.publish(publisher, Message(f"{index}-{number}", "", "q"), level=level):
                wire.confirm(publisher, tag)
    restart(wire)
    count_until_certain(wire, kept)
    assert LOST not in fates(wire).values()
    losses = [programs for is_loss, programs in entries_of(wire, risks.UNCONFIRMED) if is_loss]
    assert losses == ([tuple(blamed)] if blamed else [])


def test_nobody_is_blamed_for_what_an_unseen_consumer_may_have_taken(wire):
    for _ in range(3):
        publish_and_leave(wire, level=2)
    restart(wire)
    count_until_certain(wire, 1, consumers={"q": 1})
    assert entries_of(wire, risks.UNCONFIRMED) == [(False, ("p1",))]


def test_a_loss_names_its_publisher_also_long_after_that_has_ended(wire):
    publish_and_leave(wire, level=1)
    wire.at += risk_list.FORGET_AFTER_S
    assert wire.snapshot().risks == ()
    restart(wire)
    for _ in range(2):
        wire.count(after_s=1.1, q=0)
    assert entries_of(wire, risks.TRANSIENT) == [(True, ("p1",))]


@pytest.mark.parametrize("is_declared_again", [False, True])
@pytest.mark.parametrize("publisher, blamed", [(1, "p1"), (3, "p2")], ids=["declarer", "other"])
def test_the_loss_of_a_queue_names_that_queue_and_one_program(is_declared_again, publisher, blamed):
    queues = [BrokerQueue(name, kind="classic", durable=False) for name in ("llena", "vacía")]
    wire = WrittenWire()
    for connection in wire.connect("a.py"), wire.connect("b.py"):
        for queue in queues:
            wire.handle(TopologyChanged, connection, "/", declared=queue.name, durable=False)
    wire.connect("c.py")
    wire.set_topology(Topology(queues))
    wire.publish(publisher, Message("m", "", "llena"))
    wire.set_topology(Topology(queues))
    restart(wire)
    wire.set_topology(Topology(queues if is_declared_again else []))
    for _ in range(2):
        wire.count(after_s=1.1, llena=0)
    assert (wire.steps[-1].state, wire.steps[-1].place) == (LOST, "queue:llena")
    [loss] = [risk for risk in wire.snapshot().risks if risk.lost]
    assert loss.programs == (blamed,) and "declara llena, que no es durable" in loss.text
    assert wire.snapshot().queues[0].name == "llena"
    for connection in 1, 2, 3:
        wire.close(connection)
    assert bool(wire.snapshot(risk_list.FORGET_AFTER_S).queues) == is_declared_again


def test_an_exchange_is_called_missing_only_once_the_broker_has_been_asked_for_it():
    wire = WrittenWire(Topology())
    connection = wire.connect("pagos")
    wire.handle(TopologyChanged, connection, "/")
    wire.publish(connection, Message("m", "cobros", ""))
    assert wire.snapshot().exchanges == ()
    wire.set_topology(Topology([], {"cobros": "fanout"}))
    assert wire.snapshot().exchanges == (Exchange("cobros", "fanout"),)
    wire.set_topology(Topology())
    assert wire.snapshot().exchanges == (Exchange("cobros", ""),)
    wire.set_topology(Topology(problem="no responde"))
    assert wire.snapshot().exchanges == ()


@pytest.mark.parametrize("name, entries", [("pedidos.turn", 1), ("dead_letter_queue.turn", 0)])
def test_only_the_lock_of_a_dead_letter_queue_may_be_exclusive_without_an_entry(name, entries):
    wire = WrittenWire()
    wire.handle(TopologyChanged, wire.connect("mío.py"), "/", declared=name, exclusive=True)
    assert len(wire.snapshot().risks) == entries


@pytest.mark.parametrize("exists", [False, True], ids=["missing", "without bindings"])
def test_a_rejection_into_a_dead_letter_exchange_that_leads_nowhere_is_a_loss(board, exists):
    with connect(board) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        if exists:
            channel.exchange_declare("fallidos", "fanout")
        channel.queue_declare("q", durable=True, arguments={"x-dead-letter-exchange": "fallidos"})
        channel.basic_publish("", "q", "Hola", PERSISTENT)
        channel.basic_reject(channel.basic_get("q")[0].delivery_tag, requeue=False)
    [step] = board.wait_for(state=LOST)
    assert ("no existe" in step.why) != exists
    wait_until(lambda: listed(board), "the entry")
    [risk] = board.snapshot().risks
    assert risk.lost and risks.UNROUTABLE_DEAD_LETTERS.remedy in risk.text
    assert board.kit.depth("q") == 0


def test_a_consumer_of_two_queues_stands_beside_each_with_its_own_deliveries(wire):
    connection = wire.consume("amqplib", "q")
    wire.handle(ConsumerStarted, connection, 1, "other tag", "otra")
    programs = wire.processes.displayed_programs(wire.at, (), ())
    assert [(each.name, each.queue) for each in programs] == [
        ("consumidor de q", "q"),
        ("consumidor de q", "otra"),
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


def test_an_unknown_queue_type_is_not_named_as_a_difference():
    declaration = QueueDeclaration("q", arguments={"x-max-length": 5})
    queue = BrokerQueue("q", kind="")
    differences = refusals._describe_queue_differences(queue, declaration, "x-max-length")
    assert differences == "sin x-max-length"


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


def test_a_refused_login_is_answered_with_the_one_that_the_kits_broker_accepts(board):
    board.tracker.state.login = "user", "pass"
    with pytest.raises(AMQPError):
        connect(board, credentials=pika.PlainCredentials("admin", "luna-7"))
    words = "el usuario «user» y la contraseña «pass»"
    wait_until(lambda: words in board.snapshot().refusal, words, lambda: board.snapshot().refusal)
    connect(board, client_properties={"connection_name": "otro.py"}).close()
    wait_until(board.tracker.state.processes.all, "the other program")
    assert board.tracker.state.refusal
    connect(board).close()
    wait_until(lambda: not board.snapshot().refusal, "the corrected login to end the refusal")


@pytest.mark.parametrize("is_kit_queue", [True, False], ids=["of the kit", "of the student"])
@pytest.mark.also_on_rabbitmq("3.10", reason="each version words a refusal in its own way")
def test_one_refusal_names_all_differences_and_offers_to_free_only_the_kits_names(
    board, is_kit_queue
):
    def explanation():
        return f"{board.snapshot().refusal} {board.snapshot().refusal_details}"

    arguments = work_arguments(board.kit.settings)
    if not is_kit_queue:
        arguments["x-delivery-limit"] = 5
    with connect(board) as connection:
        connection.channel().queue_declare("email_queue", durable=True, arguments=arguments)
        with pytest.raises(AMQPError):
            connection.channel().queue_declare(
                "email_queue", durable=True, arguments={"x-expires": 9000, "x-inventado": 1}
            )
        wait_until(lambda: "sin x-expires" in explanation(), "the differences")
        snapshot = board.snapshot()
        assert set(re.findall(r"x-[\w-]+", explanation())) == {*arguments, "x-expires"}
        assert snapshot.name_taken == ("--free" in explanation()) == is_kit_queue
        assert snapshot.refusal.startswith("Pulsa «Liberar los nombres»") == is_kit_queue
        connection.channel().queue_delete("email_queue")
    wait_until(lambda: not board.snapshot().refusal, "the end of the refusal")
    assert not board.snapshot().name_taken


def refuse_declaration_of_q(wire):
    text = "PRECONDITION_FAILED - inequivalent arg 'x-queue-type' for queue 'q' in vhost '/'"
    wire.handle(RequestRefused, wire.connect("mío.py"), "", "", 406, text, QueueDeclaration("q"))


def test_a_refusal_that_has_ended_does_not_return_with_the_queue():
    wire = wire_with("quorum")
    refuse_declaration_of_q(wire)
    assert "406" in wire.snapshot().refusal
    for queues in [], [BrokerQueue("q")]:
        wire.set_topology(Topology(queues))
        assert not wire.snapshot().refusal
    refuse_declaration_of_q(wire)
    assert "406" in wire.snapshot().refusal


def test_a_refusal_outlasts_a_listing_that_came_too_early_to_have_its_queue():
    wire = WrittenWire(Topology())
    wire.handle(TopologyChanged, wire.connect("otro.py"), "/", declared="q")
    refuse_declaration_of_q(wire)
    early = Topology()
    early.asked_at = wire.at + 0.001
    wire.tracker.handle_topology(early, early.asked_at)
    wire.snapshot()
    wire.set_topology(Topology([BrokerQueue("q")]))
    assert "406" in wire.snapshot().refusal


def test_an_unknown_refusal_is_quoted_as_text():
    event = RequestRefused(0, 1, "mío.py", "", 540, "NOT_IMPLEMENTED - {0}\u202e")
    sentence = refusals.BrokerRefusal("mío.py", event).explain(Topology(), None).text
    assert "«NOT_IMPLEMENTED - {0}\ufffd»" in sentence
