"""`kit.py board`: the real broker at work, in a browser, with buttons that break it.

    programs <-> tools/wire/ <-> tools/brokers/       place.py puts the relay between them
                    |
                 tools/story/ -> log.py -> server.py -> page/
                                              |
       programs.py, place.py  <-  actions.py <-'      what the buttons do

classroom.py has the students of a class, of whom one can be shown instead of the teacher.
lessons.py prepares the broker and the programs for a step of a lesson (tools/lessons/).

A new button: its verb, key and order go into page/acts.js, and what the order does into Actions.
The two forms that publish are in page/index.html and buttons.js. docs/tablero.md lists the keys.
A new sentence: a function in tools/trace/sentences.py, called where the copy moves: publishing.py,
deliveries.py (also acks) or counting.py (what the broker does by itself).
"""

import os
import signal
import sys
import threading
import time
import webbrowser
from argparse import Namespace
from contextlib import ExitStack

from terminal import cli, config, console
from tools.board.app import Board
from tools.board.server import Server
from tools.brokers import discovery

PORT = 8672
POLL_S = 0.1
LOOK_S = 0.5


def run(arguments: Namespace) -> int:
    return main(arguments.port, arguments.browser, arguments.yes)


def main(port: int | None, browser: bool, yes: bool) -> int:
    discovery.stop_it_on_signals()
    with ExitStack() as stack:
        board = Board(yes)
        stack.callback(board.close)
        server = _serve(port, board)
        stack.callback(server.shutdown)
        board.open()
        interrupts = Interrupts()
        console.print_line("El tablero, para este equipo y ningún otro. Ctrl-C para terminar.")
        console.print_line(server.url)
        if browser:
            _open(server.url)
        look_at = 0.0
        while not interrupts.count:
            time.sleep(POLL_S)
            if time.monotonic() > look_at:
                board.look_around()
                look_at = time.monotonic() + LOOK_S
        return cli.EXIT_OK if board.leave(lambda: interrupts.count > 1) else cli.EXIT_INTERRUPTED


class Interrupts:
    """How often somebody has wanted the end: with Ctrl-C, with SIGTERM, by closing the terminal. At
    the third time it ends at once, and what the board has started follows by itself."""

    def __init__(self) -> None:
        self.count = 0
        for name in ("SIGINT", "SIGTERM", "SIGHUP", "SIGBREAK"):
            if hasattr(signal, name):
                signal.signal(getattr(signal, name), self._on_signal)

    def _on_signal(self, *_: object) -> None:
        self.count += 1
        if self.count > 2:
            os._exit(cli.EXIT_INTERRUPTED)


def _serve(port: int | None, board: Board) -> Server:
    """On this port; without one, on the same as the last time if it is free."""
    try:
        server = Server(port or PORT, board.log, board.do, board.students.tell, board.lessons.tell)
    except OSError:
        if port:
            raise config.ConfigError(
                f"Otro programa usa el puerto {port}: elige otro con --port, o"
                " quita la opción y el tablero busca uno libre."
            ) from None
        server = Server(0, board.log, board.do, board.students.tell, board.lessons.tell)
    threading.Thread(target=server.serve_forever, args=[POLL_S], daemon=True).start()
    return server


def _open(url: str) -> None:
    """In a thread: some browsers are waited for. Without a desktop, it would be one that takes the
    terminal."""
    if (
        sys.platform != "linux"
        or os.environ.get("BROWSER")
        or os.environ.get("DISPLAY")
        or os.environ.get("WAYLAND_DISPLAY")
    ):
        threading.Thread(target=webbrowser.open, args=[url], daemon=True).start()
