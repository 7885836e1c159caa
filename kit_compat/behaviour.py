"""What a program of an earlier version expects beyond names. Importing this changes today's
modules, so it is imported only when a program asks for a module by its earlier name."""

import sys
from collections import Counter, deque
from types import ModuleType
from typing import Any

from terminal import console, listening, problems
from common import _waiting as waiting
from common import connection, dead_letters, errors, exchange, publishing, subscribing
from ecomarket import events
from ecomarket.dead_letters import DeadLetter, DeadLetters
from ecomarket.ledger import Ledger
from ecomarket.outbox import Outbox
from kit_compat import channels, parameters
from terminal._packages import PACKAGES

close_confirmed = publishing.ConfirmedChannel.close
check_broker = connection.Broker.check


def add(owner: object, **names: object) -> None:
    for name, value in names.items():
        setattr(owner, name, value)


def substitute(module: ModuleType, **names: object) -> None:
    """Replace names of a module, also where the program has imported them already."""
    new_of = {id(getattr(module, name)): new for name, new in names.items()}
    for module_name, other in list(sys.modules.items()):
        if module_name.partition(".")[0] not in PACKAGES:
            for name, old in list(getattr(other, "__dict__", {}).items()):
                if id(old) in new_of:
                    setattr(other, name, new_of[id(old)])
    add(module, **names)


def close_and_count_late(channel: Any) -> None:
    try:
        close_confirmed(channel)
    finally:
        channel.late = Counter(one.answer for one in channel.unanswered if one.answer)
        channel.unanswered = deque(one for one in channel.unanswered if not one.answer)


def check_channel(broker: Any, channel: Any = None, hint: str = "") -> None:
    if channel and broker.connection:
        connection.check(broker.connection, channel)
    elif not channel:
        check_broker(broker)


add(
    connection.Connection,
    **channels.OF_CONNECTION,
    pika_channel=connection.open_channel,
    check=lambda own, channel, hint="": connection.check(own, channel),
    check_open=connection.check_connection,
)
add(
    connection.Broker,
    check=check_channel,
    another_channel=lambda broker: connection.open_channel(broker.connection),
)
add(waiting.Inbox, is_empty=lambda inbox: inbox.peek() is None)
add(publishing.ConfirmedChannel, close=close_and_count_late, late=Counter())
add(errors.BrokerUnavailable, __str__=problems.sentence)
add(errors.BrokerRefuses, __str__=problems.sentence)
add(console, say=console.print_line, complain=console.print_error, data=console.print_json)
add(Ledger, __init__=parameters.open_ledger, once=parameters.once, close=parameters.close)
add(Outbox, close=parameters.close)
substitute(dead_letters, DeadLetter=DeadLetter, DeadLetters=DeadLetters)
substitute(events, check_user=parameters.check_user)
substitute(subscribing, stop_on_signals=parameters.stop_on_signals)
substitute(
    exchange,
    topology=parameters.topology,
    declare=parameters.declare,
    declare_queue=parameters.declare_queue,
    retry_arguments=parameters.retry_arguments,
)
connection.prepare_pika()  # also for a connection that the program opens by itself
listening.listen()
