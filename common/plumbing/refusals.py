"""Tell a broker that refuses from a connection that is lost, which a new one may replace."""

import re
import ssl

import pika
from pika import exceptions
from pika.adapters.utils.connection_workflow import AMQPConnectorException
from pika.exceptions import ChannelClosedByBroker
from pika.spec import (
    ACCESS_REFUSED,
    COMMAND_INVALID,
    NOT_ALLOWED,
    PRECONDITION_FAILED,
    RESOURCE_LOCKED,
)

from .. import errors
from ..errors import BrokerRefuses, BrokerUnavailable, ChannelLost, MessageRefused, root_cause
from ..settings import Settings
from .locations import is_application_error
from .urls import without_login

# These errors mean that a connection or a channel is lost. OSError includes TimeoutError.
LOST = (exceptions.AMQPError, AMQPConnectorException, OSError)

# One reply code has many causes, which only the text from RabbitMQ or LavinMQ tells apart.
# This text says that a limit is reached for now, so a later connection may succeed.
LIMIT = re.compile(
    "connection limit |channels opened (for user|on node)|queue limit in vhost|low on disk space"
)
# This text says that an ack was wrong or came too late.
OF_AN_ACK = re.compile("unknown delivery tag|delivery acknowledgement")
# This text says that the arguments of a declaration are invalid, or differ from the existing ones.
OF_ARGUMENTS = re.compile(
    "inequivalent arg|invalid (arg|property)|with other arguments|(unknown|invalid) exchange type"
)
# This text says that a queue or an exchange does not exist.
MISSING = re.compile("no (queue|exchange) '[^']*'")
# During the handshake, pika gives the reply code only within the text of its error.
_HANDSHAKE_REFUSED = re.compile(rf"ConnectionClosedByBroker: \(({ACCESS_REFUSED}|{NOT_ALLOWED})\)")


def is_programs_own(error: BaseException, connection: pika.Connection | None) -> bool:
    """Return whether one of LOST is about something else, such as the program's own database."""
    is_of_system = isinstance(error, OSError) and not isinstance(error, ChannelLost)
    return is_of_system and bool(connection and connection.is_open) and is_application_error(error)


def refusal(error: BaseException, url: str) -> BrokerRefuses | MessageRefused | None:
    """Tell a refusal, which a new connection would meet again, from a loss that may pass.

    `error` is one of LOST, from the connection to `url`. Returns the error to raise for a refusal,
    or None if it is worth connecting again. An error about a file is the program's own, and is
    raised again.
    """
    if isinstance(error, OSError) and error.filename is not None:
        raise error
    cause: BaseException
    if isinstance(error, ChannelLost) and isinstance(error.__cause__, ChannelClosedByBroker):
        cause = error.__cause__
        reply_text = cause.reply_text
        is_message_refused = _refuses_a_publish(cause)
    else:
        cause = root_cause(error)
        reply_text = getattr(cause, "reply_text", "")
        # Headers that exceed one frame close the whole connection (docs/facts.md, pika 5).
        is_message_refused = "frame_too_large" in reply_text

    refused: BrokerRefuses | MessageRefused
    if code := _refusal_code(cause):
        refused = BrokerRefuses(f"the broker refuses ({code}) {reply_text}".strip(), code, url)
    elif is_message_refused:
        refused = MessageRefused(f"the broker refuses a message: {reply_text}", "refused")
    else:
        return None
    refused.__cause__ = error
    return refused


def _refuses_a_publish(reason: ChannelClosedByBroker) -> bool:
    """Return whether a message is why the broker closed a channel on which no call was waiting.

    Only a publish and an ack wait for no answer, so the broker objects to one of these two.
    """
    return (
        reason.reply_code == PRECONDITION_FAILED
        and not OF_AN_ACK.search(reason.reply_text)
        and not LIMIT.search(reason.reply_text)
    )


def _refusal_code(cause: BaseException) -> str:
    """Return the code of BrokerRefuses for an error of pika or TLS, or "" if it has none."""
    if LIMIT.search(str(cause)):
        return ""
    if isinstance(cause, ssl.SSLCertVerificationError):
        return "certificate"
    if isinstance(cause, ChannelClosedByBroker):
        if cause.reply_code == RESOURCE_LOCKED or "in exclusive use" in cause.reply_text:
            return "exclusive"
        if OF_ARGUMENTS.search(cause.reply_text):
            return "arguments"
        return "permission" if cause.reply_code == ACCESS_REFUSED else ""
    if getattr(cause, "reply_code", 0) == COMMAND_INVALID and OF_ARGUMENTS.search(str(cause)):
        return "arguments"  # For an unknown type of exchange, 3.10 closes the whole connection.
    if isinstance(cause, exceptions.AuthenticationError):
        return "login"
    if match := _HANDSHAKE_REFUSED.search(repr(cause) + str(cause)):
        return "login" if int(match[1]) == ACCESS_REFUSED else "vhost"
    # A handshake that ends without a reply code is no refusal: the broker died just then.
    return ""


def unavailable(settings: Settings, problem: BaseException | None) -> errors.FatalError:
    """Return the error for a program that never got a channel. `problem` is the last failure."""
    if missing := MISSING.search(str(problem and root_cause(problem))):
        return BrokerRefuses(f"the broker has {missing[0]}: declare it or correct it", "missing")
    where = ", ".join(map(without_login, settings.urls))
    text = f"no broker answers at {where}"
    if problem and "ClosedByBroker" in repr(root_cause(problem)):
        text = f"the broker at {where} answers with an error: {root_cause(problem)}"
    return BrokerUnavailable(text, "unreachable", settings.urls)
