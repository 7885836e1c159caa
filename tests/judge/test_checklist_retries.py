"""`grade --checklist`: each mistake in the way of a failed event gets its own cell."""

import pytest

from tests.support.checklist import SHARED, check_mistake
from tools.judge.checklist.cells import NO
from tools.judge.checklist.projects import READER

WAY_BACK = '"x-dead-letter-routing-key": queue}'
# name -> (the cells that are no «sí», words of a reason, the file, its old and its new text)
MISTAKES = {
    "milliseconds": ({"reintentos": NO}, "en milisegundos", SHARED, "delay_s * 1000", "delay_s"),
    "equal delays": ({"reintentos": NO}, "5, 5 y 5 s", SHARED, "(5, 30, 120)", "(5, 5, 5)"),
    "a retry for all": (
        {"reintentos": NO},
        "de otro consumidor",
        *(SHARED, WAY_BACK, '"x-dead-letter-exchange": EXCHANGE}'),
    ),
    "a retry for nobody": ({"reintentos": NO, "DLQ": NO}, "no vuelve", SHARED, WAY_BACK, "}"),
    "the reader's queue": (
        {"DLQ": NO},
        "no lee de",
        *(READER, "rabbit.DEAD_LETTER_QUEUE", '"fallidos"'),
    ),
    "a dropped failure": (
        {"reintentos": NO, "DLQ": NO},
        "ninguno reintenta",
        *(SHARED, "    publish_confirmed(connection, body, copy", "    dict(a=body, b=copy"),
    ),
}


@pytest.mark.heavy(reason="CI has quicker tests of the judge")
@pytest.mark.slow
@pytest.mark.any_broker
@pytest.mark.parametrize("mistake", MISTAKES)
def test_a_mistake_of_one_line_changes_only_its_own_cells(kit, tmp_path, mistake):
    check_mistake(kit.url, tmp_path, *MISTAKES[mistake])
