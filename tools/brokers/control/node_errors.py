"""Why a private node did not start, stop or answer."""

import re

from terminal.config import KitError
from terminal.exit_codes import EXIT_NO_BROKER

ERROR_PREFIX = re.compile(r"^.*\[error\] (<[\d.]+> )?")


class NodeError(KitError):
    """A private node did not start, stop or answer."""

    exit_code = EXIT_NO_BROKER


class PortTaken(NodeError):
    """Another program listens on one of the node's ports."""


class OldData(NodeError):
    """An older RabbitMQ wrote the node's data, and the installed one cannot read it."""


class MovedData(NodeError):
    """The node's data was written in another folder, and the installed RabbitMQ needs it there."""


def error_class(logged: str) -> type[NodeError]:
    if "required feature flag not enabled" in logged:
        return OldData
    return PortTaken if "eaddrinuse" in logged else NodeError


def first_error(output: str) -> str:
    """Return the first error that a start has logged, or else its last line of output."""
    lines = output.splitlines()
    errors = [line for line in lines if ERROR_PREFIX.search(line)]
    texts = (ERROR_PREFIX.sub("", line).strip() for line in errors or reversed(lines))
    # Skip banners such as "BOOT FAILED".
    return next((text for text in texts if any(map(str.islower, text))), "sin log")
