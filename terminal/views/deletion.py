"""Delete queues, but no more messages than a person has agreed to by name and count."""

from argparse import Namespace
from collections.abc import Callable

from terminal import cli, console
from common import exchange
from common.connection import Connection, connect
from terminal.config import NAME_BYTES, KitError, Settings
from terminal.views import status, topology
from terminal.views.management import Management
from terminal.views.status import Found


def delete_queues(
    options: Namespace, look: Callable[[Connection], list[Found]], are_kits: bool = False
) -> int:
    """Delete the queues that look() finds, as --force and --yes allow, and return the exit code.

    With `are_kits`, they are provably the kit's. Then only their messages need a yes, and no
    --force.

    A question is asked without a connection, which would not outlive a long silence. If the queues
    hold more after the answer, it is asked again. Raises KitError if nothing is deleted."""
    force = options.force or are_kits
    named: list[Found] | None = None
    while True:
        with connect(options.settings) as connection:
            found = [state for state in look(connection) if state.ready is not None]
            if not force and _print_busy(found):
                raise KitError(
                    "No se borra nada: esas colas tienen mensajes o consumidores. Para borrarlas"
                    " con todo, --force."
                )
            needs_no_question = are_kits and not any(state.messages for state in found)
            if options.yes or needs_no_question or (named is not None and _covers(named, found)):
                return _delete(connection, found, with_arrivals=options.yes and force)
            of_others = status.of_others(connection, options.settings, found)
        if named is not None:
            console.print_line("Las colas han cambiado desde la pregunta.", "warn")
        if of_others:
            console.print_line(of_others, "warn")
        _ask(found)
        named = found


def _print_busy(found: list[Found]) -> bool:
    """Print the queues that have messages or consumers, and return whether there are any."""
    busy = [state for state in found if state.messages or state.consumers]
    for state in busy:
        name, *counts = filter(None, topology.row(state))
        console.print_line(f"{name} · {', '.join(counts)}", "warn")
    return bool(busy)


def _ask(found: list[Found]) -> None:
    _print_busy(found)
    if any(state.consumers for state in found):  # AMQP does not count them, and the API is late
        console.print_line("Se borra también todo lo que sus consumidores tengan sin ack.", "warn")
    messages = sum(state.messages for state in found)
    if not cli.confirm(f"Colas: {len(found)}, mensajes: {messages}. ¿Borrarlo todo?"):
        raise KitError("No se borra nada. Para no preguntar: --yes.")


def _covers(named: list[Found], found: list[Found]) -> bool:
    """Return whether each queue was named, with at least its messages and consumers."""
    earlier = {state.queue.name: state for state in named}
    return all(
        (before := earlier.get(state.queue.name))
        and state.messages <= before.messages
        and (state.consumers or 0) <= (before.consumers or 0)
        for state in found
    )


def _delete(connection: Connection, found: list[Found], with_arrivals: bool) -> int:
    """Quorum queues do not support if_empty, so each one is counted right before it is deleted."""
    channel, deleted, kept = connection.channel(), [], []
    for state in found:
        ready, _ = status.depth(connection, state.queue.name) or (0, 0)
        if ready > state.messages and not with_arrivals:
            kept.append(state.queue.name)
        else:
            channel.queue_delete(queue=state.queue.name)
            deleted.append(state)
    messages = sum(state.messages for state in deleted)
    console.print_notice(f"Colas borradas: {len(deleted)}, mensajes: {messages}.")
    if kept:
        console.print_error(
            f"Han llegado más mensajes a {', '.join(kept)}, y por eso no se ha borrado: detén a"
            " quien publica y repite la orden."
        )
    return cli.EXIT_PARTLY if kept else cli.EXIT_OK


def queues_of_consumer(connection: Connection, settings: Settings, name: str) -> list[Found]:
    """Return the queue of a consumer that is to be removed, and its retry queues.

    `name` is that of the queue, with or without "_queue". Raises KitError if there is none, or if
    something would create it again."""
    for queue in (name, f"{name}_queue"):
        if any(len(one.name.encode()) > NAME_BYTES for one in exchange.topology(settings, queue)):
            break  # AMQP cannot even ask for its retry queues
        if queue in settings.queues:
            raise KitError(
                f"No se borra nada: {queue} está en CONSUMERS, y los scripts la crearían otra vez."
                " Quítala antes de ecomarket/__init__.py."
            )
        if queue == settings.dead_letter_queue or exchange.retry_delay_s(queue) is not None:
            raise KitError(f"No se borra nada: {queue} no es la cola de un consumidor.")
        states = status.look(connection, settings, Management(settings), surely=True, only=queue)
        found = [state for state in states if state.queue.name != settings.dead_letter_queue]
        if any(state.consumers for state in found):
            raise KitError(
                f"No se borra nada: un consumidor lee de {queue}, y la crearía otra vez. Detenlo y"
                " repite la orden."
            )
        if any(state.ready is not None for state in found):
            return found
    raise KitError(f"No hay ninguna cola {name} en este vhost: revisa su nombre y RABBITMQ_URL.")
