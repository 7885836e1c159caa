"""The private node accepts the course's user and pass, except while it is a class's.

tests/classroom/test_classroom.py checks the same on docker compose."""

from urllib.error import HTTPError

import pytest
from pika.exceptions import AMQPError

from terminal import config
from terminal.config import KitError
from terminal.management import ALL_PERMISSIONS, ManagementClient
from terminal.urls import BrokerUrl
from tests.support.logins import EVERYWHERE, accepting, log_in
from tests.support.teacher import ROOM, teachers_computer
from tests.support.waiting import wait_until
from tools.board import interception
from tools.brokers import compose
from tools.brokers.compose import ComposeBroker
from tools.brokers.external import ExternalBroker
from tools.brokers.local import LocalBroker
from tools.brokers.management import Administrator
from tools.brokers.node import Node
from tools.brokers.probes import answers_amqp
from tools.classroom import access
from tools.wire.relay import Relay

GUEST = "guest", "guest"


@pytest.fixture(scope="module")
def teacher(server, tmp_path_factory):
    """Its node first ran without the course's login, like one of an earlier release."""
    with teachers_computer(tmp_path_factory.mktemp("teacher")) as kit:
        assert at(kit.node) == set()
        kit.node.stop()
        kit.node.start()
        yield kit


def at(node: Node, host: str = "127.0.0.1", *login: str) -> set:
    """Return which ports of the node accept the login at this address."""
    url = BrokerUrl(node.url).with_address(host, node.port)
    return accepting(url, f"http://{host}:{node.management_port}", *login)


def set_guest_password(client: ManagementClient, password: str) -> None:
    client.request("PUT", "users/guest", {"password": password, "tags": "administrator"})


@pytest.mark.also_on_rabbitmq("3.10", reason="course_login.erl calls the broker's internals")
def test_the_courses_login_uses_the_default_vhost_and_its_management_page(teacher):
    page = ManagementClient(teacher.node.management_url, "user", "pass", timeout_s=30)
    with log_in(teacher.url) as channel:
        channel.queue_declare("email_queue", durable=True)
        channel.queue_bind("email_queue", "amq.topic", "user.*")
        channel.basic_publish("amq.topic", "user.created", b"Juan")
    look = {"count": 1, "ackmode": "ack_requeue_false", "encoding": "auto"}
    [message] = page.request("POST", "queues/%2F/email_queue/get", look)
    assert message["payload"] == "Juan"
    assert page.request("GET", "overview")["rabbitmq_version"]
    page.request("DELETE", "queues/%2F/email_queue")


def test_the_courses_login_is_no_account_and_has_no_other_rights(teacher):
    node = teacher.node
    page = ManagementClient(node.management_url, "user", "pass", timeout_s=30)
    assert [user["name"] for user in node.management.request("GET", "users")] == ["guest"]
    assert at(node, "127.0.0.1", "user", "other") == set()
    assert at(node, "127.0.0.1", "guest", "pass") == set()
    node.management.create_vhost("other")
    with pytest.raises(AMQPError, match="530"):
        log_in(BrokerUrl(node.url).with_vhost("other"))
    assert [vhost["name"] for vhost in page.request("GET", "vhosts")] == ["/"]
    for path in ("users/eva", "vhosts/mine", "policies/%2F/mine"):
        with pytest.raises(HTTPError, match="40[13]"):
            page.request("PUT", path)


def test_an_account_called_user_keeps_its_password_and_its_connections(teacher):
    node = teacher.node
    node.management.request("PUT", "users/user", {"password": "mine", "tags": "management"})
    node.management.request("PUT", "permissions/%2F/user", ALL_PERMISSIONS)
    assert at(node) == set()
    with log_in(node.url, "user", "mine") as channel:
        node.listen_for_class(ROOM)
        assert at(node, ROOM, "user", "mine") == EVERYWHERE
        node.listen_for_class("")
        channel.queue_declare("", exclusive=True)
    node.management.request("DELETE", "users/user")


def test_a_password_that_a_person_chose_ends_the_courses_login_and_the_kits_does_not(
    teacher, tmp_path, monkeypatch
):
    node = teacher.node
    monkeypatch.setattr(config, "ROOT", tmp_path)
    access.change_guest_password(Administrator(node.url, node.management_url, config.load()))
    assert at(node) == EVERYWHERE
    from_kit = config.dotenv()["RABBITMQ_PASSWORD"]
    set_guest_password(ManagementClient(node.management_url, "guest", from_kit), "mine")
    assert at(node) == set()
    set_guest_password(ManagementClient(node.management_url, "guest", "mine"), "guest")


@pytest.mark.also_on_rabbitmq("3.10", reason="course_login.erl calls the broker's internals")
def test_a_class_ends_the_courses_login_until_the_class_is_deleted(teacher):
    node = teacher.node
    with log_in(node.url) as earlier:
        teacher.call_ok("kit.py", "classroom", "up", "--students", "1")
        wait_until(lambda: earlier.is_closed, "the earlier connection to be closed")
    assert at(node) == at(node, ROOM) == set()
    teacher.call_ok("kit.py", "classroom", "down", "--yes")
    assert at(node) == EVERYWHERE


def test_a_class_that_was_created_and_not_opened_ends_the_courses_login(teacher, monkeypatch):
    def fail(*_):
        raise KitError("it ends here")

    with monkeypatch.context() as patch, log_in(teacher.url) as earlier:
        patch.setattr(Node, "listen_for_class", fail)
        assert teacher.call("kit.py", "classroom", "up", "--students", "1").returncode == 1
        with pytest.raises(AMQPError, match="403"):
            earlier.queue_declare("", exclusive=True)
    assert at(teacher.node) == set()
    teacher.call_ok("kit.py", "classroom", "down", "--yes")
    assert at(teacher.node) == EVERYWHERE


def test_a_node_that_listens_for_a_class_refuses_it_behind_the_board_and_after_a_crash(
    teacher, monkeypatch
):
    """The node has no vhost of a class here, so listening alone must be enough."""
    node = teacher.node
    monkeypatch.setenv("RABBITMQ_URL", node.url)
    relay = Relay(lambda event: None)
    board = interception.find(yes=True)
    board.attach(relay, lambda event: None)
    try:
        assert at(node) == EVERYWHERE
        node.listen_for_class(ROOM)
        wait_until(lambda: board.sees_class, "the relay at the address of the class")
        assert at(node) == at(node, ROOM) == set()
    finally:
        board.detach()
        relay.close()
    node.kill()
    node.start()
    assert at(node) == set()
    wait_until(lambda: answers_amqp(ROOM, node.port), "the node at the address of the class")
    node.listen_for_class(ROOM)  # it returns when the management port is open too
    assert at(node, ROOM) == set()
    node.listen_for_class("")
    assert at(node) == EVERYWHERE


# ---------------------------------------------------------------- what the board may show


def test_the_login_of_a_node_is_shown_unless_it_has_a_class_or_a_chosen_password(tmp_path):
    broker = LocalBroker(Node(tmp_path / "default"))
    assert broker.login_to_show == GUEST
    (broker.node.folder / "class-host").write_text(ROOM)
    assert broker.login_to_show is None
    assert LocalBroker(Node(tmp_path / "chosen", password="mine")).login_to_show is None


def test_the_login_of_compose_is_shown_unless_it_has_a_class_or_a_chosen_password(
    tmp_path, monkeypatch
):
    monkeypatch.setattr(config, "ROOT", tmp_path)
    monkeypatch.setattr(compose, "STATE", tmp_path)
    broker = ComposeBroker()
    assert broker.login_to_show == GUEST
    (tmp_path / ".env").write_text("RABBITMQ_PASSWORD=mine\n")
    assert ComposeBroker().login_to_show is None
    (tmp_path / compose.CLASS_FILE).write_text(ROOM)
    assert broker.login_to_show is None


def test_the_login_of_somebody_elses_broker_is_not_shown():
    assert ExternalBroker(config.DEFAULTS["RABBITMQ_URL"], "", "").login_to_show is None
