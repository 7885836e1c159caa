"""What the judge publishes and breaks in each stage, and what it waits for.

An event controls its own processing: the work takes `tarda` seconds, and its first `falla`
attempts fail. Meanwhile the rules of rules.py are checked.
"""

import uuid
from contextlib import suppress

from tools.judge.harness.harness import ProgramEnded
from tools.judge.harness.history import ScenarioEvent
from tools.judge.stages import rules
from tools.judge.stages.hints import build_violation
from tools.judge.stages.scenario import (
    ALWAYS_FAILS,
    RECONNECT_TIMEOUT_S,
    STEP_TIMEOUT_S,
    TIME_LIMIT_S,
    WORK_TIMEOUT_S,
    MachineBusy,
    Scenario,
    StageFailed,
    timeout_failure,
)

MAX_UNSEEN_DELAY_S = 15  # of a retry that waits where the judge cannot see for how long
MAX_FIRST_UNSEEN_DELAY_S = 9
EVENTS_BETWEEN_DUPLICATES = 25
FAILURES_IN_A_ROW = rules.MAX_TRIES  # more than a counter that all events share would allow
MAX_KILLS = 3  # to hit a moment that lasts a fraction of a second


def check_connects(scenario: Scenario) -> None:
    scenario.start_and_expect_connection()


def check_has_a_queue(scenario: Scenario) -> None:
    declared = scenario.history.declared
    scenario.start_and_expect_connection()
    scenario.wait(lambda: declared.subscribed_queues and scenario.harness.idle_s, STEP_TIMEOUT_S)
    with suppress(ProgramEnded):  # the next stage asks it to keep running
        scenario.wait_until_quiet()
    scenario.wait(
        lambda: not scenario.proxy.recovery.pending or scenario.is_consuming(), STEP_TIMEOUT_S
    )
    if not declared.subscribed_queues:
        raise timeout_failure("unbound" if declared.queues else "no queue")
    scenario.publish(scenario.new_event())


def check_processes_an_event(scenario: Scenario) -> None:
    scenario.start_consumer()
    scenario.publish(event := scenario.new_event())
    scenario.expect_processed(event)


def check_acks_after_the_work(scenario: Scenario) -> None:
    scenario.start_consumer()
    for _ in range(2):  # the second effect may overwrite the first
        scenario.publish(scenario.new_event())
        scenario.expect_all_processed()
    # An ack of the quick event with `multiple` would cover the slow one.
    scenario.publish_together(
        scenario.new_event(tarda=scenario.slow_event_duration_s), scenario.new_event()
    )
    scenario.expect_all_processed()


def check_survives_a_kill(scenario: Scenario) -> None:
    scenario.start_consumer()
    for _ in range(MAX_KILLS):
        scenario.publish(at_work := scenario.new_event(tarda=scenario.slow_event_duration_s))
        scenario.expect_delivery(at_work)
        scenario.harness.sleep_while_polling(scenario.slow_event_duration_s / 2)
        scenario.kill_program()
        was_too_late = scenario.is_event_processed(at_work)
        scenario.publish(meanwhile := scenario.new_event())
        scenario.start_consumer()
        for event in at_work, meanwhile:
            if not scenario.wait(lambda: scenario.is_event_processed(event), WORK_TIMEOUT_S):
                was_acked = scenario.history.entry_times(event.id, "ack")
                raise timeout_failure("skipped" if was_acked else "lost", event.id)
        scenario.expect_all_processed()
        if not was_too_late:
            return
    raise MachineBusy


def check_skips_duplicates(scenario: Scenario) -> None:
    scenario.start_consumer()
    first = scenario.new_event()
    slow = scenario.new_event(tarda=scenario.slow_event_duration_s / 2)
    others = [scenario.new_event() for _ in range(EVENTS_BETWEEN_DUPLICATES)]
    for events in [first], [first], [slow, slow], others, [first]:
        scenario.publish_together(*events)
        scenario.expect_all_processed()
    breakpoint = scenario.harness.proxy.catch("ack")
    scenario.publish(unacked := scenario.new_event())
    scenario.expect_processed(unacked)
    scenario.wait(breakpoint.caught.is_set, STEP_TIMEOUT_S)
    scenario.kill_program()
    scenario.start_consumer()
    if not scenario.wait(lambda: scenario.delivery_count(unacked) > 1, WORK_TIMEOUT_S):
        raise timeout_failure("lost", unacked.id)
    scenario.publish(first)
    scenario.expect_all_processed()


def check_retries(scenario: Scenario) -> None:
    history = scenario.history
    scenario.start_consumer()
    failing = scenario.new_event(falla=1)
    other = scenario.new_event()
    scenario.publish_together(failing, other)
    scenario.expect_delivery(failing)
    scenario.wait_for_retries(
        lambda: scenario.delivery_count(failing) > 1 or scenario.is_event_processed(failing),
        [failing],
        MAX_FIRST_UNSEEN_DELAY_S,
    )
    if scenario.delivery_count(failing) == 1:
        if scenario.is_event_processed(failing):
            raise StageFailed(build_violation("never failed", failing.id))
        raise timeout_failure(
            "kept" if failing.id in scenario.unsettled_events() else "no retry", failing.id
        )
    if not scenario.wait(lambda: scenario.is_event_processed(failing), WORK_TIMEOUT_S):
        raise timeout_failure("retry skipped", failing.id)
    scenario.expect_all_processed()
    if rules.was_blocked_by_retry(history, failing.id, other.id, scenario.extra_timeout_s):
        raise timeout_failure("holds up", failing.id)
    if rules.was_retry_delayed_by_broker(history, failing.id):
        _kill_while_a_retry_waits(scenario)
    scenario.expect_other_subscriber_got_all()


def _kill_while_a_retry_waits(scenario: Scenario) -> None:
    """Kill the program while a retry waits, and expect the next process to receive it.

    What follows is left to stage 8.
    """
    for _ in range(MAX_KILLS):
        scenario.publish(waiting := scenario.new_event(falla=1))
        scenario.expect_delivery(waiting)
        scenario.expect_all_settled("kept")
        scenario.harness.ping_broker()  # by now the ack has passed the proxy
        scenario.kill_program()
        was_too_late = scenario.delivery_count(waiting) > 1
        scenario.start_consumer()
        if was_too_late:
            continue
        patience_s = scenario.pending_retry_delay_s(waiting) or MAX_FIRST_UNSEEN_DELAY_S
        if not scenario.wait(
            lambda: scenario.delivery_count(waiting) > 1, patience_s + STEP_TIMEOUT_S
        ):
            raise timeout_failure("retry vanishes", waiting.id)
        scenario.expect_all_settled("kept")
        return
    raise MachineBusy


def check_poison_is_dead_lettered(scenario: Scenario) -> None:
    history = scenario.history
    scenario.start_consumer()
    hopeless = [
        *_build_malformed_messages(),
        scenario.new_event(falla=ALWAYS_FAILS),
        scenario.new_event(falla=ALWAYS_FAILS),
    ]
    flaky = [scenario.new_event(falla=1) for _ in range(FAILURES_IN_A_ROW)]
    scenario.publish_together(*hopeless, scenario.new_event(), *flaky, scenario.new_event())

    def are_all_messages_handled() -> bool:
        dead = rules.dead_letter_queues(history)
        accepted = rules.accepted_poison_ids(history)
        return all(map(scenario.is_event_processed, history.events)) and all(
            event.id in accepted or rules.was_dead_lettered(history, event.id, dead)
            for event in hopeless
        )

    started_at = scenario.harness.now
    if not scenario.wait_for_retries(
        are_all_messages_handled, hopeless + flaky, MAX_UNSEEN_DELAY_S
    ):
        if scenario.harness.now - started_at >= TIME_LIMIT_S:
            raise StageFailed(
                build_violation("slow retries", seconds=TIME_LIMIT_S), by_timeout=True
            )
        if held := scenario.unsettled_events():
            raise timeout_failure("kept", held[0])
        if given_up := [event for event in flaky if not scenario.is_event_processed(event)]:
            raise timeout_failure("gave up", given_up[0].id)
    scenario.expect_all_settled("kept")
    scenario.publish(scenario.new_event())
    scenario.expect_all_processed()
    scenario.kill_program()
    scenario.start_consumer()
    scenario.publish(scenario.new_event())
    scenario.expect_all_processed()
    expect_dead_letters(scenario)
    scenario.expect_other_subscriber_got_all()


def _build_malformed_messages() -> list[ScenarioEvent]:
    """Return messages that are not JSON, not UTF-8, not an object, and without an id."""
    forms = b"{esto no es JSON: %s", b"\x80\xff %s", b'["%s"]', b'{"sin_id": "%s"}'
    ids = [str(uuid.uuid4()) for _ in forms]
    return [
        ScenarioEvent(id_, "", form % id_.encode(), 0, 0, None) for id_, form in zip(ids, forms)
    ]


def expect_dead_letters(scenario: Scenario) -> None:
    history = scenario.history

    def drain_and_check_all_found() -> bool:
        for queue in rules.dead_letter_queues(history):
            history.dead_letters += scenario.harness.drain_queue(queue)
        return not any(rules.find_missing_dead_letters(history))

    scenario.wait(drain_and_check_all_found, STEP_TIMEOUT_S)
    for missing in rules.find_missing_dead_letters(history):
        raise StageFailed(missing, by_timeout=True)


def probe_reconnection(scenario: Scenario) -> None:
    """Cut the connection, and record whether the program consumes again.

    This fails no stage.
    """
    scenario.harness.record("cut", "la conexión se corta")
    scenario.harness.recorder.consuming.clear()
    scenario.harness.proxy.cut_connections()
    try:
        scenario.history.reconnects = scenario.wait(scenario.is_consuming, RECONNECT_TIMEOUT_S)
    except ProgramEnded:
        scenario.history.reconnects = False
