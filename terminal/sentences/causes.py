"""Say in a few Spanish words why a connection or a channel failed, and what to do about it."""

import errno
import re
import ssl
from collections.abc import Iterable
from typing import Any, Literal

from terminal import console
from common.errors import (
    ChannelLost,
    root_cause,
)
from terminal.broker.greeting import speaks_tls
from terminal.urls import BrokerUrl

AdviceCode = Literal[
    "vhost_down", "limit", "tls", "restart", "not_durable", "shutdown", "broker_error", "no_broker"
]
ADVICE: dict[AdviceCode, str] = {
    "vhost_down": "Mira el log del broker, y arranca el vhost con rabbitmqctl restart_vhost.",
    "limit": "Cierra otros programas que lo usen, o pide a quien lo administra que suba el límite.",
    "tls": "En ese puerto se habla TLS: en RABBITMQ_URL, escribe amqps:// en lugar de amqp://.",
    # docs/facts.md, broker 38
    "restart": "Con este fallo se paran también sus reintentos. Reinícialo, o pídeselo a quien lo"
    " administra; sus colas durables se conservan. El del kit se reinicia con docker compose"
    " restart, o con python kit.py broker down y broker up.",
    # docs/facts.md, broker 17
    "not_durable": "Este broker no admite colas que no sean durables ni exclusivas: declara la tuya"
    " con durable=True o con exclusive=True.",
    "shutdown": "Espera a que vuelva, o arráncalo de nuevo con python kit.py broker up.",
    "broker_error": "Corrige lo que dice el broker, o busca la causa en su log.",
    "no_broker": "Arráncalo con python kit.py broker up o revisa RABBITMQ_URL.",
}
# These two reply codes are not taken from pika.spec, because a script imports this module before
# it knows whether pika is installed.
_CONNECTION_FORCED = 320
_INTERNAL_ERROR = 541
_HANDSHAKE_ERRORS = "ProbableAuthenticationError", "ProbableAccessDeniedError"
_VHOST_DOWN = re.compile(r"vhost \S+ is down")
_LIMITS = {  # the broker's text for each limit that is reached, and its translation
    r"vhost '(?P<who>[^']*)' refused for .*: connection limit \((?P<most>\d+)\)": (
        "el vhost {who} ya tiene las conexiones que admite ({most})"
    ),
    r"user '(?P<who>[^']*)': user connection limit \((?P<most>\d+)\)": (
        "el usuario {who} ya tiene las conexiones que admite ({most})"
    ),
    r"node connection limit \((?P<most>\d+)\)": (
        "el broker ya tiene las conexiones que admite ({most})"
    ),
    r"channels opened for user '(?P<who>[^']*)' .* limit of \(?(?P<most>\d+)": (
        "el usuario {who} ya tiene los canales que admite ({most})"
    ),
    r"channels opened on node .* limit of \(?(?P<most>\d+)": (
        "el broker ya tiene los canales que admite ({most})"
    ),
    r"vhost '(?P<who>[^']*)' refused for .*: connection limit cannot be queried": (
        "está tan ocupado que no pudo consultar el límite de conexiones del vhost {who}"
    ),
    r"queue limit in vhost '(?P<who>[^']*)' \((?P<most>\d+)\)": (
        "el vhost {who} ya tiene las colas que admite ({most})"
    ),
}
_OS_ERROR_REASONS = {
    errno.ENETUNREACH: "este equipo no llega a esa red",
    errno.EHOSTUNREACH: "no hay ruta hasta ese equipo",
    errno.EMFILE: "este proceso tiene demasiados archivos abiertos",
}
_LOST = {  # why a channel was lost, by the code of ChannelLost
    "closed": "el broker cerró el canal",
    "unacked": "el broker cerró el canal, porque un evento estuvo demasiado tiempo sin ack ({})",
    "cancelled": "el broker canceló el consumo de {} sin decir por qué: quizá se borró la cola, o"
    " un evento estuvo demasiado tiempo sin ack",
    "silent": "el broker no confirmó en {} s",
    "pika": "falló pika ({})",
}


def describe(error: BaseException) -> str:
    """Return what went wrong, in a few Spanish words."""
    known = _describe_known(root_cause(error))
    return "la conexión se cortó" if known is None else known


def _describe_known(cause: BaseException) -> str | None:
    """Return None if all that is known is that the connection was cut off."""
    class_name = type(cause).__name__  # This module does not import pika's classes.
    reply_text = reply_text_of(cause)
    if limit := reached_limit(cause):
        return limit
    if _VHOST_DOWN.search(str(cause)):
        return "el vhost está parado"
    if needs_restart(cause):
        failed = "crear la cola" if "Cannot declare" in reply_text else "crear la cola o usarla"
        return f"el broker responde, pero un error interno le impide {failed}"
    if reason := channel_close_reason(cause):
        return f"el broker cerró el canal: {reason}"
    if isinstance(cause, ChannelLost):
        return _LOST[cause.code].format(console.clean(cause.about)) if cause.code else str(cause)
    if class_name == "AMQPHeartbeatTimeout":
        return "el broker dejó de responder a los heartbeats"
    if class_name == "ConnectionBlockedTimeout":
        return "el broker no admite mensajes: tiene una alarma de memoria o de disco"
    if _is_shutdown(cause):
        return "el broker se está apagando"
    if _is_forced_close(cause):
        reason = reply_text.removeprefix("CONNECTION_FORCED - ")
        return "alguien cerró la conexión desde el broker" + f" («{reason}»)" * bool(reason)
    if reply_text:
        return f"el broker cerró la conexión: {console.clean(reply_text)}"
    if isinstance(cause, ConnectionRefusedError):
        return "conexión rechazada"
    if isinstance(cause, ssl.SSLEOFError):  # a port without TLS may also close without an answer
        return "la conexión TLS se cortó; si ahí no se habla TLS, usa amqp:// o el puerto 5671"
    if isinstance(cause, ssl.SSLError) and cause.reason == "WRONG_VERSION_NUMBER":
        return "ahí no se habla TLS: usa amqp:// o el puerto de TLS, que suele ser el 5671"
    if isinstance(cause, ssl.SSLError):
        return f"fallo de TLS: {cause.reason}"
    if class_name == "gaierror":
        return "no se encuentra el nombre del servidor"
    if isinstance(cause, TimeoutError) or "Timeout" in class_name:
        return "no responde a tiempo"
    return _OS_ERROR_REASONS.get(getattr(cause, "errno", None) or 0)


def _is_forced_close(cause: BaseException) -> bool:
    """Return whether a shutdown or an administrator has closed the connection."""
    is_close = type(cause).__name__ == "ConnectionClosedByBroker"
    return is_close and getattr(cause, "reply_code", 0) == _CONNECTION_FORCED


def _is_shutdown(cause: BaseException) -> bool:
    return _is_forced_close(cause) and "reason 'shutdown'" in reply_text_of(cause)


def advice_code(error: BaseException, urls: Iterable[str] = ()) -> AdviceCode:
    """Return which of ADVICE helps when no connection to these URLs could be opened."""
    cause = root_cause(error)
    if reached_limit(cause):
        return "limit"
    if _VHOST_DOWN.search(str(cause)):
        return "vhost_down"
    if _describe_known(cause) is None and any(
        broker.scheme == "amqp" and speaks_tls(broker.address) for broker in map(BrokerUrl, urls)
    ):
        return "tls"
    if needs_restart(cause):
        return "restart"
    reply_text = reply_text_of(cause)
    if "transient_nonexcl_queues" in reply_text:
        return "not_durable"
    if _is_shutdown(cause):
        return "shutdown"
    return "broker_error" if reply_text else "no_broker"


def needs_restart(error: BaseException) -> bool:
    """Return whether this is the answer of a node that can no longer create a retry queue.

    RabbitMQ 3.10 gives no reason, and later versions do (docs/facts.md, broker 38)."""
    cause = root_cause(error)
    text = reply_text_of(cause)
    is_internal = getattr(cause, "reply_code", 0) == _INTERNAL_ERROR
    return is_internal and (text == "INTERNAL_ERROR" or "Cannot declare" in text)


def reached_limit(error: BaseException) -> str:
    """Return which limit of the broker has been reached, and by whom, or "" if none has."""
    text = console.clean(str(root_cause(error)))
    return next(
        (
            template.format(**match.groupdict())
            for pattern, template in _LIMITS.items()
            if (match := re.search(pattern, text))
        ),
        "",
    )


def reply_text_of(cause: BaseException) -> str:
    """Return the reason that the broker gave for closing a channel or a connection."""
    # During the handshake, pika raises an error of its own from the broker's, and quotes it.
    closed = cause.__cause__ if type(cause).__name__ in _HANDSHAKE_ERRORS else cause
    quoted = re.search(r"ConnectionClosedByBroker: \(\d+\) .(.*).", str(cause))
    reply_text = getattr(closed, "reply_text", "") or (quoted[1] if quoted else "")
    return channel_close_reason(cause) or console.clean(reply_text)


def channel_close_reason(cause: Any) -> str:
    """Return the broker's reason for closing a channel, or "" if there is none."""
    if isinstance(cause, ChannelLost) and cause.code == "closed":
        return console.clean(cause.about)
    if type(cause).__name__ == "ChannelClosedByBroker":
        return console.clean(cause.reply_text)
    return ""
