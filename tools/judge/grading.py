"""One program in one challenge: run it, break things, and judge what is left."""

import json
import os
import tempfile
from pathlib import Path
from statistics import median
from typing import Any

from pika.exceptions import AMQPChannelError, AMQPError

from common.exchange import topology
from terminal.problems import describe
from tools.brokers.node import Node, NodeError
from tools.judge import address, report, submission
from tools.judge.challenge_harness import TIME_LIMIT_S, ChallengeHarness, ProgramEnded
from tools.judge.challenges import CHALLENGES, COUNT, NeverConsumed
from tools.judge.rules import HINTS, Broken, history, judge

MAX_CALLS = 20  # of the service for an event, then it answers 200
SLOW_S = 0.25  # for an event: more is the program's own pace


def grade(
    judges: Node | str,
    command: list[str] | str,
    number: int,
    seed: int,
    cwd: Path | None = None,
    aloud: bool = True,
    picture: Path | None = None,
) -> dict[str, Any]:
    """One challenge; the object that --json prints. judges: a running node, or the URL of a vhost
    in which nothing may change. cwd: where it runs; by default in a copy of its file's
    folder. aloud: print each second what is done. picture: the HTML file for the first event
    that breaks a rule, if one is wanted."""
    challenge = CHALLENGES[number]
    if isinstance(judges, str) and challenge.kills_broker:
        return ungraded(
            number,
            seed,
            "este reto mata al broker, y el de la clase es de todos: para"
            " calificarlo, instala RabbitMQ en este equipo",
        )
    rules: dict[str, Broken | bool | None] = dict.fromkeys(challenge.rules)
    trouble, is_elsewhere = "", False
    with (
        tempfile.TemporaryDirectory(prefix="kit-grade-", ignore_cleanup_errors=True) as work,
        ChallengeHarness(
            judges,
            command,
            Path(work),
            cwd or _beside(command, Path(work)),
            seed,
            MAX_CALLS,
            {"COUNT": str(COUNT)},
        ) as stage,
    ):
        stage.aloud = aloud
        try:
            stage.prepare()
            try:
                challenge.acts(stage)
            except ProgramEnded:
                pass
            except AMQPChannelError:  # it deleted what the judge declared
                stage.late = True
            rules = judge(stage, challenge)
            if stage.late and not any(isinstance(rule, Broken) for rule in rules.values()):
                trouble = _why_late(stage)
        except NeverConsumed:
            trouble = (
                "el programa no publicó nada"
                if number == 6
                else "el programa no consumió ningún evento"
            )
            is_elsewhere = not stage.wire.accepted and stage.program.exit_code is None
            if is_elsewhere:
                trouble = f"el programa no se conectó con el broker del juez: {address.ADVICE}"
            elif isinstance(judges, str) and stage.wire.plain:
                trouble = (
                    "el programa no habla AMQP 0-9-1: para calificarlo, instala RabbitMQ en"
                    " este equipo"
                )
        except (NodeError, AMQPError, OSError) as error:
            words = error if isinstance(error, NodeError) else describe(error)
            trouble = f"falló el broker del juez ({words}): califica otra vez"
        stage.program.end()
        stage.program.hear_out()  # its last words may be quoted
        if (stage.ended or trouble) and (why := _why_it_could_not(stage)):
            return ungraded(number, seed, why)
        broken = [result for result in rules.values() if isinstance(result, Broken)]
        first = broken[0] if broken else None
        quotes = trouble or (
            first and (first.hint or first.rule).startswith(("ended", "answers: died"))
        )
        return {
            "challenge": number,
            "seed": seed,
            "reason": trouble,
            "verdict": (
                "ungraded"
                if is_elsewhere
                else "unknown"
                if trouble
                else "invalid"
                if broken
                else "valid"
            ),
            "rules": {
                rule: None if result is None else result is True for rule, result in rules.items()
            },
            "broken": {each.rule: {"detail": each.text, "events": each.events} for each in broken},
            "history": history(stage, first) if first else [],
            "hint": HINTS[first.hint or first.rule] if first else "",
            "output": stage.program.last_lines() if quotes else [],
            "page": report.write(stage, first, picture) if picture else "",
        }


def _beside(command: list[str] | str, work: Path) -> Path:
    is_file = isinstance(command, list) and os.path.isfile(command[-1])
    return submission.copy_folder(Path(command[-1]), work) if is_file else work


def _why_late(stage: ChallengeHarness) -> str:
    """The pace is the time from an event's delivery, or from the effect before it, to its own."""
    delivered: dict[str | None, float] = {}
    paces, before = [], 0.0
    for entry in stage.journal:
        if entry.kind == "delivered":
            delivered[entry.event] = entry.at
        elif entry.kind == "effect":
            paces.append(entry.at - max(before, delivered.get(entry.event, 0)))
            before = entry.at
    if paces and (pace := median(paces)) > SLOW_S:
        return (
            f"no dio tiempo: el programa tarda {pace:.1f} s con cada evento, y el reto le da"
            f" {len(stage.events)} en {TIME_LIMIT_S} s; quita o acorta sus pausas"
        )
    return "no dio tiempo: este equipo está muy ocupado; califica otra vez"


def _why_it_could_not(stage: ChallengeHarness) -> str:
    for queue in topology(stage.settings):
        if "inequivalent arg" in stage.wire.refusal and f"'{queue.name}'" in stage.wire.refusal:
            return (
                f"{queue.name} ya existe, y el programa la declara de otra manera: no la"
                " declares, o hazlo con durable=True y"
                f" arguments={json.dumps(queue.arguments)}"
            )
    return submission.why_it_ended(stage.program.tail)


def ungraded(number: int, seed: int, reason: str, verdict: str = "ungraded") -> dict[str, Any]:
    """As grade() returns it, for what was not judged."""
    return {
        "challenge": number,
        "seed": seed,
        "reason": reason,
        "verdict": verdict,
        "rules": {},
        "broken": {},
        "history": [],
        "hint": "",
        "output": [],
        "page": "",
    }
