"""`grade --checklist`: each mistake in a consumer's answer gets its own cell."""

import pytest

from tests.support.checklist import check_mistake, with_heavy_marks
from tools.judge.checklist.cells import NO, UNCHECKED
from tools.judge.checklist.projects import ANALYTICS, LOYALTY

RETRY = "        rabbit.retry("
ACK = "channel.basic_ack(method.delivery_tag)"
REJECT = "channel.basic_reject(method.delivery_tag, requeue=False)"
# Without acks, a consumer reaches its prefetch limit before the last attempts.
STALLED = {"ack": NO, "reintentos": UNCHECKED, "DLQ": UNCHECKED}
# name -> (the cells that are no «sí», words of a reason, the file, its old and its new text)
MISTAKES = {
    "ack before copy": (
        {"ack": NO},
        "antes de publicar",
        *(ANALYTICS, RETRY, f"        {ACK}; return{RETRY[7:]}"),
    ),
    "no ack": (STALLED, "no dio su ack", LOYALTY, ACK, "pass"),
    "no ack after a copy": (
        STALLED,
        "no dio su ack",
        *(ANALYTICS, RETRY, f"        return{RETRY[7:]}"),
    ),
    "one consumer crashes": (
        dict.fromkeys(("ack", "durables", "reintentos", "DLQ"), UNCHECKED),
        f"{LOYALTY} terminó con un error",
        *(LOYALTY, RETRY, "        raise; print("),
    ),
    "one consumer gives up": (
        {"reintentos": NO},
        f"{LOYALTY} no reintenta",
        *(LOYALTY, RETRY, f"        return {REJECT}; print("),
    ),
}
IN_CI = {"ack before copy"}


@pytest.mark.slow
@pytest.mark.any_broker
@pytest.mark.parametrize("mistake", with_heavy_marks(MISTAKES, IN_CI))
def test_a_mistake_of_one_line_changes_only_its_own_cells(kit, tmp_path, mistake):
    check_mistake(kit.url, tmp_path, *MISTAKES[mistake])
