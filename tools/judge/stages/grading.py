"""Check a program against the stages of `kit.py build`."""

import math
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from terminal import console
from common.exchange import EXCHANGE, declare_exchange
from tools.judge.hand_in import (
    address,
    guard,
    known_problems,
    source_code,
)
from tools.judge.hand_in.launches import Launch
from tools.judge.harness.driver import (
    collect_evidence,
    end_program_and_explain_error,
    observe_conduct,
    open_harness,
)
from tools.judge.harness.effects import EffectsFileReader, SizeLimitExceeded
from tools.judge.harness.harness import Harness, ProgramEnded
from tools.judge.results import BuildResult, Conduct, StageFailure, StageResult, Violation
from tools.judge.stages import catalog, rules
from tools.judge.stages.catalog import STAGES
from tools.judge.stages.checks import probe_reconnection
from tools.judge.stages.hints import WHERE_EVENTS_GO, WRONG_EXCHANGE_MESSAGE, build_violation
from tools.judge.stages.scenario import (
    START_TIMEOUT_S,
    STEP_TIMEOUT_S,
    MachineBusy,
    Scenario,
    StageFailed,
    StageNotCheckable,
)
from tools.judge.vhost.sandbox import SharedVhost

MAX_RUNS = 2  # of a stage that a busy machine has left undecided


def is_judged_as_course_consumer(file: Path | None, course: bool | None) -> bool:
    """Return whether to judge the program as a consumer of the course's project.

    `course` is the user's choice. If it is None, the answer is inferred from the file.
    """
    return bool(file and source_code.is_course_consumer(file)) if course is None else course


@dataclass(frozen=True)
class StageJudge:
    """Checks one program. Its methods raise AMQPError or OSError if the broker fails.

    The command runs a copy of `file`, or without one in the current folder.
    """

    url: str
    command: list[str] | str
    file: Path | None
    page_file: Path | None = None
    on_poll: Callable[[], None] = lambda: None  # may raise to abandon the check
    course: bool | None = None  # see is_judged_as_course_consumer()
    launch: Launch | None = None  # of a hand-in; None if whoever runs the judge wrote the program

    def check_all_stages(
        self, on_stage: Callable[[int, StageResult], None] = lambda *_: None
    ) -> BuildResult:
        """Check the stages in order, up to the first that fails or is undecided.

        `on_stage` gets the number and the result of each stage that is run."""
        warnings: dict[str, None] = {}
        unchecked = []
        passed = 0
        for number in range(1, len(STAGES) + 1):
            result = self.check_stage(number)
            warnings |= dict.fromkeys(result.warnings)
            on_stage(number, result)
            if result.failure or result.undecided:
                break
            if result.unchecked:
                unchecked.append(number)
            else:
                passed += 1
        return BuildResult(
            passed, len(STAGES), result.failure, [*warnings], result.undecided, unchecked
        )

    def check_stage(self, number: int, max_idle_s: float = math.inf) -> StageResult:
        """Check one stage. `max_idle_s` gives a quicker answer, which may be unfair."""
        if self.file and not self.launch:  # `grade` checks a hand-in before it makes the judge.
            reason = known_problems.explain_why_cannot_run(self.file)
            reason = reason or address.explain_hard_coded_address(self.file)
            if reason:
                return StageResult(StageFailure(number, "cannot run", reason))
        for _ in range(MAX_RUNS):
            result = self._run_stage_once(number, max_idle_s)
            if not result.undecided:
                break
        return result

    def observe_start(self, exchanges: Iterable[str] = (EXCHANGE,)) -> Conduct:
        """Start the program where these exchanges exist, only to see what it asks for."""
        with self._open_harness(SharedVhost(self.url)) as harness:
            for name in exchanges:
                declare_exchange(harness.channel(), name)
            harness.start_program()
            _wait_until_it_consumes(harness)
            return observe_conduct(harness, has_worked=False)

    def _observe_failure(self, harness: Harness, number: int) -> Conduct:
        """See what kind of program has failed. A refusal may have hidden that."""
        if harness.proxy.accepted:
            _wait_until_it_consumes(harness)
        conduct = observe_conduct(harness, has_worked=number > catalog.FIRST_EVENT_NUMBER)
        if harness.proxy.refusal and not (conduct.consumes or conduct.reads_dead_letters):
            is_declared = {EXCHANGE: False} | harness.history.exchanges
            needed = [name for name in is_declared if name and not is_declared[name]]
            harness.program.kill_and_wait()
            again = self.observe_start(name for name in needed if not name.startswith("amq."))
            if again.consumes or again.is_other_program:
                return replace(again, exit_code=conduct.exit_code)
        return conduct

    def _open_harness(self, sandbox: SharedVhost) -> AbstractContextManager[Harness]:
        is_guarded = bool(self.launch) and guard.is_guarded(self.command, self.file)
        return open_harness(
            sandbox, EffectsFileReader, self.command, self.file, self.launch, is_guarded=is_guarded
        )

    def _run_stage_once(self, number: int, max_idle_s: float) -> StageResult:
        sandbox = SharedVhost(self.url)
        with self._open_harness(sandbox) as harness:
            harness.history.is_of_course = is_judged_as_course_consumer(self.file, self.course)
            harness.prepare_sandbox()
            sandbox.add_other_subscriber(harness.recorder.on_other_subscriber_message)
            scenario = Scenario(harness, max_idle_s)
            try:
                broken = self._run_scenario(scenario, number)
            except MachineBusy:
                return StageResult(undecided=True)
            except StageNotCheckable as reason:
                return StageResult(unchecked=str(reason))
            refused = harness.explain_refused_connection()
            is_failed_hand_in = self.launch and (broken or refused)
            conduct = self._observe_failure(harness, number) if is_failed_hand_in else Conduct()
            if refused:
                return StageResult(StageFailure(number, "cannot run", refused), conduct=conduct)
            if not broken and number == len(STAGES):
                harness.on_poll = self.on_poll
                probe_reconnection(scenario)
            harness.ping_broker()  # no result counts if the broker has failed meanwhile
            warnings = [*dict.fromkeys(rules.collect_warnings(harness.history))]
            failure = self._explain_failure(harness, number, broken) if broken else None
            return StageResult(failure, warnings + harness.list_warnings(), conduct=conduct)

    def _run_scenario(self, scenario: Scenario, number: int) -> Violation | None:
        """Run the stage while its rules are checked. Raises MachineBusy."""
        harness = scenario.harness
        checked_at = -1.0

        def check_rules() -> None:
            nonlocal checked_at
            self.on_poll()
            if checked_at != (active_at := harness.recorder.active_at):
                checked_at = active_at
                if broken := catalog.first_violation(harness.history, number):
                    raise StageFailed(broken)
            if refusal := harness.proxy.refusal:
                raise StageFailed(
                    build_violation("refused", _last_delivered_event_id(harness), refusal=refusal)
                )

        harness.on_poll = check_rules
        try:
            catalog.stage_of(number, harness.history.is_of_course).run(scenario)
            harness.recorder.record_new_effects()
            check_rules()
        except StageFailed as failed:
            if failed.by_timeout and _is_overloaded(harness):
                raise MachineBusy from None
            return failed.violation
        except ProgramEnded:
            if harness.load.has_seen_long_pause:  # the program's own timeouts may have ended it
                raise MachineBusy from None
            return build_violation(
                "ended", _last_delivered_event_id(harness), code=harness.history.exit_code
            )
        except SizeLimitExceeded as limit:
            return build_violation("too large", sentence=limit)
        return None

    def _explain_failure(self, harness: Harness, number: int, broken: Violation) -> StageFailure:
        if known_error := end_program_and_explain_error(harness):
            return StageFailure(number, "cannot run", known_error)
        broken = _explain_wrong_exchange(harness, broken)
        history = harness.history.entries_for_violation(broken) if broken.events else []
        if broken.rule != "to everybody":
            history = [entry for entry in history if entry["kind"] != "neighbour"]
        kinds = {entry["kind"] for entry in history}
        evidence = collect_evidence(
            harness,
            broken,
            history,
            with_output=True,
            with_body="delivered" in kinds and "effect" not in kinds,
            page_file=self.page_file if history else None,
            page_title=f"No pasa la etapa: {broken.detail}.",
        )
        reason = console.clean(broken.detail)
        if broken.rule == "no connection":
            reason += f": {harness.url_advice}"
        elif not harness.proxy.accepted and "AMQPConnectionError" in harness.program.output_tail:
            reason += f", porque no buscó el broker del juez: {harness.url_advice}"
        return StageFailure(number, broken.rule, reason, evidence)


def _wait_until_it_consumes(harness: Harness) -> None:
    """Let a program finish its start, whatever rule it breaks."""

    def has_finished() -> bool:
        is_idle = harness.proxy.accepted and harness.idle_s > STEP_TIMEOUT_S
        return bool(harness.history.requested_queues or is_idle)

    harness.on_poll = lambda: None
    with suppress(ProgramEnded, SizeLimitExceeded):
        harness.wait(has_finished, START_TIMEOUT_S)


def _explain_wrong_exchange(harness: Harness, broken: Violation) -> Violation:
    """Return the violation, reworded if the program has bound the wrong exchange.

    The new text names both exchanges. A consumer of dead letters gets a different
    violation, because it must not bind its queue to the events' exchange.
    """
    declared = harness.history.declared
    consumed = harness.recorder.consuming.copy()
    if broken.rule == "unbound" and consumed and all(map(declared.is_dead_letter_queue, consumed)):
        return build_violation("reads dead letters", queues=" y de ".join(sorted(consumed)))
    others = declared.wrongly_bound_exchanges(consumed)
    if declared.subscribed_queues or not others:
        return broken
    if broken.rule == "unbound":
        return replace(broken, detail=WRONG_EXCHANGE_MESSAGE.format(exchanges=" y a ".join(others)))
    if broken.rule == "refused" and "no exchange" in harness.proxy.refusal:
        return replace(broken, detail=f"{broken.detail}; {WHERE_EVENTS_GO}")
    return broken


def _is_overloaded(harness: Harness) -> bool:
    harness.ping_broker()
    return harness.load.is_overloaded or harness.sandbox.is_awaiting_broker_reply


def _last_delivered_event_id(harness: Harness) -> str:
    entries = reversed(harness.history.journal)
    return next((entry.event for entry in entries if entry.event and entry.kind == "delivered"), "")
