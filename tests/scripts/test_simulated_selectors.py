"""The simulator's advice for a mode selects the dead letters of that mode, and no others."""

import shlex

import pytest

from common.errors import PermanentError
from ecomarket.simulation import HEADER, SELECTORS, SimulatedFailure, obey
from tests.support.dead_letters import SCRIPT, dead_letter, objects


def error_of(mode):
    with pytest.raises((SimulatedFailure, PermanentError)) as raised:
        obey({HEADER: {"consumer": "all", "mode": mode, "number": 4}}, "email", 4)
    return raised.value


def test_the_advice_of_each_mode_selects_its_own_dead_letters_and_the_stored_ones(kit):
    kit.declare()
    made = {mode: dead_letter(kit, error=error_of(mode)) for mode in (*SELECTORS, "flaky")}
    stored = dead_letter(kit, error=PermanentError("falla siempre (simulado)"))
    for real in OSError("falla siempre"), PermanentError("no tiene arreglo"):
        dead_letter(kit, error=real)

    def selected(selector):
        shown = kit.call_ok(SCRIPT, "--discard", "--dry-run", "--json", "--error", selector)
        return [found["id"] for found in objects(shown)]

    assert "no tiene arreglo" in str(error_of("permanent"))
    assert selected(*shlex.split(SELECTORS["transient"])) == [made["transient"]]
    assert selected(*shlex.split(SELECTORS["permanent"])) == [made["permanent"], stored]
    assert selected("falla siempre (simulado)") == [made["permanent"], stored]
