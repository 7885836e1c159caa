"""`grade --checklist` gives «sí» to a right project of any style, and no mark to a doubt."""

import pytest

from tests.judge import corpus
from tests.judge.corpus import RIGHT, UNDECIDABLE, Case
from tests.support.checklist import with_heavy_marks

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("name", with_heavy_marks(RIGHT, {"the next wait from x-death"}))
def test_a_right_project_gets_a_yes_in_every_column(kit, tmp_path, name):
    corpus.check(kit.url, tmp_path, RIGHT[name])


@pytest.mark.parametrize("name", with_heavy_marks(UNDECIDABLE, set()))
def test_what_the_wire_cannot_decide_stays_unchecked(kit, tmp_path, name):
    corpus.check(kit.url, tmp_path, UNDECIDABLE[name])


@pytest.mark.heavy(reason="CI has another right project")
@pytest.mark.only_on_rabbitmq("3.10", reason="RabbitMQ 4 does not continue the count of x-death")
def test_a_count_in_x_death_is_right_on_rabbitmq_3(kit, tmp_path):
    corpus.check(kit.url, tmp_path, Case(corpus.COUNTS_IN_X_DEATH))


@pytest.mark.heavy(reason="it waits for a script that never ends")
def test_a_script_that_never_ends_is_stopped_and_named_and_keeps_its_cells(kit, tmp_path):
    hangs = "\n\n\ndef retry(", "\n    time.sleep(600)\n\n\ndef retry("
    corpus.check(kit.url, tmp_path, Case([hangs], words="setup_queues.py no terminó en 20 s"))
