"""A private node that cannot start or does not answer, and the choice of its ports."""

import re
import socket
import subprocess
import sys
from contextlib import ExitStack, nullcontext

import pytest

from tests.support.paths import ROOT
from tools.brokers.control.node_errors import NodeError, PortTaken
from tools.brokers.control.probes import answers_amqp
from tools.brokers.private import erlang, node, node_ports, node_setup
from tools.brokers.private.node import Node, new_node
from tools.system.ports import PORT_BLOCK_SIZE, free_port, is_free


def test_a_node_that_does_not_answer_rabbitmqctl_is_an_error_of_the_kit(shared_node):
    with pytest.raises(NodeError, match="no contestó"):
        shared_node.ctl("status", timeout=0.01)


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.not_on_windows("it has no SIGTERM")
def test_a_node_that_does_not_stop_is_killed_and_keeps_its_messages(own_kit, monkeypatch, capsys):
    own_kit.declare()
    own_kit.publish_event()
    own_kit.node.ctl("eval", "os:set_signal(sigterm, ignore).")
    monkeypatch.setattr(node, "STOP_TIMEOUT_S", 5)
    assert not own_kit.node.stop()
    assert own_kit.node.pid is None and "ha matado su proceso" in capsys.readouterr().out
    monkeypatch.undo()
    own_kit.node.start()
    own_kit.wait_for_depth("email_queue", 1)


@pytest.mark.parametrize(
    "port, use",
    [
        ("amqp", "AMQP"),
        ("management", "página de gestión"),
        ("distribution", "entre nodos"),
        ("epmd", "epmd"),
    ],
)
def test_a_node_whose_port_is_taken_names_the_port(server, tmp_path, port, use):
    with Node(tmp_path / "node") as own:
        number = getattr(own.ports, port)
        with (
            socket.create_server(("127.0.0.1", number)),
            pytest.raises(PortTaken, match=rf"usa el puerto {number} \({use}"),
        ):
            own.start()
        assert own.pid is None


def test_a_node_that_has_answered_is_not_asked_again(tmp_path, monkeypatch):
    """On a busy machine a second question can time out, and start() would kill a healthy node."""
    answers = iter([True, False])
    monkeypatch.setattr(node, "answers_amqp", lambda *_: next(answers))
    assert Node(tmp_path / "node").answers_within(0)


@pytest.mark.parametrize("is_closed_in_time", [True, False])
def test_a_stopped_node_waits_for_the_board_to_close_its_port(
    tmp_path, monkeypatch, is_closed_in_time
):
    own = Node(tmp_path / "node")
    own.release_port()
    with socket.create_server(("127.0.0.1", own.port)) as board:

        def is_free_and_closed_afterwards(port):
            was_free = is_free(port)
            if is_closed_in_time:
                board.close()
            return was_free

        monkeypatch.setattr(node_ports, "is_free", is_free_and_closed_afterwards)
        monkeypatch.setattr(node_ports, "BOARD_TIMEOUT_S", 0.2)
        with nullcontext() if is_closed_in_time else pytest.raises(PortTaken):
            own.ports.check()


@pytest.mark.slow
def test_processes_at_the_same_time_choose_different_ports():
    program = """if True:
        import sys
        from tools.system.ports import PORT_BLOCK_SIZE, free_port
        print(*(free_port() for _ in range(PORT_BLOCK_SIZE + 50)), flush=True)
        sys.stdin.read()  # until all have chosen
    """
    with ExitStack() as running:
        processes = [
            running.enter_context(
                subprocess.Popen(
                    [sys.executable, "-c", program],
                    cwd=ROOT,
                    stdin=subprocess.PIPE,
                    stdout=subprocess.PIPE,
                    text=True,
                    encoding="utf-8",
                )
            )
            for _ in range(5)
        ]
        chosen = [port for process in processes for port in process.stdout.readline().split()]
        for process in processes:
            process.stdin.close()
    assert len(set(chosen)) == len(chosen) == 5 * (PORT_BLOCK_SIZE + 50)


@pytest.mark.heavy(reason="it starts a node twice, for a rare race")
@pytest.mark.any_broker
def test_a_new_node_chooses_again_if_a_port_is_taken_meanwhile(server, tmp_path, monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as other:
        taken = other.getsockname()[1]
        choices = iter([taken])
        monkeypatch.setattr(node_ports, "free_port", lambda wanted=None: next(choices, free_port()))
        with new_node(tmp_path / "node") as own:
            assert own.port != taken and answers_amqp("127.0.0.1", own.port)
    assert not (tmp_path / "node").exists()


@pytest.mark.slow
@pytest.mark.not_on_windows("it has no such limit")
@pytest.mark.parametrize(
    "soft, hard, expected", [(256, 11_000, 10_240), (256, 1000, 1000), (10_500, 11_000, 10_500)]
)
def test_a_node_may_open_more_files_than_the_terminal_of_a_mac(soft, hard, expected, tmp_path):
    """A script that prints its limit stands in for the server."""
    import resource

    if 0 <= resource.getrlimit(resource.RLIMIT_NOFILE)[1] < hard:
        pytest.skip("this machine allows fewer open files")
    server = tmp_path / "rabbitmq-server"
    server.write_text("#!/bin/sh\nulimit -Sn\n", encoding="utf-8")
    server.chmod(0o755)
    program = f"""if True:
        import resource
        from tools.brokers.private import node
        resource.setrlimit(resource.RLIMIT_NOFILE, ({soft}, {hard}))
        node.find_server = lambda: {str(server)!r}
        node.Node({str(tmp_path / "node")!r})._spawn().wait()
    """
    subprocess.run([sys.executable, "-c", program], cwd=ROOT, check=True, timeout=60)
    assert int((tmp_path / "node" / "console.log").read_text()) == expected


@pytest.mark.slow
@pytest.mark.any_broker
@pytest.mark.not_on_windows("it needs rabbitmqctl")
@pytest.mark.only_on_rabbitmq("3.10", reason="the others come with a later Erlang than 25")
def test_the_module_loader_finds_the_applications_and_keeps_the_code_path(shared_node):
    """If it fails, a node only starts later, which no other test would notice."""
    found = shared_node.ctl(
        "eval",
        f"Path = code:get_path(), Result = ({erlang.function(node_setup.MODULE_LOADER)})(),"
        " Path = code:get_path(), Result.",
    )
    if found.strip() == "not_needed":
        pytest.skip("only Erlang 24 and 25 need module_loader.erl")
    assert {"rabbit", "rabbitmq_management", "ra", "cowboy"} <= set(re.findall(r"\w+", found))


def test_a_node_that_cannot_start_quotes_the_first_error_of_its_log(server, tmp_path):
    with (
        Node(tmp_path / "node", configuration="no.such.setting = 1\n") as own,
        pytest.raises(NodeError, match=r"arrancó: .*no\.such\.setting") as failure,
    ):
        own.start()
    assert len(str(failure.value).splitlines()) == 1
