"""A broker that refuses queues that are neither durable nor exclusive, as the official image does.
Debian's permits them by default, so CI also runs this file on a build of RabbitMQ's makers."""

import pytest

from common.connection import connect
from common.errors import BrokerUnavailable
from terminal.broker.greeting import read_greeting
from terminal.sentences.problems import sentence
from tests.support.kit import own_vhost
from tools.brokers.private.node import new_node

pytestmark = pytest.mark.only_on_rabbitmq("4.2", "4.3", reason="3.10 lacks the setting")
REFUSES = "deprecated_features.permit.transient_nonexcl_queues = false\n"


@pytest.fixture(scope="module")
def strict_node(server, shared_node, tmp_path_factory):
    if read_greeting(shared_node.url).version.startswith("3."):
        pytest.skip("the setting is tested on RabbitMQ 4")
    with new_node(tmp_path_factory.mktemp("strict"), REFUSES, stock=True) as node:
        yield node


@pytest.fixture
def kit(strict_node, tmp_path):
    with own_vhost(strict_node, tmp_path) as own:
        yield own


def test_a_queue_of_the_first_tutorial_is_refused_and_the_sentence_says_what_to_write(kit):
    with pytest.raises(BrokerUnavailable) as raised, connect(kit.settings) as connection:
        connection.channel().queue_declare("hello")
    assert raised.value.__cause__.reply_code == 541
    assert "durable=True" in sentence(raised.value)


@pytest.mark.parametrize("queue_type", ["quorum", "classic"])
def test_every_queue_of_the_kit_is_accepted_and_an_event_walks_through_all(kit, queue_type):
    kit.queue_type = queue_type
    kit.call_ok("setup_queues.py")
    ephemeral = kit.start_consumer("loyalty", "--ephemeral")
    kit.call_ok("simulate_fail_publisher.py", "--consumer", "email")
    ephemeral.wait_for("lealtad activada")
    assert (
        "a reintentar 3, a dead_letter_queue 1"
        in kit.call_ok("email_consumer_simple.py", "--limit", "4").stdout
    )
    kit.call_ok("dead_letter_consumer.py", "--replay")
    assert (kit.depth("email_queue"), kit.depth("dead_letter_queue")) == (1, 0)


@pytest.mark.heavy(reason="it starts a second node for one declaration")
def test_the_private_node_permits_that_queue_where_rabbitmq_would_not(strict_node, tmp_path):
    with new_node(tmp_path / "node", REFUSES) as node, own_vhost(node, tmp_path) as kit:
        with kit.channel() as channel:
            channel.queue_declare("hello")
        assert kit.depth("hello") == 0
