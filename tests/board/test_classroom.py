"""The class on the board: three students of a real class, on a node of their own."""

import json
from dataclasses import replace

import pika
import pytest

from ecomarket import events
from tests.support.board_client import Page
from tests.support.browser import SMALLEST_PX, UNREADABLE, dot, expect
from tests.support.kit import succeeded
from tests.support.teacher import ROOM, teachers_computer
from tests.support.waiting import wait_until
from tests.support.written_board import WrittenBoard, WrittenLog
from tools.board.app import Board
from tools.brokers.control.probes import answers_amqp
from tools.brokers.control.sync_channel import SyncChannel
from tools.classroom import store
from tools.commands import board

pytestmark = pytest.mark.any_broker


@pytest.fixture(scope="module")
def teacher(server, tmp_path_factory):
    """Return the Kit of a teacher with a class of three: Iván has a hostile name."""
    folder = tmp_path_factory.mktemp("teacher")
    (folder / "alumnos.csv").write_text("Ana\nEva\nIván\n", encoding="utf-8")
    with teachers_computer(folder) as kit, pytest.MonkeyPatch.context() as patch:
        patch.setenv("RABBITMQ_URL", kit.url)
        patch.setenv("STATE_DIR", str(kit.state))
        succeeded(kit.call("kit.py", "classroom", "up", "--names", str(folder / "alumnos.csv")))
        made = store.load()
        assert made
        store.save(
            replace(made, students=[*made.students[:2], replace(made.students[2], name="<b>Iván")])
        )
        yield kit


class Front:
    """A board that stands in front of the class's broker, and a page of it."""

    def __init__(self):
        self.board = Board(yes=True)
        self.server = board.start_web_server(0, self.board)
        self.board.attach_if_broker_running()
        self.page = Page(self.server.url)

    def tiles(self) -> dict[str, dict]:
        status = json.loads(self.page.ask(name="class?look")[1])
        assert not status["problem"]
        return {each["user"]: each for each in status["students"]}

    def entries(self, kind: str) -> list[dict]:
        """Return the entries of the log that have this JSON key: "step" or "scene"."""
        entries = [json.loads(entry.text) for entry in self.board.log.read_all()]
        return [entry[kind] for entry in entries if kind in entry]

    def wait_for(self, name: str) -> None:
        wait_until(
            lambda: name in {step["name"] for step in self.entries("step")},
            name,
            lambda: str(self.entries("step") or self.entries("scene")),
        )

    def end(self) -> None:
        self.board.detach_and_drain(lambda: True)
        self.board.close()
        self.server.shutdown()


@pytest.fixture
def front(teacher, standing):
    if not standing:
        standing.append(Front())
    return standing[0]


@pytest.fixture(scope="module")
def standing(teacher):
    """The board that the tests share, until one of them ends it."""
    shared: list[Front] = []
    yield shared
    for each in shared:
        each.end()


class Student:
    """A student's program, on another computer."""

    def __init__(self, user: str):
        made = store.load()
        assert made
        [account] = [each for each in made.students if each.user == user]
        wanted = pika.URLParameters(made.student_url(account))
        wanted.client_properties = {"connection_name": f"de_{user}"}
        self.channel = SyncChannel(wanted)

    def publish(self, nombre: str) -> None:
        event = events.encode(events.user_created(nombre, "a@b.es"))
        self.channel.basic_publish("user_events", "", event, mandatory=True)


@pytest.fixture
def students(front):
    """Return the program of each student, by user."""
    wait_until(
        lambda: front.board.interception.relays_classroom_traffic,
        "the board to stand before the class",
    )
    connected = {user: Student(user) for user in ("ana", "eva", "ivan")}
    yield connected
    for each in connected.values():
        each.channel.close()


def test_tiles_tell_who_is_connected_and_who_is_stuck(front, students):
    students["ivan"].channel.close()
    students["eva"].channel.basic_consume("email_queue", lambda *_: None)
    for user in ("ana", "eva"):
        students[user].publish("Luis")
    nothing = {"programs": [], "ready": 0, "unacked": 0, "dead": 0, "problems": ""}
    expected = {
        "ana": nothing
        | {
            "name": "Ana",
            "user": "ana",
            "programs": ["de_ana"],
            "ready": 3,
            "problems": "sin consumidor: analytics, email, loyalty",
        },
        "eva": nothing
        | {"name": "Eva", "user": "eva", "programs": ["de_eva"], "ready": 2, "unacked": 1},
        "ivan": nothing | {"name": "<b>Iván", "user": "ivan"},
    }
    wait_until(lambda: front.tiles() == expected, "the tiles", lambda: str(front.tiles()))


def test_the_diagram_shows_the_vhost_of_the_student_who_is_chosen_and_no_other(front, students):
    held: list = []
    students["ana"].channel.basic_consume("email_queue", lambda *each: held.append(each))
    students["ana"].publish("antes")
    wait_until(lambda: held, "an event without an ack")
    assert front.page.do(do="watch", user="ana") == (
        200,
        "Se ve el vhost de Ana, y los botones actúan en él.",
    )
    front.wait_for("antes")
    students["eva"].publish("de Eva")
    students["ana"].publish("de Ana")
    front.wait_for("de Ana")
    assert "de Eva" not in {step["name"] for step in front.entries("step")}
    assert front.entries("step")[0]["state"] == "held"
    [program] = front.entries("scene")[-1]["programs"]
    assert (program["name"], program["queue"]) == ("de_ana", "email_queue")
    assert front.page.do(do="publish", level=3, nombre="Luis")[0] == 200
    front.wait_for("Luis")
    assert front.page.do(do="watch", user="")[0] == 200
    assert front.entries("step") == []
    assert front.page.do(do="watch", user="pepe") == (409, "Ese estudiante no está en la clase.")


def test_without_a_class_the_board_is_as_it_was(front, students, tmp_path, monkeypatch):
    assert front.page.do(do="watch", user="eva")[0] == 200
    students["eva"].publish("Luis")
    front.wait_for("Luis")
    monkeypatch.setattr(store, "FOLDER", tmp_path)
    monkeypatch.setattr("tools.classroom.status.fetch_student_statuses", None)
    assert front.page.ask(name="class?look")[1] == b"null"
    assert front.entries("step") == []


def test_a_cut_hits_one_student_only(front, students):
    another = Student("eva")
    for _ in range(2):
        status, line = front.page.do(do="cut student", user="eva")
        assert (status, line.partition(":")[0]) == (200, "Eva ya no tiene ninguna conexión")
    for cut_off in (students["eva"], another):
        wait_until(lambda: cut_off.channel.is_closed, "the end of Eva's connections")
    assert not students["ana"].channel.is_closed and not students["ivan"].channel.is_closed
    students["ana"].publish("Luis")


def test_the_page_has_a_tile_for_each_student_and_goes_from_it_to_the_diagram(
    front, students, page
):
    students["ivan"].channel.basic_consume("email_queue", lambda *_: None)
    students["ivan"].publish("Marta")
    page.goto(front.server.url)
    page.get_by_role("button", name="Tablero libre").click()
    page.get_by_role("button", name="Clase").click()
    tile = page.get_by_role("listitem").filter(has_text="<b>Iván")
    expect(tile).to_contain_text("de_ivan")
    expect(tile.get_by_role("img", name="2 listos")).to_be_visible()
    page.keyboard.press("l")  # behind the tiles, it kills the broker
    page.get_by_role("button", name="Ver a <b>Iván").click()
    expect(dot(page, "Marta.*sin ack en de_ivan")).to_be_visible()
    expect(page.get_by_role("button", name="Clase <b>Iván")).to_be_visible()
    page.keyboard.press("5")
    page.get_by_role("button", name="Cortar a <b>Iván").click()
    wait_until(lambda: students["ivan"].channel.is_closed, "the end of Iván's connection")
    page.get_by_role("button", name="Ver al profesor").click()
    expect(dot(page, "Marta")).to_have_count(0)
    expect(page.get_by_role("button", name="Clase", exact=True)).to_be_visible()


def test_forty_students_can_be_read_on_a_projector(page):
    board = WrittenBoard(WrittenLog())
    student = {
        "programs": ["email", "loyalty"],
        "ready": 1234,
        "unacked": 200,
        "dead": 12,
        "problems": "sin consumidor: analytics; mensajes fallidos",
    }
    board.students = lambda with_students: {
        "watched": "",
        "students": [
            student | {"name": f"María Ángeles García {number}", "user": f"maria-{number}"}
            for number in range(40)
        ],
    }
    page.goto(board.url)
    page.get_by_role("button", name="Clase").click()
    expect(page.get_by_role("listitem").filter(has_text="García")).to_have_count(40)
    assert page.evaluate(UNREADABLE, SMALLEST_PX) == []
    for selector in ("#students", ".tile:last-child", ".tile:last-child .problems"):
        assert page.eval_on_selector(
            selector,
            "each => each.scrollHeight <= each.clientHeight + 1"
            " && each.scrollWidth <= each.clientWidth + 1",
        )
    board.shutdown()


def test_after_a_restart_the_class_finds_the_board_and_after_its_end_the_broker(
    front, standing, teacher
):
    def is_seen() -> bool:
        """Whether a program of Eva's that connects now passes through the board."""
        return front.board._connected_programs() != []

    for act in ("kill", "start"):
        assert front.page.do(do="broker", act=act)[0] == 200
    wait_until(lambda: answers_amqp(ROOM, teacher.node.port), "the board at the room's address")
    eva = Student("eva")
    wait_until(is_seen, "Eva's program on the board")
    eva.channel.close()
    standing.remove(front)
    front.end()
    wait_until(lambda: answers_amqp(ROOM, teacher.node.port), "the broker at the room's address")
    Student("eva").channel.close()
    assert not front.board._connected_programs()
