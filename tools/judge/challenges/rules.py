"""The rules of the challenges. Each is a function of the history, and has a hint."""

import math
from collections import Counter
from collections.abc import Collection, Iterator
from itertools import groupby

from common import exchange
from tools.judge.challenges.scenarios import Challenge
from tools.judge.harness.harness import EVENTS_TO_PUBLISH
from tools.judge.harness.history import POINTS_PER_EVENT, RunHistory
from tools.judge.results import Violation
from tools.judge.vhost.sandbox import QUEUE

MAX_CALLS_PER_S = 3  # to the service, for one event
MAX_DELIVERIES_PER_S = 10  # of one event
MAX_DELAY_S = 1.0  # how long a failing event may delay a healthy one
SLACK_S = 0.5  # allowance for a busy machine

RULES = {
    "ended": "el programa no termina por su cuenta",
    "queue": f"consume de {QUEUE} y deja las colas como estaban",
    "lost": "ningún evento se pierde",
    "stuck": "nada queda en las colas, ni listo ni sin ack",
    "doubled": "ningún efecto ocurre dos veces",
    "service": "el efecto llega después del 200 del servicio",
    "hot": "ningún evento da vueltas sin pausa",
    "neighbours": "un evento que falla no retrasa más de 1 s a los demás",
    "poison": "cada mensaje venenoso acaba en la DLQ, byte por byte",
    "answers": f"publica {EVENTS_TO_PUBLISH} eventos, dice qué fue de cada uno y termina",
    "confirmed": "lo que llamó confirmado está en la cola",
    "unroutable": "nota lo que no llegó a ninguna cola",
    "ids": "un evento enviado otra vez conserva su id",
}
HINTS = {
    "ended": "Un programa que termina no consume. ¿Qué no esperaba que pasara?",
    "ended: broker": "El broker se fue y va a volver. ¿Qué hace tu programa mientras tanto?",
    "ended: held": "Terminó mientras el juez hacía esperar a los commits. Si su error dice"
    " «locked», abre loyalty.db con un tiempo de espera de 2 s o más. Si no, ¿qué no esperaba que"
    " pasara?",
    "ended: poison": "El último mensaje no era como los demás. ¿Quién debe caer por él?",
    "queue": f"Los eventos se publican también cuando tu programa no está: para eso está {QUEUE},"
    " que es durable y no es solo suya.",
    "lost": "El broker olvida un evento en cuanto recibe su ack. ¿Qué debería estar ya en el disco"
    " cuando sale el ack?",
    "lost: no ack": "Nadie envió un ack de este evento y el broker lo olvidó igual. ¿Cuándo lo da"
    " por entregado?",
    "lost: alive": "El proceso vivía y envió el ack de este evento sin haber hecho su trabajo. ¿Por"
    " qué lo dio por hecho?",
    "lost: user": "Dos eventos distintos pueden ser del mismo usuario. ¿En qué se conoce un"
    " duplicado?",
    "lost: dead": f"Un evento sano acabó en {exchange.DEAD_LETTER_QUEUE}. ¿Su fallo era para"
    " siempre?",
    "lost: again": "Este evento llegó otra vez y el programa creyó que ya estaba hecho. ¿Cuándo se"
    " apunta que un evento está hecho?",
    "stuck": "El broker espera un ack, o una cola a quien la lea. ¿Qué camino del programa acaba"
    " sin decirle nada al broker?",
    "doubled": "El mismo evento puede llegar más de una vez. ¿Cómo sabría el programa, también"
    " después de morir, que su efecto ya está hecho?",
    "doubled: remembers": "El programa apunta lo que ha hecho, y un evento se hizo otra vez. ¿Qué"
    " pasa si muere entre una escritura y la siguiente?",
    "service": "El servicio no había dicho que sí. ¿Qué hace el programa cuando contesta que no?",
    "hot": "El que falla vuelve enseguida, y vuelve a fallar. ¿Dónde podría esperar un evento sin"
    " ocupar ni al programa ni al servicio?",
    "neighbours": "Mientras uno falla, los demás esperan detrás. ¿Quién está esperando, el evento o"
    " el programa?",
    "poison": "Un mensaje que nunca se podrá procesar no se tira ni se cambia: alguien tendrá que"
    " verlo tal como llegó. ¿Dónde lo buscará?",
    "answers": "De cada evento se sabe algo al final: una respuesta del broker puede valer para"
    " varios, o no llegar nunca.",
    "answers: died": "Murió de un error suyo, con eventos por publicar. ¿Qué no esperaba que"
    " pasara?",
    "answers: unasked": "El broker contesta a quien se lo pide. ¿Cuándo es verdad que de un evento"
    " no se sabe nada?",
    "confirmed": "Enviar no es llegar. ¿Quién dice que un evento está a salvo, y cuándo lo dice?",
    "unroutable": "Un exchange sin colas acepta el evento y no lo guarda nadie. ¿A quién se lo"
    " devolvería el broker, si se lo pidieran?",
    "ids": "Quien consume conoce un duplicado por su id. ¿Cuántas veces nace un evento?",
}


def check_rules(history: RunHistory, challenge: Challenge) -> dict[str, Violation | bool | None]:
    """Map each rule to its violation, to True if it holds, or to None if it cannot be judged."""
    if challenge.is_for_publisher:
        violations = list(_check_publisher(history))
        is_incomplete = bool(history.exit_code)
    else:  # a program that did not consume from the queue has not been put to the test
        violations = list(_check_consumer(history))
        is_incomplete = history.program_exited or QUEUE not in history.consumed_queues
    first_violations = {violation.rule: violation for violation in reversed(violations)}
    default = None if is_run_inconclusive(history) or is_incomplete else True
    return {rule: first_violations.get(rule, default) for rule in challenge.rules}


def is_run_inconclusive(history: RunHistory) -> bool:
    """Return whether time ran out, or whether a stall of the judge explains the late events."""
    longest = max(_late_event_delays(history).values(), default=0)
    return history.timed_out or 0 < longest <= MAX_DELAY_S + SLACK_S + history.stall_s


def _check_consumer(history: RunHistory) -> Iterator[Violation]:
    if history.program_exited:
        yield Violation(
            "ended",
            f"el proceso {history.processes} terminó con código {history.exit_code}",
            hint=_choose_exit_hint(history),
        )
    if not history.topology_is_intact:
        yield Violation("queue", "una cambió o falta")
    elif QUEUE not in history.consumed_queues:
        yield Violation("queue", f"de {QUEUE} no tomó nada")
    yield from _check_duplicate_effects(history, history.totals)
    if not (history.program_exited or history.timed_out):
        yield from _check_lost_events(
            history,
            history.totals,
            {event for ids in history.left.values() for event in ids},
            {event for event, _ in history.dead_letters},
        )
        yield from _check_stuck_messages(history.left)
        yield from _check_poison_dead_lettered(history)
    yield from _check_premature_effects(history)
    yield from _check_hot_loops(history)
    yield from _check_delayed_events(history)


def _choose_exit_hint(history: RunHistory) -> str:
    """Return the key of the hint for a program that exited."""
    if _has_ended_at_held_commit(history):
        return "ended: held"
    last = [entry for entry in history.journal if entry.kind in ("delivered", "broker")][-1:]
    if last and last[0].event in {event.id for event in history.poison}:
        return "ended: poison"
    return "ended: broker" if last and last[0].kind == "broker" else "ended"


def _has_ended_at_held_commit(history: RunHistory) -> bool:
    """Return whether the last process got an event while its commits were held."""
    kinds = (each.kind for each in history.journal if each.kind in ("started", "held", "delivered"))
    return [kind for kind, _ in groupby(kinds)][-2:] == ["held", "delivered"]


def _check_duplicate_effects(history: RunHistory, points: dict[str, int]) -> Iterator[Violation]:
    users = {
        user
        for user, expected in history.expected_points().items()
        if points.get(user, 0) > expected
    }
    if users:
        event_ids = _sort_by_simplest_history(
            history, [event.id for event in history.events if event.user in users]
        )
        duplicates = _acked_duplicates(history)
        remembers = duplicates and not duplicates & set(event_ids)
        yield Violation(
            "doubled",
            _format_count(users, "usuario con puntos de más", "usuarios con puntos de más"),
            event_ids,
            "doubled: remembers" if remembers else "",
        )


def _acked_duplicates(history: RunHistory) -> set[str | None]:
    """Return the events that were published again, and of which the program acked every copy."""
    counts = Counter((entry.kind, entry.event) for entry in history.journal)
    return {
        event
        for (kind, event), copies in counts.items()
        if kind == "published" and 1 < copies <= counts["ack", event]
    }


def _sort_by_simplest_history(history: RunHistory, ids: list[str]) -> list[str]:
    """Sort events so that those with the clearest history come first.

    A history is clearest if the user has no other event and the proxy saw the first delivery.
    The proxy misses a delivery that was in flight when a process was killed.
    """
    began_redelivered = {
        entry.event: entry.repeated
        for entry in reversed(history.journal)
        if entry.kind == "delivered"
    }
    owner = {event.id: event.user for event in history.events}
    shared = Counter(owner.values())
    return sorted(
        dict.fromkeys(ids),
        key=lambda event: (began_redelivered.get(event, False), shared[owner[event]] > 1),
    )


def _check_lost_events(
    history: RunHistory, points: dict[str, int], left: set[str], dead: set[str | None]
) -> Iterator[Violation]:
    lost: list[str] = []
    for user, expected in history.expected_points().items():
        ids = list(dict.fromkeys(event.id for event in history.events if event.user == user))
        not_queued = [event for event in ids if event not in left]
        missing_effects = math.ceil((expected - points.get(user, 0)) / POINTS_PER_EVENT)
        missing = missing_effects - (len(ids) - len(not_queued))  # a queued event is not lost
        if missing > 0:
            lost += not_queued[-missing:]
    if lost:
        lost = _sort_by_simplest_history(history, lost)
        [user] = {event.user for event in history.events if event.id == lost[0]}
        expected = history.expected_points()[user]
        end = f"al final: la cuenta tiene {points.get(user, 0)} puntos de {expected}"
        yield Violation(
            "lost",
            _format_count(lost, "perdido", "perdidos"),
            lost,
            _choose_lost_event_hint(history, lost[0], points, dead),
            end,
        )


def _choose_lost_event_hint(
    history: RunHistory, event: str, points: dict[str, int], dead: set[str | None]
) -> str:
    """Return the key of the hint for a lost event."""
    entries = [entry for entry in history.journal if entry.event == event]
    kinds = [entry.kind for entry in entries]
    if event in dead:
        return "lost: dead"
    if any(points.get(published.user) for published in history.events if published.id == event):
        return "lost: user"
    if "ack" not in kinds:
        return "lost: no ack"
    acked_at = entries[kinds.index("ack")].at
    redelivered = kinds.count("delivered") > 1
    # A second process may have skipped a redelivered event, and been killed soon afterwards.
    near_s = 0.05 if redelivered else 1
    if any(
        entry.kind in ("killed", "broker") and abs(entry.at - acked_at) < near_s
        for entry in history.journal
    ):
        return "lost"
    return "lost: again" if redelivered else "lost: alive"


def _check_stuck_messages(left: dict[str, list[str]]) -> Iterator[Violation]:
    where = [f"{len(ids)} en {queue}" for queue, ids in left.items() if ids]
    if where:
        yield Violation(
            "stuck", ", ".join(where), [event for ids in left.values() for event in ids]
        )


def _check_poison_dead_lettered(history: RunHistory) -> Iterator[Violation]:
    bodies = {body for _, body in history.dead_letters}
    missing = [event.id for event in history.poison if event.body not in bodies]
    if missing:
        changed = sum(event is None for event, _ in history.dead_letters)
        detail = f"faltan {len(missing)} de {len(history.poison)}"
        if changed:
            detail += f"; cambiados: {changed}"
        yield Violation("poison", detail, missing)


def _check_premature_effects(history: RunHistory) -> Iterator[Violation]:
    owner = {event.id: event.user for event in history.events}
    # Both are sets of users.
    accepted = set()
    hasty = set()
    for entry in history.journal:
        user = owner.get(entry.event or "")
        if entry.kind == "call" and entry.status == 200:
            accepted.add(user)
        elif entry.kind == "effect" and user not in accepted:
            hasty.add(user)
    premature = [event for event, user in owner.items() if user in hasty]
    if premature:
        yield Violation(
            "service",
            _format_count(premature, "efecto sin su 200", "efectos sin su 200"),
            premature,
        )


def _check_hot_loops(history: RunHistory) -> Iterator[Violation]:
    for kind, limit, noun in (
        ("call", MAX_CALLS_PER_S, "llamadas"),
        ("delivered", MAX_DELIVERIES_PER_S, "entregas"),
    ):
        times: dict[str, list[float]] = {}
        for entry in history.journal:
            if entry.kind == kind and entry.event:
                times.setdefault(entry.event, []).append(entry.at)
        hot = {
            event: busiest
            for event, moments in times.items()
            if (busiest := _peak_per_second(moments)) > limit
        }
        if hot:
            poison = next(iter(hot)) in {event.id for event in history.poison}
            yield Violation(
                "hot",
                f"{max(hot.values())} {noun} en un segundo",
                list(hot),
                "poison" if poison else "",
            )


def _peak_per_second(times: list[float]) -> int:
    """Return the largest number of these times that fall within one second."""
    return max(sum(start <= moment < start + 1 for moment in times) for start in times)


def _late_event_delays(history: RunHistory) -> dict[str, float]:
    """Return the delay of each healthy event that waited too long for its call to the service."""
    delays: dict[str, float] = {}
    for event in history.bystanders:
        times = _first_entry_time_by_kind(history, event.id)
        if "call" in times and "published" in times:
            delays[event.id] = times["call"] - times["published"]
    return {event: seconds for event, seconds in delays.items() if seconds > MAX_DELAY_S + SLACK_S}


def _check_delayed_events(history: RunHistory) -> Iterator[Violation]:
    delays = _late_event_delays(history)
    late = sorted(delays, key=lambda event: -delays[event])
    if late and delays[late[0]] - history.stall_s > MAX_DELAY_S + SLACK_S:
        at = _first_entry_time_by_kind(history, late[0])
        failed = sum(
            entry.kind == "call" and entry.status == 503 and at["published"] < entry.at < at["call"]
            for entry in history.journal
        )
        yield Violation(
            "neighbours",
            f"{delays[late[0]]:.1f} s el que más; entre tanto, el servicio"
            f" contestó 503 a otros {failed} veces",
            late,
        )


def _first_entry_time_by_kind(history: RunHistory, event: str) -> dict[str, float]:
    """Return the time of the event's first journal entry of each kind."""
    return {entry.kind: entry.at for entry in reversed(history.journal) if entry.event == event}


def _check_publisher(history: RunHistory) -> Iterator[Violation]:
    claims = history.claims
    in_queue = set(history.left[QUEUE])
    no_queue = {entry.event for entry in history.journal if entry.kind == "unroutable"} - in_queue
    answered = [
        event
        for event, outcome in claims.items()
        if outcome == "unconfirmed" and _reached_broker_without_fault(history, event)
    ]
    if not history.timed_out and (not history.program_exited or len(claims) != EVENTS_TO_PUBLISH):
        detail = f"respuestas: {len(claims)}"
        yield Violation(
            "answers",
            detail if history.program_exited else f"{detail}; no terminó",
            hint="answers: died" if history.exit_code else "",
        )
    elif queued := [event for event in answered if event not in no_queue]:
        yield Violation(
            "answers",
            f"de {len(queued)} dice que no se sabe, y nada se cortó entre tanto",
            queued,
            "answers: unasked",
        )
    gone = [
        event
        for event, outcome in claims.items()
        if outcome == "confirmed" and event not in in_queue
    ]
    unseen = [event for event in gone + answered if event in no_queue]
    if unseen:
        yield Violation("unroutable", f"{len(unseen)} sin cola, y no lo dijo", unseen)
    lost = [event for event in gone if event not in no_queue]
    if lost:
        yield Violation(
            "confirmed", _format_count(lost, "confirmado y perdido", "confirmados y perdidos"), lost
        )
    extra = len(in_queue | set(claims)) - EVENTS_TO_PUBLISH
    if extra > 0:
        yield Violation("ids", f"{extra} ids de más", [*(in_queue - set(claims)), *claims])


def _reached_broker_without_fault(history: RunHistory, event: str) -> bool:
    """Return whether the event reached the broker, with no fault before the program's claim."""
    entries = [entry for entry in history.journal if entry.event == event]
    if not any(entry.kind in ("copied", "unroutable") for entry in entries):
        return False
    first = min(entry.at for entry in entries)
    last = max(entry.at for entry in entries)
    return not any(
        entry.kind in ("cut", "binding") and first < entry.at < last for entry in history.journal
    )


def _format_count(items: Collection, singular: str, plural: str) -> str:
    return f"{len(items)} {singular if len(items) == 1 else plural}"
