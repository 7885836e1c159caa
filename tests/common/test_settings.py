"""The settings of other people's services: their URLs, topologies and dead letter queues."""

from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from unittest.mock import Mock
from urllib.parse import urlsplit

import pika
import pytest

from common import exchange
from common.connection import connect, open_connection
from common.consuming.subscriber import Subscriber
from common.dead_letters import DeadLetters
from common.errors import BrokerRefuses, ConfigError, FatalError, NotConfirmed
from common.plumbing import urls as urls
from common.plumbing.parameters import HEARTBEAT_S, parameters
from common.plumbing.refusals import refusal
from common.publishing.channel import ConfirmedChannel
from common.settings import Settings
from tests.support.orders import ids_in, publish_orders
from tests.support.waiting import wait_until

URL = "amqp://ana:s3cret@rabbit.example/shop"


@pytest.mark.parametrize(
    "url",
    [
        "",
        None,
        f'"{URL}"',
        f" {URL}",
        "rabbit.example",
        "rabbit.example:5672",
        f"{URL},{URL}",
        "http://ana:s3cret@rabbit.example",
        "amqp://ana:s3cret@:5672",
        "amqp://ana:12#s3cret@host",
        f"{URL}?hartbeat=60",
        f"{URL}?heartbeat=soon",
        f"{URL}?heartbeat=-1",
        f"{URL}?ssl_options={{",
        f"{URL}?ssl_options={{'cert_reqs':0}}",
        f"{URL}?ssl_options={{'certfile':'missing.pem'}}",
    ],
)
def test_a_url_that_cannot_be_honoured_is_refused_without_its_password(url):
    with pytest.raises(ConfigError) as raised:
        Settings((url,))
    assert "s3cret" not in repr([raised.value, raised.value.__cause__])


@pytest.mark.parametrize(
    "wrong",
    [
        {"ca_file": "missing.pem", "urls": ("amqps://rabbit.example",)},
        {"dead_letter_queue": ""},
        {"declare": False},
    ],
)
def test_a_setting_that_cannot_be_used_is_named(wrong):
    with pytest.raises(ConfigError, match=next(iter(wrong))):
        Settings(**wrong)


def test_a_missing_ca_file_does_not_matter_without_tls():
    assert parameters(Settings((URL,), ca_file="missing.pem").urls[0], "missing.pem").port == 5672


@pytest.mark.parametrize("path, vhost", [("", "/"), ("/", "/"), ("//", "/"), ("//shop", "/shop")])
def test_a_vhost_may_be_written_as_celery_writes_it(path, vhost):
    assert parameters(f"amqp://rabbit.example{path}", None).virtual_host == vhost


def test_the_options_of_a_url_take_precedence():
    assert parameters(URL, None).heartbeat == HEARTBEAT_S
    found = parameters(
        f"{URL}?heartbeat=0&socket_timeout=3&blocked_connection_timeout=7",
        None,
        blocked_connection_timeout=30,
    )
    assert (found.heartbeat, found.socket_timeout, found.blocked_connection_timeout) == (0, 3, 7)


def test_the_options_are_those_of_pika():
    assert {f"_set_url_{name}" for name in urls.OPTIONS} <= set(dir(pika.URLParameters))


def declare_topic(channel):
    channel.exchange_declare("sensors", "topic", durable=True)
    channel.queue_declare(
        "readings",
        durable=True,
        arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "sensors.dead"},
    )
    for key in ("lab.#", ""):
        channel.queue_bind("readings", "sensors", key)


@pytest.fixture
def topic(kit):
    return Settings(
        (kit.url,),
        (0.05,),
        exchange="sensors",
        declare=declare_topic,
        dead_letter_queue="sensors.dead",
    )


def fail_all(settings, queue, count):
    """Retry so many deliveries, and return them."""
    with Subscriber(queue, settings, limit=count, idle_timeout=30) as consumer:
        return [
            consumer.retry(delivery, OSError()) or delivery
            for delivery in consumer.basic_consume(queue)
        ]


def replay_all(settings):
    with connect(settings) as connection, DeadLetters(connection, settings) as dead_letters:
        return [dead_letters.replay(found) for found in dead_letters]


@pytest.mark.parametrize("key", ["lab.heat", ""])
def test_routing_key_reply_to_and_priority_survive_a_retry_and_a_replay(kit, topic, key):
    with ConfirmedChannel(topic) as channel:
        channel.publish(b"21", "1", routing_key=key, reply_to="answers", priority=7)
    seen = fail_all(topic, "readings", 2)
    assert replay_all(topic) == [True]
    seen += fail_all(topic, "readings", 2)
    assert [
        (one.attempt, one.routing_key, one.properties.reply_to, one.properties.priority)
        for one in seen
    ] == [(attempt, key, "answers", 7) for attempt in (1, 2, 1, 2)]
    queues = kit.node.management.request("GET", f"queues{urlsplit(kit.url).path}")
    assert {one["name"] for one in queues} == {"readings", "readings.retry.50ms", "sensors.dead"}


def test_a_message_that_the_broker_dead_lettered_keeps_its_routing_key(kit, topic):
    assert replay_all(topic) == []  # declares the dead letter queue
    with ConfirmedChannel(topic) as channel:
        channel.publish(b"21", "1", routing_key="lab.heat", expiration="1")
    kit.wait_for_depth("sensors.dead", 1)
    assert replay_all(topic) == [True]
    assert [one.routing_key for one in fail_all(topic, "readings", 1)] == ["lab.heat"]


@pytest.mark.any_broker
def test_a_routing_key_that_matches_no_binding_is_not_confirmed(topic):
    with ConfirmedChannel(topic) as channel, pytest.raises(NotConfirmed, match="no queue takes"):
        channel.publish(b"21", "1", routing_key="garden.heat")


@pytest.mark.any_broker
def test_an_async_declare_is_refused(topic):
    async def declare(channel):
        declare_topic(channel)

    with pytest.raises(FatalError, match="has not run"):
        fail_all(replace(topic, declare=declare), "readings", 1)


@pytest.mark.any_broker
def test_two_services_in_one_vhost_keep_their_dead_letters_apart(kit):
    services = [
        Settings((kit.url,), (), exchange=name, queues=(name,), dead_letter_queue=f"{name}.dead")
        for name in ("bills", "mails")
    ]
    for settings in services:
        publish_orders(settings, [settings.exchange])
        fail_all(settings, settings.exchange, 1)
    assert replay_all(services[0]) == [True]
    assert [ids_in(kit, queue) for queue in ("bills", "bills.dead", "mails", "mails.dead")] == [
        ["bills"],
        [],
        [],
        ["mails"],
    ]


def test_a_queue_without_a_name_is_refused_before_anything_is_declared():
    with pytest.raises(ConfigError, match="give the queue a name"):
        Subscriber("mail", Settings(("amqp://127.0.0.1:9",))).run("", print)


def test_a_missing_queue_is_named_and_gets_no_retry_queues(kit, records):
    settings = Settings((kit.url,), declare=lambda _: None)
    consumer = Subscriber("mail", settings)
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(consumer.run, "maill", print)
        try:
            wait_until(lambda: "missing" in records.codes, "the warning")
        finally:
            consumer.stop()
    assert running.result() is None
    with pytest.raises(BrokerRefuses, match="no queue 'maill'"):
        Subscriber("mail", settings, idle_timeout=3).run("maill", print)
    assert kit.node.management.request("GET", f"queues{urlsplit(kit.url).path}") == []


def test_a_failure_on_a_stream_is_a_dead_letter_and_reaches_no_other_reader(kit, records):
    def declare(channel):
        channel.queue_declare("log", durable=True, arguments={"x-queue-type": "stream"})

    def fail(_):
        raise OSError

    class Reader(Subscriber):
        def now_and_then(self):  # a reader of a stream gets what is published after its start
            if not published:
                published.append(kit.publish(b"{}", queue="log"))

    published = []
    Reader("log", Settings((kit.url,), (600,), declare=declare), limit=1).run("log", fail)
    [(properties, _)] = kit.messages("dead_letter_queue")
    assert "x-stream-offset" not in properties.headers and "stream" in records.codes
    assert kit.depth("log.retry.600s") == 0


def test_the_ciphers_in_a_url_are_the_only_ones_for_tls_1_2():
    cipher = "ECDHE-RSA-AES256-GCM-SHA384"
    context, _ = urls.tls_of(f"amqps://rabbit.example?ssl_options={{'ciphers':'{cipher}'}}", None)
    offered = [one["name"] for one in context.get_ciphers() if one["protocol"] != "TLSv1.3"]
    assert offered == [cipher]


@pytest.mark.any_broker
def test_an_own_declare_gets_the_retry_queues_of_the_queues_that_are_named(kit):
    def declare_orders(channel):
        channel.queue_declare("orders", durable=True)

    settings = Settings((kit.url,), retry_delays=(600,), declare=declare_orders)
    with kit.channel() as channel:
        exchange.declare(channel, settings, "orders")
    queues = {queue["name"] for queue in kit.node.management.live_queues(kit.vhost)}
    assert queues == {"orders", "orders.retry.600s", "dead_letter_queue"}


def test_an_option_that_only_pika_refuses_is_refused_without_the_password():
    with pytest.raises(ConfigError) as raised:
        parameters(f"{URL}?frame_max=1", None)
    assert "s3cret" not in str(raised.value) and raised.value.__suppress_context__


def test_a_broker_that_offers_no_login_of_pika_is_a_refusal():
    assert refusal(pika.exceptions.AuthenticationError("PLAIN"), URL).code == "login"


@pytest.mark.parametrize(
    "text, kind", [("getpeername() failed", ConnectionResetError), ("another fault", ValueError)]
)
def test_only_pikas_error_for_a_reset_socket_counts_as_a_lost_connection(monkeypatch, text, kind):
    """The reset has to come between two calls of pika (docs/facts.md, pika 17)."""
    monkeypatch.setattr("common.connection.Connection", Mock(side_effect=ValueError(text)))
    with pytest.raises(kind):
        open_connection(URL, None)
