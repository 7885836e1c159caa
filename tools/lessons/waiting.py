"""Say what a task is still waiting for, and what is in its way.

The sentences are made from the task's conditions, so they serve any lesson, also a teacher's own.
"""

from collections.abc import Iterator

from common.exchange import DEAD_LETTER_QUEUE
from tools.lessons.conditions import (
    DEAD_LETTERS,
    EPHEMERAL,
    EXCHANGE,
    OUTBOX,
    CompletionConditions,
    ConditionChecker,
    queue_alias,
)
from tools.trace.log.entries import Snapshot
from tools.trace.log.sentences import format_list

COUNT_SUBJECTS = {  # by the last word of a count's name
    "listos": "los mensajes listos en {queue}",
    "sin-ack": "los mensajes sin ack en {queue}",
    "consumidores": "los consumidores de {queue}",
    "publicadores": "los publicadores",
    OUTBOX: "los eventos de la bandeja de salida",
}
TRENDS = {"suben": "suban", "bajan": "bajen"}
VERBS = {  # by the keyword of a path
    "llega": "llegue",
    "recibe": "se entregue",
    "ack": "reciba el ack",
    "espera": "espere un reintento",
    "fallido": "acabe como mensaje fallido",
    "perdido": "se pierda",
    "borrado": "se borre",
    "vuelve": "vuelva a su cola",
    "reenviado": "se reenvíe",
    "sigue": "siga ahí tras el reinicio",
}
NEED_A_CONSUMER = {"recibe", "ack", "espera", "vuelve"}
DISPLAY_NAMES_BY_ALIAS = {
    DEAD_LETTERS: DEAD_LETTER_QUEUE,
    EPHEMERAL: "la cola efímera",
    EXCHANGE: "el exchange",
}
FALLBACK_HINT = "Si no avanza, pulsa «Repetir»."
NO_BROKER_HINT = f"El broker todavía no contesta. {FALLBACK_HINT}"


def describe_unmet_conditions(conditions: CompletionConditions, observer: ConditionChecker) -> str:
    """Return a sentence about the conditions that are not true yet, or "" if all are."""
    unmet = observer.unmet_conditions(conditions)
    snapshot = observer.snapshot
    clauses = [
        _describe_count_condition(name, expected, observer.get_counter_value(name), snapshot)
        for name, expected in unmet.counts.items()
    ]
    if unmet.paths:
        paths = [
            f"{format_list([VERBS[keyword] for keyword in keywords])}"
            f" en {_queue_display_name(alias, snapshot)}"
            for alias, keywords in unmet.paths.items()
        ]
        clause = f"un evento {format_list(paths)}"
        if conditions.events > 1:
            done = observer.count_matching_messages(conditions.paths)
            clause = f"cada evento {format_list(paths)} (van {done} de {conditions.events})"
        clauses.append(clause)
    if unmet.published:
        progress = f"van {len(observer.published)} de {unmet.published}"
        clauses.append(f"se publiquen los eventos ({progress})")
    if unmet.restarted:
        clauses.append("el broker se reinicie")
    if unmet.stopped:
        clauses.append("el broker se detenga")
    return f"Este paso espera a que {', y a que '.join(clauses)}." if clauses else ""


def explain_why_unmet(conditions: CompletionConditions, observer: ConditionChecker) -> str:
    """Return a sentence about the likeliest reason why the conditions are not true yet."""
    if observer.snapshot.broker != "up" and not conditions.stopped:
        return NO_BROKER_HINT  # no program can be connected
    return next(
        _reasons_why_unmet(observer.unmet_conditions(conditions), observer.snapshot), FALLBACK_HINT
    )


def _reasons_why_unmet(unmet: CompletionConditions, snapshot: Snapshot) -> Iterator[str]:
    connected = [program for program in snapshot.programs if not program.gone]
    existing = {queue_alias(queue.name) for queue in snapshot.queues if not queue.missing}
    for alias in sorted(unmet.queue_aliases):
        queue = _queue_display_name(alias, snapshot)
        readers = [program for program in connected if queue_alias(program.queue) == alias]
        needs_more = unmet.counts.get(f"{alias} consumidores", "").endswith("+")
        needs_work = NEED_A_CONSUMER.intersection(unmet.paths.get(alias, ()))
        if (others := [program.name for program in readers if not program.ours]) and not needs_more:
            yield (
                f"Fuera del tablero hay quien lee de {queue}: {format_list(others)}. Si este paso"
                " no lo pide, detenlo con Ctrl-C en su terminal."
            )
        if alias not in existing:
            yield f"El tablero no ve {queue}: arranca el programa que la crea, o pulsa «Repetir»."
        if needs_work and not readers:
            yield f"Nadie lee de {queue}: arranca su consumidor."
        if needs_work and (slow := [program.name for program in readers if program.slow]):
            yield f"El tablero frena a {format_list(slow)}. {FALLBACK_HINT}"
    publishers = [
        program.name for program in connected if program.role == "publisher" and not program.ours
    ]
    if publishers and unmet.counts:
        yield (
            f"Fuera del tablero hay quien publica: {format_list(publishers)}. Si este paso no lo"
            " pide, detenlo con Ctrl-C en su terminal."
        )


def _describe_count_condition(name: str, expected: str, count: int, snapshot: Snapshot) -> str:
    alias, _, kind = name.rpartition(" ")
    subject = COUNT_SUBJECTS[kind].format(queue=_queue_display_name(alias, snapshot))
    goal = TRENDS.get(expected) or f"sean {expected.replace('+', ' o más')}"
    return f"{subject} {goal} (ahora hay {count})"


def _queue_display_name(alias: str, snapshot: Snapshot) -> str:
    """Return the name of the queue that a lesson file calls `alias`."""
    shown = (queue.name for queue in snapshot.queues if queue_alias(queue.name) == alias)
    return DISPLAY_NAMES_BY_ALIAS.get(alias) or next(shown, f"{alias}_queue")
