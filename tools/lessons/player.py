"""Run one step of a lesson.

A task is complete when its conditions are true on the broker, whether the user acted with a button
or in a terminal.
"""

import time
from collections import Counter
from typing import Any, TypedDict

from ecomarket import CONSUMERS
from terminal.windows import IS_WINDOWS
from tools.lessons import actions, waiting
from tools.lessons.actions import Action
from tools.lessons.conditions import ConditionChecker, queue_alias
from tools.lessons.excerpts import RenderedExcerpt
from tools.lessons.flowchart import FlowchartRow, hide_answer
from tools.lessons.parser import Lesson, LessonTask
from tools.trace.log.entries import DONE, LogEntry, Snapshot

BROKER_HINTS: dict[str, tuple[str, Action]] = {  # each with the action that resolves it
    "down": (
        "El broker está parado, y sin él nadie puede publicar ni recibir. Arráncalo para seguir.",
        {"do": "broker", "act": "start"},
    ),
    "frozen": (
        "El broker está congelado y no contesta. Descongélalo para seguir.",
        {"do": "broker", "act": "thaw"},
    ),
}
STOP_HINT: tuple[str, Action] = (
    "El broker está en marcha, y esta tarea lo necesita parado.",
    {"do": "broker", "act": "kill"},
)
EXTERNAL_BROKER_HINT = (
    "El tablero no arrancó este broker, y no puede pararlo ni arrancarlo. Hazlo tú si es tuyo, o"
    " salta el paso con «Siguiente»."
)
# This long after the user has acted, the page says what the task is waiting for, and offers its
# button again. Any sooner, that would give away the answer to the step's question.
TASK_TIMEOUT_S = 20
START_TIMEOUT_S = 90  # the same, while the broker that the task starts or restarts is down
MAX_REPLAYS = 3  # the default of dead_letter_consumer.py --max-replays


class TaskStatus(TypedDict, total=False):
    """The keys of StepStatus that are present only while a task is open."""

    order: Action
    instruction: str
    command: str  # what to type in a terminal
    setting: str  # the line of .env without which the board does not see that command
    under_way: bool  # the right button was pressed, and its result is awaited
    was_pressed: bool  # the right button, however long ago
    awaited: str  # what the broker is about to do, with the seconds so far; otherwise ""
    detour: str  # a hint after a mistake
    has_ended_wrong: bool  # a message has ended in another way than the task needs
    explanation: str  # what has happened so far, and why this task follows
    next_order: Action  # `order`, or the action that resolves the hint first
    button: str  # the label of next_order, or "" if it needs a terminal


class StepStatus(TaskStatus):
    """The state of a step, as the page receives it (tools/board/page/lesson.js)."""

    lesson: str
    lesson_title: str
    step: int
    steps: int
    title: str
    text: str
    notes: str
    done: bool
    task: int
    tasks: int
    presses: int
    has_begun: bool  # the user has acted in this step, so its result may have been seen
    go_on: str  # the label of the button that calls handle_continue_button(), or "" to hide it
    has_rate: bool
    rate: float
    context: str  # describes how the step begins, so it is "" once its first task is complete
    question: str
    choices: list[str]
    right: int  # the index of the right choice once the step is done; otherwise -1
    queues: list[str]  # the aliases of the queues to draw
    code: list[RenderedExcerpt]
    flowchart: list[FlowchartRow]
    hides_diagram: bool  # the code and the flowchart take the place of the diagram
    shows_queue_types: bool


class StepPlayer:
    """Tracks the user's progress through the tasks of step `number` of a lesson.

    `relay_url` is set if the kit did not start the broker. The board then cannot stop it, and sees
    only the programs that connect to that URL. For `broker_counts`, see ConditionChecker."""

    def __init__(
        self,
        lesson: Lesson,
        number: int,
        snapshot: Snapshot,
        relay_url: str = "",
        broker_counts: dict[str, int] | None = None,
    ) -> None:
        self._relay_url = relay_url
        self.lesson = lesson
        self.number = number
        self.step = lesson.steps[number]
        self._observer = ConditionChecker(snapshot, broker_counts)
        self._completed_tasks = 0
        self._is_answer_hidden = bool(self.step.question and not self.step.tasks)
        self._button_hint = ""  # what was wrong with the last button that was pressed
        self._presses = 0
        self._rate = 0
        self._pressed_at: float | None = None  # when the task's button was last pressed
        self._acted_at: float | None = None  # the same for any button, or for a terminal
        self._is_starting_broker = False  # the task's button for a start or a restart was pressed
        self._start_pressed_at: float | None = None  # a start or restart, by any button
        self._is_broker_button_refused = False
        self._has_rate = any(task.action["do"] == "rate" for task in self.step.tasks)
        self.has_outbox = any(task.action["do"] == "register" for task in self.step.tasks)
        self._last_rate_action: Action | None = None  # of the completed tasks
        # The consumers that no task so far may have started or stopped
        self._untouched_consumers = list(CONSUMERS)
        # How many processes of each consumer the step has asked for so far
        self._starts = Counter(action["consumer"] for action in self.step.consumers)
        self._with_options = set(map(_customized_consumer_name, self.step.consumers))
        drawn_step, code = lesson.diagram_and_code_by_step[number]
        self._queues = drawn_step.queue_aliases
        self._code = [excerpt.read() for excerpt in code]
        self._begin_task()
        self.complete_satisfied_tasks()
        self._first_task = self._completed_tasks  # the step before may have done the earlier ones

    @property
    def current_task(self) -> LessonTask | None:
        """The current task, or None once all are complete."""
        tasks = self.step.tasks
        return tasks[self._completed_tasks] if self._completed_tasks < len(tasks) else None

    @property
    def is_done(self) -> bool:
        return not self.current_task and not self._is_answer_hidden

    @property
    def awaits_broker_counts(self) -> bool:
        """Whether the board has a count that the task asks for, and the broker has yet to agree."""
        task = self.current_task
        return bool(task and task.until and self._observer.has_unconfirmed_count(task.until))

    @property
    def _has_begun(self) -> bool:
        has_acted = self._presses > 0 or self._acted_at is not None
        return has_acted or self._completed_tasks > self._first_task

    @property
    def _is_broker_on_its_way(self) -> bool:
        return self._start_pressed_at is not None and self._observer.snapshot.broker == "down"

    @property
    def _is_overdue(self) -> bool:
        timeout_s = START_TIMEOUT_S if self._is_broker_on_its_way else TASK_TIMEOUT_S
        return self._acted_at is not None and time.monotonic() >= self._acted_at + timeout_s

    def handle_trace_entry(self, entry: LogEntry) -> None:
        if self.current_task:
            if isinstance(entry, Snapshot):
                self._update_last_activity_time(self.current_task, entry)
                if self._is_broker_on_its_way and entry.broker != "down":
                    self._start_pressed_at = None
            self._observer.handle_trace_entry(entry)
            if isinstance(entry, Snapshot):  # check now, because a count may match only briefly
                self.complete_satisfied_tasks()

    def _update_last_activity_time(self, task: LessonTask, snapshot: Snapshot) -> None:
        """Restart the task's timeout if it needs a terminal and a program there starts or ends.

        A running timeout also restarts when the broker's state changes, so that the broker's
        downtime does not count.
        """
        before = self._observer.snapshot
        is_typed = not actions.button_label(task.action) and _external_program_ids(
            snapshot
        ) != _external_program_ids(before)
        if is_typed or (self._acted_at is not None and snapshot.broker != before.broker):
            self._acted_at = time.monotonic()

    def handle_broker_counts(self, ready: dict[str, int]) -> None:
        self._observer.broker_counts = ready
        self.complete_satisfied_tasks()

    def record_outbox_size(self, waiting: int) -> None:
        self._observer.record_outbox_size(waiting)

    def complete_satisfied_tasks(self) -> None:
        """Complete tasks for as long as their conditions are true."""
        while (
            self.current_task
            and self.current_task.until
            and self._observer.are_all_met(self.current_task.until)
        ):
            self._complete_task()

    def handle_continue_button(self) -> None:
        """Reveal the step's answer, or complete a task that cannot be observed on the broker."""
        self._is_answer_hidden = False
        if self.current_task and not self.current_task.until:
            self._complete_task()
        elif self._wrong_outcome_hint()[1]:  # the user has repeated the command before this task
            self._pressed_at = None
            self._acted_at = None
            self._observer.reset_for_new_task()

    def handle_action_button(self, request: dict[str, Any]) -> dict[str, Any]:
        """Compare a button's request with the current task, and return the request to execute.

        A matching request gains the task's other options, such as a consumer's prefetch."""
        if not self.current_task:
            return request
        if request["do"] == "broker" and self._relay_url:
            self._is_broker_button_refused = True
            return request
        self._acted_at = time.monotonic()
        if request["do"] == "broker":
            is_expected = request.get("act") == self.current_task.action.get("act")
            self._is_starting_broker = is_expected and request.get("act") != "kill"
            is_start = request.get("act") in ("start", "restart")
            self._start_pressed_at = self._acted_at if is_start else None
        remedies = ("kill",) if self.current_task.is_broker_down else ("start", "thaw")
        if request.get("act") in remedies and request["act"] != self.current_task.action.get("act"):
            self._button_hint = ""
            self._pressed_at = None
            return request
        missing = self._find_missing_consumer()
        if missing and request["do"] == "start" and request.get("consumer") == missing["consumer"]:
            self._button_hint = ""
            self._pressed_at = None
            return {**missing, **request}
        expected = self.current_task.action
        consumer = self._find_consumer_name(request.get("program"))
        self._button_hint = actions.describe_request_mismatch(
            {"consumer": consumer} | request, expected
        )
        self._presses += 1
        self._rate = request.get("rate", self._rate)
        if self._button_hint or request["do"] != expected["do"]:
            return request
        if request.get("rate") == expected.get("rate"):
            self._pressed_at = time.monotonic()
        return {**expected, **request}

    def status(self) -> StepStatus:
        step = self.step
        task = self.current_task
        status: StepStatus = {
            "lesson": self.lesson.name,
            "lesson_title": self.lesson.title,
            "step": self.number,
            "steps": len(self.lesson.steps),
            "title": step.title,
            "text": step.conclusion if self.is_done else step.question,
            "notes": step.notes,
            "done": self.is_done,
            "task": self._completed_tasks,
            "tasks": len(step.tasks),
            "presses": self._presses,
            "has_begun": self._has_begun,
            "go_on": "Ver la respuesta" if self._is_answer_hidden else "",
            "has_rate": self._has_rate,
            "rate": self._rate,
            "context": step.context if self._completed_tasks == self._first_task else "",
            "question": step.question,
            "choices": step.choices.texts,
            "right": step.choices.right if self.is_done else -1,
            "queues": self._queues,
            "code": self._code,
            "flowchart": step.flowchart if self.is_done else hide_answer(step.flowchart),
            "hides_diagram": bool((step.code or step.flowchart) and not step.tasks),
            "shows_queue_types": self.lesson.has_classic_queues,
        }
        if task:
            hint, remedy = self._choose_hint(task)
            status["detour"] = hint if remedy else self._extend_hint_if_overdue(task, hint)
            status["has_ended_wrong"] = bool(self._wrong_outcome_hint()[0])
            action = remedy or task.action
            is_command_repeated = remedy and remedy["do"] == "type"
            status["order"] = task.action
            status["next_order"] = action
            status["instruction"] = actions.format_instruction(action)
            status["command"] = use_venv_python(action.get("command", ""))
            status["button"] = actions.button_label(action)
            status["explanation"] = task.explanation
            status["was_pressed"] = self._pressed_at is not None
            is_awaited = status["was_pressed"] or self._is_broker_on_its_way
            status["under_way"] = is_awaited and not self._is_overdue
            status["awaited"] = self._describe_awaited_broker(task.action)
            status["go_on"] = "Ya está" if is_command_repeated or not task.until else ""
            if self._relay_url and action.get("command", "").startswith("python"):
                status["setting"] = f"RABBITMQ_URL={self._relay_url}"
            if self._is_broker_button_refused and action["do"] == "broker":
                status["detour"] = EXTERNAL_BROKER_HINT
                status["button"] = status["instruction"] = ""
        return status

    def _describe_awaited_broker(self, action: Action) -> str:
        """Return the label of the task's button while the broker stops or starts, or else ""."""
        if self._start_pressed_at is None:
            return ""
        waited_s = time.monotonic() - self._start_pressed_at
        if self._is_broker_on_its_way:
            return f"Esperando a que el broker arranque… {waited_s:.0f} s"
        if action.get("act") == "restart" and not self._observer.was_down:
            return f"Esperando a que el broker se detenga… {waited_s:.0f} s"
        return ""

    def _complete_task(self) -> None:
        if self.current_task and self.current_task.action["do"] == "rate":
            self._last_rate_action = self.current_task.action
        self._completed_tasks += 1
        self._begin_task()

    def _begin_task(self) -> None:
        self._button_hint = ""
        self._pressed_at = None
        self._acted_at = None
        self._is_starting_broker = False
        self._start_pressed_at = None
        self._observer.reset_for_new_task()
        if task := self.current_task:
            if actions.KINDS[task.action["do"]].publishes:
                self._observer.published.clear()  # What an earlier task published is not its work.
            self._starts.update(
                name for name in CONSUMERS if _may_start_consumer(task.action, name)
            )
            self._with_options.add(_customized_consumer_name(task.action))
            self._untouched_consumers = [
                name
                for name in self._untouched_consumers
                if not _may_start_or_stop_consumer(task.action, name)
            ]

    def _find_consumer_name(self, program_id: object) -> str | None:
        for program in self._observer.snapshot.programs:
            if program.id == program_id:
                return queue_alias(program.queue)
        return None

    # ------------------------------------------------------------ hints

    def _choose_hint(self, task: LessonTask) -> tuple[str, Action | None]:
        """Return what keeps the current task from completing, and an action that resolves it.

        The hint is "" if nothing is known to be wrong."""
        if self._is_starting_broker or (self._is_broker_on_its_way and not self._is_overdue):
            return self._button_hint, None  # The broker and its clients are away for a while.
        action, broker = task.action, self._observer.snapshot.broker
        if task.is_broker_down and task.until and broker != "down" and action["do"] != "broker":
            return STOP_HINT
        if task.is_broker_down or action.get("act") == "start":
            return self._button_hint, None
        if hint := BROKER_HINTS.get(broker):
            return hint
        if action["do"] == "broker":
            return self._button_hint, None
        if missing := self._find_missing_consumer():
            name = missing["consumer"]
            return f"Este paso necesita a {name}, que ahora no está conectado.", missing
        text = (
            self._extra_consumer_hint()
            or self._competing_consumer_hint()
            or self._button_hint
            or self._wrong_consumer_failed_hint(action)
            or self._wrong_publish_rate_hint(action)
        )
        return (text, None) if text else self._wrong_outcome_hint()

    def _extend_hint_if_overdue(self, task: LessonTask, hint: str) -> str:
        """Return the hint, with the unmet conditions and a likely cause if the task is overdue."""
        if not (task.until and self._is_overdue):
            return hint
        awaited = waiting.describe_unmet_conditions(task.until, self._observer)
        return f"{awaited} {hint or waiting.explain_why_unmet(task.until, self._observer)}".strip()

    def _find_missing_consumer(self) -> Action | None:
        """Return the action that starts a consumer that the step needs and that is not running."""
        for action in self.step.consumers:
            name = action["consumer"]
            if name in self._untouched_consumers and not self._observer.has_consumer(name):
                return action
        return None

    def _extra_consumer_hint(self) -> str:
        required = {action["consumer"] for action in self.step.consumers}
        for name in self._untouched_consumers:
            if name not in required and self._observer.has_consumer(name):
                return (
                    f"Este paso es sin {name}. Si lo arrancaste en una terminal, detenlo allí."
                    " Después, pulsa «Repetir»."
                )
        return ""

    def _competing_consumer_hint(self) -> str:
        """Return a hint if a consumer in a terminal takes the events of a customized one."""
        connected = [
            program
            for program in self._observer.snapshot.programs
            if program.role == "consumer" and not program.gone
        ]
        for name in sorted(self._with_options & CONSUMERS.keys()):
            programs = [program for program in connected if queue_alias(program.queue) == name]
            if len(programs) > self._starts[name] and not all(program.ours for program in programs):
                return (
                    f"Hay otro {name} en una terminal, y se lleva los eventos de este paso. Detenlo"
                    " allí con Ctrl-C. Después, pulsa «Repetir»."
                )
        return ""

    def _wrong_outcome_hint(self) -> tuple[str, Action | None]:
        """Return a hint if a message has failed although the task needs an ack, or the reverse.

        If the message failed after a typed command whose result the board could not check,
        also return that command's action, so that the user can repeat it.
        """
        task = self.current_task
        if not (task and task.until and task.action["do"] in ("publish", "replay")):
            return "", None
        wrong_ending = self._observer.find_wrong_outcome(task.until)
        if not wrong_ending or (task.action["do"] == "replay" and not wrong_ending[1].replays):
            return "", None
        name, ending = wrong_ending
        if ending.state == DONE:
            return (
                f"El evento salió bien en {name}, pero este paso necesita que falle. Pulsa"
                " «Repetir», y revisa lo que el paso pide al empezar."
            ), None
        if ending.replays >= MAX_REPLAYS:
            return (
                f"El evento falló tras {MAX_REPLAYS} reenvíos, y ya no se reenvía más. Pulsa"
                " «Repetir», o salta el paso con «Siguiente»."
            ), None
        text = f"El evento falló en {name}, así que la causa no está arreglada."
        previous = self.step.tasks[self._completed_tasks - 1] if self._completed_tasks else None
        if previous and previous.action["do"] == "type" and not previous.until:
            return (
                f"{text} Si este comando no te funciona, salta el paso con «Siguiente»."
            ), previous.action
        return f"{text} Inténtalo otra vez, o salta el paso con «Siguiente».", None

    def _wrong_consumer_failed_hint(self, action: Action) -> str:
        """Return a hint if the newest message failed in a consumer other than the expected one."""
        if action["do"] != "fail" or action["consumer"] == "all":
            return ""
        failed = self._observer.queues_failing_latest_message() & CONSUMERS.keys()
        if failed <= {action["consumer"]}:
            return ""
        actual = "all" if len(failed) > 1 else min(failed)
        return actions.describe_wrong_consumer(actual, action["consumer"])

    def _wrong_publish_rate_hint(self, action: Action) -> str:
        """Return a hint if the publishing rate is no longer the one that an earlier task set."""
        earlier = self._last_rate_action
        if action["do"] == "rate" or not earlier or earlier["rate"] == self._rate:
            return ""
        return f"Ese ritmo no es el de este paso. {actions.format_instruction(earlier)}"


def use_venv_python(command: str) -> str:
    """Make a `python` command work in a terminal in which .venv has not been activated."""
    folder = ".venv\\Scripts\\" if IS_WINDOWS else ".venv/bin/"
    return folder + command if command.startswith("python ") else command


def _external_program_ids(snapshot: Snapshot) -> set[str]:
    """Return the ids of the connected programs that the board did not start."""
    return {program.id for program in snapshot.programs if not (program.ours or program.gone)}


def _customized_consumer_name(action: Action) -> str:
    """Return the consumer that the action starts with a pace or a prefetch, or "" for none."""
    has_options = action["do"] == "start" and ("pace" in action or "prefetch" in action)
    return action["consumer"] if has_options else ""


def _may_start_consumer(action: Action, consumer: str) -> bool:
    return f"{consumer}_consumer" in action.get("command", "") or (
        action["do"] == "start" and action["consumer"] == consumer
    )


def _may_start_or_stop_consumer(action: Action, consumer: str) -> bool:
    return _may_start_consumer(action, consumer) or (
        action.get("consumer") in (consumer, "all")
        and (actions.KINDS[action["do"]].needs_consumer or action.get("mode") == "crash")
    )
