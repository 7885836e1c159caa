"""The errors. `code` names the reason for a program; __cause__ is the error behind it."""

from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import TypeVar

Result = TypeVar("Result")
_NOT_RUN = {CoroutineType, GeneratorType, AsyncGeneratorType}


class PermanentError(Exception):
    """No retry can help. If a handler raises it, its event becomes a dead letter at once."""


class FatalError(Exception):
    """The program cannot go on, and no event is to blame: a full disk, a wrong setting. What has no
    ack stays at the broker. A handler or a ledger may raise it, too. Its codes:

    batch        the commit of a batch failed, or an event was interrupted
    ledger       the file of the ledger failed, or a handler committed
    no_verb      the loop left a delivery without a verb
    not_run      a function is `async def` or has a yield, so its body never ran
    call_order   once(), a verb or finish() was called where it could lose the event
    two_loops    one Subscriber was used for two loops at a time
    forked       a child process used the Subscriber of its parent
    """

    exit_code = 1
    code = ""

    def __init__(self, text: str = "", code: str = "") -> None:
        super().__init__(text)
        self.code = code


class Stopped(FatalError):
    """A stop was requested during the wait for a ledger. The Subscriber ends without an error."""

    exit_code = 0


class BrokerUnavailable(FatalError):
    """No broker answers ("unreachable"), or the connection broke ("lost")."""

    exit_code = 69

    def __init__(self, text: str = "", code: str = "", urls: tuple[str, ...] = ()) -> None:
        super().__init__(text, code)
        self.urls = urls


class ConfigError(FatalError):
    """A setting is wrong ("settings")."""

    exit_code = 78


class BrokerRefuses(ConfigError):
    """A new connection would be refused, too: "login", "vhost", "certificate", "permission",
    "exclusive" (another program has the queue), "arguments" (the queue exists with other ones),
    "exchange" or "missing" (a publisher's exchange or a consumer's queue does not exist)."""

    def __init__(self, text: str = "", code: str = "", url: str = "") -> None:
        super().__init__(text, code)
        self.url = url


class NotConfirmed(Exception):
    """No queue took the message ("return"), or no confirm came in time ("timeout"). After a timeout
    the broker may have it all the same: publish it again under the same id."""

    exit_code = 3

    def __init__(self, text: str = "", code: str = "") -> None:
        super().__init__(text)
        self.code = code


class MessageRefused(NotConfirmed):
    """The broker refuses a message for good ("refused"): it is too large, or a property is wrong.
    Publishing it again cannot help."""

    exit_code = 65


class ChannelLost(ConnectionError):
    """The channel is of no more use. The helpers catch this, and connect again.

    code        what happened                           about
    closed      the broker closed it                    its reason
    unacked     the broker closed that of a consumer
    cancelled   the broker ended the consumer           the queue
    silent      the broker confirms nothing             the seconds
    pika        pika itself failed                      the type of its error
    """

    def __init__(self, text: str = "", code: str = "", about: object = "") -> None:
        super().__init__(text)
        self.code, self.about = code, about


def require_result(result: Result) -> Result:
    """Return what a function of the program returned. Raise FatalError if its body never ran."""
    if type(result) not in _NOT_RUN:
        return result
    if isinstance(result, CoroutineType):
        result.close()  # or Python would warn that it was never awaited
    advice = "write a plain def without yield; it may call asyncio.run()"
    raise FatalError(f"{getattr(result, '__name__', '')}() has not run: {advice}", "not_run")


def root_cause(error: BaseException) -> BaseException:
    """Unwrap what pika wraps: workflow errors hold lists, connector errors hold one."""
    held = (*getattr(error, "exceptions", ()), getattr(error, "exception", None), *error.args)
    inner = [each for each in held if isinstance(each, BaseException)]
    return root_cause(inner[-1]) if inner else error
