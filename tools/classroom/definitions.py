"""Describe a class as RabbitMQ definitions. Importing them a second time changes nothing.

Each student starts with the exchange, the consumers' queues and dead_letter_queue, so the first
event is kept. The consumers declare the retry queues themselves: nine more quorum queues for each
of 40 students would need another 60 MB and double the time.

Source: https://www.rabbitmq.com/docs/definitions
"""

from collections.abc import Collection
from dataclasses import replace
from typing import Any

from terminal import config
from common import exchange
from common.exchange import EXCHANGE, Queue
from ecomarket import CONSUMERS
from terminal.config import CLASS_VHOST
from terminal.management import ALL_PERMISSIONS
from tools.classroom.accounts import Student
from tools.classroom.store import Classroom

# These limits stop a runaway loop in a student's program. The kit's scripts stay far below them.
MAX_CONNECTIONS = 50
MAX_CHANNELS = 200
MAX_QUEUES = 100  # per virtual host; in `clase`, per student
MAX_QUEUE_BYTES = 100_000_000  # per queue: about 150,000 events
SIZE_POLICY = "classroom"
# A queue obeys one policy. This one yields to a person's, whose default priority is 0, and to that
# of terminal/broker/safe_deletion.py.
SIZE_POLICY_PRIORITY = -1
# In `clase`, a student owns the names with their user after the first dot, such as
# `loyalty_queue.ana-lopez.3f2a`.
STUDENT_RESOURCE_PATTERN = r"[^.]+\.{user}(\..+)?"


def build_classroom_definitions(classroom: Classroom, full: Collection[str] = ()) -> dict[str, Any]:
    """Return the definitions to import. No queue is added to the virtual hosts in `full`."""
    teacher = classroom.teacher
    students = classroom.students
    definitions: dict[str, list[dict]] = {
        "vhosts": [{"name": vhost} for vhost in classroom.vhosts],
        "users": [
            _user_definition(teacher, {}),
            *(_user_definition(student, _user_limits()) for student in students),
        ],
        "permissions": [_permission_definition(teacher, CLASS_VHOST, ALL_PERMISSIONS)],
        "parameters": [
            _vhost_limits_definition(CLASS_VHOST, {"max-queues": MAX_QUEUES * (len(students) + 1)})
        ],
        "policies": [_queue_size_policy(student.user) for student in students],
        "exchanges": [_exchange_definition(CLASS_VHOST)],
        "queues": [],
        "bindings": [],
    }
    queues = _default_queues()
    for student in (teacher, *students):
        definitions["permissions"].append(
            _permission_definition(student, student.user, ALL_PERMISSIONS)
        )
        if student.user not in full:
            _add_topology(definitions, student.user, queues)
    for student in students:
        definitions["permissions"].append(
            _permission_definition(student, CLASS_VHOST, shared_vhost_permissions(student.user))
        )
        definitions["parameters"].append(
            _vhost_limits_definition(
                student.user, {"max-connections": MAX_CONNECTIONS, "max-queues": MAX_QUEUES}
            )
        )
    return definitions


def _user_definition(student: Student, limits: dict[str, int]) -> dict:
    """Return the definition of a student's user.

    The management tag lets the scripts read the unacknowledged counts of the user's queues."""
    return {
        "name": student.user,
        "password": student.password,
        "tags": "management",
        "limits": limits,
    }


def _user_limits() -> dict[str, int]:
    return {"max-connections": MAX_CONNECTIONS, "max-channels": MAX_CHANNELS}


def _permission_definition(student: Student, vhost: str, rights: dict[str, str]) -> dict:
    return {"user": student.user, "vhost": vhost, **rights}


def shared_vhost_permissions(user: str) -> dict[str, str]:
    """Return a student's permissions in the shared virtual host `clase`.

    Students may use their own queues, and bind them to the teacher's exchange.
    """
    own_names = STUDENT_RESOURCE_PATTERN.replace("{user}", user)
    return {
        "configure": f"^{own_names}$",
        "write": f"^{own_names}$",
        "read": f"^({EXCHANGE}|{own_names})$",
    }


def _vhost_limits_definition(vhost: str, value: dict[str, int]) -> dict:
    return {"component": "vhost-limits", "name": "limits", "vhost": vhost, "value": value}


def _queue_size_policy(vhost: str) -> dict:
    """Return a policy that limits queue size, so that one student cannot fill the shared disk.

    A full queue refuses new messages, which an operator policy cannot say on 3.10. The dead letter
    queue is exempt, because a classic queue drops a dead letter that is refused."""
    return {
        "name": SIZE_POLICY,
        "vhost": vhost,
        "pattern": f"^(?!{exchange.DEAD_LETTER_QUEUE}$)",
        "apply-to": "queues",
        "priority": SIZE_POLICY_PRIORITY,
        "definition": {"max-length-bytes": MAX_QUEUE_BYTES, "overflow": "reject-publish"},
    }


def _exchange_definition(vhost: str) -> dict:
    return {
        "name": EXCHANGE,
        "vhost": vhost,
        "type": "fanout",
        "durable": True,
        "auto_delete": False,
        "internal": False,
        "arguments": {},
    }


def _default_queues() -> list[Queue]:
    """Return the queues as the scripts declare them with the default settings."""
    settings = replace(
        config.load(), queue_type=config.DEFAULTS["QUEUE_TYPE"], retry_delays=(), own_delays={}
    )
    return exchange.topology(settings, *CONSUMERS.values())


def _add_topology(definitions: dict[str, list[dict]], vhost: str, queues: list[Queue]) -> None:
    definitions["exchanges"].append(_exchange_definition(vhost))
    for queue in queues:
        definitions["queues"].append(
            {
                "name": queue.name,
                "vhost": vhost,
                "durable": True,
                "auto_delete": False,
                "arguments": queue.arguments,
            }
        )
        if queue.bound:
            definitions["bindings"].append(
                {
                    "source": EXCHANGE,
                    "vhost": vhost,
                    "destination": queue.name,
                    "destination_type": "queue",
                    "routing_key": "",
                    "arguments": {},
                }
            )
