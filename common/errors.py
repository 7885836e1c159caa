"""The errors that these helpers raise, and PermanentError, which a handler raises.

Every error but PermanentError takes a `text` for a person and a `code`, which names the reason for
a program. Its `__cause__` is the underlying error, if there is one. `exit_code` is the status
with which a script should exit after it, mostly as in sysexits.h.
"""

from bdb import BdbQuit
from traceback import walk_tb
from types import AsyncGeneratorType, CoroutineType, GeneratorType

# A call that returns one of these types has not run the body of its function.
_LAZY_RESULT_TYPES = {CoroutineType, GeneratorType, AsyncGeneratorType}


class PermanentError(Exception):
    """Raise this in a handler if no retry can help. The event becomes a dead letter at once."""


class FatalError(Exception):
    """The program cannot go on, and no event is to blame: the disk is full, or a setting is wrong.

    The events that have no ack stay at the broker. A handler or a ledger may raise it too, to end
    the Subscriber. Its subclasses have their own codes; these are the others:

        batch        The commit of a batch failed, or an event was interrupted.
        ledger       The file of the ledger failed, or was deleted while it was in use.
        no_verb      The loop did not call basic_ack(), retry() or dead_letter() for a delivery.
        not_run      A function is `async def` or has a yield, so its body never ran.
        call_order   A method of Subscriber was called where it could lose the event.
        two_loops    One Subscriber was used for two loops at a time.
        forked       A child process used the Subscriber of its parent.
    """

    exit_code = 1
    code = ""

    def __init__(self, text: str = "", code: str = "") -> None:
        super().__init__(text)
        self.code = code


class Stopped(FatalError):
    """A stop was requested while the ledger waited for its lock, or a person left the debugger.

    A Subscriber's `with` block catches this, and ends without an error.
    """

    exit_code = 0


class BrokerUnavailable(FatalError):
    """The broker cannot be reached, so trying again later may help.

    The code is "unreachable" if no connection became usable, and "lost" if the connection broke.
    `urls` holds the URLs of the settings, including their passwords.
    """

    exit_code = 69

    def __init__(self, text: str = "", code: str = "", urls: tuple[str, ...] = ()) -> None:
        super().__init__(text, code)
        self.urls = urls


class ConfigError(FatalError):
    """A setting or an argument is wrong, and the text says which. The code is "settings"."""

    exit_code = 78


class BrokerRefuses(ConfigError):
    """The broker refuses something, and would refuse it on a new connection too.

    `url` is the URL that was used, including its password, or "" if it is unknown. The codes are:

        login         The user or the password is wrong.
        vhost         The virtual host does not exist, or the user has no access to it.
        certificate   The broker's TLS certificate cannot be verified.
        permission    The user may not configure, write or read a queue or an exchange.
        exclusive     Another program has exclusive use of the queue.
        arguments     A queue or an exchange exists with other arguments, or one is invalid.
        exchange      The exchange to which a message was published does not exist.
        missing       A queue or an exchange that a consumer needs does not exist.
    """

    def __init__(self, text: str = "", code: str = "", url: str = "") -> None:
        super().__init__(text, code)
        self.url = url


class NotConfirmed(Exception):
    """The broker has not confirmed a message.

    The code is "return" if no queue took the message, and "timeout" if no confirm came in time.
    After a timeout the broker may have the message all the same. Publish it again under the same
    id, so that consumers can recognize a duplicate.
    """

    exit_code = 3

    def __init__(self, text: str = "", code: str = "") -> None:
        super().__init__(text)
        self.code = code


class MessageRefused(NotConfirmed):
    """The broker refuses a message because it is too large, or because a property is wrong.

    Publishing the same message again cannot help. The code is "refused".
    """

    exit_code = 65


class ChannelLost(ConnectionError):
    """The channel can no longer be used.

    Subscriber, ConfirmedChannel and OutboxSender catch this error and connect again. In a connect()
    block it becomes one of the errors above, so it needs no exit_code.

    The attribute `about` adds a detail that depends on the code:

        code        what happened                              about
        closed      The broker closed the channel.             the broker's reason
        unacked     The broker closed it for a late ack.       the broker's reason
        cancelled   The broker cancelled the consumer.         the name of the queue
        silent      The broker confirms nothing.               the seconds without a confirm
        pika        pika itself failed.                        the type of pika's error
    """

    def __init__(self, text: str = "", code: str = "", about: object = "") -> None:
        super().__init__(text)
        self.code = code
        self.about = about


def require_result[Result](result: Result) -> Result:
    """Return the result of a call to one of the program's functions, such as a handler.

    Raises FatalError if the function is async or a generator. Its body has not run then, and an ack
    would lose the event.
    """
    if type(result) not in _LAZY_RESULT_TYPES:
        return result
    if isinstance(result, CoroutineType):
        result.close()  # Otherwise Python warns that it was never awaited.
    advice = "write a plain def without yield; it may call asyncio.run()"
    raise FatalError(f"{getattr(result, '__name__', '')}() has not run: {advice}", "not_run")


def is_debugger_quit(error: BaseException) -> bool:
    """Return whether a person has typed q in the debugger. It may exit by itself."""
    if isinstance(error, SystemExit):
        modules = [frame.f_globals.get("__name__") for frame, _ in walk_tb(error.__traceback__)]
        return modules[-1:] == ["pdb"]
    return isinstance(error, BdbQuit)


def root_cause(error: BaseException) -> BaseException:
    """Return the innermost error that pika has wrapped in this one, or else the error itself."""
    # pika keeps a wrapped error in `exceptions`, in `exception` or among the arguments.
    values = (*getattr(error, "exceptions", ()), getattr(error, "exception", None), *error.args)
    wrapped = [value for value in values if isinstance(value, BaseException)]
    return root_cause(wrapped[-1]) if wrapped else error
