"""The rules of the stages, and the warnings. Each is a function of the history.

A rule is checked all the time, in every stage from the one that teaches it. It reports only what
has happened. What has not happened yet is a matter of waiting, and belongs to checks.py.
"""

import math
from collections.abc import Callable, Iterator
from itertools import pairwise

from ecomarket import CONSUMERS
from tools.judge.harness.effects import NO_EVENT
from tools.judge.harness.history import Delivery, RepublishedMessage, RunHistory
from tools.judge.results import Violation
from tools.judge.stages.hints import build_violation, format_risk_warning, format_warning
from tools.judge.vhost.declarations import SERVER_NAMED_PREFIX
from tools.trace.log import risks

MIN_DELAY_S = 0.5  # a retry that comes sooner counts as immediate
MAX_HOLD_S = 2  # how long a program may keep a failed event while others wait
MAX_TRIES = 10
MAX_JOURNAL_ENTRIES = 5000
REORDERING_S = 0.1  # by how much the proxy may misorder the frames of two connections


type Rule = Callable[[RunHistory], Iterator[Violation]]


# ---------------------------------------------------------------- the roles of the queues


def work_queues(history: RunHistory) -> set[str]:
    """Return the queues that get the events, and any other whose deliveries have had an effect."""
    queues = history.declared.subscribed_queues
    for entry in history.journal:
        if entry.kind == "effect":
            queues |= {
                delivery.queue
                for delivery in _deliveries_unsettled_at(history, entry.event or "", entry.at)
            }
    return queues


def retry_queues(history: RunHistory) -> set[str]:
    """Return the queues whose messages expire and move on."""
    with_expiration = {
        name for _, copy in _republished_events(history) if copy.expires_s for name in copy.queues
    }
    return {
        name
        for name, queue in history.declared.queues.copy().items()
        if queue.has_dead_letter_exchange and (queue.ttl_s or name in with_expiration)
    } - history.declared.subscribed_queues


def dead_letter_queues(history: RunHistory) -> set[str]:
    """Return the queues in which a message stays, whatever their names are."""
    return set(history.declared.queues.copy()) - work_queues(history) - retry_queues(history)


def attempts_by_event(history: RunHistory) -> dict[str, list[Delivery]]:
    """Return each event's deliveries, except those to a program that reads its dead letters."""
    queues = work_queues(history)
    return {
        event: [delivery for delivery in deliveries if delivery.queue in queues]
        for event, deliveries in history.deliveries.copy().items()
    }


def effective_ttl_s(history: RunHistory, copy: RepublishedMessage) -> float:
    """Return after how long a republished message expires, or 0 if it does not."""
    queues = history.declared.queues.copy()
    limits = [copy.expires_s, *(queues[name].ttl_s for name in copy.queues if name in queues)]
    return min(filter(None, limits), default=0)


def _republished_events(history: RunHistory) -> Iterator[tuple[str, RepublishedMessage]]:
    for event, copies in history.copies.copy().items():
        yield from ((event, copy) for copy in copies if event)


def _republished_unprocessed_events(
    history: RunHistory,
) -> Iterator[tuple[str, RepublishedMessage]]:
    """Yield each message that was republished before its event had an effect.

    The items are pairs (event id, message). These messages must not get lost.
    """
    with_visible_effects = [] if history.is_of_course else history.events
    known = {event.id for event in with_visible_effects + history.poison}
    done_at = {
        entry.event: entry.at for entry in reversed(history.journal) if entry.kind == "effect"
    }
    for event, copy in _republished_events(history):
        if event in known and copy.at < done_at.get(event, math.inf):
            yield event, copy


def _deliveries_unsettled_at(history: RunHistory, event: str, at: float) -> list[Delivery]:
    return [
        delivery
        for delivery in history.deliveries.get(event, [])
        if delivery.at < at < delivery.settled_at
    ]


def _last_delivery_before(history: RunHistory, event: str, at: float) -> Delivery | None:
    return next(
        (delivery for delivery in history.deliveries.get(event, [])[::-1] if delivery.at < at), None
    )


# ---------------------------------------------------------------- rules


def check_traffic_is_bounded(history: RunHistory) -> Iterator[Violation]:
    if len(history.journal) > MAX_JOURNAL_ENTRIES:
        yield build_violation("loop", entries=MAX_JOURNAL_ENTRIES)


def check_queue_durable_and_unshared(history: RunHistory) -> Iterator[Violation]:
    queues = history.declared.queues.copy()
    for name in sorted(history.declared.subscribed_queues & set(queues)):
        queue = queues[name]
        is_temporary = name.startswith(SERVER_NAMED_PREFIX) or queue.exclusive or queue.auto_delete
        if is_temporary or not queue.durable:
            yield build_violation("not durable", queue=name)
        elif name in CONSUMERS.values() and not history.is_of_course:
            yield build_violation("not its own", queue=name)


def check_acks_are_manual(history: RunHistory) -> Iterator[Violation]:
    for event, deliveries in attempts_by_event(history).items():
        if not all(delivery.manual_ack for delivery in deliveries):
            yield build_violation("auto ack", event)


def check_effect_precedes_ack(history: RunHistory) -> Iterator[Violation]:
    """Report each event that was acked before its effect.

    The ack of a duplicate may come early, as long as another delivery is still unsettled."""
    for event in history.events:
        for at in history.entry_times(event.id, "effect")[:1]:
            before = [
                delivery for delivery in history.deliveries.get(event.id, []) if delivery.at < at
            ]
            if before and all(
                delivery.outcome == "ack" and delivery.settled_at < at for delivery in before
            ):
                yield build_violation("early ack", event.id)


def check_nothing_is_done_twice(history: RunHistory) -> Iterator[Violation]:
    for event in history.events:
        if len(effects := history.entry_times(event.id, "effect")) > 1:
            yield build_violation(_duplicate_cause(history, event.id, *effects[:2]), event.id)


def _duplicate_cause(history: RunHistory, event: str, first: float, second: float) -> str:
    between = {entry.kind for entry in history.journal if first < entry.at < second}
    if "started" in between:
        return "forgets"
    if len(_deliveries_unsettled_at(history, event, first)) > 1:
        return "at once"
    return "short memory" if "effect" in between else "twice"


def check_retries_are_not_broadcast(history: RunHistory) -> Iterator[Violation]:
    for event in history.events + history.poison:
        if len(history.entry_times(event.id, "neighbour")) > len(
            history.entry_times(event.id, "published")
        ):
            yield build_violation("to everybody", event.id)


def check_republish_precedes_ack(history: RunHistory) -> Iterator[Violation]:
    for event, copy in _republished_unprocessed_events(history):
        delivery = _last_delivery_before(history, event, copy.at)
        if (
            not delivery
            or delivery.outcome != "ack"
            or _deliveries_unsettled_at(history, event, copy.at)
        ):
            continue
        is_atomic = copy.transaction and copy.transaction == delivery.transaction
        order_is_unknown = (
            copy.connection != delivery.connection
            and copy.confirmed_at is None
            and copy.at - delivery.settled_at < REORDERING_S
        )
        if not is_atomic and not order_is_unknown:
            yield build_violation("ack before copy", event)


def check_retries_are_delayed(history: RunHistory) -> Iterator[Violation]:
    by_event = attempts_by_event(history)
    for event in history.events + history.poison:
        tries = by_event.get(event.id, []) if event.failures else []
        for attempt, following in pairwise(tries):
            if (
                attempt.process == following.process
                and _delay_between_attempts_s(history, event.id, attempt, following) < MIN_DELAY_S
            ):
                yield build_violation("no delay", event.id)


def _delay_between_attempts_s(
    history: RunHistory, event: str, attempt: Delivery, following: Delivery
) -> float:
    """Return the delay between two attempts, without the time that a busy broker has added."""
    queue = history.declared.queues.get(attempt.queue)
    if attempt.outcome == "requeue" and queue and "x-delayed-retry-type" not in queue.arguments:
        return attempt.settled_at - attempt.at
    way_back = retry_queues(history) | {attempt.queue}
    planned = [
        copy.at - attempt.at + effective_ttl_s(history, copy)
        for copy in history.copies.get(event, [])
        if attempt.at < copy.at < following.at and way_back.intersection(copy.queues)
    ]
    return min([following.at - attempt.at, *planned])


def check_retries_outlive_process(history: RunHistory) -> Iterator[Violation]:
    return _check_messages_outlive_process(history, retry_queues(history), "retry vanishes")


def check_dead_letters_outlive_process(history: RunHistory) -> Iterator[Violation]:
    return _check_messages_outlive_process(history, dead_letter_queues(history), "vanishes")


def _check_messages_outlive_process(
    history: RunHistory, among: set[str], why: str
) -> Iterator[Violation]:
    """Report messages republished to a queue that is exclusive, or is emptied later."""
    exclusive = {name for name, queue in history.declared.queues.copy().items() if queue.exclusive}
    emptied_at = {entry.queue: entry.at for entry in history.journal if entry.kind == "emptied"}
    for event, copy in list(_republished_unprocessed_events(history))[::-1]:
        for name in among.intersection(copy.queues):
            if name in exclusive or emptied_at.get(name, 0) > copy.at:
                yield build_violation(why, event)


def check_attempts_are_limited(history: RunHistory) -> Iterator[Violation]:
    by_event = attempts_by_event(history)
    for event in history.poison:
        if len(by_event.get(event.id, [])) > MAX_TRIES:
            yield build_violation("for ever", event.id, tries=MAX_TRIES)


# ---------------------------------------------------------------- questions of the scenarios


def time_returned_to_broker(history: RunHistory, event: str) -> float:
    """Return when the program handed an event's first delivery back to the broker."""
    copies = [copy.at for copy in history.copies.get(event, [])]
    return min([history.deliveries[event][0].settled_at, *copies])


def was_retry_delayed_by_broker(history: RunHistory, event: str) -> bool:
    """Return whether the delay before an event's second delivery was the broker's."""
    return history.deliveries[event][1].at - time_returned_to_broker(history, event) >= MIN_DELAY_S


def was_blocked_by_retry(history: RunHistory, failing: str, other: str, slack_s: float) -> bool:
    """Return whether the event behind a failing one had to wait for its retry."""
    released = time_returned_to_broker(history, failing)
    is_kept_long = released - history.deliveries[failing][0].at > MAX_HOLD_S + slack_s
    return history.entry_times(other, "effect")[0] > released and (
        is_kept_long or not was_retry_delayed_by_broker(history, failing)
    )


def was_dead_lettered(history: RunHistory, event: str, dead: set[str]) -> bool:
    """Return whether a message was sent to one of the `dead` queues, or was delivered from one."""
    sent = any(dead.intersection(copy.queues) for copy in history.copies.get(event, []))
    return sent or any(delivery.queue in dead for delivery in history.deliveries.get(event, []))


def accepted_poison_ids(history: RunHistory) -> set[str]:
    """Return the poison messages that the program's work accepted.

    In a language that does not fail on a missing field, JSON without an id leaves an effect without
    an id. The program has then not dropped a failure: it has not seen one.
    """
    if not history.entry_times(NO_EVENT, "effect"):
        return set()
    return {
        event.id
        for event in history.poison
        if event.body.endswith((b"]", b"}"))
        and not event.failures
        and event.id not in history.copies
        and [delivery.outcome for delivery in history.deliveries.get(event.id, [])] == ["ack"]
    }


def find_missing_dead_letters(history: RunHistory) -> Iterator[Violation]:
    """Yield a violation for each poison message that is in no dead letter queue.

    A message is exempt if the program accepted it or consumed it from such a queue, or
    if it may have expired there.
    """
    dead = dead_letter_queues(history)
    excused = {event for event, _ in history.dead_letters} | accepted_poison_ids(history)
    excused |= {event for event, _ in _expiring_dead_letters(history)}
    for event in history.poison:
        was_read = any(delivery.queue in dead for delivery in history.deliveries.get(event.id, []))
        if event.id not in excused and not was_read:
            why = "vanishes" if was_dead_lettered(history, event.id, dead) else "not aside"
            yield build_violation(why, event.id)


def _expiring_dead_letters(history: RunHistory) -> Iterator[tuple[str, str]]:
    """Yield the event and the queue of each dead letter that the broker may delete."""
    dead = dead_letter_queues(history)
    queues = history.declared.queues.copy()
    for event, copy in _republished_unprocessed_events(history):
        for name in dead.intersection(copy.queues, queues):
            if effective_ttl_s(history, copy) or "x-expires" in queues[name].arguments:
                yield event, name


# ---------------------------------------------------------------- warnings


def collect_warnings(history: RunHistory) -> Iterator[str]:
    """Yield a sentence for each weakness that fails no stage. A sentence may be repeated."""
    queues = history.declared.queues.copy()
    keeps_everything = all(queue.kind == "quorum" for queue in queues.values())
    for event, copy in _republished_unprocessed_events(history):
        is_confirmed = not _was_acked_before_confirm(history, event, copy)
        for rule in risks.rules_broken_by_publish(
            is_confirmed, copy.persistent or keeps_everything
        ):
            yield format_risk_warning(rule)
        for name in copy.queues:
            if queue := queues.get(name):
                for rule in risks.rules_broken_by_queue(
                    queue.durable, queue.exclusive, queue.auto_delete
                ):
                    yield format_risk_warning(rule, name)
    for _, name in _expiring_dead_letters(history):
        yield format_warning("expires", queue=name)
    for name in sorted(history.declared.subscribed_queues):
        queue = queues[name]
        if "x-expires" in queue.arguments or (queue.ttl_s and not queue.has_dead_letter_exchange):
            yield format_warning("expires", queue=name)
    if accepted_poison_ids(history):
        yield format_warning("no id")
    if history.reconnects is False:
        yield format_warning("no reconnect")


def _was_acked_before_confirm(history: RunHistory, event: str, copy: RepublishedMessage) -> bool:
    """Return whether the original was acked before the broker had taken over the copy."""
    if copy.confirmed_at is None:
        return not copy.transaction
    confirmed_at = copy.confirmed_at
    return any(
        delivery.outcome == "ack" and delivery.settled_at < confirmed_at
        for delivery in _deliveries_unsettled_at(history, event, copy.at)
    )
