"""The eight stages of `kit.py build`. Each one raises StageFailed if the program fails it.

An event controls its own processing: the work takes `tarda` seconds, and its first `falla`
attempts fail.
"""

import time
import uuid
from collections.abc import Callable
from typing import NamedTuple

from common.exchange import EXCHANGE
from ecomarket import CONSUMERS
from tools.judge.stage_harness import StageFailed, StageHarness

# How long a program may be idle before the stage fails
START_TIMEOUT_S = 20
STEP_TIMEOUT_S = 3
WORK_TIMEOUT_S = 8
RETRY_TIMEOUT_S = 12

SLOW_WORK_S = 0.6  # long enough for the judge to act while the work is in progress
MIN_DELAY_S = 0.5  # a retry that comes sooner counts as immediate
MAX_HOLD_S = 2  # how long a program may keep a failed event while others wait
ALWAYS = 1000  # a value of `falla` for an event that never succeeds
MAX_TRIES = 10
SETTLED = "ack", "nack", "reject"


class Stage(NamedTuple):
    title: str
    run: Callable[[StageHarness], None]


def connects(harness: StageHarness) -> None:
    before = harness.connections
    harness.start()
    if not harness.wait(lambda: harness.connections > before, START_TIMEOUT_S):
        raise StageFailed("no connection")


def has_a_queue(harness: StageHarness) -> None:
    connects(harness)
    if not harness.wait(lambda: _bound_queues(harness) and harness.proxy.idle_s, STEP_TIMEOUT_S):
        raise StageFailed("unbound" if harness.proxy.queues else "no queue")
    for name in _bound_queues(harness):
        declared = harness.proxy.queues[name]
        if not declared.queue or not declared.durable or declared.exclusive or declared.auto_delete:
            raise StageFailed("not durable", queue=name)
        if name in CONSUMERS.values():
            raise StageFailed("not its own", queue=name)
    harness.publish()


def works(harness: StageHarness) -> None:
    _start_consumer(harness)
    _expect_effect(harness, harness.publish())


def acks_after_the_work(harness: StageHarness) -> None:
    _start_consumer(harness)
    event = _expect_effect(harness, harness.publish(tarda=SLOW_WORK_S))
    _expect_ack(harness, event)
    kinds = [entry.kind for entry in harness.journal if entry.event == event]
    if kinds.index("ack") < kinds.index("effect"):
        raise StageFailed("early ack", event)
    _expect_ack(harness, _expect_effect(harness, harness.publish()))
    if not harness.has_effect(event):
        raise StageFailed("overwritten", event)


def is_killed_at_work(harness: StageHarness) -> None:
    _start_consumer(harness)
    at_work = _expect_delivery(harness, harness.publish(tarda=SLOW_WORK_S))
    time.sleep(SLOW_WORK_S / 2)
    harness.kill()
    meanwhile = harness.publish()
    _start_consumer(harness)
    for event in at_work, meanwhile:
        if not harness.wait(lambda: harness.times(event, "effect"), WORK_TIMEOUT_S):
            raise StageFailed("skipped" if harness.times(event, *SETTLED) else "lost", event)


def gets_it_twice(harness: StageHarness) -> None:
    _start_consumer(harness)
    event = _expect_effect(harness, harness.publish())
    _expect_ack(harness, event)
    harness.send(event, harness.bodies[event])
    _expect_one_effect(harness, event, "twice")
    breakpoint = harness.proxy.catch("ack")
    event = _expect_effect(harness, harness.publish())
    harness.wait(breakpoint.caught.is_set, STEP_TIMEOUT_S)
    harness.kill()
    _start_consumer(harness)
    _expect_one_effect(harness, event, "forgets")


def retries(harness: StageHarness) -> None:
    _start_consumer(harness)
    failing = _expect_delivery(harness, harness.publish(falla=1))
    other = harness.publish()
    harness.wait(lambda: harness.times(failing, "effect"), RETRY_TIMEOUT_S)
    first, *again = harness.times(failing, "delivered")
    if not again:
        if harness.times(failing, "effect"):
            raise StageFailed("never failed", failing)
        raise StageFailed("no retry" if harness.times(failing, *SETTLED) else "kept", failing)
    kinds = [entry.kind for entry in harness.journal if entry.event == failing]
    if "shared" in kinds:
        raise StageFailed("to everybody", failing)
    if "copied" in kinds and "ack" in kinds[: kinds.index("copied")]:
        raise StageFailed("ack before copy", failing)
    if again[0] - first < MIN_DELAY_S:
        raise StageFailed("no delay", failing)
    released_at = min(harness.times(failing, "copied", *SETTLED), default=again[0])
    other_done_at = harness.times(_expect_effect(harness, other), "effect")[0]
    if other_done_at > released_at and (
        again[0] - released_at < MIN_DELAY_S or released_at - first > MAX_HOLD_S
    ):
        raise StageFailed("holds up", failing)
    _expect_one_effect(harness, _expect_effect(harness, failing), "twice")


def sets_poison_aside(harness: StageHarness) -> None:
    _start_consumer(harness)
    malformed = str(uuid.uuid4())
    harness.send(malformed, f"{{esto no es JSON: {malformed}".encode())
    always_failing, healthy = harness.publish(falla=ALWAYS), harness.publish()
    missing = [malformed, always_failing]

    def are_dead_lettered() -> bool:
        for body in filter(None, map(harness.take_from, _dead_letter_queues(harness))):
            if harness.event_in(body) in missing:
                missing.remove(harness.event_in(body))
        for event in missing:
            if len(harness.times(event, "delivered")) > MAX_TRIES:
                raise StageFailed("for ever", event, tries=MAX_TRIES)
        return not missing

    if not harness.wait(are_dead_lettered, RETRY_TIMEOUT_S):
        raise StageFailed("not aside", missing[0])
    for event in malformed, always_failing:
        if not harness.wait(lambda: _is_settled(harness, event), STEP_TIMEOUT_S):
            raise StageFailed("kept", event)
    for event in healthy, harness.publish():
        _expect_effect(harness, event)


STAGES = [
    Stage("se conecta", connects),
    Stage(f"una cola durable y suya, enlazada a {EXCHANGE}", has_a_queue),
    Stage("el primer evento, y su efecto", works),
    Stage("el ack, después del trabajo", acks_after_the_work),
    Stage("muere mientras trabaja: nada se pierde", is_killed_at_work),
    Stage("llega dos veces: un solo efecto", gets_it_twice),
    Stage("falla: vuelve más tarde, sin detener a los demás", retries),
    Stage("veneno: acaba entre los mensajes fallidos, y lo demás sigue", sets_poison_aside),
]


# ---------------------------------------------------------------- building blocks


def _bound_queues(harness: StageHarness) -> set[str]:
    return set(harness.proxy.topology().bound(EXCHANGE)) & harness.proxy.queues.keys()


def _dead_letter_queues(harness: StageHarness) -> list[str]:
    """Return the queues in which a message would stay, whatever their names are."""
    return [
        name
        for name, declared in list(harness.proxy.queues.items())
        if declared.durable
        and not declared.exclusive
        and name not in _bound_queues(harness)
        and "x-dead-letter-exchange" not in (declared.arguments or {})
    ]


def _start_consumer(harness: StageHarness) -> None:
    connects(harness)
    if not harness.wait(
        lambda: _bound_queues(harness) & set(harness.consumed) and harness.proxy.idle_s,
        STEP_TIMEOUT_S,
    ):
        raise StageFailed("no consumer")


def _expect_delivery(harness: StageHarness, event: str) -> str:
    if not harness.wait(lambda: harness.times(event, "delivered"), WORK_TIMEOUT_S):
        raise StageFailed("no consumer", event)
    return event


def _expect_effect(harness: StageHarness, event: str) -> str:
    if not harness.wait(lambda: harness.times(event, "effect"), WORK_TIMEOUT_S):
        raise StageFailed("no effect", event, seconds=WORK_TIMEOUT_S)
    return event


def _expect_ack(harness: StageHarness, event: str) -> None:
    if not harness.manual_ack:
        raise StageFailed("auto ack", event)
    if not harness.wait(lambda: harness.times(event, "ack"), STEP_TIMEOUT_S):
        raise StageFailed("no ack", event)


def _is_settled(harness: StageHarness, event: str) -> bool:
    return len(harness.times(event, *SETTLED)) >= len(harness.times(event, "delivered"))


def _expect_one_effect(harness: StageHarness, event: str, why: str) -> None:
    """Expect both deliveries of a duplicate to be answered, with only one effect."""
    if not harness.wait(lambda: len(harness.times(event, *SETTLED)) > 1, WORK_TIMEOUT_S):
        raise StageFailed("no ack", event)
    if len(harness.times(event, "effect")) > 1:
        raise StageFailed(why, event)
