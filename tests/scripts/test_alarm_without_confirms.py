"""Levels 1 and 2 get no answer from the broker, but they hear of its alarms."""

import pytest

from tests.support.refusals import PUBLISHER, USER


@pytest.mark.slow
def test_levels_1_and_2_name_an_alarm_while_they_wait_and_when_they_give_up(own_kit):
    own_kit.declare()
    own_kit.node.ctl("set_disk_free_limit", "100000GB")
    try:
        long = own_kit.start(PUBLISHER, "--level", "2", *USER, "--count", "9999", "--rate", "5")
        short = own_kit.start(PUBLISHER, "--level", "1", *USER, "--count", "3", "--rate", "5")
        long.wait_for("alarma de memoria o de disco. Se espera")
        long.interrupt()
        assert short.end() == 3
        assert "libera memoria o disco" in short.text() and "en marcha" not in short.text()
    finally:
        own_kit.node.ctl("set_disk_free_limit", "50MB")
