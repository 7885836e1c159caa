"""The programs that only lessons run."""

import socket

import pytest

from terminal.config import KitError
from tests.support.desk import Desk
from tools.board import examples as examples_module
from tools.board.examples import ExampleRunner

pytestmark = pytest.mark.any_broker


def test_a_service_that_dies_does_not_make_its_outbox_look_empty(kit):
    scripts = Desk(kit).scripts
    # There is no broker at that port, and the unknown filter makes Python print a warning.
    scripts.environment.update(
        RABBITMQ_URL="amqp://guest:guest@127.0.0.1:1/%2F", PYTHONWARNINGS="x"
    )
    examples = ExampleRunner(scripts, is_consuming=lambda pid: False)
    try:
        examples.handlers["register"]({"nombre": "Luis"})
        assert examples.read_outbox() == {"users": 1, "waiting": ["Luis"]}
        [service] = scripts.list_running()
        service.script.kill()
        service.wait()
        assert examples.read_outbox() == {"users": 1, "waiting": ["Luis"]}
    finally:
        scripts.stop_all()


def test_a_step_that_is_repeated_registers_another_user_of_the_same_name(kit):
    scripts = Desk(kit).scripts
    scripts.environment.update(RABBITMQ_URL="amqp://guest:guest@127.0.0.1:1/%2F")
    examples = ExampleRunner(scripts, is_consuming=lambda pid: False)
    names = ["Luis", "Luis", "Luís", "Luis 2"]
    try:
        for nombre in names:
            examples.handlers["register"]({"nombre": nombre})
        assert examples.read_outbox() == {"users": 4, "waiting": names}
    finally:
        scripts.stop_all()


def test_a_subscriber_that_is_alive_but_not_subscribed_is_not_called_running(kit, monkeypatch):
    monkeypatch.setattr(examples_module, "START_TIMEOUT_S", 2)
    scripts = Desk(kit).scripts
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"amqp://guest:guest@127.0.0.1:{silent.getsockname()[1]}/%2F"
        scripts.environment.update(RABBITMQ_URL=url, PYTHONWARNINGS="x")  # It prints a warning.
        with pytest.raises(KitError, match="cupones no llegó a suscribirse"):
            ExampleRunner(scripts, lambda pid: False).handlers["subscribe"](
                {"subscriber": "cupones"}
            )
    assert scripts.list_running() == []


def test_a_subscriber_with_a_key_but_no_exchange_type_does_not_subscribe_to_everything(kit):
    result = kit.run("lecciones/subscriber.py", "pagos", "--key", "pago.*")
    assert result.returncode == 2 and "van juntos" in result.stderr


def test_a_students_durable_queue_with_a_subscribers_name_is_not_called_exclusive(kit):
    with kit.channel() as channel:
        channel.queue_declare("cupones_queue", durable=True)
        channel.basic_publish("", "cupones_queue", b"mine")
    result = kit.run("lecciones/subscriber.py", "cupones")
    assert result.returncode == 78 and "Ya existe una cola cupones_queue" in result.stderr
    assert "exclusiva" not in result.stderr
    assert kit.depth("cupones_queue") == 1
