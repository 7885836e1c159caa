"""Run the scripts of one demo, and keep what each sends and receives.

Each has its own copy of the project and its own proxy, so every frame has a known author.
"""

import sys
import tempfile
import threading
import time
from collections.abc import Callable, Collection
from contextlib import ExitStack, closing
from dataclasses import dataclass, field
from itertools import takewhile
from pathlib import Path
from typing import Any

from pika.spec import Basic, Exchange

from common.exchange import EXCHANGE
from common.plumbing.parameters import parameters
from terminal.urls import masked
from tools.brokers.control.sync_channel import SyncChannel
from tools.judge.checklist.projects import Project
from tools.judge.checklist.transcripts import Transcript
from tools.judge.hand_in.guard import Guard
from tools.judge.hand_in.isolation import IsolatedCopy
from tools.judge.hand_in.launches import list_launches
from tools.judge.harness.load import LoadMeter
from tools.judge.harness.program import ProgramUnderTest, find_last_words
from tools.judge.vhost.sandbox import SharedVhost
from tools.system.wait import INTERVAL_S, wait_until
from tools.wire.events import (
    ConsumerStarted,
    Delivered,
    Published,
    RequestRefused,
    Settled,
    TopologyChanged,
    WireEvent,
)

WAITS_S = 5, 30, 120  # those of the hand-out
TTL_DIVISOR = 20  # They then take 8 s. What is judged is the declared TTL.
TIMEOUT_S = 20  # for a script to start, or to end
MAX_EVENTS_S = 25  # for a consumer to finish the publisher's events, of which it gets up to five
QUIET_S = 1  # After so long without traffic, the scripts have done what they will.
WORK_S = 10  # how much longer a consumer may be silent while it has an event
RECOVERY_S = 5  # for a consumer to go on after the broker has refused it something
MAX_KEPT = 3000  # the frames of a script that loops
MAX_QUOTED = 200  # characters


@dataclass(frozen=True)
class Watcher:
    """Who waits for the demos. Ctrl-C reaches only the main thread, which then sets `stop`."""

    on_step: Callable[[str], None] = lambda _: None
    stop: threading.Event = field(default_factory=threading.Event)


class Run:
    """One command in a copy of the project. It is the listener of its proxy."""

    def __init__(self, demo: Demo, name: str, flags: list[str], work: Path) -> None:
        self.name = name
        self.traffic: list[Any] = []  # its requests and its wire events, in their order
        self.queues: frozenset[str] = frozenset()  # those whose messages it has asked for
        self.active_at = time.monotonic()
        self.timeout = ""  # the sentence for the time limit that it has reached, if any
        self.was_stopped = False  # It should have ended, and the judge had to end it.
        # conclude() sets these.
        self.is_concluded = False
        self.doubt = ""  # why what it has not done may not be its fault
        self.ended_by_itself = False
        self.silent_s = 0.0
        self.warnings: list[str] = []  # of what the judge has made up for
        self.chose_other_exchange_type = False

        self._demo = demo
        self.proxy = demo.sandbox.open_proxy(self)
        self.proxy.ttl_divisor = TTL_DIVISOR
        url = self.proxy.log_in_for_clients(demo.sandbox.program_url(self.proxy.port))
        # The README has students shorten the delays in their .env.
        variables = {"RABBITMQ_URL": url, "RETRY_DELAYS": ",".join(map(str, WAITS_S))}
        self._guard = Guard(work, variables)
        # An ecomarket.py is the student's own, and a script that is missing stays missing.
        launch = list_launches(*demo.scripts[name])[0]
        launch = launch._replace(unwanted=frozenset(), gets_kits_scripts=False)
        self._copy = copy = IsolatedCopy([sys.executable], launch, work, variables, self._guard)
        command = " ".join(["python", launch.file.name, *flags])
        self.transcript = Transcript(demo.title, command, copy.name_paths())
        self.program = ProgramUnderTest(
            [*copy.command, *flags],
            copy.folder,
            copy.environment,
            self.on_message,
            inherits=False,
            on_line=self.transcript.add,
        )

    def on_request(self, request: Any) -> None:
        if isinstance(request, Basic.Get):
            if str(request.queue) in self.queues:
                return  # An idle script may poll for ever.
            self.queues |= {str(request.queue)}
        if not getattr(request, "passive", False):  # Such a question changes nothing.
            self._keep(request)

    def on_wire_event(self, wire_event: WireEvent) -> None:
        if isinstance(wire_event, ConsumerStarted):
            self.queues |= {wire_event.queue}
        if isinstance(wire_event, Published | Delivered | Settled | ConsumerStarted):
            self.active_at = time.monotonic()
        if not isinstance(wire_event, TopologyChanged):  # Its request says more.
            self._keep(wire_event)

    def _keep(self, item: object) -> None:
        if not (self.is_record_full or self.is_concluded):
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
    def is_record_full(self) -> bool:
        return len(self.traffic) >= MAX_KEPT

    @property
    def has_ended(self) -> bool:
        return self.program.exit_code is not None

    def wait(self, condition: Callable[[], object] = lambda: False) -> None:
        """Wait for the condition, or for the end of the script."""
        is_met = self._demo.wait_until(lambda: condition() or self.has_ended, TIMEOUT_S)
        self.timeout = "" if is_met else f"no acabó su parte en {TIMEOUT_S} s"

    def stop(self) -> None:
        """End a script that should have ended by now."""
        self.was_stopped = self.program.kill()

    def conclude(self) -> None:
        """Close its record, and note what will be unknown once its process and folder are gone."""
        if not self.is_concluded:
            self.is_concluded = True
            self.ended_by_itself = self.has_ended and not self.was_stopped
            self.silent_s = time.monotonic() - self.active_at
            self.doubt = self._explain_doubt()
            self.transcript.ending += self._describe_ending()
            warnings = self._guard.warn_of_fixed_address(), self._copy.warn_of_module_from_above()
            self.warnings = [*filter(None, warnings)]
            self.chose_other_exchange_type = bool(self._copy.warn_of_exchange_type())

    @property
    def has_crashed(self) -> bool:
        return self.ended_by_itself and bool(self.program.exit_code)

    def _describe_ending(self) -> str:
        if self.ended_by_itself:
            return f"terminó con el código {self.program.exit_code}"
        if self.was_stopped:
            return f"no terminó en {TIMEOUT_S} s, y el juez lo detuvo"
        return "seguía en marcha al acabar la demo"

    def _explain_doubt(self) -> str:
        if refused := self._guard.explain_refusal():
            return f"no llegó al broker: {refused}"
        if any(str(each.type).startswith("x-") for each in self.saw(Exchange.Declare)):
            return "pide un exchange de un plugin, que el broker del juez no tiene"
        if self.has_crashed and not self.refusal:  # It may lack a package that its author has.
            return f"terminó con un error{self._quote_last_words()}"
        if self._demo.load.is_overloaded:
            return "se ejecutó con este equipo muy ocupado: repite el comando"
        if self.refusal:
            return ""
        if not self.proxy.accepted:
            return f"no se conectó{self._quote_last_words()}"
        return self.timeout

    @property
    def refusal(self) -> str:
        """The broker's reason for refusing a request, unless the script has recovered from it."""
        not_found = self.proxy.recovery.pending
        return self.proxy.refusal or (not_found.text if not_found else "")

    @property
    def refused_queue(self) -> str:
        """The queue of the latest refusal, if that was of its declaration."""
        declarations = [each.declaration for each in self.saw(RequestRefused)]
        return declarations[-1].queue if declarations and declarations[-1] else ""

    @property
    def is_stopped_by_refusal(self) -> bool:
        """Whether it has consumed nothing after a refusal. A script that only probes goes on."""
        later = takewhile(lambda each: not isinstance(each, RequestRefused), self.traffic[::-1])
        has_gone_on = any(isinstance(each, ConsumerStarted | Delivered | Settled) for each in later)
        return bool(self.refusal) and not has_gone_on

    def _quote_last_words(self) -> str:
        """The output decides nothing."""
        if self.has_ended:
            self.program.drain_output()
        last = find_last_words(self.program.last_output_lines())
        words = self.transcript.clean(masked(last))[:MAX_QUOTED]
        return words and f" (lo último que imprimió: «{words}»)"


class Demo(ExitStack):
    """One demo, which begins on an empty broker. Leaving its block ends all its scripts."""

    def __init__(self, url: str, project: Project, watcher: Watcher, title: str) -> None:
        super().__init__()
        self.title = title
        self.scripts = project.scripts
        self._stop = watcher.stop
        self.runs: list[Run] = []
        self._url = url
        self.load = self.enter_context(closing(LoadMeter()))
        self.load.measure_slowdown()
        self.sandbox = self.enter_context(closing(SharedVhost(url)))

    def prepare(self, name: str, *flags: str) -> Run:
        work = tempfile.TemporaryDirectory(prefix="kit-judge-", ignore_cleanup_errors=True)
        run = Run(self, name, [*flags], Path(self.enter_context(work)))
        self.callback(run.program.drain_output)
        self.callback(run.program.kill_and_wait)
        self.runs.append(run)
        return run

    def finish(self, name: str, *flags: str) -> None:
        """Run a script to its end, if the project has it."""
        if name in self.scripts:
            run = self.prepare(name, *flags)
            run.program.start()
            run.wait()
            run.stop()

    def listen(self, *names: str) -> list[Run]:
        """Start those of these consumers that the project has, and wait until they ask."""
        runs = [self.prepare(name) for name in names if name in self.scripts]
        for run in runs:
            run.program.start()
        for run in runs:
            run.wait(lambda: run.queues or (run.refusal and idle_s([run], 0) > RECOVERY_S))
        return runs

    def wait_until(
        self, condition: Callable[[], object], timeout_s: float, interval_s: float = INTERVAL_S
    ) -> bool:
        """Return whether the condition was met. Raises KeyboardInterrupt if the watcher stops."""
        stop = self._stop
        is_met = wait_until(lambda: stop.is_set() or condition(), timeout_s, interval_s)
        if stop.is_set():
            raise KeyboardInterrupt
        return is_met

    def wait_until_quiet(self, consumers: Collection[Run]) -> None:
        started_at = time.monotonic()
        self.wait_until(lambda: idle_s(consumers, started_at) > QUIET_S, MAX_EVENTS_S)
        for run in consumers:
            if idle_s([run], started_at) <= QUIET_S:
                run.timeout = f"no procesó todos los eventos del publicador en {MAX_EVENTS_S} s"

    def conclude(self) -> None:
        """Close the record of each run. Raises AMQPError or OSError if the broker has failed."""
        for run in self.runs:
            run.conclude()
        SyncChannel(parameters(self._url, None)).close()


def idle_s(consumers: Collection[Run], since: float) -> float:
    """Return for how long these consumers have had nothing to do, but not from before `since`."""
    busy_until = (run.active_at + WORK_S * bool(run.proxy.unacked_count) for run in consumers)
    return time.monotonic() - max([since, *busy_until])
