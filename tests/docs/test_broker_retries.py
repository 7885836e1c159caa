"""docs/broker_retries.py, the program of the laboratory that lets the broker retry."""

import pytest

from common.exchange import DEAD_LETTER_QUEUE
from terminal.urls import BrokerUrl

PROGRAM, QUEUE = "docs/broker_retries.py", "broker_retry_queue"


def test_its_event_is_a_dead_letter_by_the_time_that_it_ends(kit):
    assert kit.run_ok(PROGRAM).stdout.count("reject") == 4
    [(properties, _)] = kit.messages(DEAD_LETTER_QUEUE)
    assert properties.headers["x-first-death-reason"] == "delivery_limit"


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.slow
def test_without_a_limit_it_stops_by_itself_and_the_event_is_still_in_its_queue(kit):
    assert "intento 50" in kit.run_ok(PROGRAM, "--no-limit").stdout
    kit.wait_for_depth("broker_loop_queue", 1)


def test_it_leaves_a_queue_of_that_name_alone_if_another_program_declared_it(kit):
    with kit.channel() as channel:
        channel.queue_declare(QUEUE, durable=True)
    kit.publish(b"somebody else's", queue=QUEUE)
    result = kit.run(PROGRAM)
    assert result.returncode != 0 and QUEUE in result.stderr and "Traceback" not in result.stderr
    assert [body for _, body in kit.messages(QUEUE)] == [b"somebody else's"]


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.slow
def test_it_fails_and_keeps_its_queue_if_a_policy_deletes_the_dead_letter(kit):
    policy = {"pattern": f"^{DEAD_LETTER_QUEUE}$", "definition": {"message-ttl": 1}}
    kit.node.management.request("PUT", f"policies/{BrokerUrl(kit.url).vhost}/short", policy)
    result = kit.run(PROGRAM)
    assert result.returncode == 1 and f"no aparece en {DEAD_LETTER_QUEUE}" in result.stderr
    with kit.channel() as channel:
        channel.queue_declare(QUEUE, passive=True)
