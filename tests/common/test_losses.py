"""What the connection, the queues, the copies and the ledger do so that no event is lost."""

from contextlib import closing, suppress

import pytest

from common import (
    BrokerUnavailable,
    FatalError,
    PermanentError,
    Settings,
    connect,
    exchange,
    history,
)
from tests.support.fault_proxy import Proxy
from tests.support.orders import billed, through
from tests.support.waiting import wait_until
from tools.templates.service.ledger import Ledger


def test_connect_raises_if_the_connection_breaks_after_the_last_publish(kit):
    def publish_into_the_void(proxy):
        with connect(through(proxy, Settings((kit.url,)))) as connection:
            channel = connection.channel()
            proxy.swallow()
            channel.basic_publish("", "billing_queue", b"{}")
            proxy.reset()
            wait_until(lambda: not connection.is_open, "the connection to be lost")

    with closing(Proxy(kit.node.port)) as proxy, pytest.raises(BrokerUnavailable) as raised:
        publish_into_the_void(proxy)
    assert raised.value.code == "lost"


def test_classic_queues_are_declared_durable(kit):
    settings = Settings((kit.url,), queue_type="classic", queues=("billing_queue",))
    with connect(settings) as connection:
        channel = connection.channel()
        exchange.declare(channel, settings)
        for queue in exchange.topology(settings):  # The broker refuses this if it differs.
            channel.queue_declare(queue.name, durable=True, arguments=queue.arguments)


def test_a_replay_leaves_x_death_behind():
    """RabbitMQ 3.10 can drop a message that has it, as a dead-letter cycle."""
    assert "x-death" not in history.replay_headers({"x-death": [{"queue": "billing_queue"}]})


def test_a_handlers_commit_is_refused_also_after_the_ledger_has_committed(tmp_path):
    """Python reuses a compiled statement, and SQLite authorizes one only when it compiles it."""

    def bill(event, db):
        db.execute("INSERT INTO bills VALUES (?)", [event["id"]])
        if event["id"] == 2:
            db.execute("COMMIT")
            raise PermanentError

    ledger = Ledger(tmp_path / "bills.db", "CREATE TABLE bills (order_id TEXT);")
    with closing(ledger.db):
        ledger.once({"id": 1}, bill)
        ledger.commit()
        with suppress(FatalError, PermanentError):
            ledger.once({"id": 2}, bill)
    assert billed(tmp_path / "bills.db") == [1]
