"""The parts of the board, put together: from the wire to the log, from the buttons to the programs.

It works without a broker, too: then the page says so, until there is one."""

import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import Any, TypeVar

from terminal import config, console
from common.exchange import EXCHANGE
from terminal.problems import sentence
from terminal.windows import as_typed_here
from tools.board.actions import SCRIPTS, Actions
from tools.board.beginning import create_queues, start_broker
from tools.board.classroom import Students
from tools.board.interception import Interception, find
from tools.board.lessons import Lessons
from tools.board.log import Log
from tools.board.scripts import Script, Scripts
from tools.brokers import service
from tools.brokers.discovery import NoBroker, answers
from tools.brokers.node import kept_node
from tools.trace.clients import Process, Processes
from tools.trace.entries import Entry, Snapshot
from tools.trace.live import LiveTracker
from tools.trace.standing import Standing
from tools.wire.events import Opened, WireEvent
from tools.wire.relay import Relay

POLL_S = 0.1
NEWS_S = 15  # how long the page tells why a consumer has ended
SEEN_S = 10  # until the board stands in front of a broker that it has started
NO_BROKER = as_typed_here(
    "No hay ningún broker. Arráncalo en la página o con python kit.py broker up."
)
# These connect again by themselves after a loss. Of the last two only the views do, and what else
# they can be asked for is done sooner than VIEW_S.
CONSUMERS = {f"{script}.py" for script in SCRIPTS.values()}
VIEWS = {"dead_letter_consumer.py", "setup_queues.py"}
VIEW_S = 3

Answer = TypeVar("Answer")


class Board:
    """yes: it may install RabbitMQ, and use a broker that the kit did not start, without asking."""

    def __init__(self, yes: bool) -> None:
        self._yes = yes
        self.log = Log()
        self.place: Interception | None = None
        self._starting = threading.Lock()  # a broker
        self._started_broker = False
        self._story: LiveTracker | None = None
        self._standing, self._hearing = Standing(), threading.Lock()  # for the next story
        self.students = Students(self.log, lambda: self.place, self._show)
        self._urls = config.load().urls  # of a broker that may come
        self._notice = ""  # the last one
        self._news, self._news_until = "", 0.0
        self._ours, self._slow = set[int](), set[int]()
        self._settings: dict[str, str] = {}  # of the programs that it starts
        self._scripts = Scripts(self._ours, self._slow, self._settings, self._died)
        self._relay = Relay(self._heard)
        self.lessons = Lessons(self.log, self._scripts, self._running_broker)
        self._actions = Actions(
            self.log,
            self._scripts,
            self._find,
            self._relay.cut,
            self._act,
            self.students.actions | self.lessons.actions,
        )

    def open(self) -> None:
        """Find a broker, or start one. Raises KitError."""
        try:
            self._stand(find(self._yes))
        except NoBroker:
            with suppress(config.KitError):  # the terminal has said why not
                self._start_broker()
            self.look_for_broker()

    # ------------------------------------------------------------ while it runs

    def do(self, request: dict[str, Any]) -> str:
        """What a button asks for. Raises KitError."""
        return self._actions.do(self.lessons.pressed(request))

    def look_for_broker(self) -> None:
        """Stand in front of it, if there is one. Raises KitError."""
        try:
            self._stand(find(self._yes))
        except NoBroker:
            self.log.add(Snapshot(0, time.time(), "down", EXCHANGE, (), ()))
            self._show_notice(NO_BROKER)

    def _stand(self, place: Interception) -> None:
        settings = _settings_of(place)
        self._show(settings, place.programs_url)
        place.stand(self._relay, self._heard)
        console.print_line(f"Broker: {place.description}.")
        create_queues(settings)
        self.place = place
        self.look_around()

    def _show(self, settings: config.Settings, programs_url: str) -> None:
        """Tell the story of the vhost of settings.url from now on. programs_url: for the programs
        that the buttons start, which belong there."""
        with self._hearing:
            if self._story:
                self._story.close()
                self.log.begin_anew()
            self._story = LiveTracker(settings, self._tell)
            self._story.picture.ours, self._story.picture.slow = self._ours, self._slow
            for move in self._standing.moves():
                self._story.heard(move)
        self._settings["RABBITMQ_URL"] = programs_url

    def _tell(self, entry: Entry) -> None:
        self.log.add(entry)
        if not self.students.watched:
            self.lessons.handle(entry)

    def look_around(self) -> None:
        """Say what somebody has to know or to do; without a broker, look whether there is one.
        Raises KitError."""
        if self.place:
            is_full = self._ask(self._relay.notice)
            is_new = time.monotonic() < self._news_until
            self._show_notice(is_full or (self._news if is_new else self.place.notice))
        else:
            node = kept_node()
            if any(map(answers, (*self._urls, *([node.url] if node else [])))):
                self._yes = True  # who has started it just now wants it to be used
                self.look_for_broker()

    def _ask(self, relay: Callable[[], Answer]) -> Answer:
        """What this method of the relay returns. Raises KitError."""
        try:
            return relay()
        except OSError:
            raise config.KitError(
                "Ha terminado el proceso por el que pasan los programas hacia el"
                " broker, y con él sus conexiones. Para verlos otra vez: python"
                " kit.py board."
            ) from None

    def _show_notice(self, notice: str) -> None:
        """In the terminal and on the page."""
        if notice != self._notice:
            self._notice = notice
            self.log.add_notice(notice)
            if notice:
                console.print_line(notice)

    def _died(self, script: Script) -> None:
        """Nobody asked for its end."""
        for consumer, name in SCRIPTS.items():
            if script.name == name:
                self._news = f"{consumer} ha terminado. Lo último que dijo: {script.last_line}"
                self._news_until = time.monotonic() + NEWS_S

    def _heard(self, move: WireEvent) -> None:
        with self._hearing:
            self._standing.heard(move)
            if self._story:
                self._story.heard(move)

    def _find(self, program_id: str) -> Process | None:
        return self._story.picture.processes.get(program_id) if self._story else None

    def _act(self, act: str) -> None:
        """What a button does to the broker: a method of its place."""
        if self.place:
            getattr(self.place, act)()
        elif act == "start":
            self._start_broker()
            ends_at = time.monotonic() + SEEN_S
            while not self.place and time.monotonic() < ends_at:
                time.sleep(POLL_S)
        else:
            raise config.KitError(NO_BROKER)

    def _start_broker(self) -> None:
        with self._starting:
            was_up = service.is_up()  # a terminal has just started it, and goes on needing it
            start_broker(self._yes)
            self._started_broker = self._started_broker or not was_up

    def _running_broker(self) -> config.Settings:
        if self.students.watched:
            raise config.KitError("Las lecciones son para tu vhost: pulsa «Ver al profesor».")
        if self.log.scene and self.log.scene.broker != "up":
            self._act("thaw" if self.log.scene.broker == "frozen" else "start")
        if not self.place:
            raise config.KitError(NO_BROKER)
        return _settings_of(self.place)

    # ------------------------------------------------------------ the end

    def leave(self, is_hurried: Callable[[], bool]) -> bool:
        """Give the broker its port back, and end what the board has started. False: somebody was
        hurried, and cut off programs that went on."""
        self._scripts.end()
        self.lessons.give_queues_back()
        try:
            if self.place:
                self.place.leave()
        except config.KitError as error:
            console.print_error(sentence(error))
        return self._wait_for_others(is_hurried)

    def _wait_for_others(self, is_hurried: Callable[[], bool]) -> bool:
        """The kit's consumers need no waiting: they connect to the broker by themselves."""
        left_at, told = time.monotonic(), ""
        while self._ask(self._relay.open_connections):
            if is_hurried():
                return False
            names = set()
            for program in self._connected():
                if _connects_again(program, time.monotonic() - left_at):
                    self._cut_off(program)
                elif program.label not in VIEWS or time.monotonic() - left_at > VIEW_S:
                    names.add(program.name)
            if names and told != (told := ", ".join(sorted(names))):
                console.print_line(
                    f"Siguen conectados a través del tablero: {told}. Se espera a"
                    " que terminen; otro Ctrl-C corta sus conexiones."
                )
            time.sleep(POLL_S)
        return True

    def _connected(self) -> list[Process]:
        """Those of all vhosts; the story has only those of one."""
        processes = Processes()
        with self._hearing:
            for move in self._standing.moves():
                if isinstance(move, Opened):
                    processes.opened(move)
        return processes.connected()

    def _cut_off(self, program: Process) -> None:
        for number in list(program.open):
            self._relay.cut(number)

    def close(self) -> None:
        """Whatever goes on. A broker that the board has started ends with it."""
        self._scripts.end()
        if self._story:
            self._story.close()
        self._relay.close()
        with self._starting:
            if self._started_broker:
                service.down(self._yes)


def _settings_of(place: Interception) -> config.Settings:
    return replace(config.load(), urls=(place.url,), management_url=place.management_url)


def _connects_again(program: Process, waited_s: float) -> bool:
    """A replay has a second connection."""
    return program.label in CONSUMERS or (
        program.label in VIEWS and waited_s > VIEW_S and len(program.open) == 1
    )
