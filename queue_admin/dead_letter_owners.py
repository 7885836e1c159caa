"""Say whose dead letters a deletion would lose. Any service may share the kit's queue for them."""

from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from itertools import islice

from terminal import console
from common.connection import connect
from common.exchange import Queue, dead_letter_arguments
from ecomarket.dead_letters import DeadLetter, DeadLetters
from queue_admin.inspection import API_ERRORS
from queue_admin.policies import policy_settings
from terminal._queue_arguments import expected_queue_arguments
from terminal.config import KitError, Settings
from terminal.management import ManagementClient, segment
from terminal.ownership import Declaration, Probe
from terminal.urls import BrokerUrl

MAX_READ = 10_000  # More would delay the question by seconds.
HOW_TO_SEE = "De quién son los mensajes fallidos lo dice python dead_letter_consumer.py --summary."


def describe(settings: Settings, count: int, is_agreed: bool = False) -> str:
    """Return a sentence about the `count` ready dead letters, which all stay in their queue.

    Unless their deletion `is_agreed` already, they are read only if that is known to be safe."""
    owners = Counter[str]()
    if is_agreed or _has_no_delivery_limit(settings):
        with suppress(KitError):  # This user may not read the queue, for example.
            owners = _read_owners(settings, min(count, MAX_READ))
    if not owners:
        return "No se ha podido comprobar de quién son los mensajes fallidos."
    parts = [f"{number} de {owner}" for owner, number in owners.most_common()]
    if unread := count - owners.total():
        parts.append(f"{unread} sin mirar")
    return f"Mensajes fallidos en {settings.dead_letter_queue}: {', '.join(parts)}."


def _has_no_delivery_limit(settings: Settings) -> bool:
    """Under a policy with that limit, a look may delete a message (docs/facts.md, broker 29)."""
    queue = Queue(settings.dead_letter_queue, dead_letter_arguments(settings))
    for url in settings.urls:
        client = ManagementClient.for_settings(settings, url)
        with suppress(*API_ERRORS):
            in_effect = policy_settings(client, segment(BrokerUrl(url).vhost), [queue])[queue.name]
            return all(setting.key != "delivery-limit" for setting in in_effect)
    return False


def _read_owners(settings: Settings, count: int) -> Counter[str]:
    """Read nothing if the queue is not the kit's, or if another program is reading it."""
    queue = settings.dead_letter_queue
    with connect(settings) as connection, Probe(connection) as probe:
        for arguments in expected_queue_arguments(settings, queue):  # QUEUE_TYPE may have changed.
            if not probe.differences(Declaration(queue, arguments=arguments)):
                with DeadLetters(connection, settings, wait=False, arguments=arguments) as reader:
                    return _count_owners(islice(reader, count))
    return Counter()


def _count_owners(dead_letters: Iterable[DeadLetter]) -> Counter[str]:
    return Counter(
        console.clean(found.consumer)
        + (" (fuera de CONSUMERS)" if found.source_queue and not found.is_of_kit else "")
        for found in dead_letters
    )
