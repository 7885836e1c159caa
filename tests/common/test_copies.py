"""The copy of a failed event: what fits into it, and how its failure is logged."""

import logging

import pika
import pytest

from common import DeadLetters, Settings, Subscriber, connect

QUEUE = "billing_queue"


def publish(kit, settings: Settings, headers: dict | None = None) -> None:
    Subscriber("billing", settings, idle_timeout=0.1).run(QUEUE, print)  # It declares the queues.
    properties = pika.BasicProperties(message_id="7", headers=headers)
    kit.publish(b"{}", queue=QUEUE, properties=properties)


@pytest.mark.parametrize("delays", [(), (0.05,), (0.01,) * 20], ids=len)
def test_a_copy_and_its_replay_fit_a_small_frame_and_keep_what_matters_most(kit, delays):
    def fail(_event):
        raise OSError("y" * 2000)

    settings = Settings((f"{kit.url}?frame_max=8192",), retry_delays=delays)
    publish(kit, settings, {"context": "x" * 7000, "ce-id": "A-1", "small": "kept"})
    Subscriber("billing", settings, limit=len(delays) + 1).run(QUEUE, fail)
    with connect(settings) as connection, DeadLetters(connection, settings) as dead_letters:
        [found] = dead_letters
        assert (found.error_type, found.attempts) == ("OSError", len(delays) + 1)
        assert dead_letters.replay(found)
    [(replayed, _)] = kit.messages(QUEUE)
    assert (replayed.headers["ce-id"], replayed.headers["small"]) == ("A-1", "kept")


def test_a_traceback_is_logged_again_only_if_the_event_fails_in_another_way(kit, caplog):
    errors = iter([OSError("503"), OSError("504"), KeyError("total"), KeyError("total")])

    def fail(_event):
        raise next(errors)

    settings = Settings((kit.url,), retry_delays=(0.01,) * 3)
    publish(kit, settings)
    logger = logging.getLogger("common.consuming.subscriber")
    logger.addHandler(caplog.handler)
    try:
        Subscriber("billing", settings, limit=4).run(QUEUE, fail)
    finally:
        logger.removeHandler(caplog.handler)
    failures = dict.fromkeys(one for one in caplog.records if "attempt" in one.getMessage())
    assert [bool(record.exc_info) for record in failures] == [True, False, True, False]
