"""Look at the dead letters without losing any.

To show a message, the kit receives it and returns it to the queue. Before RabbitMQ 4.3 that counts
as a delivery, and a policy with delivery-limit deletes a message that was delivered too often
(docs/facts.md, broker 5 and 29).
"""

import re
from argparse import Namespace
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from terminal import console
from admin.dead_letters.filters import filter_of
from admin.queues.policies import policy_settings
from common.connection import connect
from common.exchange import DEAD_LETTER_DELIVERY_LIMIT, Queue, dead_letter_arguments
from common.plumbing.channels import Connection
from common.settings import Settings
from ecomarket.dead_letters import DeadLetters
from terminal.config import ConfigError, KitError, ScriptSettings
from terminal.management import ManagementClient, NoApiAnswers, ask_any_api

# From this version on, a negative limit means no limit. Earlier ones delete at the first return.
FIRST_WITHOUT_LIMIT = (4, 0)
FIRST_WITH_FREE_NACK = (4, 3)


def returns_messages(options: Namespace) -> bool:
    """Return whether these flags of dead_letter_consumer.py leave messages in the queue."""
    selects = bool(filter_of(options).given() or options.file)
    takes_all = (options.replay and options.force) or (options.discard and options.yes)
    return selects or options.dry_run or not takes_all


def refuse_under_delivery_limit(settings: ScriptSettings) -> bool:
    """Raise ConfigError if, because of a policy, looking at dead letters could delete them.

    Return whether the policies were read."""
    queue = Queue(settings.dead_letter_queue, dead_letter_arguments(settings))
    if settings.queue_type == "classic":  # A classic queue does not count deliveries.
        return False

    def check_policies(client: ManagementClient, vhost: str) -> None:
        for setting in policy_settings(client, vhost, [queue])[queue.name]:
            if setting.key == "delivery-limit" and _requeue_can_drop_messages(
                setting.value, client
            ):
                raise ConfigError(
                    f"La {console.clean(setting.source)} pone delivery-limit ="
                    f" {setting.value} en {queue.name}, y en este RabbitMQ cada lectura cuenta"
                    f" como una entrega: mirar acabaría borrando mensajes. {setting.advice}"
                    " Mientras tanto, python setup_queues.py --show text los cuenta, python"
                    " dead_letter_consumer.py --replay --force los reenvía todos y, con"
                    " --discard --yes, los borra todos."
                )

    try:
        ask_any_api(settings, check_policies)
    except NoApiAnswers:
        return False
    return True


def _requeue_can_drop_messages(limit: int, client: ManagementClient) -> bool:
    version = client.request("GET", "overview").get("rabbitmq_version", "")
    numbers = tuple(map(int, re.findall(r"\d+", version)[:2]))
    if limit < 0:
        return numbers < FIRST_WITHOUT_LIMIT
    return limit < DEAD_LETTER_DELIVERY_LIMIT and numbers < FIRST_WITH_FREE_NACK


@contextmanager
def counted(connection: Connection, settings: Settings, **options: Any) -> Iterator[DeadLetters]:
    """Yield the dead letters. Raises KitError afterwards if fewer are left than were returned."""
    with DeadLetters(connection, settings, **options) as dead_letters:
        yield dead_letters
    if dead_letters.missing:
        raise KitError(
            f"Mensajes fallidos que han desaparecido de {settings.dead_letter_queue} al"
            f" devolverlos: {dead_letters.missing}. Suele ser una política con delivery-limit, y"
            " entonces cada lectura puede borrar más: no repitas el comando hasta revisar"
            " rabbitmqctl list_policies y list_operator_policies."
        )


@contextmanager
def opened(settings: ScriptSettings, **options: Any) -> Iterator[DeadLetters]:
    """Like counted(), on a connection of its own."""
    with connect(settings) as connection, counted(connection, settings, **options) as dead_letters:
        yield dead_letters
