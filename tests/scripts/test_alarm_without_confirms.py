"""During an alarm no level gets an answer from the broker, but each hears of the alarm."""

import pytest

from common import connection
from terminal.exit_codes import EXIT_PARTLY
from tests.support.refusals import PUBLISHER, USER

SLOWLY = "--rate", "5"


@pytest.fixture
def alarmed(own_kit):
    """Return a Kit whose broker reads nothing from a connection that publishes."""
    own_kit.declare()
    own_kit.node.ctl("set_disk_free_limit", "100000GB")
    yield own_kit
    own_kit.node.ctl("set_disk_free_limit", "50MB")


@pytest.mark.heavy(reason="it waits until publishers give up in an alarm")
def test_levels_1_and_2_name_an_alarm_while_they_wait_and_when_they_give_up(alarmed, monkeypatch):
    # pika's close() returns as if these events had been sent.
    bursts = [alarmed.start(PUBLISHER, "--level", level, *USER, "--count", "50") for level in "12"]
    for burst in bursts:
        assert burst.end() == EXIT_PARTLY, burst.text()
        assert "Se perdió la conexión con el broker" in burst.text()
    assert alarmed.depth("email_queue") < 100

    long = alarmed.start(PUBLISHER, "--level", "2", *USER, "--count", "9999", *SLOWLY)
    short = alarmed.start(PUBLISHER, "--level", "1", *USER, "--count", "3", *SLOWLY)
    long.wait_for("alarma de memoria o de disco. Se espera")
    long.interrupt()
    assert short.end() == EXIT_PARTLY
    assert "libera memoria o disco" in short.text() and "en marcha" not in short.text()

    # A publisher that still has events to send gives up too, if the alarm lasts.
    monkeypatch.setattr(connection, "BLOCKED_TIMEOUT_S", 1)
    ended = alarmed.call(PUBLISHER, "--level", "1", *USER, "--count", "999", *SLOWLY)
    assert ended.returncode == EXIT_PARTLY and "Se perdió la conexión con el broker" in ended.stderr


@pytest.mark.heavy(reason="it takes many seconds")
def test_the_last_advice_of_level_3_is_about_the_alarm_that_it_has_named(alarmed):
    ended = alarmed.call(PUBLISHER, "--level", "3", *USER, "--timeout", "5")
    assert "alarma de memoria o de disco. Se espera" in ended.stdout
    assert "Libera memoria o disco" in ended.stderr and "broker up" not in ended.stderr
