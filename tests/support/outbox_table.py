"""An outbox in memory, and the queue to which its rows go."""

from common import (
    OutboxSender,
    Settings,
)
from tests.support.waiting import wait_until

QUEUE = "users"
IDS = [f"{number:03}" for number in range(450)]  # more than two rounds


class Table:
    """The outbox of a service."""

    def __init__(self, *rows):
        self.rows = {row[0]: row for row in rows}

    def add(self, ids, key="user"):
        self.rows |= {one: (one, "{}", key) for one in ids}
        return self

    def read(self, count):
        return list(self.rows.values())[:count]

    def delete(self, ids):
        for one in ids:
            self.rows.pop(one, None)

    def sender(self, settings, **properties):
        return OutboxSender(settings, self.read, self.delete, **properties)

    def wait_until_only(self, *ids):
        wait_until(lambda: set(self.rows) == set(ids), "the rows to go", lambda: str(self.rows))


def declare(channel):
    channel.exchange_declare("shop", "direct", durable=True)
    channel.queue_declare(QUEUE, durable=True)
    channel.queue_bind(QUEUE, "shop", "user")


def arrived(kit):
    return [properties.message_id for properties, _ in kit.messages(QUEUE)]


def queue_only(kit):
    return Settings((kit.url,), queues=(QUEUE,))
