"""Run the scripts against a virtual host, and inspect its queues."""

import _thread
import importlib
import io
import json
import os
import signal
import subprocess
import sys
import threading
import traceback
import uuid
import warnings
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from dataclasses import dataclass, field, replace
from pathlib import Path
from urllib.parse import urlsplit

import pika
import pytest

from terminal import cli, config
from common import dead_letters, exchange, retry
from ecomarket import CONSUMERS, events
from ecomarket.formats.times import now
from tests.support.paths import ROOT
from tests.support.running import Running
from tests.support.waiting import WAIT_S, wait_until
from tools.brokers.control.sync_channel import SyncChannel
from tools.brokers.private.node import Node
from tools.system.supervisor import kill_all

PATIENCE_S = 0.2
DELAYS = "0.3,0.6,0.9"
# The consumers that a student has added to this copy of the kit. The quick tests allow for them.
ADDED = {
    name: CONSUMERS[name] for name in CONSUMERS if name not in ("email", "loyalty", "analytics")
}


def added_queues(delays: str = DELAYS) -> list[str]:
    """Return the queues of the added consumers, with their retry queues."""
    if not ADDED:
        return []
    _, *queues = exchange.topology(config.load({"RETRY_DELAYS": delays}), *ADDED.values())
    return [queue.name for queue in queues]


def failed_headers(
    headers: dict | None,
    error: Exception,
    delay_s: float | None,
    consumer: str = "email",
    failed_at: str = "",
) -> dict:
    """Return the headers of the copy that a consumer makes of a failed event; failed_at: now."""
    _, copied = retry.failed_copy(
        pika.BasicProperties(headers=headers),
        error,
        delay_s,
        consumer=consumer,
        source_queue=CONSUMERS[consumer],
        failed_at=failed_at or now(),
    )
    return copied.headers


@contextmanager
def own_vhost(node, folder: Path):
    """Yield a Kit with a vhost of its own, which is deleted if the node is still alive."""
    vhost = f"test-{uuid.uuid4().hex[:8]}"
    node.management.create_vhost(vhost)
    kit = Kit(node.url.replace("%2F", vhost), folder / "state", node=node)
    yield kit
    kit.close()
    if node.running:
        try:
            node.management.delete_vhost(vhost)
        except TimeoutError:  # On RabbitMQ 3.10, a purge sometimes gets no answer.
            warnings.warn(f"The vhost {vhost} stays until its node is deleted.", stacklevel=1)


class Watchdog(threading.Timer):
    """After the timeout, it notes where the main thread is and gives it a Ctrl-C."""

    def __init__(self, timeout: float):
        super().__init__(timeout, self.interrupt)
        self.stack = ""

    def interrupt(self) -> None:
        frame = sys._current_frames()[threading.main_thread().ident]
        self.stack = "".join(traceback.format_stack(frame, limit=12))
        _thread.interrupt_main()


@dataclass
class Kit:
    """Runs the scripts against one broker and inspects its queues."""

    url: str
    state: Path
    delays: str = DELAYS
    queue_type: str = "quorum"
    node: Node | None = None
    management: str = "http://127.0.0.1:9"  # none
    started: list = field(default_factory=list)

    @property
    def settings(self) -> config.ScriptSettings:
        return config.load(
            {
                "RABBITMQ_URL": self.url,
                "RETRY_DELAYS": self.delays,
                "STATE_DIR": str(self.state),
                "QUEUE_TYPE": self.queue_type,
            }
        )

    @property
    def vhost(self) -> str:
        return self.url.rpartition("/")[2]

    def using(self, **changes) -> "Kit":
        """Return a copy with other settings."""
        return replace(self, **changes)

    def with_api(self) -> "Kit":
        """Return a copy whose scripts find the management API."""
        return self.using(management=self.node.management_url)

    def environment(self, **more) -> dict:
        kept = {
            name: value
            for name, value in os.environ.items()
            if name not in ("NO_COLOR", "FORCE_COLOR")
        }
        return (
            kept
            | {
                "RABBITMQ_URL": self.url,
                "RETRY_DELAYS": self.delays,
                "STATE_DIR": str(self.state),
                "QUEUE_TYPE": self.queue_type,
                "RABBITMQ_MANAGEMENT_URL": self.management,
                "PYTHONUTF8": "1",
                "PYTHONUNBUFFERED": "1",
            }
            | more
        )

    def run(
        self,
        script: str,
        *arguments: str,
        timeout: float = 60,
        stdin: str | None = None,
        stdout=subprocess.PIPE,
        **environment,
    ):
        """Run a script to its end and return the CompletedProcess."""
        return subprocess.run(
            [sys.executable, str(ROOT / script), *arguments],
            env=self.environment(**environment),
            cwd=self.state.parent,
            input=stdin,
            stdin=None if stdin is not None else subprocess.DEVNULL,
            stdout=stdout,
            stderr=subprocess.PIPE,
            text=True,
            encoding="utf-8",
            timeout=timeout,
        )

    def run_ok(self, script: str, *arguments: str, **more):
        """Run a script that must exit with 0."""
        return succeeded(self.run(script, *arguments, **more))

    def call(
        self,
        script: str,
        *arguments: str,
        typed: str | None = None,
        timeout: float = 60,
        **environment,
    ):
        """Like run(), but in this process, without the start of Python: for what is not about
        processes. A traceback fails the test, and so does the timeout. The script waits for
        PATIENCE_S only for dead letters that another program holds.

        typed: what is typed at the terminal; None if there is no terminal.
        """
        main = importlib.import_module(Path(script).stem).main
        out, err = (io.TextIOWrapper(io.BytesIO(), "utf-8", newline="\n") for _ in range(2))
        handlers = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM)}
        watchdog = Watchdog(timeout)
        with pytest.MonkeyPatch.context() as patch, redirect_stdout(out), redirect_stderr(err):
            for name, value in self.environment(**environment).items():
                patch.setenv(name, value)
            patch.setattr(sys, "argv", [script, *arguments])
            patch.setattr(sys, "stdin", io.StringIO(typed))
            patch.setattr(sys.stdin, "isatty", lambda: typed is not None)
            patch.setattr("terminal.console._output._json_mode", False)
            patch.setattr(dead_letters, "PATIENCE_S", PATIENCE_S)
            patch.setattr(dead_letters, "ALONE_PATIENCE_S", PATIENCE_S)
            patch.chdir(self.state.parent)
            watchdog.start()
            try:
                cli.run(main)
            except SystemExit as end:
                code = end.code
            finally:
                watchdog.cancel()
                for number, handler in handlers.items():
                    signal.signal(number, handler)
        for stream in (out, err):
            stream.flush()
        printed = [stream.buffer.getvalue().decode(stream.encoding) for stream in (out, err)]
        if watchdog.stack:  # a consumer answers the Ctrl-C with 0, as if it had finished
            pytest.fail(
                f"{script} had not ended after {timeout} s. It was here:\n{watchdog.stack}"
                f"It printed:\n{''.join(printed)}"
            )
        return subprocess.CompletedProcess([script, *arguments], code, *printed)

    def call_ok(self, script: str, *arguments: str, **more):
        """Like run_ok(), but in this process."""
        return succeeded(self.call(script, *arguments, **more))

    def declare(self) -> None:
        """Declare the whole topology, as setup_queues.py does."""
        with self.channel() as channel:
            exchange.declare(channel, self.settings)

    def run_at_terminal(
        self,
        typed: str,
        script: str,
        *arguments: str,
        timeout: float = 60,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
    ):
        """Run a script that asks a question and type the answer (POSIX only)."""
        import pty  # not available on Windows

        keyboard, terminal = pty.openpty()
        try:
            os.write(keyboard, typed.encode())
            return subprocess.run(
                [sys.executable, str(ROOT / script), *arguments],
                env=self.environment(),
                cwd=self.state.parent,
                stdin=terminal,
                stdout=stdout,
                stderr=stderr,
                text=True,
                encoding="utf-8",
                timeout=timeout,
            )
        finally:
            os.close(keyboard)
            os.close(terminal)

    def report(self, script: str) -> dict:
        return json.loads(self.call_ok(script, "--report", "--json").stdout)

    def start(self, script: str, *arguments: str, **environment) -> "Running":
        """Start a script that runs until it is stopped."""
        running = Running(
            [sys.executable, str(ROOT / script), *arguments],
            self.environment(**environment),
            self.state.parent,
        )
        self.started.append(running)
        return running

    def start_consumer(self, name: str, *arguments: str) -> "Running":
        """Start the email, loyalty or analytics consumer and wait until it consumes."""
        script = {
            "email": "email_consumer_simple.py",
            "loyalty": "loyalty_consumer_simple.py",
            "analytics": "analytics_consumer.py",
        }[name]
        running = self.start(script, *arguments)
        running.wait_for("escucha")  # the broker may still count one that was killed
        return running

    def channel(self) -> SyncChannel:
        """Open a channel for the test itself, to be used in a `with` block."""
        return SyncChannel(pika.URLParameters(self.url))

    def depth(self, queue: str) -> int:
        """Return the number of ready messages, or 0 if the queue does not exist."""
        return self._passive(queue).message_count

    def consumers(self, queue: str) -> int:
        return self._passive(queue).consumer_count

    def _passive(self, queue: str):
        try:
            with self.channel() as channel:
                return channel.queue_declare(queue, passive=True).method
        except (
            pika.exceptions.ChannelClosedByBroker,
            pika.exceptions.AMQPConnectionError,
            OSError,
        ):
            return pika.spec.Queue.DeclareOk(message_count=0, consumer_count=0)

    def keep_busy(self, queue: str, seconds: float) -> None:
        """Its process answers nobody so long."""
        process, time_ms = f"'{urlsplit(self.url).path[1:]}_{queue}'", round(seconds * 1000)
        self.node.ctl(
            "eval",
            f"sys:suspend({process}), timer:apply_after({time_ms}, sys, resume, [{process}]).",
        )

    def wait_for_depth(self, queue: str, count: int, timeout: float = WAIT_S) -> None:
        wait_until(
            lambda: self.depth(queue) == count,
            f"{count} messages in {queue}",
            lambda: f"there are {self.depth(queue)}",
            timeout,
        )

    def messages(self, queue: str) -> list:
        """Consume all messages of a queue and return their (properties, body)."""
        found = []
        with self.channel() as channel:
            while True:
                method, properties, body = channel.basic_get(queue, auto_ack=True)
                if method is None:
                    return found
                found.append((properties, body))

    def publish(self, body: bytes, *, queue: str | None = None, properties=None) -> None:
        """Publish raw bytes with a publisher confirm, to the exchange or to one queue."""
        with self.channel() as channel:
            channel.basic_publish(
                "" if queue else "user_events",
                queue or "",
                body,
                properties or pika.BasicProperties(delivery_mode=2),
                mandatory=True,
            )

    def publish_event(
        self, event=None, *, queue: str | None = None, headers: dict | None = None
    ) -> events.Event:
        event = event or events.user_created("Juan", "juan@eco.com")
        self.publish(
            events.encode(event), queue=queue, properties=events.properties(event, 2, headers)
        )
        return event

    def close(self) -> None:
        kill_all(self.started)


def succeeded(result):
    assert result.returncode == 0, f"{result.stdout}{result.stderr}"
    return result
