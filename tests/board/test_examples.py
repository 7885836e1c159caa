"""The programs that only lessons run."""

import pytest

from tests.support.desk import Desk
from tools.board.examples import Examples

pytestmark = pytest.mark.any_broker


def test_a_service_that_dies_does_not_make_its_outbox_look_empty(kit):
    scripts = Desk(kit).scripts
    # There is no broker at that port, and the unknown format makes the service print a warning.
    scripts.environment.update(RABBITMQ_URL="amqp://guest:guest@127.0.0.1:1/%2F", EVENT_FORMAT="x")
    examples = Examples(scripts)
    try:
        examples.handlers["register"]({"nombre": "Luis"})
        assert examples.outbox() == {"users": 1, "waiting": ["Luis"]}
        [service] = scripts.running()
        service.script.kill()
        service.wait()
        assert examples.outbox() == {"users": 1, "waiting": ["Luis"]}
    finally:
        scripts.stop_all()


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
