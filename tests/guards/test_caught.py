"""Each guard is broken in a copy of the kit, and its test notices."""

import pytest

from tests.guards.guard import areas, guards_of
from tests.guards.trial import CAUGHT, trials_on

# With any_broker, this one long file would keep the stage `oldest` running after all its others.
pytestmark = pytest.mark.slow


def area_parameter(area):
    heavy = pytest.mark.heavy(reason="it has many guards, and takes minutes")
    return pytest.param(area, marks=[heavy] if area in ("publishing", "subscriber") else [])


@pytest.mark.parametrize("area", [area_parameter(area) for area in areas()])
def test_each_guard_is_caught_by_its_test(shared_node, tmp_path, area):
    trials = trials_on(shared_node, tmp_path)
    verdicts = {guard.promise: trials.judge(guard) for guard in guards_of(area)}
    assert {promise: one for promise, one in verdicts.items() if one.name != CAUGHT} == {}
