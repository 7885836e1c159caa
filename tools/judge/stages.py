"""The eight stages: what is done to the program in each, and what it has to do. They raise Failed.

An event says how its work goes: it takes `tarda` seconds, and its first `falla` tries fail.
"""

import time
import uuid
from collections.abc import Callable

from common.exchange import EXCHANGE
from ecomarket import CONSUMERS
from tools.judge.stage_harness import Failed, StageHarness

# How long a program may be silent
START_S, NEXT_S, WORK_S, DELAY_S = 20, 3, 8, 12
SLOW_S = 0.6  # the work on an event that the judge wants to see under way
PAUSE_S = 0.5  # less is no delay
HELD_UP_S = 2
ALWAYS = 1000  # failures
MAX_TRIES = 10
SETTLED = "ack", "nack", "reject"


def connects(trial: StageHarness) -> None:
    before = trial.connections
    trial.start()
    if not trial.wait(lambda: trial.connections > before, START_S):
        raise Failed("no connection")


def has_a_queue(trial: StageHarness) -> None:
    connects(trial)
    if not trial.wait(lambda: _bound(trial) and trial.wire.silent_s, NEXT_S):
        raise Failed("unbound" if trial.wire.queues else "no queue")
    for name in _bound(trial):
        declared = trial.wire.queues[name]
        if not declared.queue or not declared.durable or declared.exclusive or declared.auto_delete:
            raise Failed("not durable", queue=name)
        if name in CONSUMERS.values():
            raise Failed("not its own", queue=name)
    trial.publish()


def works(trial: StageHarness) -> None:
    _listens(trial)
    _done(trial, trial.publish())


def acks_after_the_work(trial: StageHarness) -> None:
    _listens(trial)
    event = _done(trial, trial.publish(tarda=SLOW_S))
    _acked(trial, event)
    kinds = [entry.kind for entry in trial.journal if entry.event == event]
    if kinds.index("ack") < kinds.index("effect"):
        raise Failed("early ack", event)
    _acked(trial, _done(trial, trial.publish()))
    if not trial.has_effect(event):
        raise Failed("overwritten", event)


def is_killed_at_work(trial: StageHarness) -> None:
    _listens(trial)
    at_work = _delivered(trial, trial.publish(tarda=SLOW_S))
    time.sleep(SLOW_S / 2)
    trial.kill()
    meanwhile = trial.publish()
    _listens(trial)
    for event in at_work, meanwhile:
        if not trial.wait(lambda: trial.times(event, "effect"), WORK_S):
            raise Failed("skipped" if trial.times(event, *SETTLED) else "lost", event)


def gets_it_twice(trial: StageHarness) -> None:
    _listens(trial)
    event = _done(trial, trial.publish())
    _acked(trial, event)
    trial.send(event, trial.bodies[event])
    _once(trial, event, "twice")
    trap = trial.wire.catch("ack")
    event = _done(trial, trial.publish())
    trial.wait(trap.caught.is_set, NEXT_S)
    trial.kill()
    _listens(trial)
    _once(trial, event, "forgets")


def retries(trial: StageHarness) -> None:
    _listens(trial)
    failing = _delivered(trial, trial.publish(falla=1))
    other = trial.publish()
    trial.wait(lambda: trial.times(failing, "effect"), DELAY_S)
    first, *again = trial.times(failing, "delivered")
    if not again:
        raise Failed(
            "never failed"
            if trial.times(failing, "effect")
            else "no retry"
            if trial.times(failing, *SETTLED)
            else "kept",
            failing,
        )
    kinds = [entry.kind for entry in trial.journal if entry.event == failing]
    if "shared" in kinds:
        raise Failed("to everybody", failing)
    if "copied" in kinds and "ack" in kinds[: kinds.index("copied")]:
        raise Failed("ack before copy", failing)
    if again[0] - first < PAUSE_S:
        raise Failed("no delay", failing)
    let_go = min(trial.times(failing, "copied", *SETTLED), default=again[0])
    other_done = trial.times(_done(trial, other), "effect")[0]
    if other_done > let_go and (again[0] - let_go < PAUSE_S or let_go - first > HELD_UP_S):
        raise Failed("holds up", failing)
    _once(trial, _done(trial, failing), "twice")


def sets_poison_aside(trial: StageHarness) -> None:
    _listens(trial)
    broken = str(uuid.uuid4())
    trial.send(broken, f"{{esto no es JSON: {broken}".encode())
    hopeless, healthy = trial.publish(falla=ALWAYS), trial.publish()
    missing = [broken, hopeless]

    def are_aside() -> bool:
        for body in filter(None, map(trial.take_from, _dead_ends(trial))):
            if trial.event_in(body) in missing:
                missing.remove(trial.event_in(body))
        for event in missing:
            if len(trial.times(event, "delivered")) > MAX_TRIES:
                raise Failed("for ever", event, tries=MAX_TRIES)
        return not missing

    if not trial.wait(are_aside, DELAY_S):
        raise Failed("not aside", missing[0])
    for event in broken, hopeless:
        if not trial.wait(lambda: _is_settled(trial, event), NEXT_S):
            raise Failed("kept", event)
    for event in healthy, trial.publish():
        _done(trial, event)


STAGES: list[tuple[str, Callable[[StageHarness], None]]] = [
    ("se conecta", connects),
    (f"una cola durable y suya, enlazada a {EXCHANGE}", has_a_queue),
    ("el primer evento, y su efecto", works),
    ("el ack, después del trabajo", acks_after_the_work),
    ("muere mientras trabaja: nada se pierde", is_killed_at_work),
    ("llega dos veces: un solo efecto", gets_it_twice),
    ("falla: vuelve más tarde, sin detener a los demás", retries),
    ("veneno: acaba entre los mensajes fallidos, y lo demás sigue", sets_poison_aside),
]


# ---------------------------------------------------------------- what they are made of


def _bound(trial: StageHarness) -> set[str]:
    return set(trial.wire.topology().bound(EXCHANGE)) & trial.wire.queues.keys()


def _dead_ends(trial: StageHarness) -> list[str]:
    """Queues in which a message stays, whatever they are called."""
    return [
        name
        for name, declared in list(trial.wire.queues.items())
        if declared.durable
        and not declared.exclusive
        and name not in _bound(trial)
        and "x-dead-letter-exchange" not in (declared.arguments or {})
    ]


def _listens(trial: StageHarness) -> None:
    connects(trial)
    if not trial.wait(lambda: _bound(trial) & set(trial.consumed) and trial.wire.silent_s, NEXT_S):
        raise Failed("no consumer")


def _delivered(trial: StageHarness, event: str) -> str:
    if not trial.wait(lambda: trial.times(event, "delivered"), WORK_S):
        raise Failed("no consumer", event)
    return event


def _done(trial: StageHarness, event: str) -> str:
    if not trial.wait(lambda: trial.times(event, "effect"), WORK_S):
        raise Failed("no effect", event, seconds=WORK_S)
    return event


def _acked(trial: StageHarness, event: str) -> None:
    if not trial.acks_itself:
        raise Failed("auto ack", event)
    if not trial.wait(lambda: trial.times(event, "ack"), NEXT_S):
        raise Failed("no ack", event)


def _is_settled(trial: StageHarness, event: str) -> bool:
    return len(trial.times(event, *SETTLED)) >= len(trial.times(event, "delivered"))


def _once(trial: StageHarness, event: str, why: str) -> None:
    """It comes twice: both deliveries are answered, and there is one effect."""
    if not trial.wait(lambda: len(trial.times(event, *SETTLED)) > 1, WORK_S):
        raise Failed("no ack", event)
    if len(trial.times(event, "effect")) > 1:
        raise Failed(why, event)
