"""The board: the real programs that its buttons start and break, and all of it as a process."""

import json
import re
import signal
import socket
import sys
import threading

import pika
import pytest

from common.exchange import topology
from terminal.config import KitError
from terminal.exit_codes import EXIT_BAD_CONFIG, EXIT_INTERRUPTED
from tests.support.board_process import BOARD, Board
from tests.support.desk import Desk
from tests.support.kit import Kit
from tests.support.nodes import relayed
from tests.support.paths import ROOT
from tests.support.running import Running
from tests.support.waiting import wait_until
from tools.board import scripts
from tools.board.actions import Actions
from tools.board.log import Log
from tools.board.scripts import Scripts
from tools.brokers.control.probes import answers_amqp
from tools.brokers.control.sync_channel import SyncChannel
from tools.brokers.private.node import new_node
from tools.trace.log.entries import Snapshot
from tools.trace.state.clients import Processes
from tools.wire.events import Opened, Published, TrafficCounted, WireEvent

pytestmark = pytest.mark.any_broker

HOSTILE = [
    "-x",
    "--level=1",
    "Ana \"la\" 'de' \\ $HOME `x` %PATH%",
    "<b>Ana</b>",
    "👩‍💻 Zoë",
    "ñ" * 200,
    "a=b;c",
    "\u202eAna",
]


@pytest.fixture
def desk(kit):
    kit.declare()
    own = Desk(kit)
    yield own
    own.scripts.stop_all()
    assert own.scripts.pids == set()


def names_in(kit, queue: str) -> list[str]:
    return [json.loads(body)["data"]["nombre"] for _, body in kit.messages(queue)]


def test_a_name_arrives_as_typed(desk, kit):
    for nombre in HOSTILE:
        assert desk.do({"do": "publish", "level": 3, "count": 1, "nombre": nombre}) == (
            "Un evento con el nivel 3: el broker lo confirmó."
        )
    assert names_in(kit, "email_queue") == HOSTILE


def test_with_event_format_flat_the_buttons_publish_flat_events(desk, kit):
    desk.scripts.environment["EVENT_FORMAT"] = "flat"
    desk.do({"do": "publish", "level": 3, "count": 1, "nombre": "Ana"})
    [(_, body)] = kit.messages("email_queue")
    assert json.loads(body)["event_type"] == "UsuarioCreado"


def test_each_event_of_a_steady_rate_has_a_name_of_its_own(desk, kit):
    desk.do({"do": "rate", "rate": 10})
    wait_until(lambda: kit.depth("email_queue") >= 10, "ten events")
    desk.do({"do": "rate", "rate": 0})
    names = names_in(kit, "email_queue")
    assert names[:3] == ["Ana 1", "Eva 2", "Leo 3"] and len(set(names)) == len(names)


def test_without_a_broker_a_publish_is_answered_at_once(desk, kit):
    desk.log.add(Snapshot(0, 0, "down", "user_events", (), ()))
    with pytest.raises(Exception, match="El broker está parado. Arráncalo antes."):
        desk.do({"do": "publish", "level": 3, "nombre": "Ana"})
    assert kit.depth("email_queue") == 0


def test_of_a_program_that_holds_nothing_no_message_is_said_to_return(desk):
    desk.log.add(Snapshot(0, 0, "up", "user_events", (), ()))
    assert desk.do({"do": "cut", "program": desk.connect(1, 0)}).endswith("no tenía nada sin ack.")


def test_a_name_that_no_event_may_carry_is_one_sentence(desk):
    for nombre in ("", "  ", "a\nb", "a\0b", "\ud800", "x" * 201, 7, None):
        with pytest.raises(Exception, match="^El nombre no vale: .*[.]$"):
            desk.do({"do": "publish", "level": 1, "count": 1, "nombre": nombre})


def test_events_that_may_be_lost_on_their_way_are_not_called_sent(desk, shared_node):
    events: list[WireEvent] = []
    with relayed(shared_node, events.append) as behind:
        settings = desk.scripts.environment
        settings["RABBITMQ_URL"] = settings["RABBITMQ_URL"].replace(
            f":{shared_node.port}/", f":{behind.port}/"
        )

        def cut() -> None:
            wait_until(lambda: {Published, TrafficCounted} & {*map(type, events)}, "an event")
            behind.relay.cut_connection(1)

        threading.Thread(target=cut).start()
        with pytest.raises(KitError, match="De lo enviado puede haberse perdido algo"):
            desk.do({"do": "publish", "level": 1, "nombre": "Ana", "count": 100_000})


def test_a_double_click_counts_once_and_a_second_click_again(desk, kit):
    answers: list[str] = []

    def click() -> None:
        answers.append(desk.do({"do": "start", "consumer": "email"}))

    clicks = [threading.Thread(target=click) for _ in range(2)]
    for thread in clicks:
        thread.start()
    for thread in clicks:
        thread.join()
    assert answers == ["email está en marcha."] * 2
    assert len(desk.scripts.pids) == kit.consumers("email_queue") == 1
    click()
    assert len(desk.scripts.pids) == kit.consumers("email_queue") == 2


def test_a_consumer_is_stopped_as_with_ctrl_c(desk, kit):
    desk.do({"do": "start", "consumer": "loyalty"})
    program = desk.connect(1, *desk.scripts.pids)
    desk.do({"do": "publish", "level": 3, "nombre": "Ana"})
    kit.wait_for_depth("loyalty_queue", 0)
    line = desk.do({"do": "stop", "program": program})
    assert line.endswith("ha terminado bien. loyalty: procesados 1.")
    assert desk.scripts.pids == set()
    assert kit.report("loyalty_consumer_simple.py")["accounts"] == 1


def test_a_slow_consumer_holds_events_without_ack_and_a_killed_one_returns_them(desk, kit):
    desk.do({"do": "start", "consumer": "loyalty"})
    [pid] = desk.scripts.pids
    program = desk.connect(1, pid)
    desk.do({"do": "slow", "program": program})
    assert desk.scripts.slow_pids == {pid}
    desk.do({"do": "publish", "level": 3, "nombre": "Ana", "count": 8})
    wait_until(lambda: kit.depth("loyalty_queue") == 0, "the consumer to take all eight")
    desk.do({"do": "kill", "program": program})
    assert desk.scripts.pids == desk.scripts.slow_pids == set()
    wait_until(lambda: kit.depth("loyalty_queue") > 3, "what was held, in the queue again")


def test_a_slow_consumer_can_be_fast_again(desk, kit):
    desk.do({"do": "start", "consumer": "loyalty"})
    program = desk.connect(1, *desk.scripts.pids)
    for act in ("slow", "fast", "slow"):
        desk.do({"do": act, "program": program})
    desk.do({"do": "publish", "level": 3, "nombre": "Ana", "count": 100})
    desk.do({"do": "fast", "program": program})
    wait_until(
        lambda: kit.report("loyalty_consumer_simple.py")["accounts"] == 100,
        "a hundred accounts, which would take a slow consumer 100 s",
    )


def test_a_consumer_that_cannot_start_says_why(desk, kit):
    desk.scripts.environment["QUEUE_TYPE"] = "classic"  # the queues are there already
    with pytest.raises(KitError, match="^email terminó nada más arrancar: .*QUEUE_TYPE"):
        desk.do({"do": "start", "consumer": "email"})


def test_a_consumer_that_its_first_event_kills_is_not_called_running(desk):
    desk.do({"do": "fail", "mode": "crash", "consumer": "email"})
    with pytest.raises(KitError, match="^email terminó nada más arrancar: fallo simulado: este"):
        desk.do({"do": "start", "consumer": "email"})


def test_a_class_may_print_what_it_likes_in_its_scripts(tmp_path):
    script = tmp_path / "consumer.py"
    script.write_text("print('{\"a\": 1}'); print({'b': 2}); print('fin')", encoding="utf-8")
    running = Scripts(lambda run: None).start(str(script.with_suffix("")))
    assert (running.wait(10), running.last_line) == (0, "fin")


def test_what_others_started_can_be_cut_off_and_not_killed(desk):
    desk.connect(1, 4_000_000, "node")
    program = desk.connect(2, 4_000_000, "node")
    for act in ("kill", "stop", "slow"):
        with pytest.raises(KitError, match="^node no lo arrancó el tablero"):
            desk.do({"do": act, "program": program})
    desk.do({"do": "cut", "program": program})
    assert desk.cuts == [1, 2]


def test_a_cut_hits_no_program_of_another_student_with_the_same_pid():
    connections = Processes()
    for number, user in enumerate(("ana", "teo"), 1):
        connections.on_connection_opened(
            Opened(0, number, "email_consumer_simple.py", user, user, pid=1234)
        )
    assert connections.get("p1").connections == {1}


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_dead_letters_are_replayed_and_discarded(desk, kit):
    assert desk.do({"do": "replay"}) == "No hay mensajes fallidos."
    desk.do({"do": "start", "consumer": "email"})
    assert desk.do({"do": "fail", "mode": "permanent", "count": 2, "consumer": "email"}) == (
        "2 eventos con un fallo simulado: el broker los confirmó."
    )
    kit.wait_for_depth("dead_letter_queue", 2)
    assert desk.do({"do": "replay", "id": 2}) == (
        "2 mensajes fallidos: su cola los tiene otra vez."
    )
    kit.wait_for_depth("dead_letter_queue", 2)
    assert desk.do({"do": "discard"}) == "2 mensajes fallidos: el broker los borró."
    assert kit.depth("dead_letter_queue") == 0


@pytest.mark.parametrize(
    "request_",
    [
        {},
        {"do": None},
        {"do": []},
        {"do": "x"},
        {"do": "publish"},
        {"do": "publish", "level": True},
        {"do": "publish", "level": 1, "count": 3, "nombres": ["Ana", "Eva"]},
        {"do": "publish", "level": 1, "count": 11, "nombres": ["Ana"] * 11},
        {"do": "publish", "level": 1, "nombres": "A"},
        {"do": "discard", "limit": "1"},
        {"do": "publish", "level": 1, "nombre": "Ana", "count": 0},
        {"do": "fail", "mode": "--help"},
        {"do": "start", "consumer": "../x"},
        {"do": "broker", "act": "close"},
        {"do": "stop"},
        {"do": "kill", "program": "p1"},
        {"do": "cut", "program": {}},
    ],
)
def test_a_request_that_no_button_makes_starts_nothing(request_, monkeypatch):
    monkeypatch.setattr(scripts, "ScriptProcess", None)
    do = Actions(
        Log(),
        Scripts(print),
        find_program={}.get,
        is_consuming=bool,
        cut_connection=print,
        control_broker=print,
    ).do
    with pytest.raises(KitError, match="[.]$"):
        do(request_)


# ---------------------------------------------------------------- kit.py board


@pytest.fixture(scope="module")
def module_node(server, tmp_path_factory):
    with new_node(tmp_path_factory.mktemp("kept")) as kept:
        yield kept


@pytest.fixture
def up(module_node, tmp_path):
    """Return a Kit with empty queues, on a running node like that of `kit.py broker up`."""
    module_node.start()
    own = Kit(module_node.url, tmp_path / "state", node=module_node)
    own.declare()
    with own.channel() as channel:
        for queue in topology(own.settings):
            channel.queue_purge(queue.name)  # An earlier test may have left events on this node.
    yield own
    own.close()


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_what_terminals_and_buttons_start_is_on_the_page(up):
    board = Board(up)
    up.start_consumer("email")
    assert board.page.do(do="start", consumer="loyalty") == (200, "loyalty está en marcha.")
    programs = board.scene(lambda scene: len(scene["programs"]) == 2)["programs"]
    assert {(each["name"], each["ours"]) for each in programs} == {
        ("email", False),
        ("loyalty", True),
    }
    up.run_ok("events_publisher_levels.py", "--level", "3", "--nombre", "Ana", "--email", "a@b.es")
    for program in programs:
        board.step(name="Ana", state="done", place=f"program:{program['id']}")
    for program in programs:
        status, line = board.page.do(do="kill", program=program["id"])
        assert (status, line.startswith(f"{program['name']} ")) == (
            200 if program["ours"] else 409,
            True,
        )


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_a_consumer_that_cannot_reach_the_broker_is_started_with_its_warning(up):
    board = Board(up)
    assert board.page.do(do="start", consumer="email") == (200, "email está en marcha.")
    assert board.page.do(do="broker", act="kill")[0] == 200
    status, line = board.page.do(do="start", consumer="loyalty")
    assert status == 200
    assert re.fullmatch(r"loyalty está en marcha\. .*broker.*", line)


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_ctrl_c_ends_what_the_board_started_and_lets_the_others_go_on(up):
    board = Board(up)
    email = up.start_consumer("email")
    board.page.do(do="start", consumer="loyalty")
    assert board.process.interrupt() == 0, board.process.text()
    email.wait_for("Conectado de nuevo")
    assert (up.consumers("email_queue"), up.consumers("loyalty_queue")) == (1, 0)
    assert "Siguen conectados" not in board.process.text()


@pytest.mark.heavy(reason="CI has quicker tests of the board")
def test_a_killed_board_leaves_none_of_its_programs_behind(up):
    board = Board(up)
    board.page.do(do="start", consumer="loyalty")
    assert up.consumers("loyalty_queue") == 1
    board.process.kill()
    wait_until(lambda: answers_amqp("127.0.0.1", up.node.port), "the broker on its port")
    wait_until(lambda: up.consumers("loyalty_queue") == 0, "the end of the consumer")


@pytest.mark.heavy(reason="it starts and ends the board twice")
def test_a_program_of_others_is_named_and_waited_for(up):
    board = Board(up)
    wanted = pika.URLParameters(up.url)
    wanted.client_properties = {"connection_name": "almacén"}
    with SyncChannel(wanted):
        board.process.process.send_signal(signal.SIGINT)
        board.process.wait_for("Siguen conectados a través del tablero: almacén.")
        assert board.process.process.poll() is None
    assert board.process.end() == 0

    board = Board(up)
    cut_off = SyncChannel(wanted)
    board.process.process.send_signal(signal.SIGINT)
    board.process.wait_for("Siguen conectados")
    assert board.process.interrupt() == EXIT_INTERRUPTED
    wait_until(lambda: cut_off.is_closed, "the end of the connection")


@pytest.mark.heavy(reason="it waits for the board's patience to run out")
def test_an_idle_client_that_the_broker_has_disconnected_is_announced_and_waited_for(up):
    board = Board(up)
    impatient, named = pika.URLParameters(up.url), pika.URLParameters(up.url)
    impatient.heartbeat = 1  # A BlockingConnection that is not used sends none.
    named.client_properties = {"connection_name": "almacén"}
    with pytest.warns(DeprecationWarning, match="BlockingConnection"):
        idle = pika.BlockingConnection(impatient)
    wait_until(lambda: "missed heartbeats" in up.node.log(), "the broker to end the connection")
    with SyncChannel(named):
        board.process.process.send_signal(signal.SIGINT)
        board.process.wait_for("Siguen conectados a través del tablero: almacén.")
    board.process.wait_for("Siguen conectados a través del tablero: programas sin identificar.")
    assert board.process.process.poll() is None
    with pytest.raises(pika.exceptions.AMQPError):
        idle.channel()  # It now notices the end, and closes its socket.
    assert board.process.end() == 0


@pytest.mark.heavy(reason="it waits for the board to disconnect the views")
def test_ctrl_c_ends_the_board_quietly_beside_the_live_views(up):
    board = Board(up)
    up.start("dead_letter_consumer.py").wait_for("Mirando")
    up.start("setup_queues.py", "--watch").wait_for("todo vacío")
    assert board.process.interrupt() == 0, board.process.text()
    assert "Siguen conectados" not in board.process.text()


@pytest.mark.heavy(reason="it waits for its node to start again")
def test_the_board_may_start_before_the_broker(up):
    """On a machine where it finds nothing to start one with."""
    up.node.stop()
    board = Board(up, more="broker.find_server = lambda: None; sys.argv.remove('--yes')")
    assert board.scene(lambda scene: scene["notice"])["notice"].startswith("No hay ningún broker")
    status, line = board.page.do(do="publish", level=1, nombre="Ana")
    assert (status, "El broker está parado" in line) == (409, True)
    up.node.start()
    board.process.wait_for("Broker: nodo privado")
    assert board.page.do(do="publish", level=3, nombre="Ana")[0] == 200
    board.step(name="Ana", state="queued", place="queue:email_queue")


@pytest.mark.heavy(reason="its board starts a new node")
def test_a_class_may_begin_with_nothing_and_leave_nothing_running(up):
    """The board starts a broker, which ends with it."""
    up.node.stop()
    board = Board(up)
    assert up.node.running
    assert board.page.do(do="start", consumer="email")[0] == 200
    board.scene(lambda scene: len(scene["programs"]) == 1)
    assert board.process.interrupt() == 0
    assert not up.node.running


def test_the_board_may_stand_beside_a_broker_of_others(kit, tmp_path):
    kit.declare()
    board = Board(kit.using(management=kit.node.management_url), folder=tmp_path)
    notice = board.scene(lambda scene: "RABBITMQ_URL=" in scene["notice"])["notice"]
    kit.using(url=re.search(r"RABBITMQ_URL=(\S+)", notice)[1]).start_consumer("email")
    assert board.page.do(do="publish", level=3, nombre="Ana")[0] == 200
    board.step(name="Ana", state="done")
    status, line = board.page.do(do="broker", act="kill")
    assert (status, line.startswith("Este broker no lo arrancó el kit")) == (409, True)


def test_a_port_that_is_taken_is_one_sentence(kit, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = str(taken.getsockname()[1])
        ended = Running(
            [sys.executable, "-c", BOARD, str(tmp_path), "board", "--port", port],
            kit.environment(PYTHONPATH=str(ROOT)),
            tmp_path,
        )
        assert ended.end() == EXIT_BAD_CONFIG
    assert ended.out == []
    assert ended.err == [
        f"Otro programa usa el puerto {port}: elige otro con --port, o quita la"
        " opción y el tablero busca uno libre."
    ]
