"""RabbitMQ 3.9, that of Ubuntu 22.04: each command works there, or says why not and what to do.

Put `.ci/rabbitmq-conda 3.9` first on PATH to run this file."""

import pytest

from terminal.broker.greeting import read_greeting
from terminal.exit_codes import EXIT_BAD_CONFIG
from tests.support.board_process import Board
from tests.support.kit import own_vhost
from tests.support.smoke import definitions, smoke
from tests.support.student_programs import starter

pytestmark = [
    pytest.mark.slow,
    pytest.mark.only_on_rabbitmq("3.9", reason="later versions accept the kit's queues"),
]
WAY_OUT = "QUEUE_TYPE=classic"


@pytest.fixture
def kit(shared_node, tmp_path):
    if not read_greeting(shared_node.url).version.startswith("3.9."):
        pytest.skip("it needs RabbitMQ 3.9 first on PATH")
    with own_vhost(shared_node, tmp_path) as own:
        yield own.with_api()


def names_both_versions(text: str) -> bool:
    return "(RabbitMQ 3.9." in text and "RabbitMQ 3.10" in text


@pytest.mark.parametrize(
    "command",
    [
        "setup_queues.py",
        "email_consumer_simple.py",
        "simulate_fail_publisher.py",
        "events_publisher_levels.py --level 3 --nombre Ana --email ana@eco.com",
    ],
)
def test_a_script_names_the_versions_and_the_way_out(kit, command):
    done = kit.run(*command.split())
    assert done.returncode == EXIT_BAD_CONFIG
    assert names_both_versions(done.stderr) and WAY_OUT in done.stderr
    assert "--reset" not in done.stderr


def test_looking_at_the_dead_letters_needs_no_quorum_queue_because_it_declares_none(kit):
    before = definitions(kit)
    assert "total: 0" in kit.run_ok("dead_letter_consumer.py", "--summary").stdout
    assert definitions(kit) == before


def test_reset_deletes_no_queue_that_it_could_not_create_again(kit):
    kit.using(queue_type="classic").declare()
    before = definitions(kit)
    done = kit.run("setup_queues.py", "--reset", "--yes")
    assert done.returncode == EXIT_BAD_CONFIG and WAY_OUT in done.stderr
    assert definitions(kit) == before


def test_the_doctor_fails_with_quorum_queues_and_warns_with_classic_ones(kit):
    done = kit.run("kit.py", "doctor")
    [line] = [line for line in done.stdout.splitlines() if line.startswith("✘")]
    assert done.returncode == 1 and names_both_versions(line) and WAY_OUT in line
    shown = kit.using(queue_type="classic").run_ok("kit.py", "doctor").stdout
    assert "! Este broker (RabbitMQ 3.9." in shown and "Todo listo" not in shown


def test_smoke_fails_with_quorum_queues_and_passes_with_classic_ones(kit):
    words = smoke(kit).failure("declare", "version")
    assert names_both_versions(words) and WAY_OUT in words
    assert smoke(kit, "--queue-type", "classic").code == 0


def test_the_demo_runs_on_classic_queues_and_says_so(kit):
    shown = kit.run_ok("kit.py", "demo", "--yes", timeout=180).stdout
    assert names_both_versions(shown) and "Todo salió como se esperaba" in shown


@pytest.mark.parametrize(
    "arguments",
    [["test"], ["grade", str(starter(1))]],
    ids=["test", "grade"],
)
def test_a_command_that_needs_quorum_queues_says_so_in_one_sentence(kit, arguments):
    done = kit.run("kit.py", *arguments, timeout=180)
    [line] = done.stderr.splitlines()
    assert done.returncode == EXIT_BAD_CONFIG and names_both_versions(line)
    assert WAY_OUT not in line  # it would not help


def test_the_board_opens_on_classic_queues_and_a_lesson_says_why_not_before_it_deletes(kit):
    classic = kit.using(queue_type="classic")
    classic.declare()
    classic.publish_event()
    kit.state.mkdir()
    board = Board(classic, folder=kit.state / "no-node")
    _, answer = board.page.do(do="lesson", lesson="01-dos-consumidores.ini", step=1)
    assert names_both_versions(answer)
    assert kit.depth("email_queue") == 1
