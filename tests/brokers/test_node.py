"""A private node that cannot start or does not answer, and the choice of its ports."""

import socket
import subprocess
import sys
from contextlib import ExitStack

import pytest

from tests.support.paths import ROOT
from tools.brokers import node
from tools.brokers.node import Node, NodeError, PortTaken, new_node
from tools.brokers.probes import answers_amqp
from tools.system.ports import PORTS_AT_ONCE, free_port


def test_a_node_that_does_not_answer_rabbitmqctl_is_an_error_of_the_kit(shared_node):
    with pytest.raises(NodeError, match="no contestó"):
        shared_node.ctl("status", timeout=0.01)


@pytest.mark.parametrize(
    "port, use",
    [
        ("port", "AMQP"),
        ("management", "página de gestión"),
        ("distribution", "entre nodos"),
        ("epmd", "epmd"),
    ],
)
def test_a_node_whose_port_is_taken_names_the_port(server, tmp_path, port, use):
    with Node(tmp_path / "node") as own:
        number = own._ports[port]
        with (
            socket.create_server(("127.0.0.1", number)),
            pytest.raises(PortTaken, match=rf"usa el puerto {number} \({use}"),
        ):
            own.start()
        assert own.pid is None


def test_processes_at_the_same_time_choose_different_ports():
    program = """if True:
        import sys
        from tools.system.ports import PORTS_AT_ONCE, free_port
        print(*(free_port() for _ in range(PORTS_AT_ONCE + 50)), flush=True)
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
    assert len(set(chosen)) == len(chosen) == 5 * (PORTS_AT_ONCE + 50)


@pytest.mark.any_broker
def test_a_new_node_chooses_again_if_a_port_is_taken_meanwhile(server, tmp_path, monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as other:
        taken = other.getsockname()[1]
        choices = iter([taken])
        monkeypatch.setattr(node, "free_port", lambda wanted=None: next(choices, free_port()))
        with new_node(tmp_path / "node") as own:
            assert own.port != taken and answers_amqp("127.0.0.1", own.port)
    assert not (tmp_path / "node").exists()


def test_a_node_that_cannot_start_quotes_the_first_error_of_its_log(server, tmp_path):
    with (
        Node(tmp_path / "node", configuration="no.such.setting = 1\n") as own,
        pytest.raises(NodeError, match=r"arrancó: .*no\.such\.setting") as failure,
    ):
        own.start()
    assert len(str(failure.value).splitlines()) == 1
