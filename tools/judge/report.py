"""The page of the first event that broke a rule: the board's picture, at the step that broke it."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path

from terminal import console
from tools.board.export import saved_page
from tools.judge.challenge_harness import ChallengeHarness
from tools.judge.rules import RULES, Broken
from tools.judge.tracking import story_of
from tools.trace.entries import FAILED, HELD, LEAVING, LOST, Entry, Snapshot, Step
from tools.trace.messages import read

# Entries of the journal about an event, as its line of steps calls them
WORDS = {"effect": "efecto", "call": "servicio", "claim": "dice"}
MAX_STEPS, MAX_ROUNDS = 80, 16  # steps of the event; of one that goes round in circles
NEAR_S = 1.0  # a process that dies so soon after the event's last step may explain it
AT_ONCE_S = 0.05  # it is killed at an ack, which is recorded a moment later


def write(stage: ChallengeHarness, broken: Broken | None, file: Path) -> str:
    return save(file, partial(page_of, stage, broken) if broken else None)


def save(file: Path, page: Callable[[], str] | None) -> str:
    """Return where it is, as one types it here. "" without a page, or if it cannot be written: the
    verdict holds all the same. The page of the last grading is deleted."""
    try:
        file.unlink(missing_ok=True)
        if not page:
            return ""
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(page(), encoding="utf-8", errors="replace")
    except Exception as error:
        why = console.reason(error) if isinstance(error, OSError) else type(error).__name__
        console.print_error(f"No se pudo escribir la página {file} ({why}).")
        return ""
    return str(file.relative_to(Path.cwd()) if file.is_relative_to(Path.cwd()) else file)


def page_of(stage: ChallengeHarness, broken: Broken) -> str:
    """While the stage is there."""
    event = broken.events[0] if broken.events else _last_taken(stage)
    ids = {
        read(message).id
        for message in stage.recording.messages()
        if stage.id_of(message.body) == event
    }
    entries, chosen = story_of(stage), ""
    if not ids and event in stage.program.claims:
        ids = {event}
        entries.append(_never_sent(stage, event))
    if life := _life(entries, ids):
        entries += _notes(stage, event, life, broken)
        entries.sort(key=lambda entry: entry.at)
        life = _life(entries, ids)[:MAX_STEPS]
        last = _breaking(life, broken.rule)
        entries, chosen = _between(entries, life[0], last), last.message
    return saved_page(
        entries, message=chosen, title=f"No se cumple «{RULES[broken.rule]}»: {broken.text}"
    )


def _last_taken(stage: ChallengeHarness) -> str:
    """The event that the program dealt with last."""
    return next(
        (
            entry.event
            for entry in reversed(stage.journal)
            if entry.event and entry.kind in ("delivered", "copied", "unroutable")
        ),
        "",
    )


def _life(entries: list[Entry], ids: set[str]) -> list[Step]:
    return [entry for entry in entries if isinstance(entry, Step) and entry.message in ids]


def _never_sent(stage: ChallengeHarness, event: str) -> Step:
    """Only the program speaks of it."""
    at = min(entry.at for entry in stage.journal if entry.event == event)
    return Step(
        0,
        _time_of(stage, at),
        "?",
        event,
        console.short(event),
        "",
        LOST,
        "exchange",
        "La conexión se cortó antes de que llegara al broker.",
    )


def _breaking(life: list[Step], rule: str) -> Step:
    """The step at which one sees it."""
    effects = [step for step in life if step.word == WORDS["effect"]]
    shown = {
        "queue": [step for step in life if step.state == HELD][:1],
        "doubled": effects[:2],
        "service": effects[:1],
        "hot": life[:MAX_ROUNDS],
    }
    return (shown.get(rule) or life)[-1]


def _notes(stage: ChallengeHarness, event: str, life: list[Step], broken: Broken) -> Iterator[Step]:
    """What no wire shows, as steps of its life: effects, calls of the service, claims; and what
    became of the process."""
    last = life[-1]
    for entry in stage.journal:
        at = _time_of(stage, entry.at)
        if entry.event == event and entry.kind in WORDS and at >= life[0].at:
            before = [step for step in life if step.at <= at][-1]
            yield replace(before, at=at, word=WORDS[entry.kind], why=_sentence(entry.text))
        elif entry.kind == broken.rule == "ended":
            yield replace(last, at=max(at, last.at), word="termina", why=_sentence(entry.text))
    killed = [
        entry.text
        for entry in stage.journal
        if entry.kind == "killed" and -AT_ONCE_S < _time_of(stage, entry.at) - last.at < NEAR_S
    ]
    if killed and last.state in LEAVING:
        yield replace(last, state=FAILED, word="muere", why=_sentence(killed[0]))
    if broken.end:
        yield replace(last, state=LOST, why=_sentence(broken.end))


def _time_of(stage: ChallengeHarness, at: float) -> float:
    """As the recording has it, which began with the stage. at: as the journal does."""
    return stage.recording.moves[0].at + at


def _sentence(text: str) -> str:
    return f"{text[0].upper()}{text[1:]}."


def _between(entries: list[Entry], first: Step, last: Step) -> list[Entry]:
    """Both included; before them a scene, and what stood there already."""
    start = entries.index(first)
    scene = next(entry for entry in reversed(entries[:start]) if isinstance(entry, Snapshot))
    standing: dict[str, Step] = {}
    for entry in entries[:start]:
        if isinstance(entry, Step):
            standing.pop(entry.copy, None)
            if entry.state not in LEAVING:
                standing[entry.copy] = entry
    return [
        replace(entry, n=number)
        for number, entry in enumerate(
            [scene, *standing.values(), *entries[start : entries.index(last) + 1]], start=1
        )
    ]
