"""Print the log records of common/ on the terminal, in Spanish."""

import logging
from functools import partial
from typing import Any

from terminal import console
from common.errors import FatalError, NotConfirmed
from terminal.config import EXCHANGE_TYPE, TOPOLOGY_FILE
from terminal.config.url_parts import NAME_BYTES
from terminal.console import format_number
from terminal.sentences import causes, mistakes, problems
from terminal.urls import masked

SENTENCES = {  # by the code of the log record
    "unreachable": "Sin conexión con el broker: {why}. {advice}Se reintenta.",
    "lost": "Sin conexión con el broker: {why}. {advice}Se reintenta.",
    "missing": "Falta una cola o un exchange ({why}). Se espera a que alguien lo declare.",
    "stream": "{0} es un stream, y un reintento llegaría a todos sus lectores: no se reintenta.",
    "not_undone": "El evento {0} falló después de once(), y su reintento será un duplicado: haz"
    " todo el trabajo dentro de la función que le das a once().",
    "foreign_dead_letter": "El evento {0} es un mensaje fallido de {1}: tras su ack aquí, esa cola"
    " ya no lo recibirá.",
    "connected_again": "Conectado de nuevo con el broker.",
    "blocked": "El broker no admite mensajes: tiene una alarma de memoria o de disco. Se espera.",
    "unblocked": "El broker admite mensajes otra vez.",
    "queue_gone": "La cola {0} no está: se declara de nuevo.",
    "not_declared": "La cola {0} sigue sin existir después de declare(). Quizá le falta"
    " exchange.declare_retries(channel, settings, QUEUE): añádelo y arranca de nuevo. Mientras"
    " tanto, lo que falla espera sin ack. Este evento falló así: {why}",
    "refused": "{0} no admite mensajes ahora: lo que falla espera sin ack, y lo demás sigue.",
    "slow_events": "Los eventos tardan: los que esperan aquí vuelven a la cola. Desde ahora, como"
    " mucho {0} a la vez.",
    "no_turn": "Otra terminal está con los mensajes fallidos: se espera a que termine.",
    "held_back": "El evento {0} sigue en la bandeja de salida, y se reintenta. {why}",
    "reused_id": "La bandeja de salida ha usado el id {0} para dos eventos: da a cada fila un id"
    " que no se repita nunca.",
    "outbox_failed": "Falló la bandeja de salida, y se reintenta. {why}",
}
_PAUSE = "Pausa de {pause} s antes del reintento de conexión {number}."
_BACKOFF_LINES = {
    "backoff": [_PAUSE],
    "backoff_ceiling": [_PAUSE, "La pausa ya no crece: es de {ceiling} s como mucho."],
    "still_trying": ["Ya van {outage} s de espera. Sigue el reintento de conexión {number}."],
}
_ADVICE = {  # by the code of the advice
    "prefetch": "Si los eventos tardan, prueba con un --prefetch menor.",
    "alarm": "Libera memoria o disco en su equipo: rabbitmq-diagnostics alarms dice cuál de los dos"
    " falta.",
} | causes.ADVICE
QUEUES_GONE = "El exchange no tiene ninguna cola: se declaran de nuevo las del kit."
_NO_BINDING = 'Ningún enlace coincide con la clave "{0}": se declaran de nuevo las colas del kit.'
NO_QUEUE = "Ninguna cola lo recibe."
_FULL_QUEUE = (
    "Una cola lo rechaza, porque está llena o ahora no admite mensajes. Las demás sí lo reciben,"
    " y otra vez en cada reintento; por eso los reintentos se espacian. Arranca el consumidor de"
    " esa cola, o amplía su límite."
)
_UNDELIVERED_REASONS = {"return": NO_QUEUE, "nack": _FULL_QUEUE}  # by the broker's answer
_INVALID_ROW_ADVICE = {  # by the code of an InvalidRow
    "body": "Su columna body es NULL, o no es texto: guarda en ella encode(evento), y corrige o"
    " borra esa fila.",
    "key": f"Su clave no es un texto de hasta {NAME_BYTES} bytes: corrige routing_key() en"
    f" {TOPOLOGY_FILE}.",
}
STEPS = {
    "committed": "commit",
    "confirmed": "copia confirmada por el broker",
    "acked": "ack",
    "lost": "sin ack, se perdió el canal: llegará otra vez",
}


class Printer(logging.Handler):
    def __init__(self, level: int = logging.NOTSET) -> None:
        super().__init__(level)
        self.advice_code = ""  # for the last problem with the broker, until that is over
        self._last = ""  # the last sentence that was printed
        self._advised: set[str] = set()  # Advice that has not helped is not given again.

    def emit(self, record: logging.LogRecord) -> None:
        code = getattr(record, "code", "")
        arguments: Any = record.args
        if code in ("blocked", "unblocked", "connected_again"):
            self.advice_code = "alarm" if code == "blocked" else ""
        if code == "step":
            console.print_line(
                f"{console.clock()}   {console.clean(_describe_delivery_step(*arguments))}"
                f" · entrega {arguments[1].tag}"
            )
        elif code == "held_back":
            why = _describe_outbox_row_error(arguments[1])
            text = SENTENCES[code].format(console.short(arguments[0]), why=why)
            self._print(text, record, may_repeat=False)
        elif code == "outbox_failed":
            text = SENTENCES[code].format(why=_describe_error(arguments[0]))
            self._print(text, record, may_repeat=False)
        elif code == "not_declared":
            text = SENTENCES[code].format(
                console.clean(arguments[0]), why=_describe_error(arguments[1])
            )
            self._print(text, record, may_repeat=False)
        elif code == "queue_gone":
            self._print(_describe_returned_message(arguments[0], record), record, may_repeat=False)
        elif code in ("unreachable", "lost", "missing"):
            self._print_connection_failure(code, arguments[0], record)
        elif code in _BACKOFF_LINES:
            _print_backoff(code, record, *arguments)
        elif code == "connected_again":
            self._print(_describe_reconnection(record), record, may_repeat=True)
        elif code in SENTENCES:
            text = SENTENCES[code].format(*map(console.clean, arguments))
            self._print(text, record, may_repeat=True)

    def _print_connection_failure(
        self, code: str, cause: BaseException, record: logging.LogRecord
    ) -> None:
        advice_code = ""
        if code == "unreachable" or causes.needs_restart(cause):  # Waiting may not help.
            urls = [record.broker] if hasattr(record, "broker") else []
            advice_code = causes.advice_code(cause, urls)
        elif getattr(cause, "code", "") in ("unacked", "cancelled"):
            advice_code = "prefetch"
        self.advice_code = advice_code or causes.advice_code(cause)
        sentence = partial(SENTENCES[code].format, why=causes.describe(cause))
        if advice_code and advice_code not in self._advised:
            self._advised.add(advice_code)
            self._print(sentence(advice=f"{_ADVICE[advice_code]} "), record, may_repeat=True)
            self._last = sentence(advice="")
        else:  # Two different causes may give the same sentence.
            self._print(sentence(advice=""), record, may_repeat=False)

    def _print(self, text: str, record: logging.LogRecord, may_repeat: bool) -> None:
        if may_repeat or text != self._last:
            colour = "warn" if record.levelno >= logging.WARNING else "ok"
            console.print_line(f"{console.clock()} {text}", colour)
        self._last = text


def _print_backoff(code: str, record: Any, number: int, pause_s: float) -> None:
    """Print a pause, indented below the sentence that says why there is no connection."""
    for line in _BACKOFF_LINES[code]:
        text = line.format(
            number=number,
            pause=format_number(pause_s),
            ceiling=format_number(record.ceiling_s),
            outage=round(record.outage_s),
        )
        console.print_line(f"{console.clock()}   {text}")


def _describe_reconnection(record: Any) -> str:
    text = f"{SENTENCES['connected_again']} La espera duró {format_number(record.outage_s)} s."
    return f"{text} Eventos que salen ahora: {record.waiting}." if record.waiting else text


def _describe_returned_message(key: str, record: logging.LogRecord) -> str:
    """Return the sentence for a message that the broker has returned.

    In the default exchange, its routing key is the name of a queue.
    """
    if not getattr(record, "exchange", "") and key:
        return SENTENCES["queue_gone"].format(console.clean(key))
    return QUEUES_GONE if EXCHANGE_TYPE == "fanout" else _NO_BINDING.format(console.clean(key))


def _describe_outbox_row_error(problem: Exception) -> str:
    if isinstance(problem, FatalError | NotConfirmed):
        return _describe_error(problem)
    return _INVALID_ROW_ADVICE.get(getattr(problem, "code", "")) or _describe_error(
        problem.__cause__ or problem
    )


def _describe_error(problem: object) -> str:
    """Return why an event of the outbox was not sent, or why a handler failed."""
    if isinstance(problem, NotConfirmed) and problem.code in _UNDELIVERED_REASONS:
        return _UNDELIVERED_REASONS[problem.code]
    if isinstance(problem, FatalError | NotConfirmed):
        return problems.sentence(problem)
    line = mistakes.describe_error_location(problem) if isinstance(problem, Exception) else ""
    return console.clean(masked(repr(problem))) + (line and f"\n         {line}")


def _describe_delivery_step(step: str, delivery: Any) -> str:
    if step == "received":
        return "recibido, reentregado" if delivery.redelivered else "recibido"
    if step == "ended" and delivery.why:
        return f"falló: {delivery.why}"
    if step == "ended" and delivery.outcome == "skipped":
        return console.OUTCOMES["skipped"]
    if step == "ended":
        return "trabajo hecho" if delivery.line else "ya procesado"
    return STEPS[step]


def advice_on_last_problem() -> str:
    """Return what to do about the problem with the broker that was printed last.

    It is "" if there is none, or if no more is known than that the broker does not answer."""
    handlers = logging.getLogger("common").handlers
    code = next((handler.advice_code for handler in handlers if isinstance(handler, Printer)), "")
    return "" if code in ("", "no_broker") else _ADVICE[code]


def listen(steps: bool = False) -> None:
    """Print what common/ logs. With `steps`, also print each step of each event."""
    # The kit reports pika's errors itself (docs/facts.md, pika 6).
    logging.getLogger("pika").setLevel(logging.CRITICAL)
    logger = logging.getLogger("common")
    logger.propagate = False
    logger.handlers = [Printer()]
    logger.setLevel(logging.DEBUG if steps else logging.INFO)
