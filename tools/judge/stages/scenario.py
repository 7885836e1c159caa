"""The steps that stages are made of: start, publish, kill, wait and expect."""

import json
import time
import uuid
from collections.abc import Callable

from pika.exceptions import AMQPChannelError

from tools.brokers.control.sync_channel import Refused
from tools.judge.harness.harness import Harness, ProgramEnded
from tools.judge.harness.history import POINTS_PER_EVENT, ScenarioEvent
from tools.judge.results import Violation
from tools.judge.stages import rules
from tools.judge.stages.hints import build_violation
from tools.judge.vhost.prefixing_proxy import PrefixingProxy

# How long a program may be idle before the stage fails. A busy machine adds to each.
START_TIMEOUT_S = 20
STEP_TIMEOUT_S = 3
WORK_TIMEOUT_S = 8
RECONNECT_TIMEOUT_S = 7  # also to recover from a 404
SLACK_PER_SLOWDOWN_S = 0.75
PING_INTERVAL_S = 0.5  # a broker that stalls must not look like an idle program
TIME_LIMIT_S = 60  # for one wait, however busy the program is

MAX_DELAY_S = 20  # of a retry that waits in a queue

QUIET_S = 0.25  # after this long without a request, the program has declared all that it will
SLOW_WORK_S = 0.6  # long enough for the judge to act while the work is in progress
ALWAYS_FAILS = 1000  # a value of `falla` for an event that never succeeds
USER = str(uuid.uuid4())  # all events have the same user, so the user does not tell a duplicate


class StageFailed(Exception):
    """The program fails the stage. With `by_timeout`, a busy machine could be the cause."""

    def __init__(self, violation: Violation, by_timeout: bool = False) -> None:
        self.violation = violation
        self.by_timeout = by_timeout


class MachineBusy(Exception):
    """The machine is too busy for the stage to be judged."""


class StageNotCheckable(Exception):
    """The judge cannot see what the stage is about. The argument tells the user why."""


class Scenario:
    """The steps that stages are made of. A step raises StageFailed if the program fails it.

    No step waits for an idle program longer than `max_idle_s`.
    """

    def __init__(self, harness: Harness, max_idle_s: float) -> None:
        self.harness = harness
        self.history = harness.history
        assert isinstance(harness.proxy, PrefixingProxy)  # every stage runs in a SharedVhost
        self.proxy = harness.proxy
        self._max_idle_s = max_idle_s
        harness.load.measure_slowdown()

    @property
    def extra_timeout_s(self) -> float:
        return (self.harness.load.slowdown - 1) * SLACK_PER_SLOWDOWN_S

    @property
    def slow_event_duration_s(self) -> float:
        return round(SLOW_WORK_S * self.harness.load.slowdown**0.5, 2)

    # ------------------------------------------------------------ actions

    def start_and_expect_connection(self) -> None:
        before = self.harness.recorder.connections
        self.harness.start_program()
        if not self.wait(lambda: self.harness.recorder.connections > before, START_TIMEOUT_S):
            raise timeout_failure("no connection")

    def start_consumer(self) -> None:
        self.start_and_expect_connection()
        if not self.wait(lambda: self.is_consuming() and self.harness.idle_s, STEP_TIMEOUT_S):
            raise timeout_failure(
                "no consumer" if self.history.declared.subscribed_queues else "unbound"
            )

    def kill_program(self) -> None:
        self.harness.kill_program()
        self.harness.stop_program()

    def new_event(self, **fields: float) -> ScenarioEvent:
        """Return a new event with these extra fields."""
        event = self.harness.new_event(USER)
        failures = int(fields.get("falla", 0))
        body = json.dumps(json.loads(event.body) | fields).encode()
        return ScenarioEvent(
            event.id,
            USER,
            body,
            0 if failures == ALWAYS_FAILS else POINTS_PER_EVENT,
            failures,
            None,
        )

    def publish(self, *events: ScenarioEvent) -> None:
        try:
            self.harness.publish(*events)
        except AMQPChannelError, Refused:
            raise StageFailed(build_violation("blocks publisher", events[0].id)) from None

    def publish_together(self, *events: ScenarioEvent) -> None:
        """Publish while the deliveries are held, so that the events arrive all at once."""
        self.harness.proxy.catch("deliver")
        try:
            self.publish(*events)
        finally:
            self.harness.proxy.release()

    # ------------------------------------------------------------ waiting

    def wait(self, condition: Callable[[], object], idle_s: float | Callable[[], float]) -> bool:
        """Wait for the condition. Return False once the program has been idle for `idle_s`.

        Raises ProgramEnded if the program exits first. After a 404, the program counts as idle
        until it recovers, and the 404 is the failure if it exits or the time runs out before that.
        """
        harness = self.harness
        started_at = self.harness.now
        is_met = False
        pinged_at = started_at

        def has_idled_too_long(limit_s: float) -> bool:
            idled_s = harness.idle_s
            if not_found := self.proxy.recovery.pending:
                idled_s = idled_s and time.monotonic() - not_found.since
                limit_s = max(limit_s, RECONNECT_TIMEOUT_S)
            limit_s = min(limit_s + self.extra_timeout_s, self._max_idle_s)
            return min(harness.now - started_at, idled_s) > limit_s

        def should_stop_waiting() -> bool:
            nonlocal is_met, pinged_at
            if harness.now - pinged_at > PING_INTERVAL_S:
                harness.ping_broker()
                pinged_at = harness.now
            limit_s = idle_s() if callable(idle_s) else idle_s
            if has_idled_too_long(limit_s):
                harness.load.measure_slowdown()  # the machine may have become busier
            timed_out = has_idled_too_long(limit_s)
            is_met = bool(condition())
            return is_met or timed_out

        try:
            harness.wait(should_stop_waiting, TIME_LIMIT_S)
        except ProgramEnded:
            if not condition():
                self._fail_if_stuck_on_not_found()
                raise
            return True
        if not is_met and not harness.load.is_overloaded:
            self._fail_if_stuck_on_not_found()
        return is_met

    def wait_until_quiet(self) -> None:
        try:
            self.harness.wait(
                lambda: self.harness.idle_s > QUIET_S + self.extra_timeout_s / 4, STEP_TIMEOUT_S
            )
        except ProgramEnded:
            self._fail_if_stuck_on_not_found()
            raise

    def _fail_if_stuck_on_not_found(self) -> None:
        self.proxy.uphold_not_found()
        self.harness.on_poll()  # it checks the rules, and a refusal breaks one

    def is_consuming(self) -> bool:
        consuming = self.harness.recorder.consuming
        return "" in consuming or bool(self.history.declared.subscribed_queues & consuming)

    def is_event_processed(self, event: ScenarioEvent) -> bool:
        return bool(self.harness.effects.totals.get(event.id))

    def delivery_count(self, event: ScenarioEvent) -> int:
        return len(self.history.deliveries.get(event.id, []))

    def unsettled_events(self) -> list[str]:
        """Return the events that the current process has received, and has not answered."""
        return [
            event
            for event, deliveries in rules.attempts_by_event(self.history).items()
            if any(
                not delivery.outcome and delivery.process == self.history.processes
                for delivery in deliveries
            )
        ]

    def pending_retry_delay_s(self, event: ScenarioEvent) -> float:
        """Return the delay of the retry queue in which the event is waiting, or 0."""
        deliveries = self.history.deliveries.get(event.id)
        queues = rules.retry_queues(self.history)
        return max(
            (
                rules.effective_ttl_s(self.history, copy)
                for copy in self.history.copies.get(event.id, [])
                if deliveries and copy.at > deliveries[-1].at and queues.intersection(copy.queues)
            ),
            default=0,
        )

    def wait_for_retries(
        self, condition: Callable[[], object], failing: list[ScenarioEvent], unseen_delay_s: float
    ) -> bool:
        """Wait for the condition as long as one of the failing events may still come back."""

        def idle_timeout_s() -> float:
            delays = [0.0]
            by_event = rules.attempts_by_event(self.history)
            for event in failing:
                if (delay_s := self.pending_retry_delay_s(event)) > MAX_DELAY_S:
                    details = {"seconds": f"{delay_s:g}", "limit": MAX_DELAY_S}
                    raise StageFailed(build_violation("long delay", event.id, **details))
                tries = by_event.get(event.id)
                is_unseen = tries and tries[-1].outcome in ("", "requeue", "closed")
                delays.append(unseen_delay_s if is_unseen else delay_s)
            return max(delays) + STEP_TIMEOUT_S

        return self.wait(condition, idle_timeout_s)

    # ------------------------------------------------------------ expectations

    def expect_delivery(self, event: ScenarioEvent, count: int = 1) -> None:
        if not self.wait(lambda: self.delivery_count(event) >= count, WORK_TIMEOUT_S):
            if held := self.unsettled_events():
                raise timeout_failure("no ack", held[0])
            raise timeout_failure(
                "no consumer" if self.history.declared.subscribed_queues else "unbound", event.id
            )

    def expect_processed(self, event: ScenarioEvent) -> None:
        self.expect_delivery(event)
        if not self.wait(lambda: self.is_event_processed(event), WORK_TIMEOUT_S):
            raise timeout_failure("no effect", event.id)

    def expect_all_settled(self, why: str = "no ack") -> None:
        if not self.wait(
            lambda: not self.unsettled_events(), STEP_TIMEOUT_S + self.slow_event_duration_s
        ):
            raise timeout_failure(why, *self.unsettled_events()[:1])

    def expect_all_processed(self) -> None:
        """Expect every healthy event to have its effect, and every delivery to be settled."""
        for event in self.history.events:
            self.expect_processed(event)
            self.expect_delivery(event, len(self.history.entry_times(event.id, "published")))
        self.expect_all_settled()
        lines = self.harness.effects.read_final_totals()
        for event in self.history.events:
            if not lines.get(event.id):
                raise StageFailed(build_violation("overwritten", event.id))

    def expect_other_subscriber_got_all(self) -> None:
        for event in self.history.events + self.history.poison:
            if not self.wait(
                lambda: self.history.entry_times(event.id, "neighbour"), STEP_TIMEOUT_S
            ):
                raise timeout_failure("blocks publisher", event.id)


def timeout_failure(why: str, event: str = "") -> StageFailed:
    return StageFailed(build_violation(why, event), by_timeout=True)
