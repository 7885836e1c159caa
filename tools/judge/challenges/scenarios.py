"""The seven challenges: what the judge publishes and breaks in each."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass

from common import exchange
from tools.judge.harness.effects import PointsDatabaseReader
from tools.judge.harness.harness import EVENTS_TO_PUBLISH, START_TIMEOUT_S, Harness, ProgramEnded
from tools.judge.harness.history import ScenarioEvent
from tools.judge.vhost.sandbox import QUEUE

TIME_LIMIT_S = 55  # for one challenge, not counting the node's start and restarts
SERVICE_FAILURE_S = 2.5  # how long the service fails for an event, from its first call
KILL_COUNT = 8  # several are needed, because each may miss a window of a few milliseconds
BURST_SIZE = 8  # how many events are waiting when the program restarts
ACK_TIMEOUT_S = 5
HELD_COMMIT_S = 0.5  # well below the time that retos/README.md asks programs to wait for a lock
PUBLISHER_TIMEOUT_S = 20  # without a new claim
CHECK_INTERVAL_S = 0.4

# wait_until_done_or_stalled() stops waiting at the first of these limits.
SETTLED_S = 1.2  # without work left; the broker's counts are up to one second old
IDLE_TIMEOUT_S = 6  # without a new journal entry
PROGRESS_TIMEOUT_S = 15  # without a new effect or dead letter, however busy the program is
LOOP_ENTRIES = 4000  # a journal of this length means that the program is looping


class ProgramInactive(Exception):
    """The program consumed nothing, or published too little to be judged."""


@dataclass(frozen=True)
class Challenge:
    title: str
    run: Callable[[Harness], None]
    rules: tuple[str, ...]
    kills_broker: bool = False

    @property
    def is_for_publisher(self) -> bool:
        return "answers" in self.rules


# ---------------------------------------------------------------- building blocks


def start_and_warm_up_program(harness: Harness) -> None:
    """Start the program, and wait for its first effects. Raises ProgramInactive."""

    def has_consumed() -> bool:
        return bool(harness.effects.totals or harness.history.consumed_queues)

    harness.start_program()
    started_at = harness.now
    harness.publish(*(harness.new_event() for _ in range(2)))
    try:
        while not harness.wait(has_consumed, 2, "espera a que el programa consuma"):
            if harness.now > started_at + START_TIMEOUT_S:
                raise ProgramInactive
            harness.publish(harness.new_event())  # it may have declared its own queue by now
        harness.wait(lambda: _are_all_events_processed(harness), 5, "espera los primeros efectos")
    except ProgramEnded:
        if not has_consumed():
            raise ProgramInactive from None
        raise


def wait_until_done_or_stalled(harness: Harness) -> None:
    """Wait until all work is done, or until the program has stopped making progress."""
    changed = dict.fromkeys(("work left", "activity", "progress", "checked"), harness.now)
    seen: dict[str, object] = {}
    harness.load.reset_longest_pause()  # only a pause during this wait can make it end too early

    def record_change_time(what: str, state: object) -> None:
        if seen.get(what) != state:
            seen[what] = state
            changed[what] = harness.now

    def last_process_has_consumed() -> bool:
        """Return whether the newest process has received a message."""
        since = max(entry.at for entry in harness.history.journal if entry.kind == "started")
        return any(
            entry.kind == "delivered" and entry.at > since for entry in harness.history.journal
        )

    def should_stop_waiting() -> bool:
        record_change_time("activity", len(harness.history.journal))
        if harness.now - changed["checked"] > CHECK_INTERVAL_S:
            changed["checked"] = harness.now
            dead = harness.queue_depth(exchange.DEAD_LETTER_QUEUE)
            record_change_time("progress", (sum(harness.effects.totals.values()), dead))
            if (
                not _are_all_events_processed(harness)
                or dead < len(harness.history.poison)
                or harness.count_pending_messages()
            ):
                changed["work left"] = harness.now
        return (
            harness.now - changed["work left"] > SETTLED_S
            or harness.now - changed["activity"]
            > (IDLE_TIMEOUT_S if last_process_has_consumed() else START_TIMEOUT_S)
            or harness.now - changed["progress"] > PROGRESS_TIMEOUT_S
            or len(harness.history.journal) > LOOP_ENTRIES
        )

    in_time = harness.wait(should_stop_waiting, 60, "espera a que no quede nada por hacer")
    is_settled = harness.now - changed["work left"] > SETTLED_S
    is_looping = len(harness.history.journal) > LOOP_ENTRIES
    harness.history.timed_out = not in_time or (
        harness.load.is_overloaded and not is_settled and not is_looping
    )


def record_consumer_final_state(harness: Harness) -> None:
    """End the program, so that its unacked messages are requeued, and record what it has left."""
    history = harness.history
    harness.stop_program()
    history.topology_is_intact = harness.topology_is_intact()
    history.left = {
        queue: [event or "?" for event, _ in harness.drain_queue(queue)]
        for queue in harness.list_program_queues()
    }
    history.dead_letters = harness.drain_queue(exchange.DEAD_LETTER_QUEUE)
    history.totals = harness.effects.read_final_totals()


def record_publisher_final_state(harness: Harness) -> None:
    """End the program, and record which of its events are in the queue."""
    harness.program.kill_and_wait()
    harness.program.drain_output()
    harness.proxy.cut_connections()
    harness.history.left = {QUEUE: [event or "?" for event, _ in harness.drain_queue(QUEUE)]}


def kill_at_delivery_or_ack(harness: Harness, kind: str) -> None:
    """Restart the program with events waiting, and kill it at a delivery or right after an ack."""
    harness.poll_program()
    harness.kill_program()
    harness.publish(*(harness.new_event() for _ in range(BURST_SIZE)))
    skip = harness.rng.randrange(3, BURST_SIZE) if kind == "deliver" else harness.rng.randrange(3)
    breakpoint = harness.proxy.catch(kind, skip, harness.kill_program)
    harness.program.kill_and_wait()
    harness.start_program()
    harness.wait(
        breakpoint.caught.is_set, _ack_timeout_s(harness), "el proceso trabaja, hasta que lo matan"
    )
    harness.proxy.release()
    if not breakpoint.caught.is_set():
        harness.kill_program()
    harness.print_progress(
        f"proceso {harness.program.number} matado "
        + ("a media entrega" if kind == "deliver" else "justo tras un ack")
    )


def kill_before_commit(harness: Harness) -> None:
    """Hold the program's commit back, and kill it there, so that an early ack loses its event.

    A kill at the ack comes too late where a commit is fast, as in a folder in memory.
    """
    with _holding_commits(harness, after=0):
        harness.publish(harness.new_event())
        harness.sleep_while_polling(HELD_COMMIT_S, "retiene el próximo commit")
        harness.kill_program()
        harness.program.kill_and_wait()
    harness.print_progress(f"proceso {harness.program.number} matado con un commit retenido")


def kill_at_commit(harness: Harness) -> None:
    """Kill the program right after a commit, so that a second transaction would be lost."""
    harness.poll_program()
    harness.kill_program()
    harness.publish(*(harness.new_event() for _ in range(BURST_SIZE)))
    harness.program.kill_and_wait()
    harness.start_program()
    with _holding_commits(harness, after=harness.rng.randrange(1, BURST_SIZE)):
        harness.kill_program()
        harness.program.kill_and_wait()
    harness.print_progress(f"proceso {harness.program.number} matado justo tras un commit")


def kill_before_ack(harness: Harness, *other_events: ScenarioEvent) -> None:
    """Let the program commit, and kill it before its ack reaches the broker."""
    breakpoint = harness.proxy.catch("ack", harness.rng.randrange(2))
    harness.publish(*(harness.new_event() for _ in range(4)), *other_events)
    caught = harness.wait(
        breakpoint.caught.is_set, _ack_timeout_s(harness), "retiene el próximo ack"
    )
    users = {event.user for event in harness.history.events if event.body in breakpoint.bodies}
    if caught:
        harness.wait(lambda: users <= set(harness.effects.totals), 2, "el ack está retenido")
    harness.kill_program()
    harness.program.kill_and_wait()
    harness.proxy.cut_connections()
    harness.print_progress(f"proceso {harness.program.number} matado entre su commit y su ack")
    harness.restart_program()


def fail_service_for_some_events(
    harness: Harness, seconds: float, poison: tuple[ScenarioEvent, ...] = ()
) -> None:
    """Make the service fail for four events while healthy ones are published."""
    failing = [harness.new_event() for _ in range(4)]
    for event in failing:
        harness.service.failing[event.id] = seconds
    harness.print_progress(f"el servicio falla {seconds:g} s para 4 eventos; siguen llegando otros")
    harness.history.bystanders = [harness.new_event() for _ in range(30)]
    events = list(harness.history.bystanders)
    for event in (*failing, *poison):
        events.insert(harness.rng.randrange(4), event)
    harness.publish(*events, pace_s=0.06)


def fail_service_for_one_event(harness: Harness, seconds: float) -> None:
    """Make the service fail for one more event, so that the next kill finds a retry waiting."""
    event = harness.new_event()
    harness.service.failing[event.id] = seconds
    harness.publish(event)
    harness.wait(lambda: event.id in harness.service.calls, 5, "el servicio falla para otro evento")


def kill_during_service_call(harness: Harness) -> None:
    """Kill the program while it waits for the service's answer."""
    event = harness.new_event()
    harness.service.hold_next_call(event.id)
    harness.publish(event)
    harness.wait(harness.service.is_holding.is_set, 5, "el servicio no contesta")
    harness.kill_program()
    harness.program.kill_and_wait()
    harness.service.release_held_call()
    harness.print_progress(f"proceso {harness.program.number} matado mientras esperaba al servicio")
    harness.restart_program()


def restart_broker(harness: Harness, kill: bool) -> None:
    """Restart the broker with events in flight, and publish more afterwards."""
    if harness.now > harness.time_limit_s:
        return  # The judge no longer waits for the program, which may still be connecting.
    harness.publish(*(harness.new_event() for _ in range(10)))
    harness.print_progress(
        "el broker muere (SIGKILL) y vuelve" if kill else "el broker se para y vuelve"
    )

    def stop_and_start_broker() -> None:
        harness.stop_broker(kill)
        harness.start_broker()

    stopped_at = harness.now
    with ThreadPoolExecutor(1) as pool:
        done = pool.submit(stop_and_start_broker)
        harness.wait(done.done, 60, "el broker arranca")
    done.result()
    harness.time_limit_s += harness.now - stopped_at  # a slow broker is not the program's fault
    harness.wait(lambda: harness.consumer_count() > 0, 12, "espera a que el programa vuelva")
    harness.publish(*(harness.new_event() for _ in range(5)))


def build_poison_messages(harness: Harness) -> tuple[ScenarioEvent, ...]:
    """Return messages that no program can process."""
    spare = harness.new_event()
    no_data = spare.body.partition(b',"data"')[0] + b"}"
    bodies = (b"{esto no es JSON", b"\xff\xfe\x00 \x80", b"[]", b"", no_data)
    return tuple(
        ScenarioEvent(f"veneno {number}", "", body, 0)
        for number, body in enumerate(bodies, start=1)
    )


def _holding_commits(harness: Harness, after: int) -> AbstractContextManager[None]:
    assert isinstance(harness.effects, PointsDatabaseReader)
    harness.record("held", "el juez hace esperar a los commits")
    return harness.effects.holding_commits(after, _ack_timeout_s(harness))


def _ack_timeout_s(harness: Harness) -> float:
    """Return how long to wait for an ack. The wait is short if the program has not been acking."""
    kills = [entry.at for entry in harness.history.journal if entry.kind == "killed"]
    since = kills[-2] if len(kills) > 1 else 0
    has_acked = any(entry.kind == "ack" and entry.at >= since for entry in harness.history.journal)
    return _longest_startup_s(harness) + (ACK_TIMEOUT_S if has_acked else 1)


def _longest_startup_s(harness: Harness) -> float:
    """Return the longest time that a process took from its start to its first delivery."""
    longest = 0.0
    began = None
    for entry in list(harness.history.journal):
        if entry.kind == "started":
            began = entry.at
        elif entry.kind == "delivered" and began is not None:
            longest = max(longest, entry.at - began)
            began = None
    return longest


def _are_all_events_processed(harness: Harness) -> bool:
    return all(
        harness.effects.totals.get(user, 0) >= points
        for user, points in harness.history.expected_points().items()
    )


# ---------------------------------------------------------------- the challenges


def run_early_ack_challenge(harness: Harness) -> None:
    start_and_warm_up_program(harness)
    kill_before_commit(harness)
    for kind in ("ack", "deliver", "ack", "ack", "deliver", "ack", "ack", "ack"):
        kill_at_delivery_or_ack(harness, kind)
    harness.restart_program()
    wait_until_done_or_stalled(harness)


def run_duplicates_challenge(harness: Harness) -> None:
    start_and_warm_up_program(harness)
    for _ in range(3):
        first = harness.new_event()
        kill_before_ack(harness, first, harness.new_event(first.user))
    for _ in range(KILL_COUNT):
        harness.kill_program()
        # Without this wait, the broker would deliver the next events to the dead process.
        harness.wait(lambda: not harness.consumer_count(), 1, "el broker nota que ha muerto")
        kill_at_commit(harness)
    harness.restart_program()
    copies = harness.rng.sample(harness.history.events, 6)
    harness.print_progress("publica otra vez 6 eventos, con el mismo id")
    harness.publish(*copies, *copies[:2])
    wait_until_done_or_stalled(harness)


def run_failing_service_challenge(harness: Harness) -> None:
    start_and_warm_up_program(harness)
    fail_service_for_some_events(harness, SERVICE_FAILURE_S)
    wait_until_done_or_stalled(harness)


def run_poison_challenge(harness: Harness) -> None:
    start_and_warm_up_program(harness)
    messages = [harness.new_event() for _ in range(20)]
    for message in build_poison_messages(harness):
        messages.insert(harness.rng.randrange(len(messages)), message)
    harness.print_progress("publica 20 eventos y, entre ellos, 5 mensajes venenosos")
    harness.publish(*messages, pace_s=0.05)
    wait_until_done_or_stalled(harness)


def run_broker_restart_challenge(harness: Harness) -> None:
    start_and_warm_up_program(harness)
    for kill in (False, True):
        restart_broker(harness, kill)
    wait_until_done_or_stalled(harness)


def run_all_faults_challenge(harness: Harness) -> None:
    start_and_warm_up_program(harness)
    kill_before_commit(harness)
    harness.restart_program()
    failing_since = harness.now
    fail_service_for_some_events(harness, 2 * SERVICE_FAILURE_S, build_poison_messages(harness))
    # On a slow machine, publishing takes so long that those failures are almost over.
    if harness.now > failing_since + 1.5 * SERVICE_FAILURE_S:
        fail_service_for_one_event(harness, 2 * SERVICE_FAILURE_S)
    kill_during_service_call(harness)
    kill_before_ack(harness)
    kill_at_delivery_or_ack(harness, "ack")
    for _ in range(KILL_COUNT):
        kill_at_commit(harness)
    harness.restart_program()
    restart_broker(harness, kill=True)
    harness.print_progress("publica otra vez 6 eventos, con el mismo id")
    harness.publish(*harness.rng.sample(harness.history.events, 6))
    wait_until_done_or_stalled(harness)


def run_publisher_challenge(harness: Harness) -> None:
    """Make events unroutable, then drop published events, then drop confirms."""

    def run_to_breakpoint(kind: str, skip: int, text: str) -> bool:
        """Hold the traffic at a breakpoint, and return whether it was reached.

        The program may have exited meanwhile; the proxy still holds what it sent.
        """
        breakpoint = harness.proxy.catch(kind, skip)
        if not harness.program.number:
            harness.start_program()
        with suppress(ProgramEnded):
            harness.wait(
                breakpoint.caught.is_set,
                START_TIMEOUT_S if not harness.program.claims else ACK_TIMEOUT_S,
                "cuenta lo que el programa publica",
            )
        if breakpoint.caught.wait(CHECK_INTERVAL_S):
            harness.wait_until_publishes_recorded()
            harness.print_progress(text)
        return breakpoint.caught.is_set()

    between = harness.rng.randrange
    if not run_to_breakpoint("publish", between(10, 20), "el exchange se queda sin colas"):
        raise ProgramInactive
    harness.set_queues_bound(False)
    run_to_breakpoint("publish", between(8, 14), "el exchange tiene colas otra vez")
    harness.set_queues_bound(True)
    for kind, skip, text in (
        ("publish", between(3, 8), "lo enviado no llega"),
        ("confirm", between(3), "la confirmación no llega"),
    ):
        if run_to_breakpoint(kind, skip, f"la conexión se corta: {text}"):
            harness.record("cut", f"la conexión se corta: {text}")
            harness.proxy.cut_connections()
    harness.proxy.release()
    claims_seen = -1
    with suppress(ProgramEnded):  # a publisher is expected to exit
        while (
            claims_seen < len(harness.program.claims) <= EVENTS_TO_PUBLISH
            and harness.now < TIME_LIMIT_S
        ):
            claims_seen = len(harness.program.claims)  # keep waiting while it makes progress
            harness.sleep_while_polling(PUBLISHER_TIMEOUT_S, "espera a que el programa termine")
        harness.history.timed_out = claims_seen < len(harness.program.claims) < EVENTS_TO_PUBLISH


# In display order: a rule whose violation may cause that of another comes first.
CONSUMER_RULES = (
    "queue",
    "ended",
    "hot",
    "service",
    "neighbours",
    "lost",
    "doubled",
    "poison",
    "stuck",
)


def _select_consumer_rules(*others: str) -> tuple[str, ...]:
    """Return the rules that apply to every consumer, and these others."""
    return tuple(
        rule for rule in CONSUMER_RULES if rule in ("queue", "ended", "lost", "stuck", *others)
    )


CHALLENGES = {
    1: Challenge(
        "el proceso muere a medio trabajo", run_early_ack_challenge, _select_consumer_rules()
    ),
    2: Challenge(
        "un evento llega dos veces", run_duplicates_challenge, _select_consumer_rules("doubled")
    ),
    3: Challenge(
        "el servicio falla un rato",
        run_failing_service_challenge,
        _select_consumer_rules("hot", "service", "neighbours", "doubled"),
    ),
    4: Challenge(
        "llega un mensaje venenoso",
        run_poison_challenge,
        _select_consumer_rules("hot", "doubled", "poison"),
    ),
    5: Challenge(
        "el broker se reinicia dos veces",
        run_broker_restart_challenge,
        _select_consumer_rules("doubled"),
        kills_broker=True,
    ),
    6: Challenge(
        "un publicador", run_publisher_challenge, ("answers", "confirmed", "unroutable", "ids")
    ),
    7: Challenge("todo a la vez", run_all_faults_challenge, CONSUMER_RULES, kills_broker=True),
}
