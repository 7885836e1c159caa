"""The scripts and the helpers before a stand-in for LavinMQ. No test runs on LavinMQ itself."""

import pika
import pytest

from common.errors import BrokerRefuses
from common.publishing.channel import ConfirmedChannel
from terminal.urls import BrokerUrl
from tests.support.dead_letters import DLQ, dead_letter
from tests.support.lavinmq import LavinMQ
from tests.support.refusals import DEAD, EMAIL, PUBLISHER, SETUP, USER
from tests.support.smoke import smoke

pytestmark = pytest.mark.any_broker


@pytest.fixture
def lavin(kit):
    stand_in = LavinMQ(kit.node.port)
    url = BrokerUrl(kit.url).with_address("127.0.0.1", stand_in.listener.port)
    yield kit.with_api().using(url=url)
    stand_in.listener.close()
    assert stand_in.empty_nacks == 0


def test_a_dead_letter_is_counted_replayed_and_processed(lavin):
    lavin.declare()
    assert "total: 0" in lavin.call_ok(DEAD, "--summary").stdout
    dead_letter(lavin)
    assert "total: 1" in lavin.call_ok(DEAD, "--summary").stdout
    lavin.call_ok(DEAD, "--replay")
    lavin.call_ok(EMAIL, "--limit", "1")
    assert (lavin.report(EMAIL), lavin.depth(DLQ)) == ({"emails": 1}, 0)


def test_a_missing_queue_is_not_taken_for_a_stopped_one(lavin):
    assert "falta la cola email_queue" in lavin.call(SETUP, "--check").stdout
    assert smoke(lavin).code == 0


@pytest.mark.parametrize("command", [(SETUP,), (EMAIL,), (PUBLISHER, "--level", "3", *USER)])
def test_a_queue_with_other_arguments_ends_the_script(lavin, command):
    lavin.declare()
    refused = lavin.using(queue_type="classic").call(*command, timeout=20)
    assert refused.returncode == 78 and "--reset" in refused.stderr


def test_a_publish_to_a_missing_exchange_is_refused(lavin):
    def publish() -> None:
        with ConfirmedChannel(lavin.settings) as channel:
            channel.basic_publish("missing", "", b"{}", pika.BasicProperties(), mandatory=True)
            list(channel.answers(0))

    with pytest.raises(BrokerRefuses, match="declare it first"):
        publish()
