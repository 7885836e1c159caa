"""The names given to --queue and --consumer. Only the broker knows whether they are mistyped."""

from argparse import Namespace

from pika.exceptions import ChannelClosedByBroker

from terminal import cli, console
from common.connection import Connection, connect
from common.exchange import Queue, dead_letter_arguments, declare_queue
from common.settings import Settings
from ecomarket import CONSUMERS
from ecomarket.dead_letters import NoDeadLetterQueue
from terminal.config import NAME_BYTES, ConfigError
from terminal.views import looking
from terminal.views.status import depth

NAMES_SHOWN = 10


def check_names(options: Namespace) -> None:
    """End the script if --queue or --consumer names something that this vhost does not have."""
    if options.queue:
        with connect(options.settings) as connection:
            _check_queue(connection, options.settings)
    if options.consumer not in (None, *CONSUMERS):
        with connect(options.settings) as connection:
            _check_consumer(connection, options.settings, options.consumer)


def _check_queue(connection: Connection, settings: Settings) -> None:
    queue = settings.dead_letter_queue
    if not depth(connection, queue):
        raise ConfigError(
            f"La cola {queue} no existe en este vhost, o no puedes usarla: revisa"
            " --queue y RABBITMQ_URL."
        )
    try:  # The queue exists, so declaring it only compares the arguments.
        declare_queue(connection.channel(), Queue(queue, dead_letter_arguments(settings)))
    except ChannelClosedByBroker as refusal:
        if refusal.reply_code != 406:  # PRECONDITION_FAILED
            raise
        raise NoDeadLetterQueue(settings) from None


def _check_consumer(connection: Connection, settings: Settings, name: str) -> None:
    """A consumer is known by its queue, or by one of its dead letters."""
    queues = {name, f"{name}_queue"} - {settings.dead_letter_queue}
    if any(depth(connection, queue) for queue in queues if len(queue.encode()) <= NAME_BYTES):
        return
    others = set()
    with looking.counted(connection, settings) as dead_letters:
        for dead_letter in dead_letters:
            if dead_letter.is_of(name):
                return
            others.add(console.clean(dead_letter.consumer))
    names = [*CONSUMERS, *sorted(others - CONSUMERS.keys())[:NAMES_SHOWN]]
    cli.wrong_usage(
        f"--consumer: no hay ninguna cola ni ningún mensaje fallido de {name}; elige"
        f" entre {', '.join(names)}, o escribe el nombre de su cola"
    )
