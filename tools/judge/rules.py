"""The rules of the challenges: which ones a program broke, with which events, and a hint."""

import math
from collections import Counter
from collections.abc import Collection, Iterator

from common import exchange
from tools.judge.challenge_harness import POINTS, ChallengeHarness
from tools.judge.challenges import COUNT, Challenge
from tools.judge.history import JournalEntry
from tools.judge.results import HistoryItem, Violation
from tools.judge.sandbox import QUEUE

MAX_CALLS_PER_S = 3  # to the service, for one event
MAX_DELIVERIES_PER_S = 10  # of one event
MAX_HISTORY_ENTRIES = 300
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
    "answers": f"publica {COUNT} eventos, dice qué fue de cada uno y termina",
    "confirmed": "lo que llamó confirmado está en la cola",
    "unroutable": "nota lo que no llegó a ninguna cola",
    "ids": "un evento enviado otra vez conserva su id",
}
HINTS = {
    "ended": "Un programa que termina no consume. ¿Qué no esperaba que pasara?",
    "ended: broker": "El broker se fue y va a volver. ¿Qué hace tu programa mientras tanto?",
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


def check_rules(
    harness: ChallengeHarness, challenge: Challenge
) -> dict[str, Violation | bool | None]:
    """Map each rule to its violation, to True if it holds, or to None if it cannot be judged."""
    is_publisher = "answers" in challenge.rules
    found = list(_check_publisher(harness) if is_publisher else _check_consumer(harness))
    first_violations = {violation.rule: violation for violation in reversed(found)}
    if is_publisher:
        is_incomplete = harness.ended and bool(harness.program.exit_code)
    else:  # a program that did not consume from the queue has not been put to the test
        is_incomplete = harness.ended or QUEUE not in harness.consumed_queues
    default = None if harness.timed_out or is_incomplete else True
    return {rule: first_violations.get(rule, default) for rule in challenge.rules}


def history(harness: ChallengeHarness, violation: Violation) -> list[HistoryItem]:
    """Return the journal entries of the violation's first event.

    Entries that concern all events are included from the event's first entry up to the first one
    after its last. If the violation names no event, only those entries are returned.
    """
    event = violation.events[0] if violation.events else None
    entries = sorted(harness.journal, key=lambda entry: entry.at)
    own = [entry for entry in entries if entry.event == event]
    first, last = (own[0].at, own[-1].at) if own else (0, 0)
    later = [entry.at for entry in entries if entry.event is None and entry.at > last]
    shown = [
        entry
        for entry in entries
        if entry.event == event
        or (entry.event is None and first <= entry.at <= min(later, default=last))
    ]
    if violation.final_state:
        shown.append(JournalEntry(harness.now, event, "end", violation.final_state))
    return [entry.as_json() for entry in shown[:MAX_HISTORY_ENTRIES]]


def _check_consumer(harness: ChallengeHarness) -> Iterator[Violation]:
    """End the program, so that its unacked messages are requeued and counted, and check it."""
    code = harness.program.exit_code
    harness.program.end()
    harness.proxy.cut()
    harness.wait_until_disconnected()
    if harness.ended:
        yield Violation(
            "ended",
            f"el proceso {harness.program.number} terminó con código {code}",
            hint=_why_ended(harness),
        )
    if not harness.topology_is_intact():
        yield Violation("queue", "una cambió o falta")
    elif QUEUE not in harness.consumed_queues:
        yield Violation("queue", f"de {QUEUE} no tomó nada")
    left = {
        queue: [harness.id_of(body) or "?" for body in harness.drain(queue)]
        for queue in harness.working_queues()
    }
    dead = harness.drain(exchange.DEAD_LETTER_QUEUE)
    points = harness.final_points()
    yield from _doubled(harness, points)
    if not (harness.ended or harness.timed_out):
        yield from _lost(
            harness,
            points,
            {event for ids in left.values() for event in ids},
            {harness.id_of(body) for body in dead},
        )
        yield from _stuck(left)
        yield from _poison(harness, dead)
    yield from _service(harness)
    yield from _hot(harness)
    yield from _neighbours(harness)


def _why_ended(harness: ChallengeHarness) -> str:
    """Return the key of the hint for a program that exited."""
    last = [entry for entry in harness.journal if entry.kind in ("delivered", "broker")][-1:]
    if last and last[0].event in {event.id for event in harness.poison}:
        return "ended: poison"
    return "ended: broker" if last and last[0].kind == "broker" else "ended"


def _doubled(harness: ChallengeHarness, points: dict[str, int]) -> Iterator[Violation]:
    users = {
        user for user, expected in harness.expected().items() if points.get(user, 0) > expected
    }
    if users:
        found = _clearest_first(
            harness, [event.id for event in harness.events if event.user in users]
        )
        sent_again = {
            entry.event for entry in harness.journal if entry.kind == "published" and entry.repeated
        }
        remembers = sent_again and not sent_again & set(found)
        yield Violation(
            "doubled",
            _count(users, "usuario con puntos de más", "usuarios con puntos de más"),
            found,
            "doubled: remembers" if remembers else "",
        )


def _clearest_first(harness: ChallengeHarness, ids: list[str]) -> list[str]:
    """Sort events so that those with the clearest history come first.

    A history is clearest if the user has no other event and the proxy saw the first delivery.
    The proxy misses a delivery that was in flight when a process was killed.
    """
    began_redelivered = {
        entry.event: entry.repeated
        for entry in reversed(harness.journal)
        if entry.kind == "delivered"
    }
    owner = {event.id: event.user for event in harness.events}
    shared = Counter(owner.values())
    return sorted(
        dict.fromkeys(ids),
        key=lambda event: (began_redelivered.get(event, False), shared[owner[event]] > 1),
    )


def _lost(
    harness: ChallengeHarness, points: dict[str, int], left: set[str], dead: set[str | None]
) -> Iterator[Violation]:
    lost: list[str] = []
    for user, expected in harness.expected().items():
        ids = list(dict.fromkeys(event.id for event in harness.events if event.user == user))
        not_queued = [event for event in ids if event not in left]
        missing_effects = math.ceil((expected - points.get(user, 0)) / POINTS)
        missing = missing_effects - (len(ids) - len(not_queued))  # a queued event is not lost
        if missing > 0:
            lost += not_queued[-missing:]
    if lost:
        lost = _clearest_first(harness, lost)
        [user] = {event.user for event in harness.events if event.id == lost[0]}
        end = (
            f"al final: la cuenta tiene {points.get(user, 0)} puntos de {harness.expected()[user]}"
        )
        yield Violation(
            "lost",
            _count(lost, "perdido", "perdidos"),
            lost,
            _why_lost(harness, lost[0], points, dead),
            end,
        )


def _why_lost(
    harness: ChallengeHarness, event: str, points: dict[str, int], dead: set[str | None]
) -> str:
    """Return the key of the hint for a lost event."""
    own = [entry for entry in harness.journal if entry.event == event]
    kinds = [entry.kind for entry in own]
    if event in dead:
        return "lost: dead"
    if any(points.get(each.user) for each in harness.events if each.id == event):
        return "lost: user"
    if "ack" not in kinds:
        return "lost: no ack"
    acked_at = own[kinds.index("ack")].at
    redelivered = kinds.count("delivered") > 1
    # A second process may have skipped a redelivered event, and been killed soon afterwards.
    near_s = 0.05 if redelivered else 1
    if any(
        entry.kind in ("killed", "broker") and abs(entry.at - acked_at) < near_s
        for entry in harness.journal
    ):
        return "lost"
    return "lost: again" if redelivered else "lost: alive"


def _stuck(left: dict[str, list[str]]) -> Iterator[Violation]:
    where = [f"{len(ids)} en {queue}" for queue, ids in left.items() if ids]
    if where:
        yield Violation(
            "stuck", ", ".join(where), [event for ids in left.values() for event in ids]
        )


def _poison(harness: ChallengeHarness, dead: list[bytes]) -> Iterator[Violation]:
    missing = [event.id for event in harness.poison if event.body not in dead]
    if missing:
        changed = sum(harness.id_of(body) is None for body in dead)
        detail = f"faltan {len(missing)} de {len(harness.poison)}"
        if changed:
            detail += f"; cambiados: {changed}"
        yield Violation("poison", detail, missing)


def _service(harness: ChallengeHarness) -> Iterator[Violation]:
    premature = [event.id for event in harness.events if event.user in harness.premature]
    if premature:
        yield Violation(
            "service", _count(premature, "efecto sin su 200", "efectos sin su 200"), premature
        )


def _hot(harness: ChallengeHarness) -> Iterator[Violation]:
    for kind, limit, noun in (
        ("call", MAX_CALLS_PER_S, "llamadas"),
        ("delivered", MAX_DELIVERIES_PER_S, "entregas"),
    ):
        times: dict[str, list[float]] = {}
        for entry in harness.journal:
            if entry.kind == kind and entry.event:
                times.setdefault(entry.event, []).append(entry.at)
        hot = {
            event: busiest
            for event, moments in times.items()
            if (busiest := _peak_per_second(moments)) > limit
        }
        if hot:
            poison = next(iter(hot)) in {event.id for event in harness.poison}
            yield Violation(
                "hot",
                f"{max(hot.values())} {noun} en un segundo",
                list(hot),
                "poison" if poison else "",
            )


def _peak_per_second(times: list[float]) -> int:
    """Return the largest number of these times that fall within one second."""
    return max(sum(start <= each < start + 1 for each in times) for start in times)


def _neighbours(harness: ChallengeHarness) -> Iterator[Violation]:
    delays: dict[str, float] = {}
    for event in harness.neighbours:
        times = _first_times(harness, event.id)
        if "call" in times and "published" in times:
            delays[event.id] = times["call"] - times["published"]
    late = sorted(
        (event for event, seconds in delays.items() if seconds > MAX_DELAY_S + SLACK_S),
        key=lambda event: -delays[event],
    )
    if late and delays[late[0]] - harness.stall_s <= MAX_DELAY_S + SLACK_S:
        harness.timed_out = True  # the machine or the broker stalled, not the program
    elif late:
        at = _first_times(harness, late[0])
        failed = sum(
            entry.kind == "call" and entry.status == 503 and at["published"] < entry.at < at["call"]
            for entry in harness.journal
        )
        yield Violation(
            "neighbours",
            f"{delays[late[0]]:.1f} s el que más; entre tanto, el servicio"
            f" contestó 503 a otros {failed} veces",
            late,
        )


def _first_times(harness: ChallengeHarness, event: str) -> dict[str, float]:
    """Return the time of the event's first journal entry of each kind."""
    return {entry.kind: entry.at for entry in reversed(harness.journal) if entry.event == event}


def _check_publisher(harness: ChallengeHarness) -> Iterator[Violation]:
    harness.program.end()
    harness.program.drain_output()
    harness.proxy.cut()
    claims = harness.program.claims
    in_queue = {harness.id_of(body) or "?" for body in harness.drain(QUEUE)}
    no_queue = {entry.event for entry in harness.journal if entry.kind == "unroutable"} - in_queue
    answered = [
        event
        for event, outcome in claims.items()
        if outcome == "unconfirmed" and _was_answered(harness, event)
    ]
    if not harness.timed_out and (not harness.ended or len(claims) != COUNT):
        detail = f"respuestas: {len(claims)}"
        yield Violation(
            "answers",
            detail if harness.ended else f"{detail}; no terminó",
            hint="answers: died" if harness.ended and harness.program.exit_code else "",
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
            "confirmed", _count(lost, "confirmado y perdido", "confirmados y perdidos"), lost
        )
    extra = len(in_queue | set(claims)) - COUNT
    if extra > 0:
        yield Violation("ids", f"{extra} ids de más", [*(in_queue - set(claims)), *claims])


def _was_answered(harness: ChallengeHarness, event: str) -> bool:
    """Return whether the event reached the broker, with no fault before the program's claim."""
    own = [entry for entry in harness.journal if entry.event == event]
    if not any(entry.kind in ("copied", "unroutable") for entry in own):
        return False
    first, last = min(entry.at for entry in own), max(entry.at for entry in own)
    return not any(
        entry.kind in ("cut", "binding") and first < entry.at < last for entry in harness.journal
    )


def _count(what: Collection, one: str, many: str) -> str:
    return f"{len(what)} {one if len(what) == 1 else many}"
