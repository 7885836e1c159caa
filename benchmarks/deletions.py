"""Cuenta cuántas veces deja de funcionar un RabbitMQ sin modificar al borrar colas de reintento.

    python benchmarks/deletions.py --count 5000

Borra las colas mientras sus mensajes caducan: primero directamente, y después como lo hace el kit.
Usa nodos privados, y arranca uno nuevo después de cada fallo. Con dos núcleos, RabbitMQ 4.3.6 falló
7 veces en 5000 borrados directos, y ninguna como lo hace el kit; 3.10.8 no falló.
"""

import argparse
import random
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from terminal import cli, console
from common import Settings, connect, exchange
from common.plumbing.channels import Connection
from terminal.broker.safe_deletion import delete_queues
from terminal.exit_codes import EXIT_CHECK_FAILED, EXIT_OK
from tools.brokers.discovery import stop_it_on_signals
from tools.brokers.private.node import Node, new_node

THREADS = 6
MESSAGES = 200  # in each queue
DELAY_S = 0.02
MAX_WAIT_S = 0.03  # between the last message and the deletion
GAVE_UP = "reached_max_restart_intensity"  # in the broker's log (docs/facts.md, broker 38)

Delete = Callable[[Connection, list[str]], None]


def delete_directly(connection: Connection, queues: list[str]) -> None:
    channel = connection.channel()
    for queue in queues:
        channel.queue_delete(queue)
    channel.close()


WAYS: dict[str, Delete] = {"direct": delete_directly, "kit": delete_queues}


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--count", type=cli.whole(1, 10**6), default=5000, help="cuántas colas")
    parser.add_argument("--only", choices=WAYS, help="solo una de las dos maneras")
    options = parser.parse_args()
    stop_it_on_signals()
    faults = {}
    for way in [options.only] if options.only else WAYS:
        faults[way] = count_faults(WAYS[way], options.count)
        console.print_line(f"{way}: colas borradas {options.count}, fallos {faults[way]}")
    return EXIT_CHECK_FAILED if faults.get("kit") else EXIT_OK


def count_faults(delete: Delete, count: int) -> int:
    faults = 0
    deleted: list[int] = []
    while len(deleted) < count:
        numbers = iter(range(len(deleted), count))
        with new_node(Path(tempfile.mkdtemp(prefix="kit-deletions-")), stock=True) as node:
            with ThreadPoolExecutor(THREADS) as pool:
                runs = [
                    pool.submit(fill_and_delete, node, f"work{thread}", numbers, delete, deleted)
                    for thread in range(THREADS)
                ]
            if GAVE_UP in node.log():
                faults += 1
            else:
                for run in runs:
                    run.result()  # Any other error ends the benchmark.
    return faults


def fill_and_delete(
    node: Node, target: str, numbers: Iterator[int], delete: Delete, deleted: list[int]
) -> None:
    settings = Settings(urls=(node.url,))
    arguments = exchange.retry_arguments(settings, target, DELAY_S)
    with connect(settings) as connection:
        channel = connection.channel()
        channel.queue_declare(target, durable=True, arguments={"x-queue-type": "quorum"})
        for number in numbers:
            queue = exchange.retry_queue(f"queue{number}", DELAY_S)
            channel.queue_declare(queue, durable=True, arguments=arguments)
            publisher = connection.channel()
            for _ in range(MESSAGES):
                publisher.basic_publish("", queue, b"{}")
            time.sleep(random.uniform(0, MAX_WAIT_S))
            delete(connection, [queue])
            publisher.close()
            deleted.append(number)
            channel.queue_purge(target)


if __name__ == "__main__":
    cli.run(main)
