"""What a yes to a deletion covers: the things that the question named, and no more of each.

The scripts and the board ask in different ways, but both keep the answer as an Agreement, and both
delete queues through these functions.

Messages may arrive while a person reads the question, or while other queues are being deleted. Only
their number is compared, because reading a message would count as a delivery.
"""

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any

from admin.queues import status
from common.plumbing.channels import Connection
from terminal.broker.safe_deletion import delete_queues

Agreement = Counter[Any]  # the things that a question names, and how many of each


def delete_agreed_queues(connection: Connection, most_ready: Mapping[str, float]) -> list[str]:
    """Delete each queue that has at most its number of ready messages, and return the other ones.

    Quorum queues do not support if_empty, so each one is counted right before it is deleted."""
    kept = []

    def iter_deletable_queues() -> Iterator[str]:
        for queue, agreed in most_ready.items():
            ready, _consumers = status.depth(connection, queue) or (0, 0)
            if ready > agreed:
                kept.append(queue)
            else:
                yield queue

    delete_queues(connection, iter_deletable_queues())
    return kept


def why_kept(queues: list[str]) -> str:
    """Return the sentence about the queues that delete_agreed_queues() has kept."""
    return (
        f"Han llegado más mensajes a {', '.join(queues)}, y por eso no se ha borrado: detén a"
        " quien publica y repite el comando."
    )


def describe_classic_queues(queues: list[str]) -> str:
    """Return the sentence about the queues of a deletion that only look like the kit's."""
    return (
        "Estas colas son clásicas, y sus argumentos no dicen si son del kit o de tu programa:"
        f" {', '.join(queues)}."
    )


def describe_dead_letters(count: int) -> str:
    """Return the sentence about the dead letters of a deletion. Any service may share their queue.

    Reading their owners could reorder or delete them (docs/facts.md, broker 28 and 29)."""
    return (
        f"Mensajes fallidos: {count}. Puede haberlos de otros servicios: de quién son lo dice"
        " python dead_letter_consumer.py --summary."
    )
