"""What the broker gets for a class, as data: one import of definitions makes it all, and makes it
again without a change (https://www.rabbitmq.com/docs/definitions).

Each student has the exchange, the consumers' queues and dead_letter_queue from the start, so that
the first event waits. The retry queues come with the student's consumers: nine more quorum queues
for each of 40 students would take the broker another 60 MB and twice the time.
"""

from collections.abc import Collection
from dataclasses import replace
from typing import Any

from terminal import config
from common import exchange
from common.exchange import EXCHANGE, Queue
from ecomarket import CONSUMERS
from terminal.config import CLASS_VHOST
from tools.classroom.accounts import Student
from tools.classroom.store import Classroom

# What a loop in a student's program meets, far above what the scripts of the kit use at once.
MAX_CONNECTIONS = 50
MAX_CHANNELS = 200
MAX_QUEUES = 100  # of a vhost; in `clase`, for each student
MAX_BYTES = 100_000_000  # in a queue: 150,000 events
ALL = {"configure": ".*", "write": ".*", "read": ".*"}
# In `clase`, what has the user's name after its first dot: `loyalty_queue.ana-lopez.3f2a`.
OWN = r"[^.]+\.{user}(\..+)?"


def of_class(classroom: Classroom, full: Collection[str] = ()) -> dict[str, Any]:
    """The class as the management API imports it. full: vhosts that keep the queues they have."""
    teacher, students = classroom.teacher, classroom.students
    made: dict[str, list[dict]] = {
        "vhosts": [{"name": vhost} for vhost in classroom.vhosts],
        "users": [_user(teacher, {}), *(_user(student, _user_limits()) for student in students)],
        "permissions": [_permission(teacher, CLASS_VHOST, ALL)],
        "parameters": [_limits(CLASS_VHOST, {"max-queues": MAX_QUEUES * (len(students) + 1)})],
        "exchanges": [_exchange(CLASS_VHOST)],
        "queues": [],
        "bindings": [],
    }
    queues = _queues()
    for student in (teacher, *students):
        made["permissions"].append(_permission(student, student.user, ALL))
        if student.user not in full:
            _add_topology(made, student.user, queues)
    for student in students:
        made["permissions"].append(_permission(student, CLASS_VHOST, rights_in_class(student.user)))
        made["parameters"] += [
            _limits(student.user, {"max-connections": MAX_CONNECTIONS, "max-queues": MAX_QUEUES}),
            _shorter_queues(student.user),
        ]
    return made


def _user(student: Student, limits: dict[str, int]) -> dict:
    """With the tag, the management API tells the user about the own vhosts: «sin ack»."""
    return {
        "name": student.user,
        "password": student.password,
        "tags": "management",
        "limits": limits,
    }


def _user_limits() -> dict[str, int]:
    return {"max-connections": MAX_CONNECTIONS, "max-channels": MAX_CHANNELS}


def _permission(student: Student, vhost: str, rights: dict[str, str]) -> dict:
    return {"user": student.user, "vhost": vhost, **rights}


def rights_in_class(user: str) -> dict[str, str]:
    """The own queues, bound to the teacher's exchange."""
    own = OWN.replace("{user}", user)
    return {"configure": f"^{own}$", "write": f"^{own}$", "read": f"^({EXCHANGE}|{own})$"}


def _limits(vhost: str, value: dict[str, int]) -> dict:
    return {"component": "vhost-limits", "name": "limits", "vhost": vhost, "value": value}


def _shorter_queues(vhost: str) -> dict:
    """Who publishes without an end fills the own queues, and not the disk that all share. Not for
    dead letters: a full queue without x-overflow drops its oldest messages."""
    return {
        "component": "operator_policy",
        "name": "classroom",
        "vhost": vhost,
        "value": {
            "pattern": f"^(?!{exchange.DEAD_LETTER_QUEUE}$)",
            "apply-to": "queues",
            "priority": 0,
            "definition": {"max-length-bytes": MAX_BYTES},
        },
    }


def _exchange(vhost: str) -> dict:
    return {
        "name": EXCHANGE,
        "vhost": vhost,
        "type": "fanout",
        "durable": True,
        "auto_delete": False,
        "internal": False,
        "arguments": {},
    }


def _queues() -> list[Queue]:
    """As the scripts declare them with the settings that they have without a `.env`."""
    settings = replace(config.load(), queue_type=config.DEFAULTS["QUEUE_TYPE"], retry_delays=())
    return exchange.topology(settings, *CONSUMERS.values())


def _add_topology(made: dict[str, list[dict]], vhost: str, queues: list[Queue]) -> None:
    made["exchanges"].append(_exchange(vhost))
    for queue in queues:
        made["queues"].append(
            {
                "name": queue.name,
                "vhost": vhost,
                "durable": True,
                "auto_delete": False,
                "arguments": queue.arguments,
            }
        )
        if queue.bound:
            made["bindings"].append(
                {
                    "source": EXCHANGE,
                    "vhost": vhost,
                    "destination": queue.name,
                    "destination_type": "queue",
                    "routing_key": "",
                    "arguments": {},
                }
            )
