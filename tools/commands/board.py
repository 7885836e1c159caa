"""`kit.py board`: show the real broker at work in a browser, with buttons that break it.

tools/board/__init__.py has a map of the code.
"""

import os
import signal
import sys
import threading
import webbrowser
from argparse import Namespace
from contextlib import ExitStack

from terminal import config, console
from terminal.exit_codes import EXIT_INTERRUPTED, EXIT_OK
from tools.board.app import Board
from tools.board.server import Server
from tools.brokers import discovery
from tools.system.wait import wait_until

DEFAULT_PORT = 8672
POLL_S = 0.1
REFRESH_S = 0.5


def run(arguments: Namespace) -> int:
    return main(arguments.port, arguments.browser, arguments.yes)


def main(port: int | None, browser: bool, yes: bool) -> int:
    discovery.stop_it_on_signals()
    with ExitStack() as stack:
        board = Board(yes)
        stack.callback(board.close)
        server = start_web_server(port, board)
        stack.callback(server.shutdown)
        board.open()
        interrupts = InterruptCounter()
        console.print_line("El tablero, para este equipo y ningún otro. Ctrl-C para terminar.")
        console.print_line(server.url)
        if browser:
            _open_browser(server.url)
        while not wait_until(lambda: interrupts.count, REFRESH_S, POLL_S):
            board.refresh()
        return EXIT_OK if board.detach_and_drain(lambda: interrupts.count > 1) else EXIT_INTERRUPTED


class InterruptCounter:
    """Counts the requests to exit: Ctrl-C, SIGTERM, or closing the terminal.

    The third one exits at once. The processes that the board started then end by themselves."""

    def __init__(self) -> None:
        self.count = 0
        for name in ("SIGINT", "SIGTERM", "SIGHUP", "SIGBREAK"):
            if hasattr(signal, name):
                signal.signal(getattr(signal, name), self._on_signal)

    def _on_signal(self, *_: object) -> None:
        self.count += 1
        if self.count > 2:
            os._exit(EXIT_INTERRUPTED)


def start_web_server(port: int | None, board: Board) -> Server:
    """Start the web server in a thread. Without `port`, use DEFAULT_PORT or else any free one."""

    def create_server(number: int) -> Server:
        return Server(
            number,
            board.log,
            board.execute_request,
            board.students.status_json,
            board.lessons.status,
        )

    try:
        server = create_server(port or DEFAULT_PORT)
    except OSError:
        if port:
            raise config.ConfigError(
                f"Otro programa usa el puerto {port}: elige otro con --port, o"
                " quita la opción y el tablero busca uno libre."
            ) from None
        server = create_server(0)
    server.event_format = config.load().event_format
    threading.Thread(target=server.serve_forever, args=[POLL_S], daemon=True).start()
    return server


def _open_browser(url: str) -> None:
    """Open the page, except on Linux without a desktop: a text browser would take the terminal."""
    if (
        sys.platform != "linux"
        or os.environ.get("BROWSER")
        or os.environ.get("DISPLAY")
        or os.environ.get("WAYLAND_DISPLAY")
    ):
        # With some browsers, webbrowser.open() blocks until the browser exits.
        threading.Thread(target=webbrowser.open, args=[url], daemon=True).start()
