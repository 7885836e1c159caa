"""Other programs' bindings to the kit's exchange. The kit must not delete them."""

from pika.exceptions import ChannelClosedByBroker
from pika.spec import PRECONDITION_FAILED

from terminal import console
from common import exchange
from common.plumbing.channels import Connection
from terminal.broker.asking import ask, has_exchange, reply_code
from terminal.config import KitError, ScriptSettings
from terminal.management import ManagementClient, NoApiAnswers, ask_any_api


def bound_to_exchange(settings: ScriptSettings) -> list[str]:
    """Return the other programs' queues and exchanges that have a binding with the kit's exchange.

    Only the management API knows them. Without it the list is empty, which proves nothing."""

    def read_names(client: ManagementClient, vhost: str) -> list[str]:
        names = set()
        for binding in client.request("GET", f"bindings/{vhost}"):
            target = binding["destination"]
            is_queue = binding["destination_type"] == "queue"
            if binding["source"] == settings.exchange:
                if not (is_queue and target in settings.queues):
                    names.add(target)
            elif target == settings.exchange and not is_queue:
                names.add(binding["source"])
        return sorted(map(console.clean, names))

    try:
        return ask_any_api(settings, read_names)
    except NoApiAnswers:
        return []


def must_replace_exchange(connection: Connection, settings: ScriptSettings) -> bool:
    """Return whether the exchange exists with another type or durability than the kit's.

    Raises KitError if it does, and others are known to use it."""
    name = settings.exchange
    if not has_exchange(connection, name):
        return False
    kind = settings.exchange_type
    answer = ask(connection, lambda channel: exchange.declare_exchange(channel, name, kind))
    differs = reply_code(answer) == PRECONDITION_FAILED
    if differs and (others := bound_to_exchange(settings)):
        raise KitError(f"No se borra nada. {_describe_exchange_in_use(name, ', '.join(others))}")
    return differs


def delete_unused_exchange(connection: Connection, settings: ScriptSettings) -> None:
    """Raises KitError if anything is bound to the exchange."""
    name = settings.exchange
    answer = ask(connection, lambda channel: channel.exchange_delete(name, if_unused=True))
    if reply_code(answer) == PRECONDITION_FAILED:
        in_use = _describe_exchange_in_use(name, "colas de otros programas")
        raise KitError(f"Las colas del kit están borradas. {in_use}")
    if isinstance(answer, ChannelClosedByBroker):
        raise answer


def _describe_exchange_in_use(name: str, others: str) -> str:
    return (
        f"El exchange {name} no es como el del kit, y tiene enlaces con {others}: usa otro vhost o,"
        " si nadie los necesita, quítalos en la página de gestión y repite el comando."
    )
