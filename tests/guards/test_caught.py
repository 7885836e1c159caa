"""Each guard is broken in a copy of the kit, and its test notices."""

import pytest

from tests.guards.guard import areas, guards_of
from tests.guards.trial import CAUGHT, trials_on

# With any_broker, this one long file would keep the stage `oldest` running after all its others.
pytestmark = pytest.mark.slow


@pytest.mark.parametrize("area", areas())
def test_each_guard_is_caught_by_its_test(shared_node, tmp_path, area):
    trials = trials_on(shared_node, tmp_path)
    verdicts = {guard.promise: trials.judge(guard) for guard in guards_of(area)}
    assert {promise: one for promise, one in verdicts.items() if one.name != CAUGHT} == {}
