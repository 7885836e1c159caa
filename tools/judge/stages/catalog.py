"""The stages of `kit.py build`, in their order. A stage's number is its place in STAGES."""

from collections.abc import Callable
from typing import NamedTuple

from common.exchange import EXCHANGE
from tools.judge.harness.history import RunHistory
from tools.judge.results import Violation
from tools.judge.stages import checks, course_checks, hints, reference, rules
from tools.judge.stages.reference import Solution
from tools.judge.stages.rules import Rule
from tools.judge.stages.scenario import Scenario

SOLUTION_INTRO = "Con las etapas hasta la {number}, el cuerpo de start() queda así:"


class CourseVariant(NamedTuple):
    """What differs in a stage for a consumer of the course's project."""

    run: Callable[[Scenario], None]
    title: str = ""
    solution: Solution | None = None


class Stage(NamedTuple):
    title: str
    run: Callable[[Scenario], None]
    solution: Solution
    rules: tuple[Rule, ...] = ()  # They hold in the later stages too.
    course: CourseVariant | None = None
    waits_for_retries: bool = False  # A right program is then idle for some seconds.

    def for_course(self) -> Stage:
        run, title, solution = self.course or CourseVariant(self.run)
        return self._replace(run=run, title=title or self.title, solution=solution or self.solution)


FIRST_EVENT = Stage(
    "el primer evento, y su efecto",
    checks.check_processes_an_event,
    reference.CONSUME,
    course=CourseVariant(
        course_checks.check_accepts_an_event,
        "recibe un evento con el formato del curso, y le da el ack",
        reference.CONSUME_AND_ACK,
    ),
)
STAGES = [
    Stage(
        "se conecta",
        checks.check_connects,
        reference.CONNECT,
        rules=(rules.check_traffic_is_bounded,),
    ),
    Stage(
        f"una cola durable y suya, enlazada a {EXCHANGE}",
        checks.check_has_a_queue,
        reference.DECLARE,
        rules=(rules.check_queue_durable_and_unshared,),
    ),
    FIRST_EVENT,
    Stage(
        "el ack, después del trabajo",
        checks.check_acks_after_the_work,
        reference.ACK,
        rules=(rules.check_acks_are_manual, rules.check_effect_precedes_ack),
        course=CourseVariant(course_checks.skip_stage_needing_effects),
    ),
    Stage(
        "muere mientras trabaja: nada se pierde",
        checks.check_survives_a_kill,
        reference.SURVIVE,
        course=CourseVariant(
            course_checks.check_gets_missed_events,
            "muere: al volver, recibe lo que llegó mientras no estaba",
        ),
    ),
    Stage(
        "llega dos veces: un solo efecto",
        checks.check_skips_duplicates,
        reference.SKIP_DUPLICATES,
        rules=(rules.check_nothing_is_done_twice,),
        course=CourseVariant(course_checks.skip_stage_needing_effects),
    ),
    Stage(
        "falla: vuelve más tarde, sin detener a los demás",
        checks.check_retries,
        reference.RETRY,
        rules=(
            rules.check_retries_are_not_broadcast,
            rules.check_retries_are_delayed,
            rules.check_republish_precedes_ack,
            rules.check_retries_outlive_process,
        ),
        course=CourseVariant(course_checks.skip_stage_needing_failures),
        waits_for_retries=True,
    ),
    Stage(
        "veneno: acaba entre los mensajes fallidos, y lo demás sigue",
        checks.check_poison_is_dead_lettered,
        reference.DEAD_LETTER,
        rules=(rules.check_attempts_are_limited, rules.check_dead_letters_outlive_process),
        course=CourseVariant(
            course_checks.check_poison_is_dead_lettered,
            "lo que no es JSON acaba entre los mensajes fallidos",
        ),
        waits_for_retries=True,
    ),
]
FIRST_EVENT_NUMBER = STAGES.index(FIRST_EVENT) + 1


def stage_of(number: int, of_course: bool = False) -> Stage:
    stage = STAGES[number - 1]
    return stage.for_course() if of_course else stage


def first_violation(history: RunHistory, number: int) -> Violation | None:
    """Check the rules up to this stage. That of the earliest stage is reported."""
    in_force = (rule for stage in STAGES[:number] for rule in stage.rules)
    return next((violation for rule in in_force for violation in rule(history)), None)


def code_for_stage(number: int, for_node: bool = False) -> str:
    """Return the reference solution that passes this stage and all before it."""
    return reference.join_code((stage.solution for stage in STAGES[:number]), for_node)


def format_hints(
    why: str, number: int, for_node: bool, in_skeleton: bool = True, of_course: bool = False
) -> list[str]:
    """Return the hints for a key of hints.REASONS, in the order in which they are revealed."""
    if of_course or not in_skeleton:
        solution = hints.name_functions(stage_of(number, of_course).solution.prose, for_node)
    elif code := code_for_stage(number, for_node):
        solution = f"{SOLUTION_INTRO.format(number=number)}\n{code}"
    else:
        solution = hints.NEW_FILE_HINT
    return hints.REASONS[why].format_hints(solution, for_node)
