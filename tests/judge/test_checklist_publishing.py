"""`grade --checklist`: each mistake in publishing or declaring gets its own cell."""

import pytest

from tests.support.checklist import SHARED, check_mistake
from tools.judge.checklist.cells import NO, UNCHECKED
from tools.judge.checklist.projects import LOYALTY, PUBLISHER

# name -> (the cells that are no «sí», words of a reason, the file, its old and its new text)
MISTAKES = {
    "an undeclared exchange": (
        {"fanout": NO},
        "no declara",
        *(PUBLISHER, "rabbit.declare_exchange(channel)", "pass"),
    ),
    "one queue for two": (
        {"demo": NO} | dict.fromkeys(("durables", "reintentos", "DLQ"), UNCHECKED),
        "se reparten",
        *(LOYALTY, '"loyalty_queue"', '"email_queue"'),
    ),
    "transient": ({"nivel 2": NO}, "delivery_mode", PUBLISHER, "mode=2))", "mode=1))"),
    "no confirm": (
        {"nivel 3": NO, "reenvío": NO},
        "sin pedir",
        *(PUBLISHER, "3: level_3}", "3: level_2}"),
    ),
    "no resending": ({"reenvío": NO}, "otra vez", PUBLISHER, "(1, 2, 4, 8, 16)", "()"),
    "a transient queue": (
        {"durables": NO},
        "no es durable",
        *(SHARED, "queue_declare(queue, durable=True", "queue_declare(queue, durable=False"),
    ),
}


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
@pytest.mark.slow
@pytest.mark.any_broker
@pytest.mark.parametrize("mistake", MISTAKES)
def test_a_mistake_of_one_line_changes_only_its_own_cells(kit, tmp_path, mistake):
    check_mistake(kit.url, tmp_path, *MISTAKES[mistake])
