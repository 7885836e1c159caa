"""The HTML page that shows, on the board's diagram, the first event that broke a rule."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from terminal import console
from tools.board.export import render_standalone_page
from tools.judge.harness.harness import Harness
from tools.judge.harness.tracking import build_trace_entries
from tools.judge.results import Violation
from tools.system import own_files
from tools.trace.log.entries import EFFECT, FAILED, HELD, LEAVING, LOST, LogEntry, Snapshot, Step
from tools.trace.log.messages import summarize_event

# The kinds of journal entries that become steps, and their labels on the page
LABELS = {"effect": "efecto", "call": "servicio", "claim": "dice"}
PAGE_MARK = b'<script type="application/json" id="log">'  # in the pages of all releases
MAX_STEPS = 80
MAX_LOOP_STEPS = 16  # for an event in a hot loop
KILL_WINDOW_S = 1.0  # a kill this soon after the event's last step may explain the violation
RECORDING_LAG_S = 0.05  # a kill at an ack is recorded just before that ack


def write_page(harness: Harness, violation: Violation | None, title: str, file: Path) -> str:
    """Replace the judge's previous page, and return the path to show to the user.

    Return an empty string if there is no violation, or if the page cannot be written.
    """
    try:
        own_files.move_to_backup_if_changed(file, file.parent, lambda content: PAGE_MARK in content)
        file.unlink(missing_ok=True)
        if not violation:
            return ""
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(_render_page(harness, violation, title), encoding="utf-8", errors="replace")
        own_files.record_digest(file, file.parent)
    except Exception as error:
        why = console.reason(error) if isinstance(error, OSError) else type(error).__name__
        console.print_error(f"No se pudo escribir la página {file} ({why}).")
        return ""
    return str(file.relative_to(Path.cwd()) if file.is_relative_to(Path.cwd()) else file)


def _render_page(harness: Harness, violation: Violation, title: str) -> str:
    """Return the page's HTML. The harness must still be open."""
    event = violation.events[0] if violation.events else _last_handled_event(harness)
    ids = {
        summarize_event(message).id
        for message in harness.recording.messages()
        if harness.recorder.find_event_id(message.body) == event
    }
    entries = build_trace_entries(harness)
    chosen = ""
    if not ids and event in harness.program.claims:
        ids = {event}
        entries.append(_build_unsent_event_step(harness, event))
    if steps := _filter_steps_by_message(entries, ids):
        entries += _build_steps_from_journal(harness, event, steps, violation)
        entries.sort(key=lambda entry: entry.at)
        steps = _filter_steps_by_message(entries, ids)[:MAX_STEPS]
        last = _find_violating_step(steps, violation.rule)
        entries = _entries_between(entries, steps[0], last)
        chosen = last.message
    return render_standalone_page(entries, message=chosen, title=title)


def _last_handled_event(harness: Harness) -> str:
    """Return the id of the event that the program last received or published."""
    return next(
        (
            entry.event
            for entry in reversed(harness.history.journal)
            if entry.event and entry.kind in ("delivered", "copied", "unroutable")
        ),
        "",
    )


def _filter_steps_by_message(entries: list[LogEntry], ids: set[str]) -> list[Step]:
    return [entry for entry in entries if isinstance(entry, Step) and entry.message in ids]


def _build_unsent_event_step(harness: Harness, event: str) -> Step:
    """Return the step of an event that the program claimed but the broker never received."""
    at = min(entry.at for entry in harness.history.journal if entry.event == event)
    return Step(
        0,
        _to_wall_clock_time(harness, at),
        "?",
        event,
        console.short(event),
        "",
        LOST,
        "exchange",
        "La conexión se cortó antes de que llegara al broker.",
    )


def _find_violating_step(steps: list[Step], rule: str) -> Step:
    """Return the step at which the violation becomes visible."""
    effects = [step for step in steps if step.reason == EFFECT]
    shown = {
        "queue": [step for step in steps if step.state == HELD][:1],
        "doubled": effects[:2],
        "service": effects[:1],
        "hot": steps[:MAX_LOOP_STEPS],
    }
    return (shown.get(rule) or steps)[-1]


def _build_steps_from_journal(
    harness: Harness, event: str, steps: list[Step], violation: Violation
) -> Iterator[Step]:
    """Yield a step for everything that the AMQP traffic does not show.

    These are the event's effects, service calls and claims, and the end of the process.
    """
    last = steps[-1]
    for entry in harness.history.journal:
        at = _to_wall_clock_time(harness, entry.at)
        if entry.event == event and entry.kind in LABELS and at >= steps[0].at:
            before = [step for step in steps if step.at <= at][-1]
            label = LABELS[entry.kind]
            why = _as_sentence(entry.text)
            reason = EFFECT if entry.kind == "effect" else ""
            yield replace(before, at=at, word=label, why=why, reason=reason)
        elif entry.kind == violation.rule == "ended":
            yield replace(last, at=max(at, last.at), word="termina", why=_as_sentence(entry.text))
    killed = [
        entry
        for entry in harness.history.journal
        if entry.kind == "killed"
        and -RECORDING_LAG_S < _to_wall_clock_time(harness, entry.at) - last.at < KILL_WINDOW_S
    ]
    if killed and last.state in LEAVING:
        last = replace(last, at=max(last.at, _to_wall_clock_time(harness, killed[0].at)))
        yield replace(last, state=FAILED, word="muere", why=_as_sentence(killed[0].text))
    if violation.final_state:
        yield replace(last, state=LOST, why=_as_sentence(violation.final_state))


def _to_wall_clock_time(harness: Harness, at: float) -> float:
    """Convert a journal time to the recording's clock. Both start with the harness."""
    return harness.recording.events[0].at + at


def _as_sentence(text: str) -> str:
    return f"{text[0].upper()}{text[1:]}."


def _entries_between(entries: list[LogEntry], first: Step, last: Step) -> list[LogEntry]:
    """Return the entries from `first` to `last`, both included.

    They are preceded by the latest snapshot and by the messages that were already present.
    """
    start = entries.index(first)
    snapshot = next(entry for entry in reversed(entries[:start]) if isinstance(entry, Snapshot))
    present: dict[str, Step] = {}
    for entry in entries[:start]:
        if isinstance(entry, Step):
            present.pop(entry.copy, None)
            if entry.state not in LEAVING:
                present[entry.copy] = entry
    return [
        replace(entry, n=number)
        for number, entry in enumerate(
            [snapshot, *present.values(), *entries[start : entries.index(last) + 1]], start=1
        )
    ]
