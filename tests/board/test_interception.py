"""The board between programs and broker: seen by it, broken by it, and without it again."""

import json
import os
import shutil
import signal
import sys
import time
from contextlib import contextmanager

import pika
import pytest

from terminal import config
from terminal.config import KitError
from tests.support.kit import Kit, own_vhost
from tests.support.paths import ROOT
from tests.support.running import Running
from tests.support.waiting import wait_until
from tools.board import interception
from tools.board.app import Board
from tools.brokers import discovery, node, service
from tools.brokers.discovery import Broker, NoBroker, answers
from tools.brokers.external import ExternalBroker
from tools.brokers.node import new_node
from tools.brokers.probes import answers_amqp
from tools.brokers.sync_channel import SyncChannel
from tools.system.ports import accepts, free_port
from tools.system.shell import failure_of
from tools.wire.events import BrokerBack, BrokerGone, Delivered, Opened, Published
from tools.wire.relay import Relay

PUBLISHER = "events_publisher_levels.py"
USER = ("--nombre", "Juan", "--email", "juan@eco.com")
SEEN_S = 1.0  # until the page knows how the broker is
BACK_S = 2.0  # until the broker has its port, after the board
STANDS = """if True:
    import sys, time
    from pathlib import Path
    from tools.brokers import node, service
    from tools.board import interception as place
    from tools.wire.relay import Relay

    node.KEPT_NODE = service.KEPT_NODE = Path(sys.argv[1])
    relay = Relay(lambda move: None)
    place.find(yes=True).stand(relay, lambda move: None)
    print("stands", flush=True)
    time.sleep(600)
"""


@pytest.fixture(scope="module")
def module_node(server, tmp_path_factory):
    with new_node(tmp_path_factory.mktemp("kept")) as kept:
        yield kept


@pytest.fixture
def kept(module_node, monkeypatch, tmp_path):
    """Return a running node that `kit.py broker up` would have started."""
    for module in (service, node):
        monkeypatch.setattr(module, "KEPT_NODE", module_node.folder)
    monkeypatch.setattr("tools.brokers.discovery.COMPOSE_MARK", tmp_path / "compose-up")
    monkeypatch.setenv("RABBITMQ_URL", module_node.url)
    module_node.start()
    return module_node


@pytest.fixture
def kit(kept, tmp_path):
    """Return a Kit whose scripts know only the public port."""
    with own_vhost(kept, tmp_path) as own:
        yield own


@contextmanager
def board():
    """Yield a place that stands in front of the broker, and what it has heard."""
    heard = []
    relay = Relay(heard.append)
    standing = interception.find(yes=True)
    try:
        standing.stand(relay, heard.append)
        yield standing, heard
    finally:
        standing.leave()
        relay.close()


def names(heard) -> set[str]:
    return {move.name for move in heard if isinstance(move, Opened)}


def seen(heard, kind, count: int = 1) -> None:
    wait_until(
        lambda: sum(isinstance(move, kind) for move in heard) >= count,
        kind.__name__,
        lambda: str(heard),
    )


def test_programs_pass_through_the_board_with_no_setting_changed(kit):
    earlier = kit.start_consumer("email")
    with board() as (standing, heard):
        earlier.wait_for("alguien cerró la conexión desde el broker («el tablero se pone delante")
        earlier.wait_for("Conectado de nuevo")
        kit.start_consumer("loyalty")
        kit.run_ok(PUBLISHER, "--level", "3", *USER)
        earlier.wait_for("correo enviado")
        seen(heard, Delivered, 2)
        seen(heard, Published)
        assert names(heard) >= {"email_consumer_simple.py", "loyalty_consumer_simple.py", PUBLISHER}
        assert standing.notice == "" and standing.own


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
    with board() as (standing, _):
        wait_until(lambda: standing.notice.count(",") == 2, "three names", lambda: standing.notice)
        assert standing.notice == (
            "Estos programas se conectaron antes que el tablero y no se ven en él: almacén\ufffd,"
            f" analytics_consumer.py, {PUBLISHER}. Arráncalos otra vez para verlos."
        )
        foreign.close()
        assert publisher.interrupt() == 130 and ephemeral.interrupt() == 0
        assert "Sin conexión" not in ephemeral.text() + publisher.text()
        wait_until(lambda: not standing.notice, "no name", lambda: standing.notice)


def test_a_killed_board_takes_nobody_along(kit, kept):
    standing = Running(
        [sys.executable, "-c", STANDS, str(kept.folder)],
        os.environ | {"PYTHONPATH": str(ROOT)},
        kit.state,
    )
    standing.wait_for("stands")
    consumer = kit.start_consumer("email")
    publisher = kit.start(
        PUBLISHER, "--level", "3", *USER, "--count", "1000", "--rate", "250", "--json"
    )
    publisher.wait_for('"confirmed"', count=250)
    standing.kill()
    killed_at = time.monotonic()
    wait_until(lambda: answers_amqp("127.0.0.1", kept.port), "the broker on its port")
    assert time.monotonic() - killed_at < BACK_S
    kit.start_consumer("loyalty")
    assert publisher.end() == 0
    assert [json.loads(line)["outcome"] for line in publisher.out] == ["confirmed"] * 1000
    wait_until(lambda: kit.report("email_consumer_simple.py")["emails"] == 1000, "1000 e-mails")
    assert "Sin conexión" not in consumer.text() + publisher.text()


def test_a_killed_broker_and_a_killed_relay_lose_nothing_confirmed(kit):
    with board() as (standing, _):
        kit.start_consumer("loyalty")
        publisher = kit.start(
            PUBLISHER, "--level", "3", *USER, "--count", "600", "--rate", "200", "--json"
        )
        publisher.wait_for('"confirmed"', count=100)
        standing.kill()
        standing.start()
        publisher.wait_for('"confirmed"', count=300)
        os.kill(standing._relay.pid, signal.SIGTERM)
        assert publisher.end() == 0
        assert [json.loads(line)["outcome"] for line in publisher.out] == ["confirmed"] * 600
        wait_until(
            lambda: kit.report("loyalty_consumer_simple.py")["accounts"] == 600, "600 accounts"
        )
        assert kit.report("loyalty_consumer_simple.py")["points"] == 600 * 100


def test_the_board_sees_within_a_second_what_happens_to_the_broker(kit, kept):
    consumer = kit.start_consumer("email")
    with board() as (standing, heard):
        consumer.wait_for("Conectado de nuevo")
        for act, expected in {
            "freeze": BrokerGone(0, 0, frozen=True),
            "thaw": BrokerBack(0, 0),
            "kill": BrokerGone(0, 0),
            "start": BrokerBack(0, 0),
        }.items():
            before, asked_at = len(heard), time.time()
            getattr(standing, act)()
            done_at = time.time()
            [told] = [move for move in heard[before:] if isinstance(move, (BrokerBack, BrokerGone))]
            assert (type(told), getattr(told, "frozen", 0)) == (
                type(expected),
                getattr(expected, "frozen", 0),
            )
            assert told.at < (done_at if act == "start" else asked_at) + SEEN_S
            if act == "kill":
                assert not accepts("127.0.0.1", kept.port)  # as without a board
                with pytest.raises(KitError, match="no está en marcha: arráncalo antes"):
                    standing.freeze()
        before = len(heard)
        standing.restart()
        wait_until(lambda: "email_consumer_simple.py" in names(heard[before:]), "the consumer")
        kit.run_ok(PUBLISHER, "--level", "3", *USER)
        consumer.wait_for("correo enviado")
        assert PUBLISHER in names(heard)


def test_a_terminal_stops_and_starts_the_broker_behind_the_board(kit, kept, capsys):
    with board() as (_, heard):
        assert service.down(yes=False) == 0
        seen(heard, BrokerGone)
        assert kit.run(PUBLISHER, "--level", "1", *USER).returncode == 69
        assert service.up(yes=False) == 0
        assert f"127.0.0.1:{kept.port}/" in capsys.readouterr().out
        seen(heard, BrokerBack)
        kit.run_ok(PUBLISHER, "--level", "1", *USER)
        seen(heard, Published)
        assert service.down(yes=False) == 0
    assert service.up(yes=False) == 0  # on its port from the start
    assert not kept.has_made_room()


def test_broker_up_thaws_what_a_killed_board_left_frozen(kept, capsys):
    kept.freeze()
    assert service.up(yes=False) == 0
    assert "Ya hay un broker en marcha" in capsys.readouterr().out


def test_a_node_that_was_killed_together_with_its_board_starts_on_its_port(kept, capsys):
    kept.make_room()
    kept.kill()
    assert service.up(yes=False) == 0
    wait_until(lambda: not kept.has_made_room(), "the node to close its other port")
    assert answers_amqp("127.0.0.1", kept.port) and not accepts("127.0.0.1", kept.inner_port)


def test_a_broker_that_a_terminal_starts_meanwhile_outlives_the_board(kept, monkeypatch):
    """The button is pressed before the board has seen it."""
    monkeypatch.setattr("tools.board.app.SEEN_S", 0)
    own = Board(yes=True)
    own.do({"do": "broker", "act": "start"})
    own.leave(lambda: False)
    own.close()
    assert kept.running


def test_broker_down_leaves_nothing_of_a_node_that_was_killed(kept):
    kept.kill()
    assert service.down(yes=False) == 0
    assert not accepts("127.0.0.1", kept._ports["epmd"])


@pytest.mark.any_broker
def test_a_second_board_does_not_push_the_first_one_away(kept):
    with board() as (_, heard):
        relay = Relay(lambda _: None)
        with pytest.raises(KitError, match=f"el puerto {kept.port}: quizá hay otro tablero"):
            interception.find(yes=True).stand(relay, lambda _: None)
        relay.close()
        assert not [move for move in heard if isinstance(move, BrokerGone)]


# ---------------------------------------------------------------- a broker that others started


@pytest.fixture
def foreign(shared_node, tmp_path, monkeypatch):
    """Return a Kit on such a broker, which is the one of RABBITMQ_URL."""
    for module in (service, node):
        monkeypatch.setattr(module, "KEPT_NODE", tmp_path / "broker")
    monkeypatch.setattr("tools.brokers.discovery.COMPOSE_MARK", tmp_path / "compose-up")
    monkeypatch.setattr("tools.brokers.external.LAST_BOARD", tmp_path / "board.json")
    monkeypatch.setenv("RABBITMQ_MANAGEMENT_URL", shared_node.management_url)
    with own_vhost(shared_node, tmp_path) as kit:
        monkeypatch.setenv("RABBITMQ_URL", kit.url)
        yield kit


def test_a_broker_of_others_keeps_its_port_and_a_line_leads_to_the_board(
    foreign, monkeypatch, capsys
):
    for _ in range(2):
        with board() as (standing, heard):
            assert standing.url == foreign.url and not standing.own
            start, line = standing.notice.split("RABBITMQ_URL=")
            assert start == (
                "Para ver un programa en el tablero, pon esta línea en .env o en su terminal: "
            )
            assert line == standing.programs_url != foreign.url
            foreign.using(url=line).run_ok(PUBLISHER, "--level", "3", *USER)
            seen(heard, Published)
            for act in (standing.restart, standing.kill, standing.start, standing.freeze):
                with pytest.raises(KitError, match="no lo arrancó el kit"):
                    act()
        assert "quita de .env y de las terminales" in capsys.readouterr().out
        assert answers(foreign.url)
        monkeypatch.setenv("RABBITMQ_URL", line)  # the next board finds the broker all the same


def test_a_password_is_not_shown_in_the_line_that_leads_to_the_board():
    other = ExternalBroker.notice
    assert "RABBITMQ_URL=amqp://ana:CONTRASEÑA@127.0.0.1:5673/x" in other(
        None, "amqp://ana:s3cr3t0@127.0.0.1:5673/x"
    )


def test_an_encrypted_broker_is_refused_in_one_sentence(foreign, monkeypatch):
    monkeypatch.setattr(
        service,
        "running_broker",
        lambda: Broker("amqps://ana:s3cr3t0@school.example/x", "", "el de RABBITMQ_URL"),
    )
    with pytest.raises(KitError, match="con amqps:// va cifrado"):
        interception.find(yes=True)


def test_without_a_broker_there_is_no_place(foreign, monkeypatch):
    monkeypatch.setenv("RABBITMQ_URL", f"amqp://127.0.0.1:{free_port()}/%2F")
    with pytest.raises(NoBroker):
        interception.find(yes=True)


# ---------------------------------------------------------------- a broker of docker compose


@pytest.fixture
def compose(tmp_path, monkeypatch):
    """Start the broker of docker compose as `kit.py broker up` does, if its image is here."""
    if (
        not shutil.which("docker")
        or accepts("127.0.0.1", config.MANAGEMENT_PORT)
        or failure_of(["docker", "image", "inspect", "rabbitmq:4.3-management"], 20)
    ):
        pytest.skip("no Docker with the image of docker-compose.yml, or its ports are taken")
    for module in (service, node):
        monkeypatch.setattr(module, "KEPT_NODE", tmp_path / "broker")
    monkeypatch.setattr("tools.brokers.discovery.COMPOSE_MARK", tmp_path / "compose-up")
    monkeypatch.setattr(discovery, "COMPOSE_ROOM", tmp_path / "compose-port")
    monkeypatch.setattr(discovery, "AMQP_PORT", free_port())
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", f"kit-test-{discovery.AMQP_PORT}")
    monkeypatch.setenv("RABBITMQ_URL", f"amqp://guest:guest@127.0.0.1:{discovery.AMQP_PORT}/%2F")
    monkeypatch.setenv("RABBITMQ_MANAGEMENT_URL", f"http://127.0.0.1:{config.MANAGEMENT_PORT}")
    try:
        assert service.up(yes=False) == 0
        yield Kit(os.environ["RABBITMQ_URL"], tmp_path / "state")
    finally:
        discovery.compose("down", "--volumes")


def test_docker_publishes_its_broker_behind_the_board_and_then_on_its_port_again(compose):
    with board() as (standing, heard):
        compose.run_ok(PUBLISHER, "--level", "3", *USER)
        seen(heard, Published)
        standing.freeze()
        standing.restart()
        standing.kill()
        assert not accepts("127.0.0.1", discovery.AMQP_PORT)
        standing.start()
        assert compose.depth("email_queue") == 1
        told = [
            getattr(move, "frozen", "back")
            for move in heard
            if isinstance(move, (BrokerGone, BrokerBack))
        ]
        assert told[0] is True and told[-3:] == ["back", False, "back"]
    wait_until(lambda: answers_amqp("127.0.0.1", discovery.AMQP_PORT), "the broker on its port")
    assert compose.depth("email_queue") == 1
