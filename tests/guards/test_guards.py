"""The lists of guards fit the code, and only a test that notices a broken guard catches it."""

from dataclasses import replace

import pytest

from tests.guards.guard import Guard, areas, guards_of
from tests.guards.trial import CAUGHT, SURVIVED, UNPROVEN, Trials
from tests.support.paths import ROOT

SHOP = """
def total(prices):
    return sum(prices)
"""
TESTS = """
import pytest
from shop import total

@pytest.fixture
def checked():
    assert total([1, 2]) == 3

@pytest.mark.quick
def test_total():
    assert total([1, 2]) == 3

@pytest.mark.quick
def test_nothing():
    total([1, 2])

@pytest.mark.quick
def test_always_fails():
    assert False

@pytest.mark.quick
def test_skipped():
    pytest.skip("no broker")

@pytest.mark.quick
def test_fixture(checked):
    pass

def test_slow():
    assert total([1, 2]) == 3
"""
GUARD = Guard("All prices count.", "shop.py", "sum(", "max(", "test_shop.py::test_total")
# The changes to GUARD, the verdict, and a part of its reason.
CASES = {
    "caught": ({}, CAUGHT, "2 == 3"),
    "survivor": ({"test": "test_shop.py::test_nothing"}, SURVIVED, "passes"),
    "not quick": ({"test": "test_shop.py::test_slow"}, UNPROVEN, "not quick"),
    "always fails": ({"test": "test_shop.py::test_always_fails"}, UNPROVEN, "unbroken"),
    "skipped": ({"test": "test_shop.py::test_skipped"}, UNPROVEN, "skipped"),
    "fixture fails": ({"test": "test_shop.py::test_fixture"}, UNPROVEN, "could not run"),
    "no such test": ({"test": "test_shop.py::test_gone"}, UNPROVEN, "no test"),
    "no such text": ({"text": "min("}, UNPROVEN, "0 times"),
    "text twice": ({"text": "prices"}, UNPROVEN, "2 times"),
    "syntax": ({"broken": "sum(("}, UNPROVEN, "syntax error"),
    "import": ({"text": "def", "broken": "import gone\ndef"}, UNPROVEN, "imported"),
    "misspelt name": ({"broken": "summ("}, UNPROVEN, "NameError"),
}


@pytest.mark.parametrize("area", areas())
def test_each_guard_names_a_text_that_occurs_once_and_a_test_that_exists(area):
    mistakes = {guard.promise: guard.mistake(ROOT) for guard in guards_of(area)}
    assert len(mistakes) == len(guards_of(area)), "two guards have the same promise"
    assert [f"{promise} {mistake}" for promise, mistake in mistakes.items() if mistake] == []


@pytest.fixture
def shop(tmp_path):
    (tmp_path / "shop.py").write_text(SHOP)
    (tmp_path / "test_shop.py").write_text(TESTS)
    return tmp_path


def trials_in(folder, broker_answers=lambda: True, **options):
    return Trials(folder, {}, broker_answers, **options)


@pytest.mark.slow
@pytest.mark.parametrize("changes, name, reason", CASES.values(), ids=CASES)
def test_a_guard_is_caught_only_by_a_quick_test_that_it_makes_fail(shop, changes, name, reason):
    verdict = trials_in(shop).judge(replace(GUARD, **changes))
    assert verdict.name == name
    assert reason in verdict.reason
    assert (shop / "shop.py").read_text() == SHOP


@pytest.mark.slow
def test_a_failure_proves_nothing_if_the_broker_is_gone(shop):
    answers = iter([True, False])
    verdict = trials_in(shop, lambda: next(answers)).judge(GUARD)
    assert (verdict.name, verdict.reason) == (UNPROVEN, "the broker does not answer")


@pytest.mark.not_on_windows("a kill during its start can leave a child of .venv's Python behind")
def test_a_test_that_does_not_end_in_time_proves_nothing(shop):
    verdict = trials_in(shop, timeout_s=0.001).judge(GUARD)
    assert verdict.name == UNPROVEN
    assert "has not ended" in verdict.reason
