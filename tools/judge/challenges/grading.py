"""Grade one program in one challenge: run it, inject the faults, and check the rules."""

import json
from dataclasses import replace
from pathlib import Path
from statistics import median

from pika.exceptions import AMQPChannelError, AMQPError

from common.exchange import topology
from terminal.sentences.causes import describe
from tools.brokers.control.node_errors import NodeError
from tools.judge.challenges.rules import HINTS, RULES, check_rules, is_run_inconclusive
from tools.judge.challenges.scenarios import (
    CHALLENGES,
    TIME_LIMIT_S,
    ProgramInactive,
    record_consumer_final_state,
    record_publisher_final_state,
)
from tools.judge.hand_in import guard
from tools.judge.hand_in.launches import Launch
from tools.judge.harness.driver import (
    collect_evidence,
    end_program_and_explain_error,
    observe_conduct,
    open_harness,
)
from tools.judge.harness.effects import PointsDatabaseReader, SizeLimitExceeded
from tools.judge.harness.harness import EVENTS_TO_PUBLISH, Harness, ProgramEnded
from tools.judge.results import ChallengeResult, UndecidedCause, Verdict, Violation, ungraded_result
from tools.judge.vhost.sandbox import QUEUE, DisposableBroker, PrivateVhost, SharedVhost

SLOW_MACHINE_FACTOR = 3  # above this slowdown, a publisher that has begun is not called inactive
SLOW_EVENT_S = 0.25  # above this time for each event, a timeout is blamed on the program
HINTS_WITH_OUTPUT = ("ended", "ended: broker", "ended: held", "ended: poison", "answers: died")
TOO_BUSY = "no dio tiempo: este equipo está muy ocupado; califica otra vez"
NEEDS_OWN_BROKER = (
    "este reto mata al broker, y el de la clase es de todos: para calificarlo, instala RabbitMQ en"
    " este equipo o abre Docker"
)


def grade(
    broker: DisposableBroker | str,
    command: list[str] | str,
    number: int,
    seed: int,
    launch: Launch | None = None,
    verbose: bool = True,
    page_file: Path | None = None,
) -> ChallengeResult:
    """Grade a program in one challenge.

    `broker` is a running node, or the URL of a virtual host that must be left unchanged. The
    command runs in a copy of the hand-in of `launch`, or without one in the current folder. With
    `verbose`, progress is printed each second. With `page_file`, an HTML page shows the first event
    that breaks a rule.
    """
    if isinstance(broker, str) and CHALLENGES[number].kills_broker:
        return ChallengeResult(number, seed, "ungraded", "needs own broker", NEEDS_OWN_BROKER)
    sandbox = (
        SharedVhost(broker, (QUEUE,)) if isinstance(broker, str) else PrivateVhost(broker, seed)
    )
    file = launch and launch.file
    is_guarded = guard.is_guarded(command, file)
    with open_harness(
        sandbox, PointsDatabaseReader, command, file, launch, seed, is_guarded
    ) as harness:
        harness.verbose = verbose
        harness.time_limit_s = TIME_LIMIT_S
        rules, cause, reason = _run_challenge(
            harness, number, in_student_vhost=isinstance(broker, str)
        )
        known_error = end_program_and_explain_error(harness)
        warnings = harness.list_warnings()
        is_for_publisher = CHALLENGES[number].is_for_publisher
        has_worked = harness.proxy.published if is_for_publisher else harness.effects.totals
        conduct = observe_conduct(harness, bool(has_worked))
        why_not = harness.explain_refused_connection()
        if not why_not and (harness.history.program_exited or cause):
            why_not = _explain_refused_declaration(harness) or known_error
        if why_not:
            return replace(
                ungraded_result(number, seed, why_not), warnings=warnings, conduct=conduct
            )
        broken = {rule: result for rule, result in rules.items() if isinstance(result, Violation)}
        first = next(iter(broken.values()), None)
        hint = (first.hint or first.rule) if first else ""
        evidence = collect_evidence(
            harness,
            first,
            history=harness.history.entries_for_violation(first) if first else [],
            with_output=bool(cause) or hint in HINTS_WITH_OUTPUT,
            with_body=hint == "lost: dead",
            page_file=page_file,
            page_title=f"No se cumple «{RULES[first.rule]}»: {first.detail}" if first else "",
        )
    return ChallengeResult(
        number,
        seed,
        _decide_verdict(cause, broken),
        cause,
        reason,
        rules={rule: None if result is None else result is True for rule, result in rules.items()},
        broken=broken,
        hint=HINTS[hint] if hint else "",
        evidence=evidence,
        ignores_queue=cause in (None, "no activity")
        and not is_for_publisher
        and QUEUE not in harness.history.consumed_queues,
        warnings=warnings,
        conduct=conduct,
    )


def _run_challenge(
    harness: Harness, number: int, in_student_vhost: bool
) -> tuple[dict[str, Violation | bool | None], UndecidedCause | None, str]:
    """Run the challenge. Return the checked rules, and the cause and reason if it is undecided."""
    challenge = CHALLENGES[number]
    unchecked: dict[str, Violation | bool | None] = dict.fromkeys(challenge.rules)
    try:
        harness.prepare_sandbox()
        try:
            challenge.run(harness)
        except ProgramEnded:
            pass
        except AMQPChannelError:  # the program deleted something that the judge had declared
            harness.history.timed_out = True
        (
            record_publisher_final_state
            if challenge.is_for_publisher
            else record_consumer_final_state
        )(harness)
    except SizeLimitExceeded as limit:
        return unchecked, "cannot run", str(limit)
    except ProgramInactive:
        return unchecked, *_explain_inactivity(harness, number, in_student_vhost)
    except (NodeError, AMQPError, OSError) as error:
        detail = error if isinstance(error, NodeError) else describe(error)
        return unchecked, "judge failed", f"falló el broker del juez ({detail}): califica otra vez"
    rules = check_rules(harness.history, challenge)
    if is_run_inconclusive(harness.history) and not any(
        isinstance(result, Violation) for result in rules.values()
    ):
        return rules, "timeout", _explain_timeout(harness)
    return rules, None, ""


def _decide_verdict(cause: UndecidedCause | None, broken: dict[str, Violation]) -> Verdict:
    if cause:
        return "ungraded" if cause in ("no connection", "cannot run") else "unknown"
    return "invalid" if broken else "valid"


def _explain_inactivity(
    harness: Harness, number: int, in_student_vhost: bool
) -> tuple[UndecidedCause, str]:
    harness.load.measure_slowdown()
    is_slow = harness.load.is_overloaded or (
        harness.proxy.published and harness.load.slowdown > SLOW_MACHINE_FACTOR
    )
    if is_slow and not harness.history.program_exited:
        return "timeout", TOO_BUSY
    if not harness.proxy.accepted and harness.program.exit_code is None:
        reason = f"el programa no se conectó con el broker del juez: {harness.url_advice}"
        return "no connection", reason
    if in_student_vhost and harness.proxy.saw_unreadable:
        reason = (
            "el programa no habla AMQP 0-9-1: para calificarlo, instala RabbitMQ en este equipo"
        )
        return "needs own broker", reason
    if number == 6 and harness.proxy.published:
        reason = (
            f"el programa solo publicó {harness.proxy.published} de los {EVENTS_TO_PUBLISH}"
            " eventos: debe publicar tantos como indica la variable de entorno COUNT"
        )
        return "no activity", reason
    if number == 6:
        return "no activity", "el programa no publicó nada"
    return "no activity", "el programa no consumió ningún evento"


def _explain_timeout(harness: Harness) -> str:
    """Explain a timeout by the program's pace, or else by a busy machine.

    An event's time runs from its delivery, or from the previous effect if that is later, to its
    own effect.
    """
    delivered: dict[str | None, float] = {}
    paces = []
    before = 0.0
    for entry in harness.history.journal:
        if entry.kind == "delivered":
            delivered[entry.event] = entry.at
        elif entry.kind == "effect":
            paces.append(entry.at - max(before, delivered.get(entry.event, 0)))
            before = entry.at
    if paces and (pace := median(paces)) > SLOW_EVENT_S:
        return (
            f"no dio tiempo: el programa tarda {pace:.1f} s con cada evento, y el reto le da"
            f" {len(harness.history.events)} en {TIME_LIMIT_S} s; quita o acorta sus pausas"
        )
    return TOO_BUSY


def _explain_refused_declaration(harness: Harness) -> str:
    """Explain that the program declares one of the kit's queues differently, or return ""."""
    for queue in topology(harness.settings):
        if (
            "inequivalent arg" in harness.proxy.refusal
            and f"'{queue.name}'" in harness.proxy.refusal
        ):
            return (
                f"{queue.name} ya existe, y el programa la declara de otra manera: no la"
                " declares, o hazlo con durable=True y"
                f" arguments={json.dumps(queue.arguments)}"
            )
    return ""
