"""What the operator of a broker does to the kit: limits, connections closed by hand, timeouts."""

import threading
from http.server import BaseHTTPRequestHandler
from socketserver import TCPServer

import pytest
from pika.exceptions import ConnectionClosedByBroker

from common.consuming import subscriber
from common.plumbing.refusals import refusal
from terminal.broker.greeting import read_greeting
from terminal.management import ManagementClient
from terminal.sentences.causes import describe
from tests.support.accounts import clear_limit, own_user, set_limit
from tests.support.refusals import DEAD, EMAIL, PUBLISHER, SETUP, USER, assert_refused

CONNECTIONS = "max-connections"


@pytest.fixture
def operated(kit):
    """Return a Kit whose vhost has a user of its own, of the same name; and that name."""
    with own_user(kit, "x") as own:
        yield own, kit.vhost


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["vhost", "user"])
def test_a_consumer_waits_while_a_connection_limit_is_reached_and_names_it(
    operated, shared_node, kind
):
    kit, name = operated
    whose = {"vhost": f"el vhost {name}", "user": f"el usuario {name}"}[kind]
    set_limit(kit, kind, CONNECTIONS, 0)
    consumer = kit.start(EMAIL)
    [line] = consumer.wait_for("Sin conexión con el broker")
    assert f"{whose} ya tiene las conexiones que admite (0). Cierra otros programas" in line
    clear_limit(kit, kind, CONNECTIONS)
    consumer.wait_for("escucha")
    # As after a cut of the network, while the broker still counts the dead connection.
    set_limit(kit, kind, CONNECTIONS, 0)
    shared_node.ctl("close_all_connections", "-p", name, "una prueba")
    consumer.wait_for(f"{whose} ya tiene las conexiones que admite (0). Se reintenta.")
    clear_limit(kit, kind, CONNECTIONS)
    consumer.wait_for("Conectado de nuevo")
    kit.publish_event()
    consumer.wait_for("correo enviado")
    assert consumer.interrupt() == 0


@pytest.mark.slow
def test_a_consumer_says_why_it_cannot_connect_for_its_copies(operated):
    kit, name = operated
    kit.declare()
    kit.publish(b"no event", queue="email_queue")
    set_limit(kit, "vhost", CONNECTIONS, 1)
    consumer = kit.start_consumer("email")
    consumer.wait_for(f"el vhost {name} ya tiene las conexiones que admite (1). Cierra otros")
    clear_limit(kit, "vhost", CONNECTIONS)
    consumer.wait_for("Conectado de nuevo")
    consumer.wait_for("falló → dead_letter_queue")


@pytest.mark.parametrize(
    "script, flags",
    [
        (PUBLISHER, ("--level", "1", *USER)),
        (DEAD, ("--summary",)),
        (SETUP, ()),
        (EMAIL, ("--idle-timeout", "1")),
    ],
)
def test_a_script_that_does_not_wait_names_the_limit_and_exits_with_69(operated, script, flags):
    kit, _ = operated
    set_limit(kit, "vhost", CONNECTIONS, 0)
    assert_refused(
        kit.call(script, *flags),
        69,
        "no admite otra conexión: el vhost",
        "ya tiene las conexiones que admite (0)",
    )


@pytest.mark.heavy(reason="it limits the channels of a node of its own")
@pytest.mark.only_on_rabbitmq("4.3", reason="3.10 has no channel_max_per_node")
def test_a_consumer_waits_while_the_node_has_all_the_channels_that_it_allows(own_kit):
    node = own_kit.node
    if read_greeting(node.url).version.startswith("3."):
        pytest.skip("channel_max_per_node is tested on RabbitMQ 4")
    node.ctl("eval", "application:set_env(rabbit, channel_max_per_node, 0).")
    try:
        consumer = own_kit.start(EMAIL)
        consumer.wait_for("el broker ya tiene los canales que admite (0)")
    finally:
        node.ctl("eval", "application:set_env(rabbit, channel_max_per_node, infinity).")
    consumer.wait_for("escucha")


def test_a_limit_that_the_broker_could_not_look_up_is_no_wrong_vhost():
    """Its words in rabbit_reader.erl."""
    error = ConnectionClosedByBroker(
        530,
        "NOT_ALLOWED - access to vhost 'a' refused for user 'b':"
        " connection limit cannot be queried, timeout",
    )
    assert refusal(error, "amqp://127.0.0.1") is None and "no pudo consultar" in describe(error)


@pytest.mark.heavy(reason="it stops a vhost inside a node of its own")
def test_a_vhost_that_is_down_is_named_and_waited_for(own_kit):
    """https://github.com/swirlai/swirl-search/issues/56"""
    vhost = own_kit.url.rpartition("/")[2]
    own_kit.node.ctl(
        "eval",
        # Otherwise a young node of 4.3 starts the vhost again within half a minute.
        "application:set_env(rabbit, vhost_process_reconciliation_enabled, false),"
        f' {{ok, P}} = rabbit_vhost_sup_sup:get_vhost_sup(<<"{vhost}">>),'
        " supervisor:terminate_child(rabbit_vhost_sup_sup, hd(proplists:"
        "get_value('$ancestors', element(2, process_info(P, dictionary))))).",
    )
    assert_refused(own_kit.call(SETUP), 69, "el vhost está parado", "restart_vhost")
    consumer = own_kit.start(EMAIL)
    consumer.wait_for("el vhost está parado")
    own_kit.node.ctl("restart_vhost", "-p", vhost)
    consumer.wait_for("escucha")


def test_a_limit_of_queues_is_named(operated):
    kit, name = operated
    set_limit(kit, "vhost", "max-queues", 3)
    assert_refused(kit.call(SETUP), 69, f"el vhost {name} ya tiene las colas que admite (3)")


@pytest.mark.slow
def test_a_connection_closed_by_hand_is_said_to_be_with_the_reason_that_was_given(
    operated, shared_node
):
    kit, name = operated
    consumer = kit.start_consumer("email")
    shared_node.ctl("close_all_connections", "-p", name, "vuelve a las 12")
    consumer.wait_for(
        "alguien cerró la conexión desde el broker («vuelve a las 12»). Se reintenta."
    )
    consumer.wait_for("Conectado de nuevo")


# ---------------------------------------------------------------- events that take long


@pytest.fixture
def impatient(own_kit):
    """Return a Kit on a node that waits 3 s for an ack; by default it is 30 minutes."""

    def wait_at_most(acks_ms: int, looks_ms: int) -> None:
        values = {"consumer_timeout": acks_ms, "channel_tick_interval": looks_ms}
        own_kit.node.ctl(
            "eval",
            ", ".join(
                f"application:set_env(rabbit, {name}, {value})" for name, value in values.items()
            )
            + ".",
        )

    wait_at_most(3000, 500)
    yield own_kit
    wait_at_most(1_800_000, 60_000)


def publish_slow(kit, count: int, seconds: float) -> None:
    kit.call_ok(
        "simulate_fail_publisher.py",
        "--mode",
        "slow",
        "--seconds",
        str(seconds),
        "--count",
        str(count),
        "--consumer",
        "email",
    )


@pytest.mark.heavy(reason="it waits for the broker's consumer timeout")
def test_an_event_that_takes_longer_than_the_broker_waits_names_the_prefetch(impatient):
    consumer = impatient.start_consumer("email")
    publish_slow(impatient, count=1, seconds=5)
    [line] = consumer.wait_for("Sin conexión con el broker")
    assert "sin ack" in line and "--prefetch menor" in line
    consumer.wait_for("Conectado de nuevo")


@pytest.mark.heavy(reason="it works for longer than the broker's consumer timeout")
def test_many_slow_events_never_keep_one_waiting_for_longer_than_the_broker_does(
    impatient, monkeypatch
):
    monkeypatch.setattr(subscriber, "WAITS_AT_MOST_S", 1)
    publish_slow(impatient, count=12, seconds=0.4)
    result = impatient.call_ok(EMAIL, "--limit", "12")
    assert "Desde ahora, como mucho 3 a la vez." in result.stdout
    assert "Sin conexión" not in result.stdout + result.stderr
    assert result.stdout.count("correo enviado") == 12
    assert impatient.depth("email_queue") == impatient.depth("dead_letter_queue") == 0


# ---------------------------------------------------------------- the management API


class StrictProxy(BaseHTTPRequestHandler):
    """Answers a GET or a DELETE that has a body as some proxies do: 400."""

    def do_GET(self):
        self.send_response(400 if self.headers["Content-Length"] else 200)
        self.end_headers()

    do_DELETE = do_GET

    def log_message(self, *_):
        pass


def test_a_user_without_the_tag_of_the_management_api_is_told_so(operated, shared_node):
    kit, name = operated
    shown = kit.using(management=shared_node.management_url).call_ok(SETUP).stdout
    assert f"da 401 (¿tiene {name} la etiqueta management?" in shown.splitlines()[-1]


@pytest.mark.slow
def test_check_names_a_policy_that_deletes_messages(kit, shared_node):
    """One for all queues also reaches dead_letter_queue, whose messages then go nowhere."""
    shared_node.ctl(
        "set_policy",
        "-p",
        kit.url.rpartition("/")[2],
        "all",
        "^(dead|email)[a-z_]+$",
        '{"message-ttl": 60000}',
    )
    kit = kit.using(management=shared_node.management_url)
    kit.declare()
    checked = kit.call(SETUP, "--check")
    assert checked.stdout.splitlines() == [
        "✘ la política «all» pone message-ttl = 60000 en dead_letter_queue: puede borrar mensajes",
        "✘ la política «all» pone message-ttl = 60000 en email_queue: puede sacar mensajes sin"
        " procesar",
    ]
    assert checked.returncode == 1 and "--reset" not in checked.stderr


def test_a_proxy_that_refuses_a_get_with_a_body_is_passed():
    with TCPServer(("127.0.0.1", 0), StrictProxy) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        address = f"http://127.0.0.1:{proxy.server_address[1]}"
        assert [
            ManagementClient(address, "guest", "guest").request(method, "queues")
            for method in ("GET", "DELETE")
        ] == [None, None]
        proxy.shutdown()


# ---------------------------------------------------------------- the same consumer twice


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.slow
def test_both_processes_of_a_consumer_say_that_they_share_the_events(kit):
    first = kit.start_consumer("email")
    second = kit.start_consumer("email")
    shared = "email_queue tiene 2 consumidores: cada evento llega solo a uno de ellos."
    second.wait_for(shared)
    first.wait_for(shared)
    assert second.interrupt() == 0
    alone = kit.start_consumer("loyalty")
    kit.publish_event()
    alone.wait_for("lealtad activada")
    assert "consumidores" not in alone.text()


# ---------------------------------------------------------------- how the broker was set up


def test_queues_of_a_definitions_file_are_those_of_the_kit(kit, shared_node):
    """As the management page exports and imports them: JSON has one kind of number, AMQP many."""
    path = f"definitions/{kit.url.rpartition('/')[2]}"
    kit.declare()
    definitions = shared_node.management.request("GET", path)
    with kit.channel() as channel:
        for queue in definitions["queues"]:
            channel.queue_delete(queue["name"])
    shared_node.management.request("POST", path, definitions)
    kit.with_api().call_ok(SETUP, "--check")


def test_a_vhost_whose_queues_are_quorum_by_default_has_room_for_exclusive_ones(kit, shared_node):
    """Those of a look at the dead letters, and of --ephemeral."""
    shared_node.management.request(
        "PUT", f"vhosts/{kit.url.rpartition('/')[2]}", {"default_queue_type": "quorum"}
    )
    kit.call_ok(DEAD, "--summary")
    kit.call_ok(EMAIL, "--ephemeral", "--idle-timeout", "0.2")


def test_a_full_queue_of_another_program_is_thought_of_when_no_confirm_comes(kit):
    """It refuses its copy, so the broker refuses the event, which the other queues have."""
    kit.declare()
    with kit.channel() as channel:
        channel.queue_declare(
            "tutorial", durable=True, arguments={"x-max-length": 1, "x-overflow": "reject-publish"}
        )
        channel.queue_bind("tutorial", "user_events")
    refused = kit.call(PUBLISHER, "--level", "3", *USER, "--count", "3", "--timeout", "5")
    assert refused.returncode == 3 and "mira si hay colas llenas" in refused.stderr
    assert "Eventos sin confirmar: 2" in refused.stderr
    assert kit.depth("email_queue") >= 3


# ---------------------------------------------------------------- other programs on the same queue


def test_an_exclusive_consumer_of_another_program_is_no_lack_of_permission(kit):
    kit = kit.using(queue_type="classic")  # quorum queues let others in
    kit.declare()
    kit.publish_event(queue="email_queue")
    with kit.channel() as channel:
        channel.basic_consume("email_queue", lambda *_: None, exclusive=True)
        assert_refused(kit.call(EMAIL), 78, "Otro programa tiene email_queue en exclusiva")
    kit.call_ok(EMAIL, "--limit", "1")


@pytest.mark.slow
@pytest.mark.parametrize(
    "script, flags", [(EMAIL, ()), (SETUP, ()), (PUBLISHER, ("--level", "3", *USER))]
)
def test_an_exclusive_queue_of_another_program_is_named(kit, script, flags):
    with kit.channel() as channel:
        channel.queue_declare("email_queue", exclusive=True)
        refused = kit.call(script, *flags)
        assert refused.returncode == 78
        assert "Otro programa tiene email_queue en exclusiva" in refused.stderr
    kit.call_ok(SETUP)
