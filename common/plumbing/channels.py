"""pika's connection and its channels, made to report a loss and to let Ctrl-C end each wait."""

import inspect
import logging
import re
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

import pika
from pika.adapters.thread_safe_connection import Channel as Channel
from pika.exceptions import ChannelClosedByBroker

from ..errors import ChannelLost
from .pika_patches import closing_reason
from .refusals import LOST
from .traffic import keep_backlog_visible, make_inactivity_check
from .waiting import breakable, never

# These methods of a channel wait for the broker's answer, so Ctrl-C has to be able to end them.
WAITS = (
    "exchange_declare", "exchange_delete", "queue_declare", "queue_bind", "queue_unbind", "close",
    "queue_purge", "queue_delete", "basic_qos", "basic_get", "basic_consume", "basic_cancel",
    "exchange_bind", "exchange_unbind",
)  # fmt: skip

log = logging.getLogger(__name__)

if [int(part) for part in re.findall(r"\d+", pika.__version__)] < [1, 5, 2]:
    raise ImportError(f"pika>=1.5.2,<1.6 is needed, not {pika.__version__}", name="pika")


class Connection(pika.Connection):
    """A pika.Connection that knows about alarms, and reports a publish that the broker refuses."""

    def __init__(self, *arguments: Any, **more: Any) -> None:
        super().__init__(*arguments, **more)
        keep_backlog_visible(self)
        self._published_on: set[Channel] = set()
        # These three are kept up to date only after watch_alarms().
        self.blocked = False  # The broker reads nothing from this connection because of an alarm.
        self.alarm = ""  # The broker gave this reason for its last alarm.
        self.unblocked_at = 0.0  # The last alarm ended at this time.monotonic().

    def watch_alarms(self) -> None:
        """Log when the broker stops reading because of an alarm, and when it reads again."""
        self.add_on_connection_blocked_callback(self._on_blocked)
        self.add_on_connection_unblocked_callback(self._on_unblocked)

    def _on_blocked(self, _connection: object, frame: Any) -> None:
        self.alarm = frame.method.reason
        self.blocked = True
        log.warning("the broker has an alarm of memory or disk", extra={"code": "blocked"})

    def _on_unblocked(self, *_: object) -> None:
        self.unblocked_at = time.monotonic()
        self.blocked = False
        log.info("the broker takes messages again", extra={"code": "unblocked"})

    def channel(self, *arguments: Any, **more: Any) -> Channel:
        """Open and return a channel. It takes the arguments of pika.Connection.channel().

        The channel's basic_publish() raises one of LOST if the channel is closed, whereas pika's
        own only logs that.
        """
        channel = open_channel(self, *arguments, **more)
        publish = channel.basic_publish

        def basic_publish(*args: Any, **kwargs: Any) -> None:
            # If check() raises here, check_published() must not report the same error again.
            self._published_on.discard(channel)
            check(self, channel)
            self._published_on.add(channel)
            publish(*args, **kwargs)

        channel.basic_publish = basic_publish  # type: ignore[method-assign]
        return channel

    def check_published(self) -> None:
        """Raise ChannelLost if the broker answered the last publish by closing its channel."""
        for channel in self._published_on:
            reason = closing_reason(channel)
            # An error that has a traceback was raised before, so the program knows of it.
            if reason and not reason.__traceback__:
                raise _closed(reason) from reason

    def sleep(self, seconds: float) -> None:
        """Sleep for so many seconds, and then raise one of LOST if the connection is lost."""
        time.sleep(seconds)
        check_connection(self)


def open_channel(connection: pika.Connection, *arguments: Any, **more: Any) -> Channel:
    """Open a channel whose waits Ctrl-C can end, also on Windows. Raises one of LOST."""
    channel = request(connection, partial(pika.Connection.channel, connection), *arguments, **more)
    for name in WAITS:
        setattr(channel, name, partial(request, connection, getattr(channel, name)))
    channel.close = partial(_close_channel, channel.close)  # type: ignore[method-assign]
    # Programs expect this attribute, because pika's other kinds of channel have it.
    channel.connection = connection  # type: ignore[attr-defined]
    return channel


def request[Answer](
    connection: pika.Connection, method: Callable[..., Answer], /, *args: Any, **kwargs: Any
) -> Answer:
    """Call a method of pika, and wait for the broker's answer for as long as bytes move.

    A timeout that the caller gives is a deadline, as in pika.
    """
    if "timeout" in inspect.signature(method).bind_partial(*args).arguments | kwargs:
        return breakable(partial(method, *args, **kwargs))
    return breakable(
        partial(method, *args, **kwargs, timeout=None), make_inactivity_check(connection)
    )


def _close_channel(close: Callable[..., None], *args: Any, **kwargs: Any) -> None:
    with suppress(TimeoutError):  # pika's own close() does not raise it either.
        close(*args, **kwargs)


def check(connection: pika.Connection, channel: Channel) -> None:
    """Raise one of LOST if the channel is closed.

    A program that only waits for deliveries or confirms has to ask, because pika does not tell it.
    """
    if not channel.is_open:
        check_connection(connection)
        reason = closing_reason(channel)
        raise _closed(reason) from reason


def _closed(reason: ChannelClosedByBroker | None) -> ChannelLost:
    reply_text = reason.reply_text if reason else ""
    return ChannelLost(f"the broker closed the channel ({reply_text})", "closed", reply_text)


def check_connection(connection: pika.Connection) -> None:
    """Raise one of LOST if the connection is closed."""
    try:
        # On a closed connection every call raises the reason, even one that does nothing.
        pika.Connection.add_callback_threadsafe(connection, never)
    except LOST:
        raise
    except Exception as error:  # This error has ended pika's I/O thread.
        raise ChannelLost("pika failed", "pika", type(error).__name__) from error
