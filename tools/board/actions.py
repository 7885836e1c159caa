"""What the buttons of the page do, to real programs and to the broker. Each answers in a sentence.

Many threads call do(): who waits for its answer holds no other up.
"""

import json
import re
import threading
import time
import unicodedata
from collections.abc import Callable, Collection, Mapping
from concurrent.futures import Future
from types import MappingProxyType
from typing import Any

from ecomarket import CONSUMERS
from ecomarket.formats.fields import BAD_NAME, NAME
from simulate_fail_publisher import MODES
from terminal.cli import EXIT_BAD_CONFIG, EXIT_BAD_DATA, EXIT_USAGE
from terminal.config import KitError
from tools.board.log import Log
from tools.board.scripts import STOP_S, Script, Scripts
from tools.system.launcher import PAUSES_S
from tools.trace.clients import Process

DOUBLE_CLICK_S = 0.5  # what Windows takes for one
START_S = 20  # until a consumer says something
SURVIVES_S = 0.5  # the first event may kill it
TROUBLE_S = 1  # until one that says what is wrong has ended
SLOW_S = 30  # of the simulated failure: time to ask the class, and to kill the consumer
MAX_EVENTS = 100_000  # of one click
RATES = [half / 2 for half in range(21)]  # events a second, of the slider
SCRIPTS = {
    "email": "email_consumer_simple",
    "loyalty": "loyalty_consumer_simple",
    "analytics": "analytics_consumer",
}
LISTENS = ": escucha "  # in the line that a consumer prints once it consumes
OUTCOMES = {  # of events and of dead letters; lo: one, or many
    "sent": "no se pide confirmación",
    "confirmed": "el broker {lo} confirmó",
    "returned": "ninguna cola {lo} recibe",
    "unconfirmed": "el broker no contestó",
    "replayed": "su cola {lo} tiene otra vez",
    "discarded": "el broker {lo} borró",
    "worn_out": "dead_letter_queue {lo} conserva, tras tres reenvíos",
    "refused": "dead_letter_queue {lo} conserva, porque su cola falta o está llena",
    "unknown_queue": "dead_letter_queue {lo} conserva, porque no se sabe de qué cola vino",
}
BROKER = {
    "restart": "El broker se ha reiniciado.",
    "kill": "El broker ha muerto de golpe.",
    "start": "El broker está en marcha.",
    "thaw": "El broker contesta otra vez.",
    "freeze": "El broker está congelado: acepta conexiones y no contesta.",
}


class WrongRequest(KitError):
    """No button asks for this."""

    exit_code = EXIT_USAGE


class Unsure(KitError):
    """What the order would delete. The page asks, and sends it again with "sure"."""


class Actions:
    """find: a program, by its id on the page. cut: closes a connection, by its number. act: does
    one of BROKER to the broker. more: other actions, by name."""

    def __init__(
        self,
        log: Log,
        scripts: Scripts,
        find: Callable[[str], Process | None],
        cut: Callable[[int], None],
        act: Callable[[str], None],
        more: Mapping[str, Callable[[dict[str, Any]], str]] = MappingProxyType({}),
    ):
        self._log, self._scripts, self._find, self._cut = log, scripts, find, cut
        self._act, self._one_act = act, threading.Lock()
        self._actions = {
            "publish": self._publish,
            "fail": self._fail,
            "replay": self._replay,
            "discard": self._discard,
            "start": self._start,
            "stop": self._stop,
            "kill": self._kill,
            "slow": self._slow,
            "fast": self._fast,
            "cut": self._cut_off,
            "broker": self._break,
            "rate": self._keep_publishing,
            **more,
        }
        self._stream, self._one_stream = list[Script](), threading.Lock()  # the slider's publisher
        self._clicks: dict[str, tuple[float, Future[str]]] = {}  # the last ones
        self._clicks_lock = threading.Lock()

    def do(self, request: dict[str, Any]) -> str:
        """The same request again within DOUBLE_CLICK_S is a double click: it does nothing, and gets
        the first one's answer. Raises KitError."""
        now, click = time.monotonic(), json.dumps(request, sort_keys=True)
        with self._clicks_lock:
            self._clicks = {
                click: (at, answer)
                for click, (at, answer) in self._clicks.items()
                if now - at < DOUBLE_CLICK_S
            }
            is_first = click not in self._clicks
            _, answer = self._clicks.setdefault(click, (now, Future()))
        if is_first:
            try:
                answer.set_result(self._actions[_one_of(request, "do", self._actions)](request))
            except BaseException as error:
                answer.set_exception(error)
        return answer.result()

    # ------------------------------------------------------------ publishing

    def _publish(self, request: dict[str, Any]) -> str:
        level, count = _one_of(request, "level", (1, 2, 3)), _count(request)
        nombre = request.get("nombre")
        if not isinstance(nombre, str) or not NAME.fullmatch(nombre):
            raise WrongRequest(f"{BAD_NAME}.")
        # With =, also a name that begins with a dash is one.
        return self._run(
            f"{_events(count)} con el nivel {level}",
            count,
            "events_publisher_levels",
            f"--level={level}",
            f"--count={count}",
            f"--nombre={nombre}",
            f"--email={email_of(nombre)}",
        )

    def _fail(self, request: dict[str, Any]) -> str:
        mode, count = _one_of(request, "mode", MODES), _count(request)
        consumer = _one_of({"consumer": "all"} | request, "consumer", (*CONSUMERS, "all"))
        more = [f"--seconds={SLOW_S}"] if mode == "slow" else _flag(request, "times")
        return self._run(
            f"{_events(count)} con un fallo simulado",
            count,
            "simulate_fail_publisher",
            f"--mode={mode}",
            f"--count={count}",
            f"--consumer={consumer}",
            *more,
        )

    def _keep_publishing(self, request: dict[str, Any]) -> str:
        """With "times", each event fails so often in "consumer"."""
        rate = request.get("rate")
        if type(rate) not in (int, float) or rate not in RATES:
            raise WrongRequest(f"El ritmo va de 0 a {RATES[-1]:g} eventos por segundo.")
        command = ["events_publisher_levels", "--level=3", "--nombre=Eva", "--email=eva@eco.com"]
        if "times" in request:
            command = [
                "simulate_fail_publisher",
                "--mode=flaky",
                *_flag(request, "times"),
                f"--consumer={_one_of(request, 'consumer', CONSUMERS)}",
            ]
        with self._one_stream:
            self._scripts.end(self._stream)
            confirmed = sum(script.outcomes["confirmed"] for script in self._stream)
            self._stream.clear()
            if not rate:
                return f"Ya no se publica. Eventos que confirmó el broker: {confirmed}."
            self._stream.append(
                self._scripts.start(*command, "--json", f"--rate={rate}", f"--count={MAX_EVENTS}")
            )
        return f"Eventos por segundo: {rate:g}".replace(".", ",") + "."

    def _replay(self, _: dict[str, Any]) -> str:
        return self._run("", 0, "dead_letter_consumer", "--replay")

    def _discard(self, _: dict[str, Any]) -> str:
        return self._run("", 0, "dead_letter_consumer", "--discard", "--yes")

    def _run(self, subject: str, count: int, script: str, *arguments: str) -> str:
        """Run a script to its end. count: of the events that it publishes; 0 for dead letters."""
        if self._log.scene and self._log.scene.broker == "down":
            raise KitError("El broker está parado. Arráncalo antes.")
        ended = self._scripts.start(script, "--json", *arguments)
        code, outcomes = ended.wait(), ended.outcomes
        if code and outcomes.keys() == {"sent"}:  # the connection broke: nobody knows what arrived
            raise KitError(ended.last_line)
        if code in (EXIT_BAD_CONFIG, EXIT_BAD_DATA) and ended.last_line:  # it says what was refused
            raise KitError(ended.last_line)
        if not outcomes and (code or subject):
            raise KitError(ended.last_line or f"{script}.py terminó sin decir nada.")
        if not outcomes:
            return "No hay mensajes fallidos."
        count = count or outcomes.total()
        if not subject:
            subject = "Un mensaje fallido" if count == 1 else f"{count} mensajes fallidos"
        shown = [
            OUTCOMES.get(outcome, outcome).format(lo="lo" if count == 1 else "los")
            + f" ({number})" * (len(outcomes) > 1)
            for outcome, number in outcomes.items()
        ]
        return f"{subject}: {'; '.join(shown)}."

    # ------------------------------------------------------------ programs

    def _start(self, request: dict[str, Any]) -> str:
        name = _one_of(request, "consumer", SCRIPTS)
        pace = _one_of({"pace": "fast"} | request, "pace", PAUSES_S)
        script = self._scripts.start(*consumer_command(request))
        self._scripts.set_pace(script, pace)
        script.wait_for_a_line(START_S)
        listens = LISTENS in script.first_line
        if script.wait(SURVIVES_S if listens else TROUBLE_S) is not None:
            raise KitError(f"{name} terminó nada más arrancar: {script.last_line}")
        return f"{name} está en marcha. {'' if listens else script.last_line}".strip()

    def _stop(self, request: dict[str, Any]) -> str:
        name, script = self._ours(request)
        script.stop()
        if script.wait(STOP_S) is None:
            return f"{name} termina lo que tiene en curso."
        return f"{name} ha terminado bien. {script.last_line}"

    def _kill(self, request: dict[str, Any]) -> str:
        name, script = self._ours(request)
        what_returns = self._what_returns(request)
        script.kill()
        script.wait(STOP_S)
        return f"{name} ha muerto de golpe: {what_returns}."

    def _slow(self, request: dict[str, Any]) -> str:
        name, script = self._ours(request)
        self._scripts.set_pace(script, "slow")
        return f"{name} tarda ahora un segundo más con cada evento."

    def _fast(self, request: dict[str, Any]) -> str:
        name, script = self._ours(request)
        self._scripts.set_pace(script, "fast")
        return f"{name} trabaja otra vez tan deprisa como puede."

    def _cut_off(self, request: dict[str, Any]) -> str:
        name, program = self._program(request)
        if not program.open:
            raise KitError(f"{name} no está conectado ahora.")
        what_returns = self._what_returns(request)
        for number in list(program.open):
            self._cut(number)
        return f"La conexión de {name} está cortada: {what_returns}."

    def _what_returns(self, request: dict[str, Any]) -> str:
        _, program = self._program(request)
        scene = self._log.scene
        if (
            scene
            and not scene.busy
            and not any(queue.unacked for queue in scene.queues if queue.name == program.queue)
        ):
            return "no tenía nada sin ack"
        return "lo que tenía sin ack vuelve a su cola"

    def _program(self, request: dict[str, Any]) -> tuple[str, Process]:
        program = self._find(str(request.get("program")))
        if not program:
            raise KitError("Ese programa ya no está.")
        return program.name, program

    def _ours(self, request: dict[str, Any]) -> tuple[str, Script]:
        name, program = self._program(request)
        script = self._scripts.get(program.pid)
        if not script:
            raise KitError(
                f"{name} no lo arrancó el tablero: desde aquí solo se puede cortar su conexión."
            )
        return name, script

    # ------------------------------------------------------------ the broker

    def _break(self, request: dict[str, Any]) -> str:
        act = _one_of(request, "act", BROKER)
        with self._one_act:
            self._act(act)
        return BROKER[act]


def consumer_command(request: dict[str, Any]) -> tuple[str, ...]:
    return SCRIPTS[request["consumer"]], *_flag(request, "prefetch")


def _flag(request: dict[str, Any], name: str) -> list[str]:
    """For a number that the request may have. The script checks its range."""
    if type(request.get(name, 0)) is not int:
        raise WrongRequest(f"El valor de {name} tiene que ser un número entero.")
    return [f"--{name}={request[name]}"] if name in request else []


def email_of(nombre: str) -> str:
    """An address that an event may carry, whatever the name is."""
    letters = unicodedata.normalize("NFKD", nombre).encode("ascii", "ignore").decode().lower()
    return f"{re.sub('[^a-z0-9]', '', letters)[:40] or 'usuario'}@eco.com"


def _events(count: int) -> str:
    return "Un evento" if count == 1 else f"{count} eventos"


def _count(request: dict[str, Any]) -> int:
    count = request.get("count", 1)
    if type(count) is not int or not 1 <= count <= MAX_EVENTS:
        raise WrongRequest(f"El número de eventos va de 1 a {MAX_EVENTS}.")
    return count


def _one_of(request: dict[str, Any], name: str, choices: Collection[Any]) -> Any:
    value = request.get(name)
    if type(value) not in (str, int) or value not in choices:
        raise WrongRequest(
            f"El tablero no conoce ese valor de {name}. Vale uno de estos:"
            f" {', '.join(map(str, choices))}."
        )
    return value
