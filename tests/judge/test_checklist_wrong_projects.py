"""`grade --checklist`: a mistake costs its own cells, and the reason names who has made it."""

import pytest

from tests.judge import corpus
from tests.judge.corpus import WRONG, Case
from tests.support.checklist import with_heavy_marks

pytestmark = pytest.mark.slow
IN_CI = {
    "loyalty drops its failures",
    "milliseconds",
    "level 3 sends again after its confirm",
    "every event fails in loyalty, and only the setup declares the retry queues",
}
on_rabbitmq_4 = pytest.mark.only_on_rabbitmq("4.3", reason="RabbitMQ 3 behaves otherwise")


@pytest.mark.parametrize("name", with_heavy_marks(WRONG, IN_CI))
def test_a_wrong_project_gets_a_no_where_it_breaks_the_hand_out(kit, tmp_path, name):
    corpus.check(kit.url, tmp_path, WRONG[name])


@pytest.mark.heavy(reason="CI has other wrong projects")
@on_rabbitmq_4
def test_a_count_in_x_death_goes_round_for_ever_on_rabbitmq_4(kit, tmp_path):
    corpus.check(kit.url, tmp_path, Case(corpus.COUNTS_IN_X_DEATH, "reintentos, DLQ"))


@pytest.mark.heavy(reason="CI has other wrong projects")
@on_rabbitmq_4
def test_an_event_that_reaches_the_brokers_delivery_limit_is_not_called_endless(kit, tmp_path):
    requeues = corpus.before(corpus.COPY, "return channel.basic_reject(method.delivery_tag)")
    edits = [corpus.REJECTS_TO_DLQ, corpus.QUORUM, requeues]
    corpus.check(kit.url, tmp_path, Case(edits, "reintentos", "DLQ"))
