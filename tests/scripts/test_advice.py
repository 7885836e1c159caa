"""What a script advises works when it is followed to the letter, and harms nothing else."""

import re
import shlex

import pika
import pytest

from common.errors import PermanentError
from ecomarket import CONSUMERS
from tests.support.dead_letters import DLQ, dead_letter, objects
from tests.support.refusals import DEAD, EMAIL, PUBLISHER, SETUP, SIMULATOR, USER

LEVEL_3 = (PUBLISHER, "--level", "3", *USER)
NEIGHBOUR = "orders_queue"

pytestmark = pytest.mark.slow


def first_command(text: str) -> list[str]:
    """Return the script and the flags of the first command that a text names."""
    return re.search(r"python (\w+\.py(?: --\w+)*)", text)[1].split()


def declare_simply(kit, durable: bool, queues: list[str]) -> None:
    """Declare classic queues without arguments, and a neighbour's queue with a message."""
    with kit.channel() as channel:
        channel.exchange_declare("user_events", exchange_type="fanout", durable=durable)
        for queue in queues:
            channel.queue_declare(queue, durable=durable)
            if queue != DLQ:
                channel.queue_bind(queue, "user_events")
        channel.queue_declare(NEIGHBOUR, durable=True)
        channel.queue_bind(NEIGHBOUR, "amq.fanout")
    kit.publish(b"first", queue=NEIGHBOUR)


def assert_neighbour_is_untouched(kit) -> None:
    with kit.channel() as channel:
        channel.basic_publish("amq.fanout", "", b"second", mandatory=True)
    assert [body for _, body in kit.messages(NEIGHBOUR)] == [b"first", b"second"]


def require_transient_queues(kit) -> None:
    try:
        with kit.channel() as channel:
            channel.queue_declare("transient")
            channel.queue_delete("transient")
    except pika.exceptions.ConnectionClosedByBroker:
        pytest.skip("this broker admits no queue that is not durable")


@pytest.mark.heavy(reason="its cases take many seconds together")
@pytest.mark.parametrize(
    "command, durable, queues",
    [
        ((SETUP,), True, ["email_queue"]),
        ((EMAIL, "--idle-timeout", "1"), True, ["email_queue", DLQ]),
        ((PUBLISHER, "--level", "1", *USER), False, ["email_queue"]),
        (LEVEL_3, True, ["loyalty_queue"]),
        ((SIMULATOR,), False, [*CONSUMERS.values(), DLQ]),
    ],
    ids=["setup", "consumer", "level 1", "level 3", "simulator"],
)
def test_the_first_advice_about_empty_classic_queues_makes_the_script_work(
    kit, command, durable, queues
):
    if not durable:
        require_transient_queues(kit)
    declare_simply(kit, durable, queues)
    refused = kit.call(*command)
    assert refused.returncode == 78
    assert "QUEUE_TYPE" not in refused.stderr.partition("--reset")[0]  # No type would match.
    kit.call_ok(*first_command(refused.stderr), typed="s\n")
    kit.call_ok(*command)
    assert_neighbour_is_untouched(kit)


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.parametrize("durable", [True, False])
def test_the_advice_about_classic_queues_with_messages_loses_none(kit, durable):
    if not durable:
        require_transient_queues(kit)
    declare_simply(kit, durable, ["email_queue"])
    kit.publish(b"waiting")
    refused = kit.call(*LEVEL_3)
    assert "Deja que sus consumidores vacíen las colas" in refused.stderr
    reset = first_command(refused.stderr)
    too_early = kit.call(*reset, typed="s\n")
    assert too_early.returncode == 1 and "email_queue" in too_early.stdout
    assert [body for _, body in kit.messages("email_queue")] == [b"waiting"]
    kit.call_ok(*reset, typed="s\n")
    kit.call_ok(PUBLISHER, "--resume")
    assert kit.depth("email_queue") == 1
    assert_neighbour_is_untouched(kit)


@pytest.mark.any_broker
@pytest.mark.parametrize("mode", ["transient", "permanent"])
def test_the_advice_of_the_simulator_deletes_simulated_failures_only(kit, mode):
    kit = kit.using(delays="0.01")
    advice = kit.call_ok(SIMULATOR, "--mode", mode, "--consumer", "email").stdout.splitlines()[-1]
    kit.call_ok(EMAIL, "--limit", "2" if mode == "transient" else "1")
    real = [
        dead_letter(kit, error=error)
        for error in (OSError("siempre sin red"), PermanentError("falla siempre"))
    ]
    kit.wait_for_depth(DLQ, 3)
    _python, *command = shlex.split(advice)
    kit.call_ok(*command, typed="s\n")
    kit.wait_for_depth(DLQ, 2)
    assert {found["id"] for found in objects(kit.call_ok(DEAD, "--json", "--limit", "2"))} == {
        *real
    }
