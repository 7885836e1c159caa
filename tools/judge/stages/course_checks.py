"""The stages for a consumer of the course's own project (see is_judged_as_course_consumer).

It reads flat events, writes no EFFECTS_FILE, and obeys neither `tarda` nor `falla`. So it is judged
on what it does with messages, and what only its work could show is reported as not checked.
"""

import uuid

from ecomarket import events
from tools.judge.harness.history import JUDGE_CONNECTION, ScenarioEvent
from tools.judge.stages import checks, rules
from tools.judge.stages.checks import MAX_UNSEEN_DELAY_S
from tools.judge.stages.hints import build_violation
from tools.judge.stages.scenario import (
    MAX_DELAY_S,
    WORK_TIMEOUT_S,
    Scenario,
    StageFailed,
    StageNotCheckable,
)
from tools.wire.events import Published

MAX_EVENTS_OFFERED = 15  # Some consumers of the course fail at random, on purpose.


def _publish_event(scenario: Scenario) -> ScenarioEvent:
    user = events.user_created("Ana", "ana@eco.example", "course")
    event = ScenarioEvent(
        user.id, user.user_id, events.encode(user), content_type="application/json"
    )
    scenario.publish(event)
    return event


def _expect_settled(scenario: Scenario, event: ScenarioEvent, otherwise: str = "no ack") -> str:
    """Wait until the program settles the event's first delivery, and return the outcome."""
    scenario.expect_delivery(event)
    delivery = scenario.history.deliveries[event.id][0]
    if not delivery.manual_ack:
        raise StageFailed(build_violation("auto ack", event.id))
    if not scenario.wait(lambda: delivery.outcome, WORK_TIMEOUT_S):
        raise StageFailed(build_violation(otherwise, event.id), by_timeout=True)
    scenario.wait_until_quiet()  # A copy may follow the ack.
    return delivery.outcome


def check_accepts_an_event(scenario: Scenario) -> None:
    scenario.start_consumer()
    for _ in range(MAX_EVENTS_OFFERED):
        event = _publish_event(scenario)
        if _expect_settled(scenario, event) == "ack" and not _was_retried(scenario, event):
            return
    raise StageFailed(build_violation("not accepted", event.id, events=MAX_EVENTS_OFFERED))


def _was_retried(scenario: Scenario, event: ScenarioEvent) -> bool:
    """Return whether the program has published the event again, even to a missing queue."""
    if any(copy.queues for copy in scenario.history.copies.get(event.id, [])):
        return True
    return any(
        sent.message.body == event.body
        for sent in scenario.harness.recording.events
        if isinstance(sent, Published) and sent.connection != JUDGE_CONNECTION
    )


def skip_stage_needing_effects(_: Scenario) -> None:
    raise StageNotCheckable(
        "el juez no ve el trabajo de un programa que no escribe en EFFECTS_FILE"
    )


def skip_stage_needing_failures(_: Scenario) -> None:
    raise StageNotCheckable("el juez no sabe hacer fallar el trabajo de este programa")


def check_gets_missed_events(scenario: Scenario) -> None:
    scenario.start_consumer()
    scenario.kill_program()
    meanwhile = _publish_event(scenario)
    scenario.start_consumer()
    if not scenario.wait(lambda: scenario.delivery_count(meanwhile), WORK_TIMEOUT_S):
        raise StageFailed(build_violation("lost", meanwhile.id), by_timeout=True)
    _expect_settled(scenario, meanwhile)


def check_poison_is_dead_lettered(scenario: Scenario) -> None:
    history = scenario.history
    poison_id = str(uuid.uuid4())
    poison = ScenarioEvent(poison_id, "", f"{{esto no es JSON: {poison_id}".encode(), points=0)
    scenario.start_consumer()
    scenario.publish(poison)
    _expect_settled(scenario, poison, otherwise="kept")

    def is_dead_lettered() -> bool:
        return rules.was_dead_lettered(history, poison.id, rules.dead_letter_queues(history))

    try:
        scenario.wait_for_retries(is_dead_lettered, [poison], MAX_UNSEEN_DELAY_S)
    except StageFailed as failed:
        if failed.violation.rule == "long delay":
            raise StageNotCheckable(f"un reintento espera más de {MAX_DELAY_S} s") from None
        raise
    _expect_settled(scenario, _publish_event(scenario))
    if not is_dead_lettered() and _was_sent_to_undeclared_queue(scenario, poison):
        raise StageNotCheckable(
            "el mensaje va a una cola que este programa no declara, y se pierde si no la declara"
            " antes otro"
        )
    scenario.kill_program()
    scenario.start_consumer()
    checks.expect_dead_letters(scenario)


def _was_sent_to_undeclared_queue(scenario: Scenario, poison: ScenarioEvent) -> bool:
    """Return whether the message was sent towards a queue that the program does not
    declare. Another script may declare it.
    """
    history = scenario.history
    last = history.deliveries[poison.id][-1]
    queue = history.declared.queues.get(last.queue)
    if last.outcome == "reject" and queue and queue.has_dead_letter_exchange:
        return True
    return any(not copy.queues for copy in history.copies.get(poison.id, []))
