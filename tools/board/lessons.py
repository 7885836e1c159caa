"""The buttons of a lesson. Before a step they set the scene: a broker, its queues, its consumers.

One step follows another on what that one left. Any other way into a step begins with empty queues,
and asks first if there is something in them.
"""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from terminal import config, console
from common.connection import connect
from terminal.config import KitError, Settings
from terminal.views import status
from terminal.views.management import Management
from tools.board.actions import SCRIPTS, Unsure, WrongRequest, consumer_command
from tools.board.log import Log
from tools.board.scripts import Scripts
from tools.lessons import actions, parser
from tools.lessons.conditions import owner
from tools.lessons.parser import Lesson, LessonStep
from tools.lessons.player import Playing
from tools.lessons.progress import Progress
from tools.trace.entries import Entry, Snapshot

DELAYS = "1,2,4"
READY_S = 30
POLL_S = 0.05


class Lessons:
    """broker(): the settings of the teacher's vhost on a broker that runs; it starts one."""

    def __init__(self, log: Log, scripts: Scripts, broker: Callable[[], Settings]) -> None:
        self.actions = {
            "lesson": self._enter,
            "go on": self._go_on,
            "leave": self._leave,
            "prepare": self._prepare,
        }
        self._log, self._scripts, self._broker = log, scripts, broker
        settings = config.load()
        self._progress, self._usual_type = Progress(settings.state_dir), settings.queue_type
        self._playing: Playing | None = None
        self._has_chosen = False  # a lesson or the free board
        self._management_url = ""
        self._lock, self._changing = threading.Lock(), threading.Lock()

    def handle(self, entry: Entry) -> None:
        with self._lock:
            if self._playing:
                self._playing.handle(entry)

    def pressed(self, order: actions.Order) -> actions.Order:
        with self._lock:
            if self._playing and str(order.get("do")) in actions.BUTTONS:
                return self._playing.pressed(order)
        return order

    def give_queues_back(self) -> None:
        """When the board ends. Nobody can be asked, so only empty queues are replaced."""
        if not self._has_other_queues:
            return
        self._scripts.settings.update(QUEUE_TYPE=self._usual_type)
        self._scripts.settings.pop("RETRY_DELAYS")
        if (
            self._scene.broker != "up"
            or self._scripts.start("setup_queues", "--reset", "--yes").wait(READY_S) != 0
        ):
            console.print_line(
                f"La lección deja colas que no son {self._usual_type}. Para borrarlas, con sus"
                " mensajes, y crear las de siempre: python setup_queues.py --reset --force."
            )

    # ------------------------------------------------------------ what the page is told

    def tell(self, with_list: bool) -> dict[str, Any]:
        told: dict[str, Any] = {
            "chosen": self._has_chosen,
            "changing": self._changing.locked(),
            "management": self._management_url,
        }
        with self._lock:
            if playing := self._playing:
                playing.look()
                told["playing"] = playing.as_json()
        if playing and playing.is_done:
            self._progress.note(playing.lesson, playing.number)
        return told | {"lessons": list(self._list())} if with_list else told

    def _list(self) -> Iterator[dict[str, Any]]:
        for file in parser.files():
            try:
                lesson = parser.read(file)
                yield {"name": file.name, "title": lesson.title, "done": self._progress.of(lesson)}
            except KitError as error:
                yield {"problem": str(error)}

    # ------------------------------------------------------------ what its buttons do

    def _enter(self, request: dict[str, Any]) -> str:
        lesson, number = _asked_for(request)
        step = lesson.steps[number]
        with self._change():
            before = self._playing
            follows = (
                before
                and before.is_done
                and before.step.tasks
                and (before.lesson.name, before.number + 1, before.step.queue_type)
                == (lesson.name, number, step.queue_type)
            )
            if step.tasks:
                settings = self._broker()
                self._management_url = settings.management_url
                if not follows:
                    self._empty(settings, step.queue_type, request)
                self._arrange(step)
            with self._lock:
                self._playing = Playing(lesson, number, self._scene)
        return lesson.title

    def _go_on(self, _: dict[str, Any]) -> str:
        with self._lock:
            if self._playing:
                self._playing.go_on()
        return ""

    def _leave(self, request: dict[str, Any]) -> str:
        with self._change():
            if self._has_other_queues:
                self._empty(self._broker(), self._usual_type, request)
            if self._playing:
                self._scripts.end()
            with self._lock:
                self._playing = None
        return "Tablero libre: «Lecciones» las abre cuando quieras."

    def _prepare(self, request: dict[str, Any]) -> str:
        with self._change():
            self._empty(self._broker(), self._usual_type, request, always_asks=True)
            with self._lock:
                self._playing = None
        return f"Las colas están vacías, y lo que arranques aquí espera 1, 2 y 4 s.{self._others()}"

    @contextmanager
    def _change(self) -> Iterator[None]:
        if not self._changing.acquire(blocking=False):
            raise KitError("Se está preparando un paso: espera un momento.")
        self._has_chosen = True
        try:
            yield
        finally:
            self._changing.release()

    # ------------------------------------------------------------ setting the scene

    @property
    def _scene(self) -> Snapshot:
        assert self._log.scene
        return self._log.scene

    @property
    def _has_other_queues(self) -> bool:
        """Of another QUEUE_TYPE than the terminals' consumers need."""
        return self._scripts.settings.get("QUEUE_TYPE", self._usual_type) != self._usual_type

    def _empty(
        self,
        settings: Settings,
        queue_type: str,
        request: dict[str, Any],
        always_asks: bool = False,
    ) -> None:
        if request.get("sure") is not True:
            self._ask_first(settings, always_asks)
        self._scripts.end(patience_s=1)
        self._scripts.settings.update(RETRY_DELAYS=DELAYS, QUEUE_TYPE=queue_type)
        reset = self._scripts.start("setup_queues", "--reset", "--yes", "--force")
        if reset.wait():
            raise KitError(reset.last_line)
        self._wait_until(
            lambda scene: (
                SCRIPTS.keys()
                <= {
                    owner(queue.name)
                    for queue in scene.queues
                    if queue.bound and {retry.delay_s for retry in queue.retries} >= {1, 2, 4}
                }
            )
        )

    def _ask_first(self, settings: Settings, always: bool) -> None:
        """Raises Unsure."""
        with connect(settings) as connection:
            states = status.look(connection, settings, Management(settings), surely=True)
        held = {queue.name: queue.unacked for queue in self._scene.queues}  # the broker's is late
        full = [
            f"{count} en {state.queue.name}"
            for state in states
            if (count := max(state.messages, (state.ready or 0) + held.get(state.queue.name, 0)))
        ]
        ours = sum(program.ours and program.role == "consumer" for program in self._scene.programs)
        if always or full or sum(state.consumers or 0 for state in states) > ours:
            raise Unsure(
                "Se paran los programas del tablero, y las colas del kit se crean de"
                f" nuevo. Mensajes que se borran: {', '.join(full) or 'ninguno'}." + self._others()
            )

    def _others(self) -> str:
        names = [
            program.name
            for program in self._scene.programs
            if program.role == "consumer" and not (program.ours or program.gone)
        ]
        return f" Detén tú, con Ctrl-C en su terminal: {', '.join(names)}." * bool(names)

    def _arrange(self, step: LessonStep) -> None:
        """Of the board's programs, only the step's consumers run. One in a terminal stands in for
        an ordinary one."""
        spare, kept = self._scripts.running(), []
        in_terminals = [
            {"do": "start", "consumer": owner(program.queue)}
            for program in self._scene.programs
            if not (program.ours or program.gone)
        ]
        for order in step.consumers:
            command = consumer_command(order)
            if script := next((each for each in spare if each.command == command), None):
                spare.remove(script)
            elif order not in in_terminals:
                script = self._scripts.start(*command)
            if script:
                self._scripts.set_pace(script, order.get("pace", "fast"))
                kept.append(script)
        self._scripts.end(spare)
        for script in kept:
            script.wait_for_a_line(READY_S)
            if script.wait(0) is not None:
                raise KitError(script.last_line)
        self._wait_until(
            lambda scene: (
                len(kept)
                == sum(
                    program.ours and program.role == "consumer" and not program.gone
                    for program in scene.programs
                )
            )
        )

    def _wait_until(self, shows: Callable[[Snapshot], bool]) -> None:
        """If it never does, the strip says what is missing."""
        ends_at = time.monotonic() + READY_S
        while not shows(self._scene) and time.monotonic() < ends_at:
            time.sleep(POLL_S)


def _asked_for(request: dict[str, Any]) -> tuple[Lesson, int]:
    number = request.get("step", 0)
    for file in parser.files():
        if file.name == request.get("lesson"):
            lesson = parser.read(file)
            if type(number) is int and 0 <= number < len(lesson.steps):
                return lesson, number
    raise WrongRequest("Ese paso no está en la carpeta lecciones: elige otro en «Lecciones».")
