"""A program goes through the stages, up to the first that fails."""

import tempfile
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

from terminal import console
from tools.board.export import saved_page
from tools.brokers.node import Node
from tools.judge import report, submission
from tools.judge.hints import REASONS
from tools.judge.stage_harness import Failed, StageHarness
from tools.judge.stages import STAGES
from tools.judge.tracking import told
from tools.trace.entries import Step
from tools.wire.events import Closed

MAX_SHOWN = 100  # entries of a history


def judge(
    broker: Node | str,
    command: list[str] | str,
    file: Path | None,
    passed: Callable[[int], None] = lambda _: None,
    picture: Path | None = None,
) -> dict[str, Any]:
    """The last line of --json. Raises AMQPError, OSError: the broker has failed."""
    if file and (sentence := submission.why_not(file)):
        return {"passed": 0, "of": len(STAGES), "stage": 1, "why": "cannot run", "reason": sentence}
    url = broker if isinstance(broker, str) else broker.url
    for number in range(1, len(STAGES) + 1):
        if failure := check(number, url, command, file, picture):
            return {"passed": number - 1, "of": len(STAGES), "stage": number} | failure
        passed(number)
    return {"passed": len(STAGES), "of": len(STAGES)}


def check(
    number: int, url: str, command: list[str] | str, file: Path | None, picture: Path | None = None
) -> dict[str, Any]:
    """Why that stage fails; {} if it does not. Without a file, the command runs here."""
    with (
        tempfile.TemporaryDirectory(prefix="kit-build-", ignore_cleanup_errors=True) as work,
        StageHarness(
            url,
            command,
            submission.copy_folder(file, Path(work)) if file else Path.cwd(),
            Path(work),
        ) as trial,
    ):
        try:
            STAGES[number - 1][1](trial)
        except Failed as failed:
            return _explained(trial, failed, picture)
    return {}


def _explained(trial: StageHarness, failed: Failed, picture: Path | None) -> dict[str, Any]:
    trial.program.end()
    trial.program.hear_out()
    output = trial.program.last_lines()
    if sentence := submission.why_it_ended(trial.program.tail):
        return {"why": "cannot run", "reason": sentence}
    reason = REASONS[failed.why].sentence.format(**failed.words)
    history = [
        {"at": round(entry.at, 3), "kind": entry.kind, "what": entry.text}
        for entry in trial.journal[1:]
        if failed.event and entry.event in (failed.event, None)
    ]
    saved = ""
    if picture and history:
        saved = report.save(picture, lambda: _page(trial, failed.event, reason))
    return {
        "why": failed.why,
        "reason": console.clean(reason),
        "event": failed.event,
        "history": history[:MAX_SHOWN],
        "output": output,
        "page": saved,
    }


def _page(trial: StageHarness, event: str, reason: str) -> str:
    """The board's picture of it, with its effects, which no wire shows."""
    moves, topology = trial.recording.moves.copy(), trial.wire.topology()
    while isinstance(moves[-1], Closed):  # by the judge, afterwards
        moves.pop()
    entries = told(moves, topology, topology)
    life = [entry for entry in entries if isinstance(entry, Step) and entry.message == event]
    for at in (moves[0].at + since for since in trial.times(event, "effect")):
        entries += [
            replace(step, at=at, word="efecto", why="Escribe su id en EFFECTS_FILE.")
            for step in life
            if step.at <= at
        ][-1:]
    entries.sort(key=lambda entry: entry.at)
    return saved_page(
        [replace(entry, n=n) for n, entry in enumerate(entries, start=1)],
        message=event,
        title=f"No pasa la etapa: {reason}.",
    )
