"""`kit.py broker up`, `status` and `down`."""

import io
import os
import random
import signal
import sys

import pytest

from terminal.config import _dotenv
from tests.support.docker import WITHOUT_COMPOSE, fake_docker
from tests.support.kit import Kit
from tests.support.nodes import port_for_broker_up
from tests.support.waiting import wait_until
from tools.brokers.control.probes import answers_amqp
from tools.brokers.kinds import compose
from tools.brokers.kinds.base import NoBroker
from tools.brokers.kinds.compose import DockerProblem
from tools.brokers.private import node
from tools.commands import broker
from tools.system.ports import free_port, is_free

SECRET = "s3cr3t0"


@pytest.fixture
def own_state(tmp_path, monkeypatch):
    """Let `kit.py broker up` keep its node here, and regard no other broker as its own."""
    monkeypatch.setattr(node, "LOCAL_NODE", tmp_path / "broker")
    monkeypatch.setattr(compose, "STATE", tmp_path)
    monkeypatch.setattr(compose, "AMQP_PORT", free_port())


@pytest.fixture
def docker_without_compose(tmp_path, monkeypatch):
    fake_docker(WITHOUT_COMPOSE, tmp_path, monkeypatch)


def test_broker_up_without_compose_starts_a_node_that_the_scripts_find(
    server, own_state, docker_without_compose, tmp_path, monkeypatch, capsys
):
    login = "espa%C3%B1ol:contrase%C3%B1a%23%20%22"
    port = port_for_broker_up()
    kit = Kit(f"amqp://{login}@127.0.0.1:{port}/%2F", tmp_path / "state")
    monkeypatch.setenv("RABBITMQ_URL", kit.url)
    try:
        assert broker.run_up(yes=False) == 0
        shown = capsys.readouterr()
        assert DockerProblem.NO_COMPOSE.value in shown.err
        assert "pon en .env" not in shown.out and "contrase%" not in shown.out
        kit.run_ok(
            "events_publisher_levels.py",
            "--level",
            "3",
            "--nombre",
            "Ana",
            "--email",
            "ana@eco.com",
        )
        monkeypatch.setenv("RABBITMQ_URL", kit.url.replace(login, f"other:{SECRET}"))
        assert broker.run_status() == 0
        shown = capsys.readouterr().out
        assert "pon en .env (créalo si no existe):\n  RABBITMQ_URL=amqp://espa" in shown
        assert "quita la variable RABBITMQ_URL" in shown
    finally:
        assert broker.run_down() == 0


@pytest.mark.heavy(reason="it takes many seconds")
def test_a_node_that_another_program_stops_leaves_no_zombie(
    server, own_state, docker_without_compose, monkeypatch
):
    """On macOS, `broker down` would wait for the zombie of an open board."""
    monkeypatch.setenv("RABBITMQ_URL", f"amqp://guest:guest@127.0.0.1:{port_for_broker_up()}/%2F")
    try:
        assert broker.run_up(yes=False) == 0
        pid = node.local_node().pid
        os.kill(pid, signal.SIGTERM)
        wait_until(lambda: not os.path.exists(f"/proc/{pid}"), "the end of its process")
    finally:
        broker.run_down()


@pytest.mark.parametrize(
    "typed, yes, code, words",
    [
        ("sí\n", False, 0, "¿Usarlo? [s/N] Ya hay un broker en marcha"),
        ("\n", False, 1, "No se usa. Detenlo y repite el comando"),
        ("\n", True, 0, "Los scripts lo usarán y crearán en él sus colas."),
        (None, False, 0, "Los scripts lo usarán y crearán en él sus colas."),
    ],
)
def test_broker_up_asks_before_it_uses_a_broker_that_others_started(
    shared_node, own_state, monkeypatch, capsys, typed, yes, code, words
):
    monkeypatch.delenv("RABBITMQ_URL", raising=False)
    monkeypatch.setattr(
        _dotenv, "read", lambda _: _dotenv.Dotenv({"RABBITMQ_URL": shared_node.url})
    )
    monkeypatch.setattr(sys, "stdin", io.StringIO(typed))
    monkeypatch.setattr(sys.stdin, "isatty", lambda: typed is not None)
    assert broker.run_up(yes) == code
    shown = capsys.readouterr().out
    assert f":{shared_node.port} hay un broker que este kit no arrancó, kit-" in shown
    assert "un contenedor de Docker o el de otro proyecto" in shown and words in shown


def test_a_broker_that_rabbitmq_url_names_is_used_without_a_question(
    shared_node, own_state, monkeypatch, capsys
):
    monkeypatch.setenv("RABBITMQ_URL", shared_node.url)
    monkeypatch.setattr(sys, "stdin", None)
    assert broker.run_up(yes=False) == 0
    assert "(el de RABBITMQ_URL)" in capsys.readouterr().out


@pytest.mark.heavy(reason="it starts a node several times")
@pytest.mark.only_on_rabbitmq("4.3", reason="3.10 reads the data of any older version")
def test_broker_up_sets_the_data_of_an_older_rabbitmq_aside_only_with_a_yes(
    server, own_state, docker_without_compose, tmp_path, monkeypatch, capsys
):
    monkeypatch.setenv("RABBITMQ_URL", f"amqp://guest:guest@127.0.0.1:{port_for_broker_up()}/%2F")
    assert broker.run_up(yes=False) == broker.run_down() == 0
    [flags] = (tmp_path / "broker" / "data").glob("*-feature_flags")
    flags.write_text("[].\n")  # as RabbitMQ 3.10 leaves them
    monkeypatch.setattr(sys, "stdin", io.StringIO("no"))
    try:
        with pytest.raises(NoBroker, match="No se ha cambiado nada.*broker up --yes"):
            broker.run_up(yes=False) == 0 and pytest.skip("it reads the data of any older RabbitMQ")
        assert flags.exists() and "son de un RabbitMQ más antiguo" in capsys.readouterr().out
        assert broker.run_up(yes=True) == 0
        [kept] = tmp_path.glob("broker-*")
        assert (kept / "data" / flags.name).read_text() == "[].\n"
        assert f"Quedan en {kept}" in capsys.readouterr().out
    finally:
        assert broker.run_down() == 0


@pytest.mark.heavy(reason="it starts a node for a rare port")
@pytest.mark.any_broker
def test_broker_up_on_a_port_above_55535_says_where_the_management_api_is(
    server, own_state, docker_without_compose, monkeypatch, capsys
):
    """The API cannot be at its usual place, 10,000 ports higher."""
    port = next(filter(is_free, random.sample(range(61_000, 65_536), 100)))
    monkeypatch.setenv("RABBITMQ_URL", f"amqp://guest:guest@127.0.0.1:{port}/%2F")
    monkeypatch.delenv("RABBITMQ_MANAGEMENT_URL", raising=False)
    try:
        assert broker.run_up(yes=False) == 0
        started = node.local_node()
        assert started.port == port and answers_amqp("127.0.0.1", port)
        assert f"RABBITMQ_MANAGEMENT_URL={started.management_url}" in capsys.readouterr().out
        assert started.management.request("GET", "whoami")["name"] == "guest"
    finally:
        assert broker.run_down() == 0
