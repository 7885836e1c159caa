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

from terminal import cli
from admin.queues import deletion, freeing, reports
from common import connect, exchange
from ecomarket import CONSUMERS, EXCHANGE, EXCHANGE_TYPE
from terminal.broker.class_vhost import refuse_in_class
from terminal.ownership import undoing_on_conflict


def declare(channel, settings):
    """Declare the topology that ecomarket/__init__.py states. The reasons for
    its arguments are in docs/estudiantes/topologia.md."""
    # The kit's exchange is a fanout: each bound queue gets every event.
    channel.exchange_declare(EXCHANGE, EXCHANGE_TYPE, durable=True)
    for queue in CONSUMERS.values():
        channel.queue_declare(queue=queue, durable=True,
                              arguments=exchange.work_arguments(settings))
    channel.queue_declare(queue=settings.dead_letter_queue, durable=True,
                          arguments=exchange.dead_letter_arguments(settings))
    for queue in CONSUMERS.values():
        for delay_s in settings.delays_of(queue):  # a TTL, then back again
            channel.queue_declare(
                queue=exchange.retry_queue(queue, delay_s), durable=True,
                arguments=exchange.retry_arguments(settings, queue, delay_s))
    for queue in CONSUMERS.values():
        for key in settings.keys_of(queue):
            channel.queue_bind(queue, EXCHANGE, key)


def main(argv=None):
    options = parsed(argv)
    settings = options.settings
    if options.show == "mermaid":
        return reports.print_mermaid(settings)
    settings.require("state_dir", "management_url")
    refuse_in_class(settings)
    if options.watch:
        return reports.watch(settings)
    if options.check:
        return reports.check(settings)
    if options.free:
        return freeing.free_names(options)
    if options.remove:  # Deleting a queue also deletes its binding.
        return deletion.remove_consumer(options)
    code = deletion.delete_topology(options) if options.reset else None
    with connect(settings) as connection:
        if not (options.show or options.dry_run):
            with undoing_on_conflict(connection, settings):
                declare(connection.channel(), settings)
        reports.print_queues(connection, options)
    return code


def parsed(argv):
    parser = cli.Parser(__doc__)
    action = parser.add_mutually_exclusive_group()
    action.add_argument("--show", type=str.lower,
                        choices=("text", "json", "mermaid"),
                        help="solo mira, en este formato")
    for flag, words in (
            ("--watch", "redibuja el flujo cada segundo, hasta Ctrl-C"),
            ("--check", "compara con lo que debe haber; código 1 si difiere"),
            ("--dry-run", "dice qué crearía, sin crear nada"),
            ("--free", "borra las colas del kit, y no las crea de nuevo;"
             " pregunta si tienen mensajes o son clásicas"),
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
