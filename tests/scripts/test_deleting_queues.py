"""`setup_queues.py --reset` and `--remove` delete only what was named."""

import pytest

from terminal import questions
from admin.queues import status
from common import exchange
from tests.support.paths import ROOT
from tests.support.refusals import SETUP
from tests.support.smoke import definitions

COUPON, DLQ = "coupon_queue", "dead_letter_queue"
COMMANDS = [(("--reset", "--force"), DLQ), (("--remove", COUPON, "--force"), COUPON)]


@pytest.fixture
def shop(kit):
    """Return a Kit with the kit's queues, and those of a consumer that is not in CONSUMERS."""
    kit = kit.using(delays="600").with_api()
    with kit.channel() as channel:
        exchange.declare(channel, kit.settings, *kit.settings.queues, COUPON)
    return kit


def answer(monkeypatch, *answers) -> list[str]:
    """Answer each question with the result of the next function. Return the questions."""
    asked = []

    def confirm(question: str) -> bool:
        asked.append(question)
        return answers[len(asked) - 1]()

    monkeypatch.setattr(questions, "confirm", confirm)
    return asked


@pytest.mark.heavy(reason="its cases take many seconds together")
@pytest.mark.slow
@pytest.mark.parametrize("flags, queue", COMMANDS)
@pytest.mark.parametrize("second_answer", [False, True])
def test_what_arrives_after_the_question_is_asked_about(
    shop, monkeypatch, flags, queue, second_answer
):
    asked = answer(
        monkeypatch, lambda: bool(shop.publish_event(queue=queue)), lambda: second_answer
    )
    result = shop.call(SETUP, *flags)
    assert ["mensajes: 0." in asked[0], "mensajes: 1." in asked[1]] == [True, True]
    assert result.returncode == (0 if second_answer else 1)
    shop.wait_for_depth(queue, 0 if second_answer else 1)


def test_a_yes_for_the_messages_of_one_queue_does_not_cover_those_of_another(shop, monkeypatch):
    shop.publish_event(queue="email_queue")

    def replace_it_and_say_yes() -> bool:
        shop.messages("email_queue")
        return bool(shop.publish_event(queue=DLQ))

    answer(monkeypatch, replace_it_and_say_yes, lambda: False)
    assert shop.call(SETUP, "--reset", "--force").returncode == 1
    shop.wait_for_depth(DLQ, 1)


def test_a_queue_that_gets_a_message_while_others_are_deleted_is_kept(shop, monkeypatch):
    look = status.look

    def look_and_publish(*arguments, **more):
        found = look(*arguments, **more)
        monkeypatch.setattr(status, "look", look)
        shop.publish_event(queue="loyalty_queue")
        return found

    before = definitions(shop)
    monkeypatch.setattr(status, "look", look_and_publish)
    result = shop.call(SETUP, "--reset", "--yes")
    assert result.returncode == 3 and "más mensajes a loyalty_queue" in result.stderr
    assert shop.depth("loyalty_queue") == 1 and definitions(shop) == before


@pytest.mark.parametrize("name", [COUPON, "coupon"])
def test_a_consumer_is_removed_with_all_its_retry_queues_and_nothing_else(shop, name):
    with shop.channel() as channel:
        exchange.declare_retries(channel, shop.using(delays="7").settings, COUPON)
        channel.queue_declare("coupon_queue_2", durable=True)
    shop.publish_event(queue=DLQ)
    gone = {COUPON, f"{COUPON}.retry.7s", f"{COUPON}.retry.600s"}
    expected = {each for each in definitions(shop) if not gone & set(each)}
    assert "Colas borradas: 3" in shop.call_ok(SETUP, "--remove", name, typed="s\n").stdout
    assert definitions(shop) == expected and shop.depth(DLQ) == 1


def test_removing_is_refused_where_it_would_lose_messages_or_would_not_last(shop):
    shop.publish_event(queue=COUPON)
    before = definitions(shop)
    for flags, words in (
        ((COUPON,), "--force"),
        (("cupon_queue", "--force"), "No hay ninguna cola cupon_queue"),
        (("x" * 255, "--force"), "No hay ninguna cola"),
        (("email", "--force"), "CONSUMERS"),
        ((DLQ, "--force"), "no es la cola de un consumidor"),
        ((f"{COUPON}.retry.600s", "--force"), "no es la cola de un consumidor"),
    ):
        refused = shop.call(SETUP, "--yes", "--remove", *flags)
        assert refused.returncode == 1 and words in refused.stderr
    assert definitions(shop) == before and shop.depth(COUPON) == 1


def test_a_consumer_that_runs_is_not_removed(shop):
    running = shop.start("docs/coupon_consumer.py", PYTHONPATH=str(ROOT))
    running.wait_for("escucha")
    refused = shop.call(SETUP, "--remove", COUPON, "--force", "--yes")
    assert refused.returncode == 1 and "Detenlo" in refused.stderr
    shop.publish_event()
    running.wait_for("cupón")
