"""Crea el exchange, las colas, los reintentos y dead_letter_queue.

  python setup_queues.py               crea lo que falte y muestra el árbol
  python setup_queues.py --show text   solo mira (también json y mermaid)
  python setup_queues.py --watch       mira sin parar, hasta Ctrl-C
  python setup_queues.py --check       compara; código 1 si algo difiere
  python setup_queues.py --reset       las borra y las crea de nuevo (pregunta)
  python setup_queues.py --free        deja sus nombres libres para tu programa
  python setup_queues.py --remove coupon_queue    quita un consumidor (pregunta)

Crear otra vez lo que ya está no cambia nada.
Verás cada cola con sus mensajes listos y sus consumidores.
"""

from functools import partial

from terminal import cli, console
from common import connect, exchange
from ecomarket import CONSUMERS
from terminal.class_vhost import refuse_in_class
from terminal.greeting import require_quorum_queues
from terminal.ownership import check_declarations
from terminal.views import neighbours, status, topology
from terminal.views.deletion import delete_queues, queues_of_consumer
from terminal.views.findings import report
from terminal.views.flow import Flow
from terminal.views.freeing import free_names
from terminal.views.live import keep_looking
from terminal.views.management import Management

EXCHANGE = exchange.EXCHANGE  # "user_events"
DEAD_LETTER_QUEUE = exchange.DEAD_LETTER_QUEUE  # "dead_letter_queue"


def declare(channel, settings):
    """Declare the whole topology, as exchange.declare() does. The reasons for
    its arguments are in docs/estudiantes/topologia.md."""
    channel.exchange_declare(
        exchange=EXCHANGE, exchange_type="fanout", durable=True)
    channel.queue_declare(queue=DEAD_LETTER_QUEUE, durable=True,
                          arguments=exchange.dead_letter_arguments(settings))
    for queue in CONSUMERS.values():
        channel.queue_declare(queue=queue, durable=True,
                              arguments=exchange.work_arguments(settings))
        channel.queue_bind(queue=queue, exchange=EXCHANGE, routing_key="")
        for delay_s in settings.retry_delays:  # a TTL, then back to its queue
            channel.queue_declare(
                queue=exchange.retry_queue(queue, delay_s), durable=True,
                arguments=exchange.retry_arguments(settings, queue, delay_s))


def main(argv=None):
    options = parsed(argv)
    settings = options.settings
    if options.show == "mermaid":
        drawn = topology.mermaid(settings)
        if options.json:
            return console.print_json({"mermaid": drawn})
        return console.print_line(drawn)
    refuse_in_class(settings)
    if options.watch:
        return keep_looking(Flow(settings))
    if options.free:
        return free_names(options)
    management = Management(settings)
    if options.remove:  # its binding goes with its queue
        return delete_queues(options, partial(
            queues_of_consumer, settings=settings, name=options.remove))
    code = reset(settings, management, options) if options.reset else None
    with connect(settings) as connection:
        if options.check:
            return report(status.findings(connection, settings, management))
        if not (options.show or options.dry_run):
            channel = connection.channel()
            check_declarations(
                channel, settings, partial(declare, settings=settings))
            declare(channel, settings)
        states = status.look(connection, settings, management)
        of_others = status.of_others(connection, settings, states)
    if options.json or options.show == "json":
        console.print_json(topology.as_json(states))
        return code
    if options.dry_run:
        lines = [("crearía  " if state.ready is None else "ya está  ")
                 + state.queue.name for state in states]
    else:
        lines = [*topology.tree(states), management.problem]
    for line in filter(None, [*lines, of_others]):
        console.print_line(line)
    return code


def reset(settings, management, options):
    """Delete the queues. The exchange stays, with other programs' bindings,
    unless it is not as the kit's."""
    if settings.queue_type == "quorum":  # or it could not create them again
        require_quorum_queues(settings.urls[0], ca_file=settings.ca_file)

    def look(connection):
        neighbours.must_replace_exchange(connection, settings)  # may refuse
        return status.look(connection, settings, management, surely=True)

    code = delete_queues(options, look)
    with connect(settings) as connection:
        if neighbours.must_replace_exchange(connection, settings):
            neighbours.delete_unused_exchange(connection, settings)
    return code


def parsed(argv):
    parser = cli.Parser(__doc__)
    action = parser.add_mutually_exclusive_group()
    action.add_argument("--show", choices=("text", "json", "mermaid"),
                        help="solo mira, en este formato")
    for flag, words in (
            ("--watch", "redibuja el flujo cada segundo, hasta Ctrl-C"),
            ("--check", "compara con lo que debe haber; código 1 si difiere"),
            ("--dry-run", "dice qué crearía, sin crear nada"),
            ("--free", "borra las colas del kit, y no las crea de nuevo;"
             " pregunta si tienen mensajes"),
            ("--reset", "borra todo y lo crea de nuevo; pregunta antes")):
        action.add_argument(flag, action="store_true", help=words)
    action.add_argument(
        "--remove", type=cli.amqp_name, metavar="COLA",
        help="borra la cola de un consumidor, con sus colas de reintento")
    parser.switch("--yes", "con --reset, --remove o --free: sin preguntar")
    parser.switch("--force", "con --reset o --remove: también si hay mensajes;"
                  " con --reset, también si hay consumidores")
    options = parser.parse_args(argv)
    deletes = options.reset or options.remove or options.free
    if (options.yes or options.force) and not deletes:
        parser.error("--yes y --force van con --reset o con --remove o --free")
    return options


if __name__ == "__main__":
    cli.run(main)
