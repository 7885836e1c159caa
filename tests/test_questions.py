"""Every question of the terminal: no way of not saying yes changes anything, and a yes does.

A new question needs a fixture here, and a row in QUESTIONS. The commands run in this process, with
a real terminal or pipe as their input.
"""

import ast
import os
import re
import signal
import sys
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack, nullcontext
from typing import NamedTuple

import pytest

from terminal import cli, console
from common import exchange
from terminal.config import _dotenv
from terminal.exit_codes import EXIT_CHECK_FAILED, EXIT_INTERRUPTED, EXIT_OK
from tests.support.kit import Kit, succeeded
from tests.support.paths import PACKAGES, ROOT
from tools import environment
from tools.brokers import discovery, lifecycle
from tools.brokers.control.node_errors import OldData
from tools.brokers.kinds import compose, external
from tools.brokers.private import node
from tools.classroom import store
from tools.commands import board, grade
from tools.commands import test as test_command
from tools.judge import brokers
from tools.judge.results import ChallengeResult
from tools.system import dev_tools, piped_input
from tools.system.ports import free_port

pytestmark = pytest.mark.any_broker

# Each fixture, with the functions through which its command asks
QUESTIONS = {
    "use_a_broker": ["discovery.may_use", "discovery.ask_to_use"],
    "use_a_broker_for_the_board": ["discovery.may_use", "discovery.ask_to_use"],
    "create_accounts": ["classroom._confirm_account_creation", "discovery.ask_to_use"],
    "create_accounts_on_a_named_broker": [
        "classroom._confirm_account_creation",
        "discovery.ask_to_use",
    ],
    "delete_the_class": ["classroom.run_down"],
    "install_rabbitmq": ["discovery.require_server"],
    "set_old_data_aside": ["local._move_data_to_backup"],
    "install_test_tools": ["test.install_tools"],
    "run_an_unguarded_program": ["grade._explain_why_not_run"],
    "discard": ["discarding.question"],
    "reset": ["deletion._require_confirmation"],
    "reset_with_force": ["deletion._require_confirmation"],
    "remove_a_consumer": ["deletion._require_confirmation"],
    "free_the_names": ["deletion._require_confirmation"],
    "free_an_empty_classic_queue": ["deletion._require_confirmation"],
}
NOT_QUESTIONS = {
    "_reaper.main",  # it waits for a pipe to close
    "questions.confirm",  # how the others ask
    "piped_input._read_stdin_once",
    "relay_process.main",  # reads its settings from the board
    "demo_runner.begin_act",  # a pause between two acts, which happen in a vhost of the demo
}
ASKING_CALL = re.compile(
    r"(questions\.)?confirm|(\w+\.)?(ask_to_use|print_question|input|getpass|stdin\.read\w*)"
)

# What a person does at the terminal when the question appears
AT_A_TERMINAL = {
    "n": lambda keyboard: keyboard.write(b"n\n"),
    "no": lambda keyboard: keyboard.write(b"no\n"),
    "Enter": lambda keyboard: keyboard.write(b"\n"),
    "Escape": lambda keyboard: keyboard.write(b"\x1b\n"),
    "other text": lambda keyboard: keyboard.write("sí, pero luego\n".encode()),
    "bytes that are no text": lambda keyboard: keyboard.write(b"s\xed\n"),
    "Ctrl-D": lambda keyboard: keyboard.write(b"\x04"),
    "Ctrl-C": lambda keyboard: signal.raise_signal(signal.SIGINT),
    "closed terminal": lambda keyboard: keyboard.close(),
}
PIPED = {"piped n": b"n\n", "piped by PowerShell": b"\xef\xbb\xbfNo\r\n", "piped Enter": b"\n"}
NO_ANSWER = "no terminal", "closed stdin", "silent pipe"


def say_yes(keyboard):
    keyboard.write(b"s\n")


class Scene(NamedTuple):
    """A command that is about to ask, and a view of what a yes would change."""

    kit: Kit
    command: str
    state: Callable[[], object]
    needs_an_answer: bool = True  # else it goes on when nobody is there to answer
    is_optional: bool = False  # after a no, the command does its work without this step


def answered(scene: Scene, way: str | Callable):
    """Run the command. Return its result, and the functions that were running when it asked."""
    act = AT_A_TERMINAL.get(way, way)
    run, print_question, functions = cli.run, console.print_question, set()
    with ExitStack() as stack, pytest.MonkeyPatch.context() as patch:
        if callable(act):
            writing, reading = os.openpty()
        else:
            reading, writing = os.pipe()
        keyboard = stack.enter_context(open(writing, "wb", buffering=0))
        stdin = stack.enter_context(open(reading, encoding="utf-8"))
        if way in PIPED:
            keyboard.write(PIPED[way])
            keyboard.close()
        elif way == "no terminal":
            stdin = stack.enter_context(open(os.devnull, encoding="utf-8"))

        def run_with_stdin(main):
            sys.stdin = None if way == "closed stdin" else stdin  # Kit.call() restores it
            run(main)

        def answer(text):
            print_question(text)
            frame = sys._getframe()
            while frame := frame.f_back:
                module = frame.f_globals["__name__"].rpartition(".")[2]
                functions.add(f"{module}.{frame.f_code.co_name}")
            act(keyboard)

        patch.setattr(cli, "run", run_with_stdin)
        patch.setattr(console, "print_question", answer)
        patch.setattr(piped_input, "SILENCE_S", 0)
        return scene.kit.call(*scene.command.split()), functions


@pytest.mark.slow
@pytest.mark.not_on_windows("it has no pseudo-terminals")
@pytest.mark.parametrize("question", QUESTIONS)
def test_only_a_yes_changes_anything(question, request, shared_node):
    scene = request.getfixturevalue(question)
    before = scene.state()
    for way in *AT_A_TERMINAL, *PIPED, *(NO_ANSWER if scene.needs_an_answer else ()):
        result, functions = answered(scene, way)
        assert scene.state() == before, way
        assert functions >= set(QUESTIONS[question]) or way not in AT_A_TERMINAL, result
        if way == "Ctrl-C":
            assert result.returncode == EXIT_INTERRUPTED
        else:
            assert (result.returncode == EXIT_OK) == scene.is_optional, (way, result)
    succeeded(answered(scene, say_yes)[0])
    assert scene.state() != before


@pytest.mark.slow
def test_every_function_that_asks_is_in_the_table_and_asks_once():
    files = [
        *ROOT.glob("*.py"),
        *(
            file
            for folder in (*PACKAGES, "benchmarks", "tools")
            for file in (ROOT / folder).rglob("*.py")
            if not any(part.startswith(".") for part in file.relative_to(ROOT).parts)
        ),
    ]
    asking = Counter(
        f"{file.stem}.{function.name}"
        for file in files
        if ASKING_CALL.search(file.read_text(encoding="utf-8"))
        for function in ast.walk(ast.parse(file.read_bytes()))
        if isinstance(function, ast.FunctionDef)
        for call in ast.walk(function)
        if isinstance(call, ast.Call) and ASKING_CALL.fullmatch(ast.unparse(call.func))
    )
    for name in NOT_QUESTIONS:
        del asking[name]
    assert asking == {function: 1 for functions in QUESTIONS.values() for function in functions}


# ---------------------------------------------------------------- no answer, and a late one


@pytest.mark.parametrize("way", NO_ANSWER)
def test_broker_up_goes_on_when_nobody_is_there_to_answer(use_a_broker, way):
    assert "Los scripts lo usarán" in succeeded(answered(use_a_broker, way)[0]).stdout


def test_a_piped_no_also_answers_a_second_question(monkeypatch):
    """The board asks again about a broker that appears while it runs."""
    reading, writing = os.pipe()
    with open(reading, encoding="utf-8") as stdin, open(writing, "wb", buffering=0) as pipe:
        monkeypatch.setattr(sys, "stdin", stdin)
        monkeypatch.setattr(piped_input, "SILENCE_S", 0)
        pipe.write(b"n")
        assert [piped_input.piped_line(), piped_input.piped_line()] == ["n", "n"]


def test_accounts_are_created_on_a_broker_that_was_named_when_nobody_is_there_to_answer(
    create_accounts_on_a_named_broker,
):
    succeeded(answered(create_accounts_on_a_named_broker, "no terminal")[0])
    assert "alumno-01" in create_accounts_on_a_named_broker.state()[0]


def test_a_class_is_reopened_without_a_question_but_a_new_student_needs_a_yes(create_accounts):
    kit, command, state, *_ = create_accounts
    kit.call_ok(*command.split(), "--yes")
    before = state()
    kit.call_ok(*command.split())
    assert kit.call(*command.split(), "--students", "2").returncode == EXIT_CHECK_FAILED
    assert state() == before


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.not_on_windows("it has no pseudo-terminals")
@pytest.mark.parametrize("arrives", ["an event", "a student"])
def test_a_yes_to_deleting_the_class_does_not_cover_what_arrives_after_the_question(
    delete_the_class, arrives
):
    kit, classroom = delete_the_class.kit, store.load()
    student = kit.using(url=classroom.student_url(classroom.students[0]))
    answers = [b"n\n", b"s\n"]

    def hesitate(keyboard):
        if len(answers) == 2 and arrives == "an event":
            student.publish_event(queue="email_queue")
        elif len(answers) == 2:
            kit.call_ok("kit.py", "classroom", "up", "--students", "2", "--yes")
        keyboard.write(answers.pop())

    result, _ = answered(delete_the_class, hesitate)
    first, second, _ = result.stdout.split("¿Borrarlo todo?")
    assert result.returncode == EXIT_CHECK_FAILED and "0 eventos, y 2 usuarios" in first
    if arrives == "an event":
        assert "1 eventos, y 2 usuarios" in second and student.depth("email_queue") == 1
    else:
        assert "0 eventos, y 3 usuarios" in second and "alumno-02" in delete_the_class.state()[0]


# ---------------------------------------------------------------- the questions of kit.py


@pytest.fixture
def computer(tmp_path, monkeypatch):
    """Let kit.py run on a computer without Docker, on which it has started nothing."""
    monkeypatch.setattr(environment, "enter", lambda yes: None)
    monkeypatch.setattr(node, "LOCAL_NODE", tmp_path / "data" / "broker")
    monkeypatch.setattr(compose, "STATE", tmp_path)
    monkeypatch.setattr(compose, "up", lambda: False)
    monkeypatch.setattr(external, "LAST_BOARD_FILE", tmp_path / "board.json")
    monkeypatch.setattr(store, "FOLDER", tmp_path / "classroom")


@pytest.fixture
def without_broker(computer, tmp_path):
    return Kit(f"amqp://guest:guest@127.0.0.1:{free_port()}/%2F", tmp_path / "state")


def came_across(kit: Kit, monkeypatch) -> Kit:
    """Return a Kit whose broker is in .env only, so that the user has not asked for it."""
    monkeypatch.setattr(_dotenv, "read", lambda _: _dotenv.Dotenv({"RABBITMQ_URL": kit.url}))
    return kit.with_api().using(url="")


def names(kit: Kit, resource: str) -> set[str]:
    return {each["name"] for each in kit.node.management.request("GET", resource)}


def queues(kit: Kit) -> dict[str, int]:
    """Return the depth of each queue."""
    return {name: kit.depth(name) for name in names(kit, f"queues/{kit.url.rpartition('/')[2]}")}


@pytest.fixture
def use_a_broker(computer, kit, monkeypatch):
    used = []
    monkeypatch.setattr(lifecycle, "describe", used.append)
    asked = came_across(kit, monkeypatch)
    return Scene(asked, "kit.py broker up", used.copy, needs_an_answer=False)


@pytest.fixture
def use_a_broker_for_the_board(computer, kit, monkeypatch):
    class AlreadyInterrupted:
        count = 1

    monkeypatch.setattr(board, "InterruptCounter", AlreadyInterrupted)
    monkeypatch.setattr(discovery, "stop_it_on_signals", lambda: None)
    asked, command = (
        came_across(kit, monkeypatch),
        f"kit.py board --no-browser --port {free_port()}",
    )

    def state():  # a board notes the port at which it stood before the broker
        return queues(kit), external.LAST_BOARD_FILE.exists()

    return Scene(asked, command, state, needs_an_answer=False)


@pytest.fixture
def create_accounts_on_a_named_broker(computer, own_kit):
    """A broker has room for one class, so it is not the one that other tests use meanwhile."""
    kit = own_kit

    def state():
        users = names(kit, "users") & {"profe", "alumno-01", "alumno-02"}
        return users, "clase" in names(kit, "vhosts"), store.load()

    command = "kit.py classroom up --students 1 --host 127.0.0.1"
    yield Scene(kit.with_api(), command, state, needs_an_answer=False)
    kit.with_api().call_ok("kit.py", "classroom", "down", "--yes")


@pytest.fixture
def create_accounts(create_accounts_on_a_named_broker, own_kit, monkeypatch):
    asked = came_across(own_kit, monkeypatch)
    return create_accounts_on_a_named_broker._replace(kit=asked, needs_an_answer=True)


@pytest.fixture
def delete_the_class(create_accounts):
    create_accounts.kit.call_ok(*create_accounts.command.split(), "--yes")
    return create_accounts._replace(command="kit.py classroom down")


@pytest.fixture
def start_nothing(monkeypatch):
    """Let `broker up` end well without starting a node."""
    monkeypatch.setattr(node.Node, "start", lambda _: None)
    monkeypatch.setattr(lifecycle, "describe", lambda _: None)


@pytest.fixture
def install_rabbitmq(without_broker, start_nothing, monkeypatch):
    installed = []
    monkeypatch.setattr(discovery, "find_server", installed.copy)
    monkeypatch.setattr(discovery, "has_apt", lambda: True)
    monkeypatch.setattr(discovery, "install_rabbitmq", lambda: installed.append("rabbitmq"))
    return Scene(without_broker, "kit.py broker up", installed.copy)


@pytest.fixture
def run_an_unguarded_program(computer, kit, monkeypatch):
    """tests/judge/test_guard.py has such a program graded."""
    commands = []

    def run(_broker, command, number, seed, **_):
        commands.append(command)
        return ChallengeResult(number, seed, "valid")

    monkeypatch.setattr(brokers, "open_broker", lambda *_: nullcontext(""))
    monkeypatch.setattr(grade, "grade", run)
    return Scene(kit, "kit.py grade --command true --challenge 1", commands.copy)


@pytest.fixture
def set_old_data_aside(without_broker, start_nothing, monkeypatch):
    """tests/brokers/test_lifecycle.py has a real broker refuse such data."""
    old = node.Node(node.LOCAL_NODE).folder / "old data"
    old.touch()

    def start(_):
        if old.exists():
            raise OldData("required feature flag not enabled")

    monkeypatch.setattr(node.Node, "start", start)
    return Scene(without_broker, "kit.py broker up", old.exists)


@pytest.fixture
def install_test_tools(without_broker, monkeypatch):
    installed = []
    monkeypatch.setattr(dev_tools, "missing_python_packages", list)
    monkeypatch.setattr(dev_tools, "install", lambda *what: installed.append(what))
    monkeypatch.setattr(test_command, "COMPILED", ())
    monkeypatch.setattr(test_command, "run_pytest", lambda *_: EXIT_OK)
    return Scene(without_broker, "kit.py test -- --version", installed.copy, is_optional=True)


# ---------------------------------------------------------------- the questions of the scripts


@pytest.fixture
def discard(kit):
    kit.declare()
    kit.publish_event(queue="dead_letter_queue")

    def state():
        with kit.channel() as channel:  # unlike its count, this waits for the queue
            return channel.basic_get("dead_letter_queue")[2]

    return Scene(kit, "dead_letter_consumer.py --discard", state)


@pytest.fixture
def reset(kit):
    """The queue is empty, so a binding shows whether it was deleted and made again."""
    with kit.channel() as channel:
        channel.queue_declare("email_queue", durable=True)
        channel.queue_bind("email_queue", "amq.fanout", "")
    path = f"exchanges/{kit.url.rpartition('/')[2]}/amq.fanout/bindings/source"
    return Scene(kit, "setup_queues.py --reset", lambda: kit.node.management.request("GET", path))


@pytest.fixture
def reset_with_force(kit):
    with kit.channel() as channel:
        channel.queue_declare("email_queue", durable=True)
    kit.publish_event(queue="email_queue")
    return Scene(kit, "setup_queues.py --reset --force", lambda: kit.depth("email_queue"))


@pytest.fixture
def remove_a_consumer(kit):
    with kit.channel() as channel:
        for queue in "coupon_queue", "coupon_queue.retry.0.3s":
            channel.queue_declare(queue, durable=True)
    return Scene(kit, "setup_queues.py --remove coupon_queue", lambda: queues(kit))


@pytest.fixture
def free_the_names(kit):
    with kit.channel() as channel:
        exchange.declare_queue(channel, exchange.topology(kit.settings)[0])
    kit.publish_event(queue="dead_letter_queue")
    return Scene(kit, "setup_queues.py --free", lambda: queues(kit))


@pytest.fixture
def free_an_empty_classic_queue(kit):
    kit = kit.using(queue_type="classic")
    with kit.channel() as channel:
        channel.queue_declare(
            "email_queue", durable=True, arguments=exchange.work_arguments(kit.settings)
        )
    return Scene(kit, "setup_queues.py --free", lambda: queues(kit))
