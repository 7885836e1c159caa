"""Run a program against a broker, and record its history.

A scenario of a challenge or a stage tells the harness what to publish and what to break.
The recorder writes down what happens, and the rules read only that history.
"""

import os
import random
import time
import uuid
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pika
from pika.exceptions import AMQPError, ChannelClosedByBroker, ConnectionClosedByBroker
from pika.spec import RESOURCE_LOCKED

from terminal import config, console
from common import exchange
from common.plumbing.parameters import parameters
from ecomarket import events
from ecomarket.formats.fields import USER_CREATED
from ecomarket.formats.times import now
from tools.brokers.control.sync_channel import Refused, SyncChannel
from tools.judge.hand_in import working_copy
from tools.judge.hand_in.address import NODE_URL_ADVICE, URL_ADVICE
from tools.judge.hand_in.guard import Guard, runs_node
from tools.judge.hand_in.isolation import IsolatedCopy
from tools.judge.hand_in.launches import Launch
from tools.judge.hand_in.no_proxy import no_proxy_variables
from tools.judge.harness.effects import EffectsReader
from tools.judge.harness.fake_service import FakeService
from tools.judge.harness.history import POINTS_PER_EVENT, BindingChanged, ScenarioEvent
from tools.judge.harness.load import LoadMeter
from tools.judge.harness.program import ProgramUnderTest
from tools.judge.harness.recorder import HistoryRecorder
from tools.judge.vhost.sandbox import QUEUE, PrivateVhost, Sandbox
from tools.system.wait import wait_until
from tools.wire.events import BrokerBack, BrokerGone

SETTINGS = {"RETRY_DELAYS": "1,2,4", "QUEUE_TYPE": "quorum"}
EVENTS_TO_PUBLISH = 120  # how many events a publisher must publish
MAX_CALLS = 20  # to the service for one event; further calls get a 200
POLL_S = 0.05
MAX_PUBLISH_ATTEMPTS = 100
PROGRESS_INTERVAL_S = 1
START_TIMEOUT_S = 15  # from the program's start to its first activity
CATCH_UP_TIMEOUT_S = 5  # for the broker to catch up with what the program did
CLOSE_TIMEOUT_S = 2  # for the connections of a killed process to close
USER_NAMES = ("Ana", "Luis", "Eva", "Iván", "Sofía", "Juan", "Inés", "Noé", "Lía", "Óscar")


class ProgramEnded(Exception):
    """The program exited although the judge had not killed it."""


class Harness:
    """A context manager that owns the program, its sandbox, the proxy and the fake service.

    With a `file`, the command runs a copy of it in `work`; otherwise it runs in the current folder.
    With a `launch`, the file is a hand-in, and gets neither the user's variables nor their .env.
    The methods raise AMQPError and OSError if the broker fails.
    """

    def __init__(
        self,
        sandbox: Sandbox,
        effects: EffectsReader,
        command: list[str] | str,
        file: Path | None,
        work: Path,
        seed: int | None = None,
        launch: Launch | None = None,
        is_guarded: bool = False,
    ):
        self.sandbox = sandbox
        self.effects = effects
        self.rng = random.Random(seed)
        self._names: dict[str, str] = {}  # by user
        self.verbose = False
        self.time_limit_s = float("inf")  # no wait goes on beyond this time of the run
        self.on_poll: Callable[[], None] = lambda: None  # may raise to end the scenario
        # The challenges name this exchange, whichever the kit's own scripts use.
        self.settings = replace(
            config.load({**SETTINGS, "RABBITMQ_URL": sandbox.url}),
            exchange=exchange.EXCHANGE,
            exchange_type="fanout",
        )
        self.url_advice = NODE_URL_ADVICE if runs_node(command) else URL_ADVICE
        self.load = LoadMeter()
        self._printed_at = time.monotonic()
        self._channel: SyncChannel | None = None
        self.recorder = HistoryRecorder(sandbox.declared, effects, self)
        self.history = self.recorder.history
        self.recording = self.recorder.recording
        self.record = self.recorder.record
        self.service = FakeService(self.recorder.on_service_call, MAX_CALLS)
        self.proxy = sandbox.open_proxy(self.recorder)
        environment = {
            "RABBITMQ_URL": sandbox.program_url(self.proxy.port),
            "SERVICE_URL": self.service.url,
            "COUNT": str(EVENTS_TO_PUBLISH),
            **SETTINGS,
            **effects.environment,
        }
        self._guard = Guard(work, environment) if is_guarded else None
        if self._guard:
            environment["RABBITMQ_URL"] = self.proxy.log_in_for_clients(environment["RABBITMQ_URL"])
        self._copy: IsolatedCopy | None = None
        if launch:
            assert isinstance(command, list)
            copy = self._copy = IsolatedCopy(command, launch, work, environment, self._guard)
            command, folder, environment = copy.command, copy.folder, copy.environment
        else:
            folder = file.resolve().parent if file else Path.cwd()
            environment |= no_proxy_variables(folder)
            if self._guard:
                own_options = os.environ.get("NODE_OPTIONS", "")
                environment["NODE_OPTIONS"] = f"{self._guard.write_for_node()} {own_options}"
            if file:
                command, folder = working_copy.prepare_working_copy(
                    command, file, work, environment
                )
        self.program = ProgramUnderTest(
            command,
            folder,
            environment,
            self.recorder.on_claimed_outcome,
            file and file.resolve().parent,
            inherits=not self._copy,
        )
        self.history.claims = self.program.claims

    def __enter__(self) -> Harness:
        return self

    def prepare_sandbox(self) -> None:
        """Create the sandbox, its exchange and its queues."""
        self.sandbox.start_monitoring()
        self._declare_topology()
        self.sandbox.wait_until_monitoring()

    def _declare_topology(self) -> None:
        if self.sandbox.queues:
            exchange.declare(self.channel(), self.settings, *self.sandbox.queues)
        else:
            exchange.declare_exchange(self.channel())

    def __exit__(self, *_: object) -> None:
        self.program.kill_and_wait()
        self.proxy.close()
        self.service.close()
        self.load.close()
        self._close_channel()
        self.sandbox.close()

    # ------------------------------------------------------------ waiting

    @property
    def now(self) -> float:
        return self.recorder.now

    @property
    def idle_s(self) -> float:
        """Seconds since anything happened, or 0 while the program waits for the broker."""
        return 0 if self.sandbox.is_awaiting_broker_reply else self.now - self.recorder.active_at

    def print_progress(self, text: str) -> None:
        """Print what the judge is doing to the program."""
        self._printed_at = time.monotonic()
        if self.verbose:
            console.print_line(f"  {self.now:4.0f} s  {text}")

    def wait(self, condition: Callable[[], object], seconds: float, activity: str = "") -> bool:
        """Wait for the condition, and return whether it became true in time.

        Meanwhile, call poll_program() and print a progress line each second.
        """

        def poll_and_check_condition() -> bool:
            self.poll_program()
            if condition():
                return True
            if self.verbose and time.monotonic() - self._printed_at > PROGRESS_INTERVAL_S:
                self.print_progress(f"{activity} · {self._describe_progress()}")
            return False

        return wait_until(
            poll_and_check_condition, min(seconds, self.time_limit_s - self.now), POLL_S
        )

    def sleep_while_polling(self, seconds: float, activity: str = "") -> None:
        self.wait(lambda: False, seconds, activity)

    def wait_until_publishes_recorded(self) -> None:
        """Wait until the broker and the journal have everything that the program has published.

        The judge's next action is then certain to come after those messages.
        """
        wait_until(
            lambda: (
                self.sandbox.has_seen_all_publishes(self.proxy.published, self.queue_depth)
                and not self.program.has_unread_output
            ),
            CATCH_UP_TIMEOUT_S,
        )

    def _describe_progress(self) -> str:
        if not self.history.events:
            return f"respuestas: {len(self.program.claims)}"
        expected = self.history.expected_points()
        totals = self.effects.totals
        done = sum(min(points, totals.get(user, 0)) for user, points in expected.items())
        return (
            f"efectos: {done // POINTS_PER_EVENT} de {sum(expected.values()) // POINTS_PER_EVENT}"
        )

    # ------------------------------------------------------------ the program

    def start_program(self) -> None:
        self.recorder.consuming.clear()
        self.history.processes += 1
        self.program.start()
        self.record("started", f"arranca el proceso {self.program.number}")

    def explain_refused_connection(self) -> str:
        """Say which of the teacher's brokers a hand-in has tried to reach, or return ""."""
        return self._guard.explain_refusal(self.url_advice) if self._guard else ""

    def list_warnings(self) -> list[str]:
        """Say what the judge has changed in order to run a hand-in."""
        of_address = self._guard and self._guard.warn_of_fixed_address()
        of_exchange = self._copy and self._copy.warn_of_exchange_type()
        return [warning for warning in (of_address, of_exchange) if warning]

    def kill_program(self) -> None:
        """Send SIGKILL to the program. May be called from any thread."""
        if self.program.kill():
            self.record("killed", f"proceso {self.program.number} matado (SIGKILL)")

    def restart_program(self) -> None:
        """Start the program again after kill_program(), and wait until it consumes."""
        self.program.kill_and_wait()
        self.poll_program()
        accepted = self.proxy.accepted
        activity = "el programa arranca otra vez"
        self.start_program()
        self.wait(lambda: self.proxy.accepted > accepted, START_TIMEOUT_S, activity)
        # Under Wine, the socket of a killed process sometimes stays open. The broker would keep
        # its unacked events from the new process.
        self.proxy.wait_then_cut_connections(accepted, CLOSE_TIMEOUT_S)
        # The broker's count may still include the consumer of the dead process.
        self.wait(
            lambda: self.consumer_count() if self.proxy.saw_unreadable else self.recorder.consuming,
            CATCH_UP_TIMEOUT_S,
            activity,
        )

    def stop_program(self) -> None:
        """End the program, and wait until the broker has requeued its unacked messages.

        An ack that the proxy is holding is lost.
        """
        self.program.kill_and_wait()
        self.proxy.cut_connections()
        self.recorder.record_new_effects()
        exclusive = [each.name for each in self.history.declared.queues.values() if each.exclusive]
        wait_until(
            lambda: (
                not any(map(self.consumer_count, self.list_program_queues()))
                and not any(map(self._is_queue_locked, exclusive))
            ),
            CATCH_UP_TIMEOUT_S,
        )

    def poll_program(self) -> None:
        """Record the program's new effects, and whether it has exited by itself.

        Raises ProgramEnded, SizeLimitExceeded, and what `on_poll` raises.
        """
        code = self.program.exit_code
        self.effects.check_size()
        self.recorder.record_new_effects()
        self.on_poll()
        if code is not None and not self.program.killed and not self.history.program_exited:
            self.history.exit_code = code
            self.record(
                "ended",
                f"el proceso {self.program.number} terminó sin que nadie lo parara (código {code})",
            )
        if self.history.program_exited:
            raise ProgramEnded

    # ------------------------------------------------------------ publishing

    def new_event(self, user: str = "") -> ScenarioEvent:
        """Return an event of this user, or of a new one. The seed determines ids and name."""
        event_id, fresh = (
            str(uuid.UUID(int=self.rng.getrandbits(128), version=4)) for _ in range(2)
        )
        user = user or fresh
        name = self._names.setdefault(user, self.rng.choice(USER_NAMES))  # A user keeps one name.
        body = events.encode(
            events.Event(
                event_id,
                USER_CREATED,
                now(),
                user,
                name,
                f"u{event_id[:6]}@eco.example",
            )
        )
        return ScenarioEvent(event_id, user, body)

    def publish(self, *new: ScenarioEvent, pace_s: float = 0) -> None:
        """Publish with confirms, pausing `pace_s` after each event."""
        for event in new:
            at = self.now
            self.recorder.on_publish(event)
            self._publish_with_retries(event)
            self.load.record_pause(self.now - at)
            if pace_s:
                self.sleep_while_polling(pace_s, "publica eventos")
                self.history.stall_s = max(self.history.stall_s, self.now - at - pace_s - POLL_S)

    def _publish_with_retries(self, event: ScenarioEvent) -> None:
        """Publish one event, and retry as a publisher would.

        While one of the program's own queues is being deleted, the broker may nack or close the
        connection (docs/facts.md, broker 27). Raises AMQPError if every attempt fails.
        """
        properties = pika.BasicProperties(
            content_type=event.content_type,
            message_id=event.id,
            type=USER_CREATED,
            delivery_mode=2,
        )
        for tries_left in reversed(range(MAX_PUBLISH_ATTEMPTS)):
            try:
                return self.channel().basic_publish(
                    exchange.EXCHANGE, "", event.body, properties, mandatory=True
                )
            except Refused, ConnectionClosedByBroker:
                if not tries_left:
                    raise
                time.sleep(POLL_S)

    # ------------------------------------------------------------ the broker

    def stop_broker(self, kill: bool) -> None:
        assert isinstance(self.sandbox, PrivateVhost)  # grade() refuses this in a SharedVhost
        self.record("broker", "el broker muere (SIGKILL)" if kill else "el broker se para")
        self.recording.add(BrokerGone(0, 0))
        self._close_channel()
        self.sandbox.mark_monitoring_stopped()
        (self.sandbox.node.kill if kill else self.sandbox.node.stop)()

    def start_broker(self) -> None:
        assert isinstance(self.sandbox, PrivateVhost)
        self.sandbox.node.start()
        self.recording.add(BrokerBack(0, 0))
        self.sandbox.wait_until_monitoring()
        self.record("broker", "el broker está en marcha otra vez")

    def set_queues_bound(self, bound: bool) -> None:
        """Bind the queues to the exchange, or unbind them so that every event is unroutable."""
        channel = self.channel()
        for queue in self.sandbox.queues:
            (channel.queue_bind if bound else channel.queue_unbind)(
                queue=queue, exchange=exchange.EXCHANGE, routing_key=""
            )
        self.recording.add(BindingChanged(0, 0, bound))
        self.record(
            "binding",
            "el exchange tiene colas otra vez" if bound else "el exchange se queda sin colas",
        )

    def ping_broker(self) -> None:
        """Wait for an answer of the broker. A slow answer counts as a pause of this machine."""
        asked_at = self.now
        self.sandbox.ping()
        self.load.record_pause(self.now - asked_at)

    def channel(self) -> SyncChannel:
        """Return the judge's own channel, which bypasses the program's proxy."""
        if not self._channel or self._channel.is_closed:
            self._close_channel()
            self._channel = SyncChannel(parameters(self.sandbox.url, None))
        return self._channel

    def consumer_count(self, queue: str = QUEUE) -> int:
        return self._message_and_consumer_count(queue)[1]

    def queue_depth(self, queue: str) -> int:
        return self._message_and_consumer_count(queue)[0]

    def _message_and_consumer_count(self, queue: str) -> tuple[int, int]:
        try:
            reply = self.channel().queue_declare(queue, passive=True).method
            return reply.message_count, reply.consumer_count
        except ChannelClosedByBroker:
            return 0, 0

    def count_pending_messages(self) -> int:
        """Count the messages in the queues that the program uses."""
        return sum(self.sandbox.message_counts(self.queue_depth).values())

    def topology_is_intact(self) -> bool:
        """Return whether the kit's queues are unchanged and loyalty_queue is still bound."""
        try:
            self.channel().queue_declare(QUEUE, passive=True)
            bound = self.sandbox.is_loyalty_queue_bound()
            self._declare_topology()
        except AMQPError:  # a queue is missing, or has other arguments
            return False
        return bound

    def drain_queue(self, queue: str) -> list[tuple[str | None, bytes]]:
        """Remove all messages of a queue, and return the event's id and the body of each."""
        channel = self.channel()
        messages = []
        with suppress(ChannelClosedByBroker):
            while True:
                method, _, body = channel.basic_get(queue, auto_ack=True)
                if method is None:
                    break
                messages.append((self.recorder.find_event_id(body), body))
        return messages

    def list_program_queues(self) -> list[str]:
        return list(self.sandbox.message_counts(self.queue_depth))

    def _is_queue_locked(self, queue: str) -> bool:
        """Return whether another connection still has this exclusive queue."""
        try:
            self.channel().queue_declare(queue, passive=True)
        except ChannelClosedByBroker as error:
            return error.reply_code == RESOURCE_LOCKED
        return False

    def _close_channel(self) -> None:
        if self._channel:
            with suppress(TimeoutError):
                self._channel.close()
        self._channel = None
