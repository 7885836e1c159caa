"""Why a step of the smoke test failed, in the broker's own terms, and what to do."""

import logging
import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from admin.queues.findings import FAILED, NOT_CHECKED, Finding
from common import RETURN
from common.errors import BrokerRefuses, MessageRefused, NotConfirmed, root_cause
from common.plumbing.refusals import refusal
from terminal.broker.greeting import Greeting
from terminal.sentences import causes, problems
from tools.brokers.readiness import diagnose_alarm

READ_THE_LOG = "Mira el log del broker, y rabbitmq-diagnostics cluster_status."
RESOURCE = re.compile(r"\b(queue|exchange) '(.*?)'")  # as RabbitMQ and LavinMQ name it in a refusal


class UnexpectedBrokerBehaviour(Exception):
    """The broker answered, but not as it should. The text is a Spanish clause."""


class PermissionRefused(Exception):
    """The user lacks a permission: configure, write or read."""

    def __init__(self, permission: str, reply_text: str) -> None:
        super().__init__(reply_text)
        self.permission = permission


class ProblemLogHandler(logging.Handler):
    """A log handler that records the broker problems that common/ logs.

    common/ does not raise them, because a service would wait and then continue.
    """

    def __init__(self) -> None:
        super().__init__(logging.WARNING)
        self.is_blocked = False
        self.is_refused = False
        self.connection_error: BaseException | None = None

    def emit(self, record: logging.LogRecord) -> None:
        code = getattr(record, "code", "")
        arguments: Any = record.args
        self.is_blocked |= code == "blocked"
        self.is_refused |= code == "refused"
        if code in ("lost", "unreachable"):
            self.connection_error = arguments[0]

    @property
    def is_blocked_or_disconnected(self) -> bool:
        """Whether a connection was blocked or failed, so waiting would only hide the cause."""
        return self.is_blocked or self.connection_error is not None

    @contextmanager
    def capture_logs(self) -> Iterator[None]:
        logger = logging.getLogger("common")
        before = logger.handlers, logger.propagate
        logger.handlers = [self]
        logger.propagate = False
        try:
            yield
        finally:
            logger.handlers, logger.propagate = before


def explain_connection_error(error: BaseException, url: str) -> Finding:
    """Explain why no connection could be opened. The code "login" stands for any refusal."""
    if limit := _explain_reached_limit(error):
        return limit
    if isinstance(refused := refusal(error, url), BrokerRefuses):
        return Finding(FAILED, "login", problems.sentence(refused))
    code = causes.advice_code(error, [url])
    advice = causes.ADVICE[code]
    if code == "no_broker":  # this broker may be on any machine
        advice = "Revisa la dirección y el puerto, y mira si ese nodo está en marcha."
    return Finding(FAILED, "unreachable", causes.describe(error), advice)


def explain_step_error(error: BaseException, troubles: ProblemLogHandler, alarm: str) -> Finding:
    """Explain why a step of the round trip failed."""
    if troubles.is_blocked:
        return diagnose_alarm(alarm)
    error = troubles.connection_error or error
    if isinstance(error, PermissionRefused):
        return _explain_missing_permission(error.permission, str(error))
    if isinstance(error, UnexpectedBrokerBehaviour):
        return Finding(FAILED, "unexpected", str(error), READ_THE_LOG)
    cause = root_cause(error.__cause__ or error)
    reply_text = str(getattr(cause, "reply_text", "") or getattr(cause, "about", ""))
    if limit := _explain_reached_limit(cause):
        return limit
    refused = refusal(error, "") or error
    if isinstance(refused, BrokerRefuses) and refused.code == "permission":
        # After the declarations, it only publishes and consumes.
        return _explain_missing_permission(
            "read" if is_refusal_about_queue(reply_text) else "write", reply_text
        )
    if isinstance(error, MessageRefused):
        advice = "Sube max_message_size en el broker." if "size" in reply_text else READ_THE_LOG
        return Finding(FAILED, "message", f"el broker rechaza el mensaje ({reply_text})", advice)
    if isinstance(error, NotConfirmed) and error.code == RETURN:
        return Finding(FAILED, "unexpected", "ninguna cola recibió el mensaje", READ_THE_LOG)
    if troubles.is_refused:
        return Finding(FAILED, "timeout", "una cola no admite la copia del mensaje", READ_THE_LOG)
    if isinstance(error, TimeoutError | NotConfirmed):
        return Finding(FAILED, "timeout", "el broker no completó este paso a tiempo", READ_THE_LOG)
    advice = causes.ADVICE["restart"] if causes.needs_restart(error) else READ_THE_LOG
    return Finding(FAILED, "lost", causes.describe(error), advice)


def explain_old_broker(greeting: Greeting) -> Finding:
    """Explain why a broker that is too old has refused the quorum queues."""
    advice = "Para probarlo con colas clásicas, repite el comando con --queue-type classic."
    return Finding(FAILED, "version", greeting.explain_too_old(), advice)


def is_refusal_about_queue(reply_text: str) -> bool:
    """Return whether a refusal names a queue. Its reply code is the same for an exchange."""
    match = RESOURCE.search(reply_text)
    return match is not None and match[1] == "queue"


def _explain_reached_limit(error: BaseException) -> Finding | None:
    if limit := causes.reached_limit(error):
        return Finding(FAILED, "limit", limit, causes.ADVICE["limit"])
    return None


def _explain_missing_permission(permission: str, reply_text: str) -> Finding:
    match = RESOURCE.search(reply_text)
    resource = reply_text
    if match:
        resource = f"{'la cola' if match[1] == 'queue' else 'el exchange'} {match[2]}"
    detail = f"al usuario le falta el permiso {permission} sobre {resource}"
    if permission == "configure":
        advice = "Sin nombres propios no se puede probar: elige con --prefix unos que pueda crear."
        return Finding(NOT_CHECKED, "own_names", detail, advice)
    advice = "Dáselo con rabbitmqctl set_permissions."
    if "'amq.default'" in reply_text:
        advice += " Los reintentos y los mensajes fallidos pasan por ese exchange."
    return Finding(FAILED, "permission", detail, advice)
