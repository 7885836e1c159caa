"""Delete queues, but no more messages than a person has agreed to by name and count."""

import math
from argparse import Namespace
from collections.abc import Callable
from functools import partial

from terminal import console, questions
from admin.queues import diagrams, foreign_bindings, status, transit
from admin.queues.agreement import (
    Agreement,
    delete_agreed_queues,
    describe_classic_queues,
    describe_dead_letters,
    why_kept,
)
from admin.queues.inspection import named_keys
from admin.queues.queue_statistics import Management
from admin.queues.status import Found
from common import exchange
from common.connection import connect
from common.plumbing.channels import Connection
from terminal.broker.greeting import require_quorum_queues
from terminal.config import TOPOLOGY_FILE, KitError, ScriptSettings
from terminal.config.url_parts import NAME_BYTES
from terminal.exit_codes import EXIT_OK, EXIT_PARTLY
from terminal.ownership import Probe


def delete_topology(options: Namespace) -> int:
    """Delete the kit's queues for --reset, and return the exit code.

    The exchange stays, with other programs' bindings, unless it differs from the kit's."""
    settings = options.settings
    if settings.queue_type == "quorum":  # An old broker could not create the queues again.
        require_quorum_queues(settings.urls[0], ca_file=settings.ca_file)
    management = Management(settings)
    # find_queues_to_delete() runs again after the question.
    warned_of: set[tuple[str, tuple[str, ...]]] = set()

    def find_queues_to_delete(connection: Connection) -> list[Found]:
        foreign_bindings.must_replace_exchange(connection, settings)  # It may refuse.
        states = status.look(connection, settings, management, surely=True)
        for state in states:
            if state.other_keys and (state.queue.name, state.other_keys) not in warned_of:
                warned_of.add((state.queue.name, state.other_keys))
                console.print_error(
                    f"Aviso: con --reset, {state.queue.name} deja de estar enlazada con"
                    f" {named_keys(state.other_keys)}, porque solo se crea lo que dice CONSUMERS."
                )
        return states

    code = delete_queues(options, find_queues_to_delete)
    with connect(settings) as connection:
        if foreign_bindings.must_replace_exchange(connection, settings):
            foreign_bindings.delete_unused_exchange(connection, settings)
    return code


def remove_consumer(options: Namespace) -> int:
    """Delete the queues of the consumer that --remove names, and return the exit code."""
    look = partial(queues_of_consumer, settings=options.settings, name=options.remove)
    return delete_queues(options, look)


def delete_queues(
    options: Namespace, look: Callable[[Connection], list[Found]], fit_kit: bool = False
) -> int:
    """Delete the queues that look() finds, as --force and --yes allow, and return the exit code.

    With `fit_kit`, they have the kit's arguments. Then nothing needs --force, and only messages and
    classic queues need a yes.

    A question is asked without a connection, which would not outlive a long silence. If the queues
    hold more after the answer, it is asked again. Raises KitError if nothing is deleted."""
    force = options.force or fit_kit
    agreed: Agreement | None = None
    while True:
        with connect(options.settings) as connection:
            states = [state for state in look(connection) if state.ready is not None]
            if not force and _print_busy_queues(states):
                _print_unseen_losses(options.settings, states)
                raise KitError(
                    "No se borra nada: esas colas tienen mensajes o consumidores. Para borrarlas"
                    " con todo, --force."
                )
            classic = _find_unproven(connection, options.settings, states) if fit_kit else []
            needs_no_question = fit_kit and not (classic or any(state.messages for state in states))
            is_covered = agreed is not None and _count_items_to_delete(states, classic) <= agreed
            if options.yes or needs_no_question or is_covered:
                if not is_covered:
                    _print_unseen_losses(options.settings, states)
                return _delete_queues_and_report(
                    connection, states, with_arrivals=options.yes and force
                )
            of_others = status.of_others(connection, options.settings, states)
        if agreed is not None:
            console.print_line("Las colas han cambiado desde la pregunta.", "warn")
        if of_others:
            console.print_line(of_others, "warn")
        if classic:
            console.print_line(describe_classic_queues(classic), "warn")
        _print_unseen_losses(options.settings, states)
        _require_confirmation(states)
        agreed = _count_items_to_delete(states, classic)


def _find_unproven(
    connection: Connection, settings: ScriptSettings, states: list[Found]
) -> list[str]:
    names = [state.queue.name for state in states]
    with Probe(connection) as probe:
        return [name for name in names if not probe.is_kits(settings, name)]


def _print_busy_queues(states: list[Found]) -> bool:
    """Print the queues that have messages or consumers, and return whether there are any."""
    busy = [state for state in states if state.messages or state.consumers]
    for state in busy:
        name, *counts = filter(None, diagrams.row(state))
        console.print_line(f"{name} · {', '.join(counts)}", "warn")
    return bool(busy)


def _print_unseen_losses(settings: ScriptSettings, states: list[Found]) -> None:
    """Print what the counts do not tell about the messages that the deletion loses."""
    is_unchecked = any(state.is_retry and state.in_transit is None for state in states)
    if is_unchecked and settings.queue_type == "quorum":
        console.print_notice(transit.UNKNOWN)
    for state in states:
        if state.queue.name == settings.dead_letter_queue and state.messages:
            console.print_notice(describe_dead_letters(state.messages))


def _require_confirmation(states: list[Found]) -> None:
    """Ask whether to delete these queues, and raise KitError unless the answer is yes."""
    _print_busy_queues(states)
    if any(state.consumers for state in states):  # AMQP does not count them, and the API is late
        console.print_line("Se borra también todo lo que sus consumidores tengan sin ack.", "warn")
    messages = sum(state.messages for state in states)
    if not questions.confirm(f"Colas: {len(states)}, mensajes: {messages}. ¿Borrarlo todo?"):
        raise KitError("No se borra nada. Para no preguntar: --yes.")


def _count_items_to_delete(states: list[Found], classic: list[str]) -> Agreement:
    """Count what the user is asked to give up: each queue, its messages and consumers."""
    losses = Agreement(("classic", name) for name in classic)
    for state in states:
        losses["queue", state.queue.name] = 1
        losses["message", state.queue.name] = state.messages
        losses["consumer", state.queue.name] = state.consumers or 0
    return losses


def _delete_queues_and_report(
    connection: Connection, states: list[Found], with_arrivals: bool
) -> int:
    most_ready = {
        state.queue.name: math.inf if with_arrivals else state.messages for state in states
    }
    kept = delete_agreed_queues(connection, most_ready)
    deleted = [state for state in states if state.queue.name not in kept]
    messages = sum(state.messages for state in deleted)
    console.print_notice(f"Colas borradas: {len(deleted)}, mensajes: {messages}.")
    if kept:
        console.print_error(why_kept(kept))
    return EXIT_PARTLY if kept else EXIT_OK


def queues_of_consumer(connection: Connection, settings: ScriptSettings, name: str) -> list[Found]:
    """Return the queue of a consumer that is to be removed, and its retry queues.

    `name` is that of the queue, with or without "_queue". Raises KitError if there is none, or if
    something would create it again."""
    for queue in (name, f"{name}_queue"):
        needed = exchange.topology(settings, queue)
        if any(len(declared.name.encode()) > NAME_BYTES for declared in needed):
            break  # AMQP cannot even ask for its retry queues
        if queue in settings.queues:
            raise KitError(
                f"No se borra nada: {queue} está en CONSUMERS, y los scripts la crearían otra vez."
                f" Quítala antes de {TOPOLOGY_FILE}."
            )
        if queue == settings.dead_letter_queue or exchange.retry_delay_s(queue) is not None:
            raise KitError(f"No se borra nada: {queue} no es la cola de un consumidor.")
        states = status.look(connection, settings, Management(settings), surely=True, only=queue)
        states = [state for state in states if state.queue.name != settings.dead_letter_queue]
        if any(state.consumers for state in states):
            raise KitError(
                f"No se borra nada: un consumidor lee de {queue}, y la crearía otra vez. Detenlo y"
                " repite el comando."
            )
        if any(state.ready is not None for state in states):
            return states
    raise KitError(f"No hay ninguna cola {name} en este vhost: revisa su nombre y RABBITMQ_URL.")
