"""Run `kit.py smoke` beside a team's queues, and check that it leaves them as they were."""

import json
import subprocess
import sys
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from urllib.error import HTTPError

from terminal.management import segment
from terminal.urls import BrokerUrl
from tests.support.paths import ROOT
from tests.support.waiting import wait_until

# kit.py without its check of .venv
PROGRAM = """
import sys, kit
from tools.commands import smoke
from tools.smoke import round_trip
{}
kit.cli.run(lambda: smoke.run(kit.parse(["smoke", *sys.argv[1:]])))
"""
PATIENT = "--timeout", "120"  # on a busy machine, so that only a real fault fails a step
NEIGHBOURS = "billing_queue", "email_queue", "loyalty_queue", "analytics_queue"


def command(*arguments: str, before: str = "") -> list[str]:
    return [sys.executable, "-c", PROGRAM.format(before), *arguments]


@dataclass
class Report:
    code: int
    steps: list[dict]
    printed: str

    def having(self, status: str) -> list[dict]:
        return [step for step in self.steps if step["status"] == status]

    def failure(self, step: str, code: str) -> str:
        """Assert that the first failure is this one, and return its words."""
        first = next(iter(self.having("failed")), {})
        assert (self.code, first.get("step"), first.get("code")) == (1, step, code), self.printed
        assert first["advice"]
        return f"{first['detail']} {first['advice']}"


def run(kit, *arguments: str, before: str = "", **environment: str) -> subprocess.CompletedProcess:
    done = subprocess.run(
        command(*PATIENT, *arguments, before=before),
        cwd=ROOT,
        env=kit.environment(**environment),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        encoding="utf-8",
        timeout=150,
    )
    assert "Traceback" not in done.stderr and "s3cr3t0" not in done.stdout + done.stderr, (
        done.stderr
    )
    return done


def smoke(kit, *arguments: str, **environment: str) -> Report:
    done = run(kit, "--json", *arguments, **environment)
    steps = [json.loads(line) for line in done.stdout.splitlines()]
    return Report(done.returncode, steps, done.stdout + done.stderr)


def vhost_of(kit) -> str:
    return segment(BrokerUrl(kit.url).vhost)


def definitions(kit) -> set[tuple]:
    """Return every queue, exchange and binding of the kit's vhost."""
    return {
        (kind, *map(each.get, ("name", "source", "destination")))
        for kind in ("queues", "exchanges", "bindings")
        for each in kit.node.management.request("GET", f"{kind}/{vhost_of(kit)}")
    }


def wait_for_statistics(node) -> None:
    """For some seconds after its start, the API does not say whether a node watches its disk."""

    def has_statistics() -> bool:
        with suppress(HTTPError):  # RabbitMQ 4.3 answers with 500 at first.
            return all(each.get("mem_used") for each in node.management.request("GET", "nodes"))
        return False

    wait_until(has_statistics, "the statistics of the nodes")


@contextmanager
def beside_a_team(kit):
    """Give the vhost the kit's queues and a stranger's, each with one event that must stay."""
    kit.declare()
    with kit.channel() as channel:
        channel.queue_declare("billing_queue", durable=True)
        channel.queue_bind("billing_queue", "user_events", "")
    event = kit.publish_event()
    before = definitions(kit)
    wait_for_statistics(kit.node)
    yield kit.with_api()
    wait_until(
        lambda: definitions(kit) == before,
        "the vhost as it was",
        lambda: str(definitions(kit) ^ before),
        timeout=60,
    )
    for queue in NEIGHBOURS:
        with kit.channel() as channel:
            method, properties, _ = channel.basic_get(queue, auto_ack=True)
            assert (properties.message_id, method.redelivered) == (event.id, False)
            assert channel.basic_get(queue)[0] is None
