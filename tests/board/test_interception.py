"""The board's relay between the programs and the broker: attaching, faults, and detaching."""

import json
import os
import signal
import sys
from contextlib import contextmanager

import pika
import pytest

from terminal.config import KitError
from terminal.config.url_parts import MANAGEMENT_PORT
from terminal.urls import BrokerUrl
from tests.support.docker import new_project_name, require_docker
from tests.support.kit import Kit, own_vhost
from tests.support.paths import ROOT
from tests.support.running import Running
from tests.support.waiting import wait_until
from tools.board import interception
from tools.board.app import Board
from tools.brokers import discovery, lifecycle
from tools.brokers.control.health import is_broker_answering
from tools.brokers.control.probes import answers_amqp
from tools.brokers.control.sync_channel import SyncChannel
from tools.brokers.kinds import compose
from tools.brokers.kinds.base import NoBroker
from tools.brokers.private import node
from tools.brokers.private.node import new_node
from tools.system.ports import can_connect, free_port
from tools.wire.events import BrokerBack, BrokerGone, Delivered, Opened, Published
from tools.wire.relay import Relay

PUBLISHER = "events_publisher_levels.py"
USER = ("--nombre", "Juan", "--email", "juan@eco.com")
ATTACH = """if True:
    import sys, time
    from pathlib import Path
    from tools.brokers.private import node
    from tools.board import interception
    from tools.wire.relay import Relay

    node.LOCAL_NODE = Path(sys.argv[1])
    relay = Relay(lambda event: None)
    interception.create_interceptor(yes=True).attach(relay, lambda event: None)
    print("attached", flush=True)
    time.sleep(600)
"""


@pytest.fixture(scope="module")
def module_node(server, tmp_path_factory):
    with new_node(tmp_path_factory.mktemp("local")) as local:
        yield local


@pytest.fixture
def local(module_node, monkeypatch, tmp_path):
    """Return a running node that `kit.py broker up` would have started."""
    monkeypatch.setattr(node, "LOCAL_NODE", module_node.folder)
    monkeypatch.setattr(compose, "STATE", tmp_path)
    monkeypatch.setenv("RABBITMQ_URL", module_node.url)
    module_node.start()
    return module_node


@pytest.fixture
def kit(local, tmp_path):
    """Return a Kit whose scripts know only the public port."""
    with own_vhost(local, tmp_path) as own:
        yield own


@contextmanager
def board():
    """Yield an attached BrokerInterceptor, and the list that collects its events."""
    events = []
    relay = Relay(events.append)
    attached = interception.create_interceptor(yes=True)
    try:
        attached.attach(relay, events.append)
        yield attached, events
    finally:
        attached.detach()
        relay.close()


def names(events) -> set[str]:
    return {event.name for event in events if isinstance(event, Opened)}


def health_events(events) -> list:
    return [event for event in events if isinstance(event, (BrokerBack, BrokerGone))]


def wait_for_events(events, kind, count: int = 1) -> None:
    wait_until(
        lambda: sum(isinstance(event, kind) for event in events) >= count,
        kind.__name__,
        lambda: str(events),
    )


def test_programs_pass_through_the_board_with_no_setting_changed(kit):
    earlier = kit.start_consumer("email")
    with board() as (attached, events):
        earlier.wait_for("alguien cerró la conexión desde el broker («el tablero se pone delante")
        earlier.wait_for("Conectado de nuevo")
        kit.start_consumer("loyalty")
        kit.run_ok(PUBLISHER, "--level", "3", *USER)
        earlier.wait_for("correo enviado")
        wait_for_events(events, Delivered, 2)
        wait_for_events(events, Published)
        assert names(events) >= {
            "email_consumer_simple.py",
            "loyalty_consumer_simple.py",
            PUBLISHER,
        }
        assert attached.notice == "" and attached.is_managed


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_who_connected_before_the_board_and_would_lose_something_is_left_alone_and_named(kit):
    kit.declare()
    wanted = pika.URLParameters(kit.url)
    wanted.client_properties = {"connection_name": "almacén\33"}
    ephemeral = kit.start("analytics_consumer.py", "--ephemeral")
    ephemeral.wait_for("escucha")
    publisher = kit.start(
        PUBLISHER, "--level", "1", *USER, "--count", "99999", "--rate", "20", "--json"
    )
    publisher.wait_for('"sent"')
    foreign = SyncChannel(wanted)
    foreign.basic_consume("loyalty_queue", lambda *_: None)
    with board() as (attached, _):
        wait_until(lambda: attached.notice.count(",") == 2, "three names", lambda: attached.notice)
        assert attached.notice == (
            "Estos programas se conectaron antes que el tablero y no se ven en él: almacén\ufffd,"
            f" analytics_consumer.py, {PUBLISHER}. Arráncalos otra vez para verlos."
        )
        foreign.close()
        assert publisher.interrupt() == 130 and ephemeral.interrupt() == 0
        assert "Sin conexión" not in ephemeral.text() + publisher.text()
        wait_until(lambda: not attached.notice, "no name", lambda: attached.notice)


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_a_killed_board_takes_nobody_along(kit, local):
    attached = Running(
        [sys.executable, "-c", ATTACH, str(local.folder)],
        os.environ | {"PYTHONPATH": str(ROOT)},
        kit.state,
    )
    attached.wait_for("attached")
    consumer = kit.start_consumer("email")
    publisher = kit.start(
        PUBLISHER, "--level", "3", *USER, "--count", "1000", "--rate", "250", "--json"
    )
    publisher.wait_for('"confirmed"', count=250)
    attached.kill()
    wait_until(lambda: answers_amqp("127.0.0.1", local.port), "the broker on its port")
    kit.start_consumer("loyalty")
    assert publisher.end() == 0
    assert [json.loads(line)["outcome"] for line in publisher.out] == ["confirmed"] * 1000
    wait_until(lambda: kit.report("email_consumer_simple.py")["emails"] == 1000, "1000 e-mails")
    assert "Sin conexión" not in consumer.text() + publisher.text()


def test_a_killed_broker_and_a_killed_relay_lose_nothing_confirmed(kit):
    with board() as (attached, _):
        kit.start_consumer("loyalty")
        publisher = kit.start(
            PUBLISHER, "--level", "3", *USER, "--count", "600", "--rate", "200", "--json"
        )
        publisher.wait_for('"confirmed"', count=100)
        attached.kill()
        attached.start()
        publisher.wait_for('"confirmed"', count=300)
        os.kill(attached._relay.pid, signal.SIGTERM)
        assert publisher.end() == 0
        assert [json.loads(line)["outcome"] for line in publisher.out] == ["confirmed"] * 600
        wait_until(
            lambda: kit.report("loyalty_consumer_simple.py")["accounts"] == 600, "600 accounts"
        )
        assert kit.report("loyalty_consumer_simple.py")["points"] == 600 * 100


@pytest.mark.heavy(reason="it starts its node again several times")
def test_the_board_sees_what_happens_to_the_broker(kit, local):
    consumer = kit.start_consumer("email")
    with board() as (attached, events):
        consumer.wait_for("Conectado de nuevo")
        for act, expected in {
            "freeze": BrokerGone(0, 0, frozen=True),
            "thaw": BrokerBack(0, 0),
            "kill": BrokerGone(0, 0),
            "start": BrokerBack(0, 0),
        }.items():
            before = len(events)
            getattr(attached, act)()
            wait_until(lambda: health_events(events[before:]), f"the event of {act}")
            [reported] = health_events(events[before:])
            assert (type(reported), getattr(reported, "frozen", 0)) == (
                type(expected),
                getattr(expected, "frozen", 0),
            )
            if act == "kill":
                assert not can_connect("127.0.0.1", local.port)  # as without a board
                with pytest.raises(KitError, match="no está en marcha: arráncalo antes"):
                    attached.freeze()
        before = len(events)
        attached.restart()
        wait_until(lambda: "email_consumer_simple.py" in names(events[before:]), "the consumer")
        kit.run_ok(PUBLISHER, "--level", "3", *USER)
        consumer.wait_for("correo enviado")
        assert PUBLISHER in names(events)


@pytest.mark.heavy(reason="it waits for its node to stop and start again")
def test_a_terminal_stops_and_starts_the_broker_behind_the_board(kit, local, capsys):
    with board() as (_, events):
        assert lifecycle.down()
        wait_for_events(events, BrokerGone)
        assert kit.run(PUBLISHER, "--level", "1", *USER).returncode == 69
        assert lifecycle.up(yes=False)
        assert f"127.0.0.1:{local.port}/" in capsys.readouterr().out
        wait_for_events(events, BrokerBack)
        kit.run_ok(PUBLISHER, "--level", "1", *USER)
        wait_for_events(events, Published)
        assert lifecycle.down()
    assert lifecycle.up(yes=False)  # it starts on its public port
    assert not local.has_released_port()


def test_broker_up_thaws_what_a_killed_board_left_frozen(local, capsys):
    local.freeze()
    assert lifecycle.up(yes=False)
    assert "Ya hay un broker en marcha" in capsys.readouterr().out


@pytest.mark.heavy(reason="it waits for its node to start again")
def test_a_node_that_was_killed_together_with_its_board_starts_on_its_port(local, capsys):
    local.release_port()
    local.kill()
    assert lifecycle.up(yes=False)
    wait_until(lambda: not local.has_released_port(), "the node to close its other port")
    assert answers_amqp("127.0.0.1", local.port) and not can_connect("127.0.0.1", local.inner_port)


def test_a_broker_that_a_terminal_starts_meanwhile_outlives_the_board(local, monkeypatch):
    """The button is pressed before the board has noticed that broker."""
    monkeypatch.setattr("tools.board.app.ATTACH_TIMEOUT_S", 0)
    own = Board(yes=True)
    own.execute_request({"do": "broker", "act": "start"})
    own.detach_and_drain(lambda: False)
    own.close()
    assert local.running


def test_broker_down_leaves_nothing_of_a_node_that_was_killed(local):
    local.kill()
    assert lifecycle.down()
    assert not can_connect("127.0.0.1", local.ports.epmd)


@pytest.mark.heavy(reason="it starts a node for a second board")
@pytest.mark.any_broker
def test_a_second_board_does_not_push_the_first_one_away(local):
    with board() as (_, events):
        relay = Relay(lambda _: None)
        with pytest.raises(KitError, match=f"el puerto {local.port}: quizá hay otro tablero"):
            interception.create_interceptor(yes=True).attach(relay, lambda _: None)
        relay.close()
        assert not [event for event in events if isinstance(event, BrokerGone)]


# ---------------------------------------------------------------- a broker that others started


@pytest.fixture
def foreign(shared_node, tmp_path, monkeypatch):
    """Return a Kit on a broker that the kit did not start. RABBITMQ_URL names it."""
    monkeypatch.setattr(node, "LOCAL_NODE", tmp_path / "broker")
    monkeypatch.setattr(compose, "STATE", tmp_path)
    monkeypatch.setattr("tools.brokers.kinds.external.LAST_BOARD_FILE", tmp_path / "board.json")
    monkeypatch.setenv("RABBITMQ_MANAGEMENT_URL", shared_node.management_url)
    with own_vhost(shared_node, tmp_path) as kit:
        monkeypatch.setenv("RABBITMQ_URL", kit.url)
        yield kit


def test_a_broker_of_others_keeps_its_port_and_a_line_leads_to_the_board(
    foreign, monkeypatch, capsys
):
    for _ in range(2):
        with board() as (attached, events):
            assert attached.url == foreign.url and not attached.is_managed
            start, line = attached.notice.split("RABBITMQ_URL=")
            assert start == (
                "Para ver un programa en el tablero, pon esta línea en .env o en su terminal: "
            )
            assert line == attached.programs_url != foreign.url
            foreign.using(url=line).run_ok(PUBLISHER, "--level", "3", *USER)
            wait_for_events(events, Published)
            for act in (attached.restart, attached.kill, attached.start, attached.freeze):
                with pytest.raises(KitError, match="no lo arrancó el kit"):
                    act()
        assert "quita de .env y de las terminales" in capsys.readouterr().out
        assert is_broker_answering(foreign.url)
        monkeypatch.setenv("RABBITMQ_URL", line)  # the next board must still find the broker


def test_a_password_is_not_shown_in_the_line_that_leads_to_the_board(foreign, monkeypatch):
    monkeypatch.setenv("RABBITMQ_URL", BrokerUrl(foreign.url).with_login("ana", "s3cr3t0"))
    with board() as (attached, _):
        assert "RABBITMQ_URL=amqp://ana:CONTRASEÑA@127.0.0.1:" in attached.notice
        assert "s3cr3t0" not in attached.notice


@pytest.mark.heavy(reason="it needs two nodes for one choice")
def test_the_broker_of_rabbitmq_url_is_preferred_to_a_node_that_the_scripts_do_not_use(
    local, shared_node, monkeypatch
):
    monkeypatch.setenv("RABBITMQ_URL", shared_node.url)
    assert discovery.find_for_board(yes=True).url == shared_node.url


def test_an_encrypted_broker_is_refused_in_one_sentence(foreign, monkeypatch):
    monkeypatch.setenv("RABBITMQ_URL", f"amqps://ana:s3cr3t0@127.0.0.1:{free_port()}/x")
    monkeypatch.setattr(discovery, "is_broker_answering", lambda url: True)
    with pytest.raises(KitError, match="con amqps:// va cifrado"):
        interception.create_interceptor(yes=True)


def test_without_a_broker_there_is_nothing_to_intercept(foreign, monkeypatch):
    monkeypatch.setenv("RABBITMQ_URL", f"amqp://127.0.0.1:{free_port()}/%2F")
    with pytest.raises(NoBroker):
        interception.create_interceptor(yes=True)


# ---------------------------------------------------------------- a broker of docker compose


@pytest.fixture
def compose_kit(tmp_path, monkeypatch):
    """Start the broker of docker compose as `kit.py broker up` does, if its image is here."""
    require_docker()
    if can_connect("127.0.0.1", MANAGEMENT_PORT):
        pytest.skip("another program has the management port of docker-compose.yml")
    monkeypatch.setattr(node, "LOCAL_NODE", tmp_path / "broker")
    monkeypatch.setattr(compose, "STATE", tmp_path)
    monkeypatch.setattr(compose, "AMQP_PORT", free_port())
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", new_project_name())
    monkeypatch.setenv("RABBITMQ_URL", f"amqp://guest:guest@127.0.0.1:{compose.AMQP_PORT}/%2F")
    monkeypatch.setenv("RABBITMQ_MANAGEMENT_URL", f"http://127.0.0.1:{MANAGEMENT_PORT}")
    try:
        assert lifecycle.up(yes=False)
        yield Kit(os.environ["RABBITMQ_URL"], tmp_path / "state")
    finally:
        compose.run("down", "--volumes")


@pytest.mark.heavy(reason="it repeats on a container what the other tests check on a node")
@pytest.mark.docker
def test_docker_publishes_its_broker_behind_the_board_and_then_on_its_port_again(compose_kit):
    with board() as (attached, events):
        compose_kit.run_ok(PUBLISHER, "--level", "3", *USER)
        wait_for_events(events, Published)
        attached.freeze()
        attached.restart()
        attached.kill()
        assert not can_connect("127.0.0.1", compose.AMQP_PORT)
        attached.start()
        assert compose_kit.depth("email_queue") == 1
        reported = [
            getattr(event, "frozen", "back")
            for event in events
            if isinstance(event, (BrokerGone, BrokerBack))
        ]
        assert reported[0] is True and reported[-3:] == ["back", False, "back"]
    wait_until(lambda: answers_amqp("127.0.0.1", compose.AMQP_PORT), "the broker on its port")
    assert compose_kit.depth("email_queue") == 1
