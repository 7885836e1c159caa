"""The kit quotes the broker's refusal, and does not take it for an outage."""

import pytest

from common import BrokerRefuses, ConfirmedChannel, Settings, Subscriber, connect, exchange
from terminal.sentences import problems
from tests.support.refusals import SETUP


def publish(settings):
    with ConfirmedChannel(settings) as channel:
        channel.publish(b"{}", "1")


def consume(settings):
    Subscriber("billing", settings, idle_timeout=30).run("billing_queue", print)


def declare(settings):
    with connect(settings) as connection:
        exchange.declare(connection.channel(), settings)


@pytest.mark.also_on_rabbitmq("4.3", reason="it closes the channel, and 3.10 the connection")
@pytest.mark.parametrize("program", [publish, consume, declare])
@pytest.mark.parametrize("kind", ["topics", "queue"])
def test_a_misspelt_exchange_type_is_a_wrong_setting(kit, program, kind):
    with pytest.raises(BrokerRefuses, match=f"exchange type '{kind}'") as raised:
        program(Settings((kit.url,), exchange="orders", exchange_type=kind))
    said = problems.sentence(raised.value)
    assert "Corrige el tipo del exchange" in said and "--reset" not in said


def test_the_quotation_of_a_refused_vhost_ends_with_the_brokers_words(kit):
    kit.node.management.request("DELETE", f"permissions/{kit.vhost}/guest")
    refused = kit.call(SETUP)
    assert refused.returncode == 78 and "refused for user 'guest'»" in refused.stderr
