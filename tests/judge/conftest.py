"""Fixtures for the tests of the judge."""

import socket
from contextlib import nullcontext, suppress

import pytest

from tests.support.grading import rows, write
from tests.support.other_languages import class_path, node
from tools.brokers import discovery
from tools.brokers.kinds import compose
from tools.commands import grade
from tools.judge import brokers
from tools.judge.hand_in import guard

__all__ = ["class_path", "node"]  # fixtures that tests/docs uses too


@pytest.fixture
def laptop(kit, monkeypatch):
    """Simulate a machine without RabbitMQ or Docker. Its vhost in the class holds one event."""
    for module in (brokers, discovery):
        monkeypatch.setattr(module, "find_server", lambda: None)
    for name in ("has_apt", "has_brew"):
        monkeypatch.setattr(discovery, name, lambda: False)
    monkeypatch.setattr(compose, "find_engine_problem", lambda: compose.DockerProblem.NOT_INSTALLED)
    monkeypatch.setattr(discovery, "stop_it_on_signals", lambda: None)  # keep pytest's handlers
    monkeypatch.setenv("RABBITMQ_URL", kit.url)
    kit.declare()
    kit.publish_event()
    return kit


@pytest.fixture
def teachers_port(monkeypatch):
    """Listen where the teacher's settings have a broker, and check that nobody has sent a byte.

    The judge itself connects, to see whether it answers."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        monkeypatch.setenv("RABBITMQ_URL", f"amqp://127.0.0.1:{port}")
        yield str(port)
        listener.setblocking(False)
        with suppress(BlockingIOError):
            while True:
                with listener.accept()[0] as client:
                    client.settimeout(10)
                    assert client.recv(8) == b""


@pytest.fixture
def only_the_settings_name_brokers(monkeypatch):
    """Keep a broker that this computer may have on a usual port out of the test."""
    monkeypatch.setattr(guard, "USUAL_URLS", ())


@pytest.fixture
def table_of(shared_node, tmp_path, monkeypatch):
    """Return a function that grades a folder with these files, and returns its rows by name."""
    monkeypatch.setattr(brokers, "open_broker", lambda *_: nullcontext(shared_node))
    monkeypatch.setattr(grade, "RESULTS_FOLDER", tmp_path / ".state")

    def table_of(files, challenges=None, course=None):
        write(tmp_path / "entregas", files)
        table = tmp_path / "notas.csv"
        assert grade.main(tmp_path / "entregas", None, challenges, 1, True, table, course) == 0
        return {name.replace("\\", "/"): row for name, row in rows(table).items()}

    return table_of
