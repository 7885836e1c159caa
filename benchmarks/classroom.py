"""Cuánto tarda una clase en estar lista, cuánta memoria pide al broker y cuándo le llega un evento.

  python benchmarks/classroom.py                      40 estudiantes
  python benchmarks/classroom.py --students 100

Un broker privado, en este equipo. Cada estudiante tiene tres consumidores en su vhost y uno en el
de todos, y cada consumidor su conexión, como en el aula; pero aquí están todos en este proceso.
"""

import argparse
import os
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from terminal import cli, config, console
from common import exchange
from common.exchange import EXCHANGE
from common.plumbing.parameters import parameters
from ecomarket import CONSUMERS
from ecomarket.events import encode, user_created
from terminal.broker.class_vhost import ephemeral_queue
from terminal.config import CLASS_VHOST, KitError
from terminal.exit_codes import EXIT_OK
from tools.brokers.control.sync_channel import SyncChannel
from tools.brokers.private import node
from tools.brokers.private.node import Node, new_node
from tools.classroom import store
from tools.classroom.accounts import Student
from tools.classroom.store import Classroom
from tools.commands import classroom as classroom_command

EVENTS = 20  # published by the teacher, one at a time
TIMEOUT_S = 60


class Listeners:
    """The consumers of the whole class. `arrived` counts their deliveries from the teacher."""

    def __init__(self, classroom: Classroom) -> None:
        self._classroom = classroom
        self.arrived = threading.Semaphore(0)
        self.connections: list[SyncChannel] = []

    def start(self) -> None:
        with ThreadPoolExecutor(len(self._classroom.students)) as laptops:
            list(laptops.map(self._start, self._classroom.students))

    def _start(self, student: Student) -> None:
        student_settings = config.load({"RABBITMQ_URL": self._classroom.student_url(student)})
        for queue in CONSUMERS.values():
            channel = self._channel(student_settings)
            exchange.declare(channel, student_settings, queue)
            channel.basic_consume(queue, lambda *_: None)
        in_class = config.load({"RABBITMQ_URL": self._classroom.student_url(student, CLASS_VHOST)})
        channel = self._channel(in_class)
        name = ephemeral_queue(in_class, "email_queue")
        channel.queue_declare(name, exclusive=True)
        channel.queue_bind(name, EXCHANGE)
        channel.basic_consume(name, lambda *_: self.arrived.release(), auto_ack=True)

    def _channel(self, settings: config.ScriptSettings) -> SyncChannel:
        channel = SyncChannel(parameters(settings.urls[0], None))
        self.connections.append(channel)
        return channel


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--students", type=cli.whole(1, 200), default=40, metavar="N")
    students = parser.parse_args().students
    with tempfile.TemporaryDirectory(prefix="kit-classroom-") as name:
        folder = Path(name)
        node.LOCAL_NODE = folder / "node"  # as if `kit.py broker up` had made it
        store.FOLDER = folder / "classroom"
        with new_node(node.LOCAL_NODE) as broker:
            os.environ["RABBITMQ_URL"] = broker.url
            measure(broker, students)
    return EXIT_OK


def measure(broker: Node, students: int) -> None:
    empty_mb = memory_mb(broker)
    started_at = time.monotonic()
    classroom_command.run_up(None, students, "127.0.0.1", yes=True)
    made_s = time.monotonic() - started_at
    classroom = store.load()
    assert classroom is not None  # run_up() has just stored it
    listeners = Listeners(classroom)
    listeners.start()
    ready_s = time.monotonic() - started_at
    teacher = SyncChannel(parameters(classroom.student_url(classroom.teacher, CLASS_VHOST), None))
    slowest_s = max(seconds_to_all(teacher, listeners, students) for _ in range(EVENTS))
    console.print_line(f"""
{students} estudiantes, {len(listeners.connections)} consumidores:
  classroom up              {made_s:.1f} s
  y todos escuchando        {ready_s:.1f} s
  un evento, a todos        {1000 * slowest_s:.0f} ms (el más lento de {EVENTS})
  memoria del broker        {memory_mb(broker)} MB (vacío, {empty_mb} MB)""")
    for connection in (teacher, *listeners.connections):
        connection.close()


def seconds_to_all(channel: SyncChannel, listeners: Listeners, students: int) -> float:
    """Publish one event as the teacher, and return the time until every student has it."""
    started_at = time.monotonic()
    channel.basic_publish(EXCHANGE, "", encode(user_created("Juan", "juan@eco.com")))
    for _ in range(students):
        if not listeners.arrived.acquire(timeout=TIMEOUT_S):
            raise KitError("El evento no les llega a todos: la medida no vale.")
    return time.monotonic() - started_at


def memory_mb(broker: Node) -> int:
    """Return the broker's resident memory. Linux only."""
    status = Path(f"/proc/{broker.pid}/status").read_text(encoding="utf-8")
    return round(int(status.partition("VmRSS:")[2].split()[0]) / 1000)


if __name__ == "__main__":
    cli.run(main)
