"""The private node has the course's two accounts, except while it is a class's.

tests/classroom/test_on_compose.py checks the same on docker compose."""

from urllib.error import HTTPError

import pytest
from pika.exceptions import AMQPError

from terminal import config
from terminal.config import KitError
from terminal.management import ALL_PERMISSIONS, ManagementClient
from terminal.urls import BrokerUrl
from tests.support.logins import COURSE, EVERYWHERE, accepting, accepting_the_course, log_in
from tests.support.settings import replace_folder
from tests.support.teacher import ROOM, teachers_computer
from tests.support.waiting import wait_until
from tools.board import interception
from tools.brokers.control.management import AdminClient
from tools.brokers.control.probes import answers_amqp
from tools.brokers.kinds import compose
from tools.brokers.kinds.compose import ComposeBroker
from tools.brokers.kinds.external import ExternalBroker
from tools.brokers.kinds.local import LocalBroker
from tools.brokers.private.node import Node
from tools.classroom import access
from tools.system.ports import can_connect
from tools.wire.relay import Relay

GUEST = "guest", "guest"


@pytest.fixture(scope="module")
def teacher(server, tmp_path_factory):
    """Its node first ran without the course's login, like one of an earlier release."""
    with teachers_computer(tmp_path_factory.mktemp("teacher")) as kit:
        assert at(kit.node) == set()
        kit.node.stop()
        LocalBroker(kit.node).start()
        yield kit


def at(node: Node, host: str = "127.0.0.1", *login: str) -> set:
    """Return which ports of the node accept the login, by default both of the course."""
    url = BrokerUrl(node.url).with_address(host, node.port)
    check = accepting if login else accepting_the_course
    return check(url, f"http://{host}:{node.management_port}", *login)


def broker_up(teacher, *login: str) -> str:
    url = BrokerUrl(teacher.url).with_login(*(login or GUEST))
    return teacher.using(url=url).call_ok("kit.py", "broker", "up").stdout


def set_guest_password(client: ManagementClient, password: str) -> None:
    client.request("PUT", "users/guest", {"password": password, "tags": "administrator"})


@pytest.mark.heavy("3.10", "3.13", reason="each version starts a node twice")
@pytest.mark.also_on_rabbitmq("3.10", "3.13", reason="their definitions differ")
@pytest.mark.parametrize("login", COURSE)
def test_the_courses_login_uses_the_default_vhost_and_its_management_page(teacher, login):
    page = ManagementClient(teacher.node.management_url, *login, timeout_s=30)
    with log_in(teacher.url, *login) as channel:
        channel.queue_declare("email_queue")
        channel.queue_bind("email_queue", "amq.topic", "user.*")
        channel.basic_publish("amq.topic", "user.created", b"Juan")
    look = {"count": 1, "ackmode": "ack_requeue_false", "encoding": "auto"}
    [message] = page.request("POST", "queues/%2F/email_queue/get", look)
    assert message["payload"] == "Juan"
    assert page.request("GET", "overview")["rabbitmq_version"]
    page.request("DELETE", "queues/%2F/email_queue")


def test_the_courses_logins_are_listed_accounts_with_no_other_rights(teacher):
    node = teacher.node
    page = ManagementClient(node.management_url, "user", "pass", timeout_s=30)
    node.ctl("stop_app")
    node.ctl("start_app")
    listed = {user["name"] for user in node.management.request("GET", "users")}
    assert listed == {"guest", "user", "ecomarket_user"}
    assert at(node, "127.0.0.1", "user", "other") == set()
    assert at(node, "127.0.0.1", "guest", "pass") == set()
    node.management.create_vhost("other")
    with pytest.raises(AMQPError, match="530"):
        log_in(BrokerUrl(node.url).with_vhost("other"))
    assert [vhost["name"] for vhost in page.request("GET", "vhosts")] == ["/"]
    for path in ("users/eva", "vhosts/mine", "policies/%2F/mine"):
        with pytest.raises(HTTPError, match="40[13]"):
            page.request("PUT", path)


@pytest.mark.heavy(reason="CI has quicker tests of the course's login")
@pytest.mark.parametrize("tags", ["management", "management,kit"])
def test_somebodys_account_called_user_keeps_its_password_and_its_connections(teacher, tags):
    node, password = teacher.node, "mine"
    node.management.request("PUT", "users/user", {"password": password, "tags": tags})
    node.management.request("PUT", "permissions/%2F/user", ALL_PERMISSIONS)
    before = node.management.request("GET", "users/user")
    with log_in(node.url, "user", password) as channel:
        node.class_listener.listen(ROOM)
        assert at(node, ROOM, "user", password) == EVERYWHERE
        node.class_listener.listen("")
        broker_up(teacher)
        channel.queue_declare("", exclusive=True)
    assert node.management.request("GET", "users/user") == before
    node.management.request("DELETE", "users/user")
    broker_up(teacher)


@pytest.mark.heavy(reason="CI has quicker tests of the course's login")
def test_somebodys_account_with_the_courses_password_stays_and_closes_the_class(teacher):
    node = teacher.node
    teacher.call_ok("kit.py", "classroom", "up", "--students", "1")
    node.management.request("PUT", "users/user", {"password": "pass", "tags": "management"})
    node.management.request("PUT", "permissions/%2F/user", ALL_PERMISSIONS)
    before = node.management.request("GET", "users/user")
    with log_in(node.url) as channel:
        refused = teacher.call("kit.py", "classroom", "up")
        assert refused.returncode == 1 and f"{node.management_url}/#/users/user" in refused.stderr
        assert "La clase está cerrada" in broker_up(teacher)
        channel.queue_declare("", exclusive=True)
    assert not can_connect(ROOM, node.port) and not can_connect(ROOM, node.management_port)
    assert "La clase está cerrada" in teacher.call_ok("kit.py", "classroom", "show").stdout
    assert node.management.request("GET", "users/user") == before
    node.management.request("DELETE", "users/user")
    teacher.call_ok("kit.py", "classroom", "up")
    assert at(node, ROOM) == set()
    # To the broker, ROOM is this computer. So it is asked about guest at another address.
    from_the_class = 'rabbit_access_control:check_user_loopback(<<"guest">>, {192,0,2,1}).'
    assert node.ctl("eval", from_the_class).strip() == "not_allowed"
    teacher.call_ok("kit.py", "classroom", "down", "--yes")


@pytest.mark.heavy(reason="CI has quicker tests of the course's login")
def test_broker_up_adds_a_third_login_and_changes_no_account_of_somebody_else(teacher):
    node = teacher.node
    for password in "mistyped", 'ñ "$#\\':
        shown = broker_up(teacher, "josé", password)
        assert at(node, "127.0.0.1", "josé", password) == EVERYWHERE
        assert "ya acepta" in shown and "RABBITMQ_URL=" not in shown and password not in shown
    node.management.request("DELETE", "users/jos%C3%A9")
    shown = broker_up(teacher, "guest", "other")
    assert "el kit no la cambia" in shown and "ya acepta" not in shown
    assert at(node, "127.0.0.1", *GUEST) == EVERYWHERE


def test_a_broker_that_is_not_the_kits_gets_no_account(kit, tmp_path, monkeypatch):
    monkeypatch.setattr("tools.brokers.private.node.LOCAL_NODE", tmp_path / "none")
    monkeypatch.setattr(compose, "STATE", tmp_path)
    monkeypatch.setattr("tools.environment.enter", lambda yes: None)
    assert "solo crea cuentas en los suyos" in broker_up(kit, "user", "pass")
    assert at(kit.node) == set()


@pytest.mark.heavy(reason="CI has quicker tests of the course's login")
def test_a_password_that_a_person_chose_ends_the_courses_login_and_the_kits_does_not(
    teacher, tmp_path, monkeypatch
):
    node = teacher.node
    replace_folder(monkeypatch, "ROOT", tmp_path)
    access.change_guest_password(AdminClient(node.url, node.management_url, config.load()))
    broker_up(teacher)
    assert at(node) == EVERYWHERE
    from_kit = config.dotenv()["RABBITMQ_PASSWORD"]
    set_guest_password(ManagementClient(node.management_url, "guest", from_kit), "mine")
    assert "está protegido" in broker_up(teacher, "user", "pass")
    assert at(node) == set()
    set_guest_password(ManagementClient(node.management_url, "guest", "mine"), "guest")
    broker_up(teacher)


@pytest.mark.heavy("3.10", "3.13", reason="each version starts a node twice")
@pytest.mark.also_on_rabbitmq("3.10", "3.13", reason="their definitions differ")
def test_a_class_ends_the_courses_login_until_the_class_is_deleted(teacher):
    node = teacher.node
    with log_in(node.url) as earlier:
        teacher.call_ok("kit.py", "classroom", "up", "--students", "1")
        wait_until(lambda: earlier.is_closed, "the earlier connection to be closed")
    assert "tiene una clase" in broker_up(teacher, "user", "pass")
    assert at(node) == at(node, ROOM) == set()
    teacher.call_ok("kit.py", "classroom", "down", "--yes")
    assert at(node) == EVERYWHERE


@pytest.mark.heavy(reason="CI has quicker tests of the course's login")
@pytest.mark.parametrize("steps", range(5))
def test_a_classroom_up_that_ends_at_any_step_opens_no_port_to_the_courses_logins(
    teacher, monkeypatch, steps
):
    """The steps are calls of rabbitmqctl: one export, two deletions and the new listener."""
    node, ctl, done = teacher.node, Node.ctl, []

    def ending(*arguments, **options):
        if len(done) < steps:
            done.append(ctl(*arguments, **options))
        if len(done) == steps:
            raise KitError("it ends here")
        return done[-1]

    with monkeypatch.context() as patch:
        patch.setattr(Node, "ctl", ending)
        assert teacher.call("kit.py", "classroom", "up", "--students", "1").returncode == 1
    assert answers_amqp(ROOM, node.port) == (steps == 4)
    if steps < 3:
        broker_up(teacher)
    assert at(node) == set()
    teacher.call_ok("kit.py", "classroom", "down", "--yes")
    assert at(node) == EVERYWHERE


def test_a_node_that_listens_for_a_class_refuses_it_behind_the_board_and_after_a_crash(
    teacher, monkeypatch
):
    """The node has no vhost of a class here, so listening alone must be enough."""
    node = teacher.node
    monkeypatch.setenv("RABBITMQ_URL", node.url)
    relay = Relay(lambda event: None)
    board = interception.create_interceptor(yes=True)
    board.attach(relay, lambda event: None)
    try:
        assert at(node) == EVERYWHERE
        node.class_listener.listen(ROOM)
        wait_until(lambda: board.relays_classroom_traffic, "the relay at the address of the class")
        assert at(node) == at(node, ROOM) == set()
    finally:
        board.detach()
        relay.close()
    node.kill()
    node.start()
    # Its logins are not checked yet.
    assert at(node) == set() and not can_connect(ROOM, node.port)
    broker_up(teacher)
    assert at(node, ROOM) == set()
    node.class_listener.listen("")
    broker_up(teacher)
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
    replace_folder(monkeypatch, "ROOT", tmp_path)
    monkeypatch.setattr(compose, "STATE", tmp_path)
    broker = ComposeBroker()
    assert broker.login_to_show == GUEST
    (tmp_path / ".env").write_text("RABBITMQ_PASSWORD=mine\n")
    assert ComposeBroker().login_to_show is None
    (tmp_path / compose.CLASSROOM_HOST_FILE).write_text(ROOM)
    assert broker.login_to_show is None


def test_the_login_of_somebody_elses_broker_is_not_shown():
    assert ExternalBroker(config.DEFAULTS["RABBITMQ_URL"], "", "").login_to_show is None
