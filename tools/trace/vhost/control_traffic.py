"""Recognise the messages with which a framework's processes keep track of each other.

They are meant to be dropped when nobody listens, and nothing on the wire tells them from a
student's events except their names. The board leaves them out altogether.
"""

import re

from tools.wire import events

# Celery's monitoring and remote control.
CONTROL_NAME_PATTERN = re.compile(r"celeryev(\..+)?|.+\.pidbox")


def is_celery_control_name(queue_or_exchange: str) -> bool:
    return bool(CONTROL_NAME_PATTERN.fullmatch(queue_or_exchange))


def is_celery_control_event(event: events.WireEvent) -> bool:
    if isinstance(event, (events.Published, events.Returned)):
        return is_celery_control_name(event.message.exchange)
    if isinstance(event, (events.ConsumerStarted, events.Delivered)):
        return is_celery_control_name(event.queue)
    return isinstance(event, events.TopologyChanged) and is_celery_control_name(event.declared)
