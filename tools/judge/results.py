"""The results of `grade` and `build`, and the JSON that --json prints for them."""

from dataclasses import dataclass, field
from typing import Any, Literal, TypedDict

Verdict = Literal["valid", "invalid", "unknown", "ungraded"]
# Why a program is neither valid nor invalid.
UndecidedCause = Literal[
    "cannot run", "needs own broker", "no connection", "no activity", "timeout", "judge failed"
]

VERDICTS: dict[Verdict, tuple[str, str]] = {  # the words on the screen, and their colour
    "valid": ("VÁLIDO", "ok"),
    "invalid": ("NO VÁLIDO", "error"),
    "unknown": ("DESCONOCIDO", "warn"),
    "ungraded": ("SIN CALIFICAR", "warn"),
}
ALL_CHECKED_PASSED = "pasa todas las etapas que el juez pudo comprobar"


class HistoryItem(TypedDict):
    """A journal entry as --json prints it."""

    at: float
    kind: str
    what: str


@dataclass(frozen=True)
class FailureEvidence:
    """What is shown to explain a failure."""

    event: str = ""  # id of the event that shows the failure
    history: list[HistoryItem] = field(default_factory=list)
    output: list[str] = field(default_factory=list)  # the program's last lines
    page: str = ""  # path of the HTML page
    body: str = ""  # what the judge sent as that event, if the program did not take it


@dataclass(frozen=True)
class Conduct:
    """What the judge saw a program do in one run. It shows what kind of program it is."""

    connected: bool = False
    published: bool = False
    work_queues: frozenset[str] = frozenset()  # it asked for their messages, which are not dead
    reads_dead_letters: bool = False  # it asked only for the messages of dead letter queues
    was_given_events: bool = False
    has_worked: bool = False  # it did its task for some event
    # It ended with an error, or was refused, after it had begun to declare what a consumer needs.
    failed_to_declare: bool = False
    exit_code: int | None = None  # of a program that exited by itself

    @property
    def consumes(self) -> bool:
        return self.has_worked or bool(self.work_queues)

    @property
    def is_other_program(self) -> bool:
        return self.reads_dead_letters or (self.published and not self.consumes)

    @property
    def is_stuck(self) -> bool:
        """Whether it failed so early that the way in which it was started may be the cause."""
        has_failed = bool(self.exit_code or self.work_queues)
        return has_failed and not (self.has_worked or self.is_other_program)

    @property
    def progress(self) -> tuple[bool, ...]:
        """A key that sorts runs by how far the program came."""
        return self.has_worked, self.was_given_events, self.connected, not self.exit_code


@dataclass(frozen=True)
class Violation:
    """A rule that the program broke."""

    rule: str  # a key of rules.RULES, or in a stage of hints.REASONS
    detail: str
    events: list[str] = field(default_factory=list)  # ids; the history shows the first one
    hint: str = ""  # a key of rules.HINTS, if it differs from `rule`
    final_state: str = ""  # the closing line of the history


@dataclass(frozen=True)
class StageFailure:
    """Why a stage of `build` failed. A program that cannot run leaves no evidence."""

    stage: int
    why: str  # a key of hints.REASONS
    reason: str
    evidence: FailureEvidence | None = None


@dataclass(frozen=True)
class StageResult:
    """The result of one stage.

    A stage is passed if it has no failure, and is neither undecided nor unchecked."""

    failure: StageFailure | None = None
    warnings: list[str] = field(default_factory=list)
    undecided: bool = False  # the machine was too busy
    unchecked: str = ""  # why the judge cannot see what the stage is about
    conduct: Conduct = Conduct()  # of a hand-in that failed


@dataclass(frozen=True)
class BuildResult:
    """How many stages a program passed, and why it failed the next one."""

    passed: int
    total: int
    failure: StageFailure | None = None
    warnings: list[str] = field(default_factory=list)
    undecided: bool = False  # the machine was too busy to judge the next stage
    unchecked: list[int] = field(default_factory=list)  # stages that count neither way

    @property
    def undecided_reason(self) -> str:
        stage = self.passed + len(self.unchecked) + 1
        return (
            f"no se pudo juzgar la etapa {stage}, porque este equipo está muy ocupado;"
            " repite el comando"
        )

    def as_json(self) -> dict[str, Any]:
        fields: dict[str, Any] = {"passed": self.passed, "of": self.total}
        fields["warnings"] = self.warnings
        if self.unchecked:
            fields["unchecked"] = self.unchecked
        if self.undecided:
            fields |= {"undecided": True, "reason": self.undecided_reason}
        if failure := self.failure:
            fields |= {"stage": failure.stage, "why": failure.why, "reason": failure.reason}
            if evidence := failure.evidence:
                fields |= {
                    "event": evidence.event,
                    "history": evidence.history,
                    "output": evidence.output,
                    "page": evidence.page,
                    "body": evidence.body,
                }
        return fields


@dataclass(frozen=True)
class ChallengeResult:
    """The verdict on one program in one challenge."""

    challenge: int  # 0 if it is unknown, or if the program was checked by stages
    seed: int
    verdict: Verdict
    cause: UndecidedCause | None = None
    reason: str = ""  # for the screen; code reads `cause`
    rules: dict[str, bool | None] = field(default_factory=dict)  # None: not judged
    broken: dict[str, Violation] = field(default_factory=dict)  # by rule, in the order shown
    hint: str = ""
    evidence: FailureEvidence = field(default_factory=FailureEvidence)
    stages: BuildResult | None = None  # for a consumer of `build` in a folder of submissions
    course: bool = False  # whether it was judged as a consumer of the course
    ignores_queue: bool = False  # whether it had its turn, and took nothing from loyalty_queue
    warnings: list[str] = field(default_factory=list)
    conduct: Conduct = Conduct()

    def as_json(self) -> dict[str, Any]:
        return (self.stages.as_json() if self.stages else {}) | {
            "challenge": self.challenge,
            "course": self.course,
            "seed": self.seed,
            "reason": self.reason,
            "verdict": self.verdict,
            "rules": self.rules,
            "broken": {
                rule: {"detail": violation.detail, "events": violation.events}
                for rule, violation in self.broken.items()
            },
            "history": self.evidence.history,
            "hint": self.hint,
            "warnings": self.warnings,
            "output": self.evidence.output,
            "page": self.evidence.page,
            "body": self.evidence.body,
        }


def ungraded_result(challenge: int, seed: int, reason: str) -> ChallengeResult:
    """Return the result of a program that cannot be graded as it is."""
    return ChallengeResult(challenge, seed, "ungraded", "cannot run", reason)
