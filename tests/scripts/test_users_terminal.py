"""A terminal that is paused holds up neither the answers of users_service.py nor its sender."""

import io
import os
import re
import subprocess
import sys
import threading
import tracemalloc
from contextlib import closing, redirect_stdout

import pytest

from terminal import console
from ecomarket import CONSUMERS
from terminal.console._backlog import MAX_WRITES
from tests.support.paths import ROOT
from tests.support.signups import SERVICE, register, request, waiting_events
from tests.support.waiting import WAIT_S, wait_until

pytestmark = pytest.mark.any_broker


@pytest.mark.slow
@pytest.mark.not_on_windows("it has no pseudo-terminal")
def test_requests_are_answered_and_events_sent_while_the_terminal_is_paused(kit):
    import termios  # not available on Windows

    keyboard, terminal = os.openpty()
    os.set_blocking(keyboard, False)
    screen = bytearray()

    def shown(pattern):
        try:
            screen.extend(os.read(keyboard, 65_536))
        except BlockingIOError:
            return re.findall(pattern, screen.decode(errors="replace"))

    command = sys.executable, ROOT / SERVICE, "--port", "0"
    environment = kit.environment(COLUMNS="200")
    service = subprocess.Popen(command, env=environment, stdout=terminal, stderr=terminal)
    try:
        wait_until(lambda: shown("en espera: 0"), "the first lines")
        [port] = map(int, re.findall(rb"127\.0\.0\.1:(\d+)", screen))
        termios.tcflow(terminal, termios.TCOOFF)  # as Ctrl-S does
        assert request(port, "GET", "/nada")[0] == 404
        register(port)
        wait_until(lambda: not waiting_events(kit), "the first confirm")
        with kit.channel() as channel:  # the sender logs a line about this
            for queue in CONSUMERS.values():
                channel.queue_delete(queue)
        event_id = register(port)["event_id"]
        wait_until(lambda: not waiting_events(kit), "the second confirm")
        assert [sent.message_id for sent, _ in kit.messages("email_queue")] == [event_id]
        assert not shown("guardado") and b"guardado" not in screen

        termios.tcflow(terminal, termios.TCOON)
        for line in "rechazada", "no tiene ninguna cola", f"broker · id {event_id[-8:]}":
            wait_until(lambda: shown(line), line, screen.decode)
        service.terminate()
        assert service.wait(WAIT_S) == 0
    finally:
        service.kill()
        service.wait()
        os.close(keyboard)
        os.close(terminal)


class PausedTerminal(io.TextIOWrapper):
    def __init__(self):
        super().__init__(io.BytesIO(), "utf-8")
        self.resumed = threading.Event()

    def write(self, text):
        self.resumed.wait()
        return super().write(text)

    def lines(self):
        return self.buffer.getvalue().decode().splitlines()


@pytest.mark.slow
def test_a_long_pause_takes_no_more_memory_and_the_lines_left_out_are_counted_in_their_place(
    monkeypatch,
):
    monkeypatch.setattr("terminal.console._output._json_mode", False)
    total = 4 * MAX_WRITES
    with closing(PausedTerminal()) as terminal, redirect_stdout(terminal):
        with console.in_background():
            try:
                for number in range(total):
                    if number == 2 * MAX_WRITES:
                        tracemalloc.start()
                    console.print_line(f"line {number}")
                grown_bytes, _ = tracemalloc.get_traced_memory()
            finally:
                tracemalloc.stop()
                terminal.resumed.set()
        console.print_line("after")
        lines = terminal.lines()
    assert grown_bytes < 500_000  # each line that is kept takes over 200
    expected_number = 0
    for line in lines[:-1]:
        if gap := re.search(r"Líneas omitidas aquí: (\d+)", line):
            expected_number += int(gap[1])
        else:
            assert line == f"line {expected_number}"
            expected_number += 1
    assert (expected_number, lines[-1]) == (total, "after") and len(lines) < total


def test_no_record_is_dropped_however_long_its_reader_pauses():
    numbers = range(MAX_WRITES + 100)
    with closing(PausedTerminal()) as reader, redirect_stdout(reader):
        with console.in_background():
            try:
                for number in numbers:
                    console.print_json({"n": number})
            finally:
                reader.resumed.set()
        assert reader.lines() == [f'{{"n": {number}}}' for number in numbers]
