"""Count the messages in a class's queues, for the question before they are deleted."""

from collections import Counter, defaultdict
from contextlib import suppress
from dataclasses import replace
from functools import partial
from threading import Semaphore

from terminal import config, console
from admin.queues import transit
from admin.queues.status import sure_depth
from common.connection import connect
from common.plumbing.waiting import breakable, in_background
from terminal.config import KitError, ScriptSettings
from terminal.urls import BrokerUrl
from tools.brokers.control.management import AdminClient
from tools.classroom.progress import with_progress
from tools.classroom.store import Classroom

QUEUES_API_PATH = "queues?columns=vhost,name,messages,messages_ready,messages_unacknowledged"
VHOSTS_AT_ONCE = 16  # Asking a vhost is mostly waiting, for each channel to open and close.


def count_messages(
    administrator: AdminClient, url: str, classroom: Classroom, vhosts: list[str]
) -> Counter[tuple[str, str]]:
    """Return the number of messages by virtual host and queue. Raises KitError.

    The management API's figures are up to five seconds old, so each queue is also asked over AMQP,
    with the account of its owner. `url` is that of the broker, with any login."""
    console.print_notice("Contando los eventos de la clase…")
    ready: dict[str, dict[str, int]] = defaultdict(dict)
    messages: Counter[tuple[str, str]] = Counter()
    for queue in administrator.request("GET", QUEUES_API_PATH):
        if (vhost := queue["vhost"]) in vhosts:
            ready[vhost][queue["name"]] = queue.get("messages_ready") or 0
            unacked = queue.get("messages_unacknowledged") or 0
            messages[vhost, queue["name"]] = unacked + transit.count(queue)
    students = {student.user: student for student in classroom.students}
    settings = config.load({"RABBITMQ_URL": url})
    turns = Semaphore(VHOSTS_AT_ONCE)
    answers = {}
    for vhost, counts in ready.items():
        owner = students.get(vhost, classroom.teacher)
        login = BrokerUrl(url).with_login(owner.user, owner.password)
        of_owner = replace(settings, urls=(BrokerUrl(login).with_vhost(vhost),))
        answers[vhost] = in_background(partial(_count_ready_messages, of_owner, [*counts], turns))
    for vhost in with_progress([*answers], "Vhosts con colas contados"):
        counts = ready[vhost] | breakable(answers[vhost].result)
        messages.update({(vhost, name): count for name, count in counts.items()})
    return messages


def _count_ready_messages(
    settings: ScriptSettings, queues: list[str], turns: Semaphore
) -> dict[str, int]:
    """Return the number of ready messages in each queue.

    Omit what cannot be asked, such as the queues of a student who changed the password."""
    counts = {}
    with turns, suppress(KitError), connect(settings) as connection:
        for queue in queues:
            if depth := sure_depth(connection, queue):
                counts[queue] = depth[0]
    return counts
