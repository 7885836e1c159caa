"""Run the scripts of one demo, and keep what each sends and receives.

Each has its own copy of the project and its own proxy, so every frame has a known author.
"""

import sys
import tempfile
import time
from collections.abc import Callable, Collection
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Any

from pika.spec import Basic, Exchange

from common.exchange import EXCHANGE
from common.plumbing.parameters import parameters
from terminal.urls import BrokerUrl, masked
from tools.brokers.control.sync_channel import SyncChannel
from tools.judge.hand_in.guard import Guard
from tools.judge.hand_in.isolation import IsolatedCopy
from tools.judge.hand_in.launches import list_launches
from tools.judge.harness.load import LoadMeter
from tools.judge.harness.program import ProgramUnderTest, find_last_words
from tools.judge.vhost.sandbox import SharedVhost
from tools.system.wait import wait_until
from tools.trace.vhost.topology import Topology, UnknownRoute
from tools.wire.events import ConsumerStarted, Delivered, Message, Published, Settled, WireEvent

TTL_DIVISOR = 20  # Retries of 5, 30 and 120 s then take 8 s. What is judged is the declared TTL.
TIMEOUT_S = 20  # for a script to start, or to end
QUIET_S = 1  # After so long without traffic, the scripts have done what they will.
WORK_S = 10  # how much longer a consumer may be silent while it has an event
RECOVERY_S = 5  # for a consumer to go on after the broker has refused it something
MAX_KEPT = 3000  # the frames of a script that loops
MAX_QUOTED = 200  # characters
_ASKS_FOR_MESSAGES = ConsumerStarted, Basic.Get


class Run:
    """One command in a copy of the project. It is the listener of its proxy."""

    def __init__(self, demo: Demo, name: str, flags: list[str], work: Path) -> None:
        self.name = name
        self.traffic: list[Any] = []  # its requests and its wire events, in their order
        self.active_at = time.monotonic()
        self.timed_out = False
        self._demo = demo
        self.proxy = demo.sandbox.open_proxy(self)
        self.proxy.ttl_divisor = TTL_DIVISOR
        variables = {"RABBITMQ_URL": demo.sandbox.program_url(self.proxy.port)}
        self.proxy.login = BrokerUrl(variables["RABBITMQ_URL"])
        self.guard = Guard(work, variables)
        # In a student's folder, an ecomarket.py is the student's own.
        launch = list_launches(demo.scripts[name], demo.folder)[0]._replace(unwanted=frozenset())
        self.copy = copy = IsolatedCopy([sys.executable], launch, work, variables, self.guard)
        self.program = ProgramUnderTest(
            [*copy.command, *flags], copy.folder, copy.environment, self.on_message, inherits=False
        )

    def on_request(self, request: Any) -> None:
        if not getattr(request, "passive", False):  # Such a question changes nothing.
            self._keep(request)

    def on_wire_event(self, wire_event: WireEvent) -> None:
        match wire_event:
            case Published() | Delivered() | Settled() | ConsumerStarted():
                self._keep(wire_event)
                self.active_at = time.monotonic()

    def _keep(self, item: object) -> None:
        is_poll = isinstance(item, Basic.Get) and str(item.queue) in self.queues
        if not (self.is_record_full or is_poll):
            self.traffic.append(item)

    def on_message(self, *_: object) -> None:
        """The wire events say the same."""

    on_delivered = on_routed = on_message

    def saw[T](self, kind: type[T]) -> list[T]:
        return [each for each in self.traffic if isinstance(each, kind)]

    @property
    def events(self) -> list[Published]:
        """What it has published. A project may call its exchange otherwise."""
        published = self.saw(Published)
        return [each for each in published if each.message.exchange == EXCHANGE] or published

    @property
    def queues(self) -> set[str]:
        """The queues whose messages it has asked for."""
        return {str(each.queue) for each in self.traffic if isinstance(each, _ASKS_FOR_MESSAGES)}

    @property
    def is_record_full(self) -> bool:
        return len(self.traffic) >= MAX_KEPT

    @property
    def has_ended(self) -> bool:
        return self.program.exit_code is not None

    def wait(self, condition: Callable[[], object] = lambda: False) -> None:
        """Wait for the condition, or for the end of the script."""
        self.timed_out = not wait_until(lambda: condition() or self.has_ended, TIMEOUT_S)

    def explain_doubt(self) -> str:
        """Say why what this script has not done may not be its fault, or return ""."""
        if self._demo.load.is_overloaded:
            return "este equipo estaba muy ocupado: repite el comando"
        if refused := self.guard.explain_refusal():
            return f"en {self.name}, {refused}"
        if any(str(each.type).startswith("x-") for each in self.saw(Exchange.Declare)):
            return f"{self.name} pide un exchange de un plugin, que el broker del juez no tiene"
        if self.refusal:
            return ""
        if not self.proxy.accepted:
            return f"{self.name} no se conectó{self.quote_last_words()}"
        if self.program.exit_code:  # It may lack a package that its author has.
            return f"{self.name} terminó con un error{self.quote_last_words()}"
        return f"{self.name} no acabó su parte en {TIMEOUT_S} s" if self.timed_out else ""

    @property
    def refusal(self) -> str:
        """The broker's reason for refusing a request, unless the script has recovered from it."""
        not_found = self.proxy.recovery.pending
        return self.proxy.refusal or (not_found.text if not_found else "")

    def quote_last_words(self) -> str:
        """The output is quoted for the teacher, and decides nothing."""
        if self.has_ended:
            self.program.drain_output()
        words = masked(find_last_words(self.program.last_output_lines()))[:MAX_QUOTED]
        return words and f" (lo último que imprimió: «{words}»)"


class Demo(ExitStack):
    """One demo, which begins on an empty broker. Leaving its block ends all its scripts."""

    def __init__(self, url: str, folder: Path, scripts: dict[str, Path]) -> None:
        super().__init__()
        self.folder = folder
        self.scripts = scripts
        self.runs: list[Run] = []
        self._url = url
        self.load = self.enter_context(closing(LoadMeter()))
        self.load.measure_slowdown()
        self.sandbox = self.enter_context(closing(SharedVhost(url)))

    def prepare(self, name: str, *flags: str) -> Run:
        work = tempfile.TemporaryDirectory(prefix="kit-judge-", ignore_cleanup_errors=True)
        run = Run(self, name, [*flags], Path(self.enter_context(work)))
        self.callback(run.program.kill_and_wait)
        self.runs.append(run)
        return run

    def finish(self, name: str, *flags: str) -> Run:
        """Run a script to its end."""
        run = self.prepare(name, *flags)
        run.program.start()
        run.wait()
        return run

    def listen(self, *names: str) -> dict[str, Run]:
        """Start those of these consumers that the project has, and wait until they ask."""
        runs = {name: self.prepare(name) for name in names if name in self.scripts}
        for run in runs.values():
            run.program.start()
        for run in runs.values():
            run.wait(lambda: run.queues or (run.refusal and idle_s([run], 0) > RECOVERY_S))
        return runs

    def wait_until_quiet(self, consumers: Collection[Run]) -> None:
        started_at = time.monotonic()
        wait_until(lambda: idle_s(consumers, started_at) > QUIET_S, TIMEOUT_S)
        for run in consumers:
            run.timed_out |= idle_s([run], started_at) <= QUIET_S

    def require_broker(self) -> None:
        """Raise AMQPError or OSError if the broker has failed, because then nothing counts."""
        SyncChannel(parameters(self._url, None)).close()


def route(topology: Topology, message: Message) -> set[str]:
    """Return the queues that get a message, or none if that cannot be predicted."""
    with suppress(UnknownRoute):
        return set(topology.route(message.exchange, message.routing_key, message.headers))
    return set()


def idle_s(consumers: Collection[Run], since: float) -> float:
    """Return for how long these consumers have had nothing to do, but not from before `since`."""
    busy_until = (run.active_at + WORK_S * bool(run.proxy.unacked_count) for run in consumers)
    return time.monotonic() - max([since, *busy_until])
