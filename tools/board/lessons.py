"""Handle the lesson buttons, and set up the broker, the queues and the consumers for each step.

A step that directly follows a completed one keeps the messages that it left, unless its file says
otherwise. Any other step starts with empty queues. The user is asked before anything is deleted
that the board itself did not make.
"""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import TypedDict

from terminal import config, console
from admin.queues import freeing
from admin.queues.freeing import LESSON_DELAYS_S
from common.exchange import DEAD_LETTER_QUEUE
from ecomarket import CONSUMERS
from terminal.broker.greeting import require_quorum_queues
from terminal.config import KitError, ScriptSettings
from tools.board.actions import build_consumer_command
from tools.board.deletion import QueueDeleter
from tools.board.examples import ExampleRunner, OutboxStatus, build_subscriber_command
from tools.board.log import Log
from tools.board.losses import LOOP_QUEUE, MessageInventory
from tools.board.scripts import ScriptRun, Scripts
from tools.board.validation import InvalidRequest, Request, RequestHandler
from tools.board.work import (
    PUBLISHER_SCRIPTS,
    ScriptActivityStatus,
    ScriptActivityTracker,
    UnconfirmedEvents,
)
from tools.lessons import parser
from tools.lessons.actions import BY_VERB
from tools.lessons.conditions import queue_alias
from tools.lessons.parser import Lesson, LessonStep
from tools.lessons.player import StepPlayer, StepStatus, use_venv_python
from tools.lessons.progress import Progress
from tools.system.wait import wait_until
from tools.trace.log.entries import LogEntry, Snapshot, Step

SETUP_TIMEOUT_S = 30
OTHERS_QUEUES_STAY = "Quedan colas clásicas con los nombres del kit, porque el tablero no las creó."
EMPTY_TIMEOUT_S = 5  # for the tracker to notice that the deleted messages are gone
# A lesson has the user run this program, which publishes an invented event to a queue of its own.
EXAMPLE_PROGRAM = "docs/broker_retries.py"
EXAMPLE_PLACES = ("queue:broker_retry_queue", f"queue:{LOOP_QUEUE}")
EXAMPLE_USER = "Prueba 1"


class LessonSummary(TypedDict, total=False):
    """An item in the list of lessons. For a file that is not valid, it has only `problem`."""

    name: str
    title: str
    done: list[bool]  # for each step
    step: int  # at which it goes on
    is_interrupted: bool  # the first screen offers to go on with it
    has_ended: bool  # If so, `step` is the first skipped step, or 0.
    summary: str  # what was learned
    outlook: str  # what comes next
    command: str  # what to type next, if no lesson follows
    warnings: list[str]  # about lines that may not work as their author meant
    problem: str


class LessonsStatus(TypedDict, total=False):
    """The response to GET /lesson."""

    chosen: bool  # the user has chosen between a lesson and the free board
    changing: bool  # a step is being set up
    preparing: str  # the title of its lesson, while its consumers start
    outbox: OutboxStatus  # only during a step that registers users
    unconfirmed: UnconfirmedEvents  # only while the board's publisher waits for the broker
    management: str  # the URL of the management UI
    position: int  # the number of the log's latest entry
    since: int  # the number of its latest entry when the step began
    work: ScriptActivityStatus
    playing: StepStatus  # only during a lesson
    lessons: list[LessonSummary]  # only on request


class LessonController:
    """Runs the board's lesson mode: handles its buttons, and sets up each step.

    ensure_broker() starts the broker if necessary, and returns the settings of the
    teacher's virtual host. is_consuming(pid) returns whether that process consumes from a
    queue.
    """

    def __init__(
        self,
        log: Log,
        scripts: Scripts,
        work: ScriptActivityTracker,
        ensure_broker: Callable[[], ScriptSettings],
        is_consuming: Callable[[int], bool],
    ) -> None:
        self._examples = ExampleRunner(scripts, is_consuming)
        self.handlers: dict[str, RequestHandler] = {
            **self._examples.handlers,
            "lesson": self._enter_step,
            "go on": self._continue_step,
            "leave": self._leave_lesson_mode,
            "prepare": self._reset_for_teaching,
        }
        self._log = log
        self._scripts = scripts
        self._ensure_broker = ensure_broker
        self._is_consuming = is_consuming
        self._work = work
        self._since = 0
        self.relay_url = ""  # see StepPlayer
        self.inventory = MessageInventory(work.published, lambda: self._latest_snapshot)
        self._deletion = QueueDeleter(self.inventory, scripts)
        self._settings: ScriptSettings | None = None  # with which the queues were last replaced
        settings = config.load()
        self._progress = Progress(settings.state_dir)
        self._configured_queue_type = settings.queue_type
        self._player: StepPlayer | None = None
        self._broker_counts: dict[str, int] = {}  # the latest since the broker started
        self._has_chosen = False
        self._has_lost_broker = False  # see _is_publisher_waiting()
        self._preparing = ""
        self._management_url = ""
        self._player_lock = threading.Lock()
        self._setup_lock = threading.Lock()

    def handle_trace_entry(self, entry: LogEntry) -> None:
        """Pass an entry of the trace to the current step."""
        self.inventory.handle_trace_entry(entry)
        with self._player_lock:
            if isinstance(entry, Snapshot) and entry.broker == "down":
                self._broker_counts = {}
            if self._player:
                self._player.handle_trace_entry(entry)
                if isinstance(entry, Step) and _is_from_example_program(entry, self._player.step):
                    self._work.record_published_event(entry.message)

    def handle_broker_counts(self, ready: dict[str, int]) -> None:
        """Pass the broker's own count of each queue's ready messages to the current step."""
        with self._player_lock:
            self._broker_counts = ready
            if self._player:
                self._player.handle_broker_counts(ready)

    def awaits_broker_counts(self) -> bool:
        with self._player_lock:
            return bool(self._player and self._player.awaits_broker_counts)

    def pass_request_to_step(self, request: Request) -> Request:
        """Pass a request to the current step, and return it with the options that the step adds."""
        with self._player_lock:
            if self._player and request.get("do") in BY_VERB.values():
                return self._player.handle_action_button(request)
        return request

    def restore_queue_type(self) -> None:
        """Restore the configured queue type when the board exits.

        The user cannot be asked at that point, so queues that hold something of others stay."""
        if not (self._has_changed_queue_type and self._settings):
            return
        settings = replace(self._settings, queue_type=self._configured_queue_type)
        with suppress(KitError):
            if self._latest_snapshot.broker == "up":
                if self._deletion.has_own_queues(settings):
                    self._deletion.recreate_queues({}, settings, settings)
                elif freeing.has_kit_queues(settings):
                    console.print_line(OTHERS_QUEUES_STAY)
                return
        console.print_line(
            f"La lección deja colas que no son {self._configured_queue_type}. Para borrarlas,"
            " con sus mensajes, y crear las de siempre: python setup_queues.py --reset --force."
        )

    def free_queue_names(self, request: Request, settings: ScriptSettings) -> str:
        """Delete the kit's queues, and end the lesson that has used them. Raises KitError."""
        with self._hold_setup_lock():
            has_deleted = self._deletion.free_queue_names(
                request, settings, self._settings_through_relay(settings)
            )
            if has_deleted:
                self._scripts.environment["QUEUE_TYPE"] = self._configured_queue_type
                self._end_lesson()
        return freeing.outcome(settings, has_deleted)

    # ------------------------------------------------------------ status for the page

    def status(self, with_list: bool) -> LessonsStatus:
        """Return the state of the lesson mode, and save the progress."""
        result: LessonsStatus = {
            "chosen": self._has_chosen,
            "changing": self._setup_lock.locked(),
            "preparing": self._preparing,
            "management": self._management_url,
            "work": self._work.status(),
        }
        if self._is_publisher_waiting():
            result["unconfirmed"] = self._work.read_unconfirmed_events()
        if (player := self._player) and player.has_outbox:
            result["outbox"] = self._examples.read_outbox()  # an HTTP request, so it holds no lock
            with self._player_lock:
                player.record_outbox_size(len(result["outbox"]["waiting"]))
        with self._player_lock:
            if player := self._player:
                player.complete_satisfied_tasks()
                result["playing"] = player.status()
                self._save_progress(player)
            result["since"] = self._since
            result["position"] = self._log.last_sequence_number
        if with_list:
            result["lessons"] = self._list_lessons()
        return result

    def _save_progress(self, player: StepPlayer) -> None:
        """Call it with the player's lock, so that an earlier step is never saved last."""
        mark = self._progress.mark_completed if player.is_done else self._progress.mark_reached
        mark(player.lesson, player.number)

    def _list_lessons(self) -> list[LessonSummary]:
        """A lesson that repeats a title goes last, with its file's name: it may be a backup."""
        summaries: list[LessonSummary] = []
        copies: list[LessonSummary] = []
        for file in parser.files():
            try:
                summary = self._summarize(parser.read(file))
            except KitError as error:
                is_interrupted = file.name == self._progress.interrupted
                summary = {"problem": str(error), "is_interrupted": is_interrupted}
                # Its title is unknown, but a copy's name begins like that of its original.
                stems = (each["name"].partition(".ini")[0] for each in summaries if "name" in each)
                is_copy = file.name.startswith(tuple(stems))
            else:
                if is_copy := any(each.get("title") == summary["title"] for each in summaries):
                    summary["title"] += f" ({file.name})"
            (copies if is_copy else summaries).append(summary)
        return summaries + copies

    def _summarize(self, lesson: Lesson) -> LessonSummary:
        return {
            "name": lesson.name,
            "title": lesson.title,
            "done": self._progress.completion_by_step(lesson),
            "step": self._progress.step_to_resume(lesson),
            "is_interrupted": self._progress.is_interrupted(lesson),
            "has_ended": self._progress.has_ended(lesson),
            "summary": lesson.texts.get("resumen", ""),
            "outlook": lesson.texts.get("después", ""),
            "command": use_venv_python(lesson.texts.get("comando", "")),
            "warnings": lesson.warnings,
        }

    # ------------------------------------------------------------ request handlers

    def _enter_step(self, request: Request) -> str:
        lesson, number = _load_requested_step(request)
        step = lesson.steps[number]
        config.require_course_exchange("Las lecciones")
        with self._hold_setup_lock():
            keeps_messages = self._follows_completed_step(lesson, number)
            if step.tasks:
                settings = self._ensure_broker()
                self._management_url = settings.management_url
                if not keeps_messages:
                    self._reset_queues(settings, step.queue_type, request)
                self._preparing = lesson.title  # not earlier, as the user may have said no
                keeps_counts = keeps_messages and step.keeps_counts
                self._start_consumers(step, keeps_service=keeps_counts)
                if not keeps_counts:
                    self._reset_page_counters()
            else:  # The consumers stay, because the step may be about the picture that they leave.
                running = self._scripts.list_running()
                self._scripts.stop([run for run in running if run.command[0] in PUBLISHER_SCRIPTS])
            with self._player_lock:
                self._player = StepPlayer(
                    lesson, number, self._latest_snapshot, self.relay_url, self._broker_counts
                )
                self._save_progress(self._player)
        return lesson.title

    def _continue_step(self, _: Request) -> str:
        with self._player_lock:
            if self._player:
                self._player.handle_continue_button()
        return ""

    def _leave_lesson_mode(self, request: Request) -> str:
        line = "Tablero libre: «Lecciones» las abre cuando quieras."
        with self._hold_setup_lock():
            if self._has_changed_queue_type:
                settings = self._ensure_broker()
                if self._deletion.has_own_queues(settings):
                    self._reset_queues(settings, self._configured_queue_type, request)
                elif freeing.has_kit_queues(settings):
                    line += f" {OTHERS_QUEUES_STAY}"
                self._scripts.environment["QUEUE_TYPE"] = self._configured_queue_type
            if player := self._player:
                self._scripts.stop_all()
                self._end_lesson()
                if request.get("ended") is True:  # Its last step may have been skipped.
                    self._progress.mark_reached(player.lesson, len(player.lesson.steps))
        return line

    def _reset_for_teaching(self, request: Request) -> str:
        with self._hold_setup_lock():
            self._reset_queues(
                self._ensure_broker(), self._configured_queue_type, request, always_confirm=True
            )
            self._end_lesson()
            lessons = []
            for file in parser.files():
                with suppress(KitError):  # the first screen says what is wrong with it
                    lessons.append(parser.read(file))
            self._progress.rewind(lessons)
        return (
            "Las colas están vacías, las lecciones vuelven al paso 1, y lo que arranques aquí"
            f" espera 1, 2 y 4 s.{self._external_consumers_notice()}"
        )

    # ------------------------------------------------------------ setting up a step

    @contextmanager
    def _hold_setup_lock(self) -> Iterator[None]:
        """Hold the setup lock. Raises KitError if another setup is in progress."""
        if not self._setup_lock.acquire(blocking=False):
            raise KitError("Se está preparando un paso: espera un momento.")
        self._has_chosen = True
        try:
            yield
        finally:
            self._preparing = ""
            self._setup_lock.release()

    @property
    def _latest_snapshot(self) -> Snapshot:
        assert self._log.snapshot
        return self._log.snapshot

    def _is_publisher_waiting(self) -> bool:
        """Return whether the board's publisher has lost the broker, and is not connected again."""
        snapshot = self._log.snapshot
        scripts = {run.command[0] for run in self._scripts.list_running()}
        if not snapshot or "events_publisher_levels" not in scripts:
            self._has_lost_broker = False
        elif snapshot.broker != "up":
            self._has_lost_broker = True
        elif any(each.role == "publisher" and not each.gone for each in snapshot.programs):
            self._has_lost_broker = False
        return self._has_lost_broker

    @property
    def queue_type(self) -> str:
        """The type of queue with which the board runs now."""
        return self._scripts.environment.get("QUEUE_TYPE", self._configured_queue_type)

    @property
    def _has_changed_queue_type(self) -> bool:
        """Whether a lesson has left queues of a type that consumers in a terminal cannot use."""
        return self.queue_type != self._configured_queue_type

    def _reset_page_counters(self) -> None:
        """Make the page count the consumers' work from this moment on."""
        self._work.reset()
        self._since = self._log.last_sequence_number

    def _end_lesson(self) -> None:
        self._reset_page_counters()
        with self._player_lock:
            self._player = None

    def _follows_completed_step(self, lesson: Lesson, number: int) -> bool:
        """Return whether this step can continue on the queues that the current one leaves."""
        current = self._player
        return bool(
            current
            and current.is_done
            and current.lesson.name == lesson.name
            and current.number + 1 == number
            and lesson.steps[number].can_keep_messages_of(current.step)
        )

    def _reset_queues(
        self,
        settings: ScriptSettings,
        queue_type: str,
        request: Request,
        always_confirm: bool = False,
    ) -> None:
        """Stop the board's scripts, and recreate the kit's queues with the lessons' delays."""
        if queue_type == "quorum":
            require_quorum_queues(settings.urls[0], "las lecciones")
        new = replace(
            self._settings_through_relay(settings),
            queue_type=queue_type,
            retry_delays=LESSON_DELAYS_S,
        )
        notice = self._external_consumers_notice()
        self._deletion.recreate_queues(request, settings, new, notice, always_confirm)
        self._settings = settings
        # A timeout is not an error: the counts of the queues are then still right.
        wait_until(self._are_queues_shown_empty, EMPTY_TIMEOUT_S)
        # A timeout is not an error: the lesson's hints then say what is missing.
        wait_until(lambda: _has_lesson_queues(self._latest_snapshot), SETUP_TIMEOUT_S)

    def _settings_through_relay(self, settings: ScriptSettings) -> ScriptSettings:
        return replace(settings, urls=(self._scripts.environment["RABBITMQ_URL"],))

    def _are_queues_shown_empty(self) -> bool:
        """Return whether the page shows no message in the kit's queues.

        Call it after the queues have been replaced, when all with these names are the kit's."""
        names = (*CONSUMERS.values(), DEAD_LETTER_QUEUE)
        is_counted = any(
            queue.ready for queue in self._latest_snapshot.queues if queue.name in names
        )
        return not is_counted and not self.inventory.has_tracked_messages(names)

    def _external_consumers_notice(self) -> str:
        """Return a sentence that asks the user to stop any consumer that runs in a terminal."""
        names = [
            program.name
            for program in self._latest_snapshot.programs
            if program.role == "consumer" and not (program.ours or program.gone)
        ]
        return f" Detén tú, con Ctrl-C en su terminal: {', '.join(names)}." if names else ""

    def _start_consumers(self, step: LessonStep, keeps_service: bool) -> None:
        """Stop the board's scripts that the step does not need, and start those that it lacks.

        A consumer that runs in a terminal is used instead if the step sets no options for it.
        One that has lost its connection is replaced: while it is stuck, it does not reconnect."""
        in_terminals: list[dict[str, object]] = [
            {"do": "start", "consumer": queue_alias(program.queue)}
            for program in self._latest_snapshot.programs
            if not (program.ours or program.gone)
        ]
        unneeded = self._scripts.list_running()
        if keeps_service:  # Its database has the count of the users.
            unneeded = [run for run in unneeded if run.command[0] != "users_service"]
        connected = [run for run in unneeded if self._is_consuming(run.script.script_pid)]

        def claim_running_script(command: tuple[str, ...]) -> ScriptRun | None:
            run = next((candidate for candidate in connected if candidate.command == command), None)
            if run:
                connected.remove(run)
                unneeded.remove(run)
            return run

        consumers = [
            (action, claim_running_script(build_consumer_command(action)))
            for action in step.consumers
        ]
        subscribers = [
            (command, claim_running_script(command))
            for command in map(build_subscriber_command, step.subscribers)
        ]
        self._scripts.stop(unneeded)  # first, because a subscriber's queue is exclusive
        needed = [run or self._scripts.start(*command) for command, run in subscribers]
        for action, run in consumers:
            if not run and dict(action) in in_terminals:
                in_terminals.remove(dict(action))  # it stands for only one of the step's
            else:
                needed.append(run or self._scripts.start(*build_consumer_command(action)))
                self._scripts.set_consumer_speed(needed[-1], action.get("pace", "fast"))
        self._wait_for_consumers(needed)

    def _wait_for_consumers(self, runs: list[ScriptRun]) -> None:
        """Wait until each of these scripts consumes and has printed a line.

        Raises KitError if one of them exits. After a timeout, the hints say what is missing."""

        def all_ready_or_any_exited() -> bool:
            is_consuming = _count_board_consumers(self._latest_snapshot) == len(runs)
            has_spoken = all(run.last_line for run in runs)
            return (is_consuming and has_spoken) or any(run.has_exited for run in runs)

        wait_until(all_ready_or_any_exited, SETUP_TIMEOUT_S)
        for run in runs:
            if run.has_exited:
                raise KitError(run.last_line)


def _is_from_example_program(entry: Step, step: LessonStep) -> bool:
    """Return whether the message comes from the example program, which this step asks to run."""
    is_alike = entry.place in EXAMPLE_PLACES and entry.name == EXAMPLE_USER
    return is_alike and any(
        EXAMPLE_PROGRAM in task.action.get("command", "") for task in step.tasks
    )


def _has_lesson_queues(snapshot: Snapshot) -> bool:
    """Return whether each consumer without delays of its own has the lessons' queues, bound."""
    expected = {queue for queue in CONSUMERS.values() if not getattr(queue, "retry_delays", None)}
    return expected <= {
        queue.name
        for queue in snapshot.queues
        if queue.bound and {retry.delay_s for retry in queue.retries}.issuperset(LESSON_DELAYS_S)
    }


def _count_board_consumers(snapshot: Snapshot) -> int:
    return sum(
        program.ours and program.role == "consumer" and not program.gone
        for program in snapshot.programs
    )


def _load_requested_step(request: Request) -> tuple[Lesson, int]:
    """Return the lesson and the step number that a request names. Raises KitError."""
    number = request.get("step", 0)
    for file in parser.files():
        if file.name == request.get("lesson"):
            lesson = parser.read(file)
            if type(number) is int and 0 <= number < len(lesson.steps):
                return lesson, number
    raise InvalidRequest("Ese paso no está en la carpeta lecciones: elige otro en «Lecciones».")
