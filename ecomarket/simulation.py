"""Simulated failures for the class. simulate_fail_publisher.py asks for them in a header.

The header x-simulate is a table:
{"consumer": email | loyalty | analytics | all, "mode": text, "number": int}.
`number` is how often the mode flaky fails, or how many milliseconds the mode slow sleeps.
"""

import os
import time
from collections.abc import Iterator
from itertools import cycle

from terminal import console
from common.errors import PermanentError
from common.history import attempt_of, replays_of

HEADER = "x-simulate"
MODES = "transient", "flaky", "permanent", "malformed", "crash", "slow", "duplicate", "unroutable"
NAMES = "Ana", "Eva", "Leo", "Luz", "Noa", "Pol", "Sol", "Teo"
MAX_NUMBER = 3_600_000
CRASH_CODE = 70
ALWAYS = "falla siempre"
NO_REMEDY = "no tiene arreglo"
# The error of the mode permanent ends with this. Stored dead letters may have nothing else, so it
# is what selects them all.
PERMANENT_MARK = f"{ALWAYS} (simulado)"
FOR_GOOD = f"{NO_REMEDY}: {PERMANENT_MARK}"
# For each mode, the value of dead_letter_consumer.py --error that selects its dead letters without
# selecting any real failure, or those of the mode flaky, which say «fallo».
SELECTORS = {
    "transient": '"SimulatedFailure: falla"',
    "permanent": f'"{PERMANENT_MARK}"',
}


class SimulatedFailure(Exception):
    """An error that is retried."""


def numbered(count: int) -> Iterator[tuple[str, str]]:
    """Yield the names and addresses of invented users, among whom a gap or a duplicate shows."""
    for number, name in zip(range(1, count + 1), cycle(NAMES)):
        yield f"{name} {number}", f"{name.lower()}{number}@eco.example"


def effect_of(mode: str, times: int, seconds: float) -> str:
    """Return what an event of this mode does, in few enough words for its line."""
    return {
        "transient": ALWAYS,
        "flaky": "falla una vez" if times == 1 else f"falla {times} veces",
        "permanent": NO_REMEDY,
        "malformed": "no es un evento",
        "crash": "mata al proceso",
        "slow": f"tarda {seconds:g} s",
        "duplicate": "llega dos veces",
        "unroutable": "no tiene cola",
    }.get(mode, mode)  # A student may add a mode.


def selector_of(error_type: str, error_message: str) -> str:
    """Return the selector of a simulated failure that always recurs, and "" for any other."""
    if (error_type, error_message) == (SimulatedFailure.__name__, ALWAYS):
        return SELECTORS["transient"]
    return SELECTORS["permanent"] if is_permanent(error_message) else ""


def is_permanent(error_message: str) -> bool:
    """Return whether this is the error of the mode permanent."""
    return error_message in (FOR_GOOD, PERMANENT_MARK)


def stands_alone(headers: dict) -> bool:
    """Return whether the event kills or delays the process, and so needs a batch of its own."""
    instruction = headers.get(HEADER)
    return isinstance(instruction, dict) and instruction.get("mode") in ("crash", "slow")


def obey(headers: dict, consumer: str, attempts: int) -> None:
    """Fail as the header says, if it names this consumer.

    `attempts` is the number of attempts that an event gets before it becomes a dead letter."""
    instruction = headers.get(HEADER)
    if not isinstance(instruction, dict) or instruction.get("consumer") not in (consumer, "all"):
        return
    mode = instruction.get("mode")
    number = instruction.get("number")
    number = number if isinstance(number, int) and 0 <= number <= MAX_NUMBER else 0
    failed_before = replays_of(headers) * attempts + attempt_of(headers) - 1
    if mode == "transient":
        raise SimulatedFailure(ALWAYS)
    if mode == "flaky" and failed_before < number:
        raise SimulatedFailure(f"fallo {failed_before + 1} de {number}")
    if mode == "permanent":
        raise PermanentError(FOR_GOOD)
    if mode == "slow":
        time.sleep(number / 1000)
    if mode == "crash":
        console.print_error(
            f"{console.clock()} fallo simulado: este proceso muere aquí (código {CRASH_CODE})"
        )
        os._exit(CRASH_CODE)  # like a killed process: nothing is cleaned up
