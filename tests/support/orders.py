"""Orders for a service outside the kit, and the bills that it makes of them."""

import json
import sqlite3
from contextlib import closing
from dataclasses import replace

import pika

from common import ACK
from common.publishing.channel import ConfirmedChannel
from terminal.urls import BrokerUrl
from tests.support.running import Running


def publish_orders(settings, ids, **fields) -> None:
    with ConfirmedChannel(settings, timeout_s=60) as channel:
        for one in map(str, ids):
            channel.basic_publish(
                settings.exchange,
                "",
                json.dumps({"id": one} | fields).encode(),
                pika.BasicProperties(message_id=one, delivery_mode=2),
                True,
            )
        assert {answer for _, answer in channel.answers(0)} == {ACK}


def through(proxy, settings):
    """Return the same settings with the address of the proxy."""
    return replace(
        settings, urls=(BrokerUrl(settings.urls[0]).with_address("127.0.0.1", proxy.port),)
    )


def billed(file) -> list[int]:
    with closing(sqlite3.connect(file, timeout=60)) as db:
        return sorted(int(one) for [one] in db.execute("SELECT order_id FROM bills"))


def start(kit, folder, *command, **environment) -> Running:
    """Start a program in a folder of its own; it ends with the test."""
    kit.started.append(Running([*map(str, command)], kit.environment(**environment), folder))
    return kit.started[-1]


class MemoryLedger:
    """A ledger without any guard, as somebody else might write it. The handler gets a list."""

    def __init__(self):
        self.committed, self.pending = [], []

    def once(self, event, handler):
        if self.knows(event):
            return None
        result = handler(event, self.pending)
        self.pending.append(event["id"])
        return result

    def knows(self, event) -> bool:
        return event["id"] in self.committed + self.pending

    def commit(self) -> None:
        self.committed += self.pending
        self.pending.clear()


def ids_in(kit, queue: str) -> list[str]:
    """Take all messages of a queue and return their ids, sorted."""
    return sorted(found.message_id for found, _ in kit.messages(queue))
