"""The stages of `kit.py build`, in their order."""

from collections.abc import Callable
from typing import NamedTuple

from common.exchange import EXCHANGE
from tools.judge.stages.checks import (
    check_acks_after_the_work,
    check_connects,
    check_has_a_queue,
    check_poison_is_dead_lettered,
    check_processes_an_event,
    check_retries,
    check_skips_duplicates,
    check_survives_a_kill,
)
from tools.judge.stages.scenario import Scenario


class Stage(NamedTuple):
    title: str
    run: Callable[[Scenario], None]


STAGES = [
    Stage("se conecta", check_connects),
    Stage(f"una cola durable y suya, enlazada a {EXCHANGE}", check_has_a_queue),
    Stage("el primer evento, y su efecto", check_processes_an_event),
    Stage("el ack, después del trabajo", check_acks_after_the_work),
    Stage("muere mientras trabaja: nada se pierde", check_survives_a_kill),
    Stage("llega dos veces: un solo efecto", check_skips_duplicates),
    Stage("falla: vuelve más tarde, sin detener a los demás", check_retries),
    Stage(
        "veneno: acaba entre los mensajes fallidos, y lo demás sigue", check_poison_is_dead_lettered
    ),
]
