"""The handler with its ledger, and no broker: python -m pytest"""

import pytest
from consumer import TABLES, bill
from ledger import Ledger


def test_an_order_that_arrives_twice_is_billed_once() -> None:
    ledger = Ledger(":memory:", TABLES)
    for _ in range(2):
        ledger.once({"id": "A-1", "order_id": "7", "total": "19.90"}, bill)
    assert ledger.db.execute("SELECT * FROM bills").fetchall() == [("7", "19.90")]


def test_an_order_that_fails_is_not_noted_as_done() -> None:
    ledger = Ledger(":memory:", TABLES)
    with pytest.raises(KeyError):
        ledger.once({"id": "A-1"}, bill)
    assert not ledger.knows({"id": "A-1"})
