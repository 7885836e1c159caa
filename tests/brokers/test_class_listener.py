"""A class on the private node is open again after each start, or the teacher is told."""

import socket

import pytest

from terminal.config import KitError
from tests.support.teacher import ROOM, teachers_computer
from tools.brokers.control.probes import answers_amqp
from tools.brokers.kinds import compose
from tools.brokers.private.node import Node

CLOSED = f"La clase está cerrada: el broker no contesta en {ROOM}"


@pytest.fixture(scope="module")
def teacher(server, tmp_path_factory):
    with teachers_computer(tmp_path_factory.mktemp("teacher")) as kit:
        yield kit


@pytest.fixture(autouse=True)
def without_docker(monkeypatch):
    monkeypatch.setattr(compose, "up", lambda: False)


def released_start_call(node: Node) -> str:
    """Return at-start.erl as 8c6b579, 710ba27 and 80d967d wrote it, for a file that has moved."""
    path, user = (str(list(text)).replace(" ", "") for text in (b"/old/room_port.erl", b"guest"))
    arguments = f"{{127,0,0,2}},{node.port},{node.management_port},{user},1048576"
    return f"spawn(erlang,apply,[element(2,file:script({path})),[{arguments}]])"


def test_a_class_of_an_earlier_release_is_open_after_an_update(teacher):
    node, legacy = teacher.node, teacher.node.folder / "at-start.erl"
    node.stop()
    legacy.write_text(released_start_call(node), encoding="utf-8")
    node.start()
    assert CLOSED not in teacher.call_ok("kit.py", "broker", "up").stdout
    assert answers_amqp(ROOM, node.port) and not legacy.exists()
    assert (node.folder / "class-host").read_text() == ROOM


def test_a_class_that_an_earlier_release_closed_stays_closed(tmp_path):
    node = Node(tmp_path)
    (tmp_path / "at-start.erl").touch()
    assert node.class_listener.host == ""


def test_broker_up_says_when_it_cannot_open_the_class_and_opens_it_when_it_can(teacher):
    node = teacher.node
    node.class_listener.listen(ROOM)
    node.stop()
    with socket.create_server((ROOM, node.port)):
        assert CLOSED in teacher.call_ok("kit.py", "broker", "up", timeout=120).stdout
    assert CLOSED not in teacher.call_ok("kit.py", "broker", "up").stdout
    assert answers_amqp(ROOM, node.port)


def test_a_warning_of_erlang_is_not_read_as_the_nodes_answer(tmp_path, monkeypatch):
    node = Node(tmp_path)
    warning = "warning: the VM is running with native name encoding of latin1\n"
    monkeypatch.setattr(node, "ctl", lambda *_: warning)
    with pytest.raises(KitError, match="no pudo abrirse"):
        node.class_listener.listen("")
    monkeypatch.setattr(node, "ctl", lambda *_: warning + "ok\n")
    node.class_listener.listen("")
    assert (tmp_path / "class-host").exists()
