"""The scripts' comments and docs/estudiantes/recorrido.md lead to where things really happen."""

import ast
import re
import textwrap
import traceback
from pathlib import Path

import pika
import pytest
from pika.adapters import thread_safe_connection

from common import ConfirmedChannel, connection
from tests.support.pages import blocks, read
from tests.support.paths import ROOT
from tools.system.ports import free_port

CONNECT = "open_connection", "common/connection.py"
BACKOFF = "backoff_s", "common/connection.py"
ACK = "_ack", "common/consuming/batch.py"
PUBLISH = "_publish_next_batch", "common/publishing/confirms.py"
COPY = "publish", "common/consuming/copies.py"
PLACES = {CONNECT, BACKOFF, ACK, PUBLISH, COPY}
PAGE = read(ROOT / "docs" / "estudiantes" / "recorrido.md")
QUOTATION = re.compile(r"`(\w+)`, en\s+\[([\w/.]+)\]\([^)]*\):\n\n```python\n(.*?)```", re.DOTALL)


def source_of(function: str, file: str) -> str:
    text = read(ROOT / file)
    [node] = [
        node
        for node in ast.walk(ast.parse(text))
        if isinstance(node, ast.FunctionDef) and node.name == function
    ]
    return ast.get_source_segment(text, node, padded=True) + "\n"


@pytest.mark.parametrize(
    "script, places",
    [
        ("email_consumer_simple.py", PLACES - {PUBLISH}),
        ("loyalty_consumer_simple.py", PLACES - {PUBLISH}),
        ("analytics_consumer.py", PLACES - {PUBLISH}),
        ("events_publisher_levels.py", PLACES - {ACK, COPY}),
    ],
)
def test_a_script_names_the_function_and_the_file_of_each_place(script, places):
    text = " ".join(read(ROOT / script).replace("#", "").split())
    named = set(re.findall(r"(\w+)\(\) in (common/[\w/]+\.py)", text))
    assert places <= named
    assert all(source_of(*place) for place in named)


def test_the_page_quotes_each_place_as_it_is_written():
    quotations = QUOTATION.findall(PAGE)
    assert len(quotations) == len(blocks(PAGE))
    assert {(function, file) for function, file, _ in quotations} >= PLACES
    assert set(re.findall(r"\| `(\w+)` \| `([\w/.]+)` \|", PAGE)) == PLACES
    for function, file, lines in quotations:
        indented = (textwrap.indent(lines, " " * spaces) for spaces in range(4, 24, 4))
        assert any(f"\n{text}" in source_of(function, file) for text in indented), function


@pytest.fixture
def callers_of(monkeypatch):
    """Return a function that watches a call, and returns the set of the places that make it."""

    def watch(owner, name: str) -> set[tuple[str, str]]:
        real = getattr(owner, name)
        callers = set()

        def call(*arguments, **more):
            # The constructor of the kit's subclass only passes the call on.
            frame = [frame for frame in traceback.extract_stack() if frame.name != "__init__"][-2]
            if (file := Path(frame.filename)).is_relative_to(ROOT / "common"):
                callers.add((frame.name, file.relative_to(ROOT).as_posix()))
            return real(*arguments, **more)

        monkeypatch.setattr(owner, name, call)
        return callers

    return watch


def test_an_event_that_is_retried_reaches_pika_in_the_named_places_alone(kit, callers_of):
    connects = callers_of(pika.Connection, "__init__")
    acks = callers_of(thread_safe_connection.Channel, "basic_ack")
    publishes = callers_of(pika.channel.Channel, "basic_publish")
    copies = callers_of(ConfirmedChannel, "basic_publish")
    kit.call_ok("simulate_fail_publisher.py", "--mode", "flaky", "--consumer", "loyalty")
    publishes.clear()
    result = kit.call_ok("loyalty_consumer_simple.py", "--limit", "2")
    assert "intento 2" in result.stdout
    assert (connects, acks, publishes, copies) == ({CONNECT}, {ACK}, {PUBLISH}, {COPY})


def test_the_publisher_without_a_broker_gets_its_pauses_from_the_named_place(kit, callers_of):
    pauses = callers_of(connection.random, "uniform")
    juan = "--level", "3", "--nombre", "Juan", "--email", "juan@eco.com"
    nowhere = f"amqp://127.0.0.1:{free_port()}"
    result = kit.call("events_publisher_levels.py", *juan, "--url", nowhere, "--timeout", "1")
    assert "Pausa de" in result.stdout + result.stderr
    assert pauses == {BACKOFF}
