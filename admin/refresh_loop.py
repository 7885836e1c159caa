"""Views that stay open, and wait for the broker while it is down."""

import time
from contextlib import suppress
from typing import Protocol

from pika.exceptions import ChannelClosedByBroker

from terminal import cli, console
from common.connection import backoff_s, connect
from common.errors import BrokerUnavailable
from common.plumbing.channels import Connection
from terminal.config import ScriptSettings
from terminal.sentences.problems import sentence

POLL_S = 0.1  # how soon Ctrl-C is noticed


class View(Protocol):
    settings: ScriptSettings
    stop_wanted: bool

    def done(self) -> bool: ...

    def look(self, connection: Connection) -> float:
        """Refresh the view, and return how many seconds to pause before the next call."""


def keep_looking(view: View) -> None:
    """Call view.look(connection) until view.done(), and reconnect whenever the connection is lost.

    Raises ConfigError, and BrokerUnavailable if it could never connect."""
    console.end_at_closed_pipe(True)
    with cli.stop_on_signals(view, within_s=2):
        _refresh_until_done(view)


def _refresh_until_done(view: View) -> None:
    failures = 0
    first_problem = None
    connected = False
    while not view.done():
        try:
            with connect(view.settings) as connection:
                if failures:
                    console.print_line(f"{console.clock()} Conectado de nuevo con el broker.", "ok")
                failures = 0
                connected = True
                look_at = 0.0
                while True:  # look at least once, even if connecting outlasted the idle timeout
                    if time.monotonic() > look_at:
                        pause_s = view.look(connection)
                        look_at = time.monotonic() + pause_s
                    with suppress(ChannelClosedByBroker):  # pika re-raises the last channel error.
                        connection.sleep(POLL_S)
                    if view.done():
                        break
        except BrokerUnavailable as error:
            if failures == 0:
                console.print_line(
                    f"{console.clock()} {sentence(error)} Se sigue intentando.", "warn"
                )
            first_problem = first_problem or error
            time.sleep(min(backoff_s(failures), 1))
            failures += 1
    if first_problem and not connected and not view.stop_wanted:
        raise first_problem
