"""`kit.py board` as a process, in front of a private node."""

import re
import sys
import time
from contextlib import suppress
from pathlib import Path

from common.errors import BrokerUnavailable
from tests.support.board_client import TIMEOUT_S, Page
from tests.support.kit import Kit
from tests.support.paths import ROOT
from tests.support.running import Running
from tests.support.waiting import wait_until
from tools.board import queues

BOARD = """if True:
    import sys
    from pathlib import Path

    import kit
    from tools.brokers.kinds import compose, external
    from tools.brokers import discovery as broker
    from tools.brokers.private import node

    node.LOCAL_NODE = Path(sys.argv.pop(1))
    compose.STATE = Path("none")
    external.LAST_BOARD_FILE = Path("board.json").absolute()
    compose.up = lambda: False  # it would take the ports of this machine's own broker
    # more
    kit.cli.run(kit.main)
"""


class Board:
    """`kit.py board` as a process, with a client that follows its stream.

    The board treats the node in `folder` as that of `kit.py broker up`. `more` is a line of Python
    to run first; in it, `broker` is tools.brokers.discovery.

    The board itself declares nothing, so the kit's queues are declared before it starts, unless
    one of them exists or the broker is to stay `empty`."""

    def __init__(
        self,
        kit: Kit,
        *arguments: str,
        folder: Path | None = None,
        more: str = "",
        empty: bool = False,
        root: Path = ROOT,
    ):
        with suppress(BrokerUnavailable):  # the board may have to start the broker
            if not (empty or queues.has_any_consumer_queue(kit.settings)):
                kit.declare()
        self.process = Running(
            [
                sys.executable,
                "-c",
                BOARD.replace("# more", more),
                str(folder or kit.node.folder),
                "board",
                "--no-browser",
                "--yes",
                *arguments,
            ],
            kit.environment(PYTHONPATH=str(root)),
            kit.state,
            together=True,
        )
        kit.started.append(self.process)
        wait_until(
            lambda: "\nhttp://" in self.process.text() or self.process.process.poll(),
            "the board's address",
            self.process.text,
            timeout=120,  # it may start a broker
        )
        assert self.process.process.poll() is None, self.process.text()
        [address] = [line for line in self.process.out if line.startswith("http://")]
        assert re.fullmatch(r"http://127\.0\.0\.1:\d+/[\w-]{43}/", address)
        self.url, self.page = address, Page(address)
        self._stream = self.page.listen()

    def scene(self, found) -> dict:
        """Return the first snapshot for which found(snapshot) is true."""
        return self._first("scene", found)

    def step(self, **fields: object) -> dict:
        """Return the first step with these fields."""
        return self._first("step", lambda step: fields.items() <= step.items())

    def _first(self, kind: str, found) -> dict:
        seen, ends_at = 0, time.monotonic() + TIMEOUT_S
        while True:
            for entry in self._stream.entries[seen:]:
                if kind in entry and found(entry[kind]):
                    return entry[kind]
            assert time.monotonic() < ends_at, f"no such {kind}: {self._stream.entries[-3:]}"
            seen = len(self._stream.entries)
            self._stream.next()
