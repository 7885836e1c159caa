"""Run the commands of a page and compare what they print with what the page shows."""

import re
import shlex
import shutil
import sys
import time
from itertools import chain
from pathlib import Path

from tests.support.board_process import Board
from tests.support.mail_server import MailServer
from tests.support.pages import pattern
from tests.support.paths import ROOT
from tests.support.running import Running
from tests.support.signups import SERVICE, curl
from tests.support.waiting import wait_until
from tools.system.ports import free_port

STEP = re.compile(
    r"^Terminal (?P<stop>\d): (?P<keys>Ctrl-C(?:, Ctrl-C)?)\.$"
    r"|^Terminal (?P<terminal>\d):$"
    r"|^RETRY_DELAYS=(?P<delays>\S+)$"
    r"|^```(?P<language>bash|text|diff)\n(?P<body>.*?)^```$",
    re.MULTILINE | re.DOTALL,
)
MAILPIT, MANAGEMENT = "smtp://127.0.0.1:1025", "http://127.0.0.1:15672"  # as the pages name them
SERVICE_PORT = ":8000"
MORE = "…"  # the last line of a block that shows some entries, all about one event
ENDS = {"--report", "--summary", "--replay", "--discard", "--export"}  # a consumer that exits
LOOKS = {"--show", "--summary"}  # may be repeated until the broker's counts are up to date
EVENT = re.compile(r"(?:id|^\d\d:\d\d:\d\d) ([0-9a-f]{8})\b", re.MULTILINE)
QUIET_S = 6  # while recording: after this silence, the output is complete
# When and how often these are printed depends on the moment, so they may stand anywhere.
ANYWHERE = ("Sin conexión con el broker", "Pausa de", "consumidores: cada evento llega solo a uno")
AFTER_A_LONG_OUTAGE = ("La pausa ya no crece", "Sigue el reintento de conexión")  # may be missing


def entries(lines: list[str]) -> list[list[str]]:
    """Return the lines in groups: one that begins in the first column and those indented below."""
    starts = [number for number, line in enumerate(lines) if not line.startswith(" ")]
    return [lines[start:end] for start, end in zip(starts, [*starts[1:], len(lines)])]


def found_anywhere(lines: list[str]) -> list[bool]:
    return [any(words in line for line in lines) for words in ANYWHERE]


def in_order(lines: list[str]) -> list[str]:
    unordered = ANYWHERE + AFTER_A_LONG_OUTAGE
    return [line for line in lines if not any(words in line for words in unordered)]


def apply_diff(root: Path, diff: str) -> None:
    """Edit a file as a page shows it: `--- FILE`, and then hunks with `@@` between them."""
    name, _, hunks = diff.removeprefix("--- ").partition("\n")
    text = (root / name).read_text(encoding="utf-8")
    for hunk in hunks.split("@@\n"):
        old, new = (
            "".join(f"\n{line[1:]}" for line in hunk.splitlines() if line[0] != left_out)
            for left_out in "+-"
        )
        assert text.count(old) == 1, hunk
        text = text.replace(old, new)
    (root / name).write_text(text, encoding="utf-8")


class Terminal:
    """One terminal of the reader: it runs one program at a time and keeps all output."""

    def __init__(self):
        self.lines: list[str] = []
        self.shown = 0  # how many of them the page has shown or skipped
        self.running: Running | None = None
        self.taken = 0  # how many lines of the running program are in `lines`
        self.look = ""  # the last command, if it may be repeated

    def new_lines(self) -> list[str]:
        self.take()
        return self.lines[self.shown :]

    def take(self) -> None:
        """Add what the program has printed since the last call, stdout and stderr together."""
        if self.running:
            self.lines += self.running.out[self.taken :]
            self.taken = len(self.running.out)

    def start(self, running: Running) -> None:
        self.running, self.taken = running, 0

    def end(self) -> None:
        if self.running:
            self.running.end()
            self.take()
            self.running = None

    def press(self, keys: str) -> None:
        """Press Ctrl-C once, for a clean exit, or twice."""
        if keys == "Ctrl-C":
            assert self.running.interrupt() == 0, self.running.text()
        else:
            while self.running.process.poll() is None:
                self.running.ctrl_c()
                time.sleep(0.3)
            assert self.running.end() == 130
        self.end()


class Lab:
    """Executes the steps of a page in its terminals, with the scripts in `root`."""

    def __init__(self, kit, record: bool, mail: MailServer | None = None, root: Path = ROOT):
        self.kit = kit.with_api()  # A student's broker has the management API.
        self.record, self.mail, self.root = record, mail, root
        self.terminals = {str(number): Terminal() for number in range(1, 8)}
        self.ids: dict[str, str] = {}  # event id on the page -> event id of this run
        self.recorded: list[str] = []
        self.port = free_port()  # of the users' service
        self.user_id = ""  # that of the service's last answer
        self.is_finished = lambda: True  # until it is, the terminals stay open after the page
        self.board: Board | None = None  # if the page has opened it
        self.matched = 0  # number of lines in the last match

    def play(self, page: str) -> None:
        terminal = None
        for step in STEP.finditer(page):
            if step["stop"]:
                terminal = self.terminals[step["stop"]]
                terminal.press(step["keys"])
            elif step["terminal"]:
                terminal = self.terminals[step["terminal"]]
            elif step["delays"]:  # The reader adds this line to .env.
                self.kit = self.kit.using(delays=step["delays"])
            elif step["language"] == "diff":
                apply_diff(self.root, step["body"])
            elif step["language"] == "bash":
                terminal.end()  # the previous program has ended
                terminal.shown = len(terminal.lines)
                for line in step["body"].splitlines():
                    self.type(terminal, line)
            else:
                self.show(terminal, step["body"].splitlines())
        wait_until(self.is_finished, "the effects of the page")
        for terminal in self.terminals.values():
            if terminal.running:
                terminal.press("Ctrl-C")

    def type(self, terminal: Terminal, line: str) -> None:
        terminal.end()
        for shown, used in (
            (MAILPIT, self.mail and self.mail.url),
            (MANAGEMENT, self.kit.node and self.kit.node.management_url),
            (SERVICE_PORT, f":{self.port}"),
            ("/users/ID", f"/users/{self.user_id}"),
            (SERVICE, f"{SERVICE} --port {self.port}"),
        ):
            line = line.replace(shown, used or shown)
        words = shlex.split(line)
        terminal.look = line if LOOKS & set(words) else ""
        if words[0] == "docker":
            (self.mail.stop if "stop" in words else self.mail.start)()
        elif words[0] == "curl":
            self.user_id = curl(words)["user_id"]
        elif words[0] == "cp":
            shutil.copy(self.root / words[1], self.root / words[2])
        elif words[1:] == ["kit.py", "board"]:
            self.board = Board(self.kit)
            terminal.start(self.board.process)
        elif words[1] == "kit.py":
            {"down": self.kit.node.stop, "up": self.kit.node.start}[words[-1]]()
        else:
            terminal.start(
                Running(
                    [sys.executable, str(self.root / words[1]), *words[2:]],
                    self.kit.environment(),
                    self.kit.state.parent,
                    together=True,
                )
            )
            self.kit.started.append(terminal.running)
            self._wait_until_started(terminal, words)

    def _wait_until_started(self, terminal: Terminal, words: list[str]) -> None:
        """Wait until the program listens, has made some progress, or has ended."""
        running = terminal.running
        if ("consumer" in words[1] or words[1] == SERVICE) and not ENDS & set(words):
            wait_until(
                lambda: "escucha" in running.text() or "Mirando" in running.text(),
                f"{words} to listen",
                running.text,
            )
        elif "--rate" in words:
            wait_until(
                lambda: self.kit.depth("email_queue") > 50,
                f"{words} to make progress",
                running.text,
            )
        else:
            assert running.end() == 0, running.text()

    def show(self, terminal: Terminal, lines: list[str]) -> None:
        if self.record:
            lines = self._recorded(terminal, lines)
        wait_until(
            lambda: self.shows(terminal, lines),
            "what the page shows:\n" + "\n".join(lines),
            lambda: "there is:\n" + "\n".join(terminal.new_lines()),
            timeout=60,
        )
        terminal.shown += self.matched
        self.recorded.append("".join(f"{line}\n" for line in lines))

    def shows(self, terminal: Terminal, lines: list[str]) -> bool:
        if self.matches(lines, terminal.new_lines()):
            return True
        self._look_again(terminal)
        return False

    def _look_again(self, terminal: Terminal) -> None:
        if terminal.look:
            terminal.end()
            terminal.shown = len(terminal.lines)
            self.type(terminal, terminal.look)

    def _recorded(self, terminal: Terminal, old: list[str]) -> list[str]:
        def is_silent() -> bool:
            if not terminal.running or terminal.running.process.poll() is not None:
                terminal.end()
                return True
            count = len(terminal.new_lines())
            time.sleep(QUIET_S)
            is_paced = "--rate" in terminal.running.process.args
            return 0 < count == len(terminal.new_lines()) and not is_paced

        wait_until(is_silent, "silence", timeout=120)
        if terminal.look:
            time.sleep(QUIET_S)
            self._look_again(terminal)
            terminal.end()
        port = self.kit.url.rpartition(":")[2].partition("/")[0]
        lines = [
            line.replace(f"127.0.0.1:{port}", "127.0.0.1:5672").replace(
                f":{self.port}", SERVICE_PORT
            )
            for line in terminal.new_lines()
        ]
        if old[-1] != MORE:
            return lines
        known = EVENT.search("\n".join(lines))
        about_one = [entry for entry in entries(lines) if not known or known[0] in entry[0]]
        return [*chain(*about_one[: len(entries(old[:-1]))]), MORE]

    def matches(self, shown: list[str], printed: list[str]) -> bool:
        """Compare line by line, with the same ids; of an excerpt, each entry anywhere."""
        if shown[-1] == MORE:
            left, ids = entries(printed), dict(self.ids)
            for entry in entries(shown[:-1]):
                found = next((real for real in left if self._equal(entry, real, ids)), None)
                if not found:
                    return False
                left.remove(found)
        else:
            ids = dict(self.ids)
            if found_anywhere(shown) != found_anywhere(printed) or not self._equal(
                in_order(shown), in_order(printed), ids
            ):
                return False
        self.ids, self.matched = ids, len(printed)
        return True

    def _equal(self, shown: list[str], printed: list[str], ids: dict[str, str]) -> bool:
        """Compare the lines, and add to `ids` if they are equal."""
        trial = dict(ids)
        for line, real in zip(shown, printed):
            found, known = re.fullmatch(pattern(line), real), EVENT.search(line)
            if not found or (known and trial.setdefault(known[1], found["id"]) != found["id"]):
                return False
        if len(shown) == len(printed):
            ids.update(trial)
        return len(shown) == len(printed)
