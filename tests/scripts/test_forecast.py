"""The simulator says what will happen to its events."""

import pytest

from ecomarket import CONSUMERS
from tests.support.kit import ADDED
from tests.support.signups import without_broker

pytestmark = pytest.mark.any_broker
SIMULATOR = "simulate_fail_publisher.py"


def test_the_retry_demo_is_told_how_many_dead_letters_come_and_when(kit):
    said = kit.using(delays="5,30,120").call_ok(SIMULATOR, "--count", "3").stdout
    assert "fallará 4 veces en email, loyalty" in said and "esperará 5, 30 y 120 s" in said
    assert ADDED or "155 s habrá 9 mensajes fallidos" in said
    assert "Esto supone consumidores del kit con estos mismos ajustes, y sin --ephemeral." in said
    assert said.count("Nadie escucha") == len(CONSUMERS)
    assert "python analytics_consumer.py" in said


@pytest.mark.parametrize(
    "flags, failures, ending, dead_letters",
    [
        ("--mode flaky --times 2", 2, "Tras esa espera de 0.3 s saldrá bien", 0),
        ("--mode flaky --times 9", 3, "Tras esa espera de 0.3 s habrá un mensaje fallido", 1),
        ("--mode permanent", 1, "Enseguida habrá un mensaje fallido", 1),
    ],
)
def test_what_the_simulator_foretells_happens(kit, flags, failures, ending, dead_letters):
    kit = kit.using(delays="0.1,0.2")
    email = kit.start_consumer("email")
    said = kit.call_ok(SIMULATOR, "--consumer", "email", *flags.split()).stdout
    assert ending in said and "Nadie escucha" not in said
    assert f"fallará {'una vez' if failures == 1 else f'{failures} veces'} en email." in said
    email.wait_for("dead_letter_queue" if dead_letters else "correo enviado")
    assert email.text().count("falló →") == failures
    kit.wait_for_depth("dead_letter_queue", dead_letters)


@pytest.mark.parametrize(
    "flags, effect",
    [
        ("--count 1", "falla siempre"),
        ("--mode flaky --times 2", "falla 2 veces"),
        ("--mode slow --seconds 0.5", "tarda 0.5 s"),
        ("--mode duplicate", "llega dos veces"),
    ],
)
def test_the_line_of_an_event_says_what_it_will_do(kit, flags, effect):
    assert f" · {effect} · " in kit.call_ok(SIMULATOR, *flags.split()).stdout


def test_nothing_is_foretold_of_events_that_no_queue_has(kit, tmp_path):
    returned = kit.call_ok(SIMULATOR, "--mode", "unroutable").stdout
    unsent = without_broker(tmp_path).call(SIMULATOR, "--timeout", "1").stdout
    assert "fallará" not in returned + unsent and "Nadie escucha" not in returned + unsent
