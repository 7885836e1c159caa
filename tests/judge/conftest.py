"""Fixtures for the tests of the judge."""

import pytest

from tests.support.other_languages import class_path, node
from tools.brokers import compose, discovery
from tools.judge import brokers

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
