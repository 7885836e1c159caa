"""What dead_letter_consumer.py checks before it touches a message."""

import os
from argparse import Namespace
from pathlib import Path

from pika.exceptions import ChannelClosedByBroker
from pika.spec import PRECONDITION_FAILED

from terminal import cli, console
from admin.dead_letters import safe_reading
from admin.dead_letters.filters import filter_of
from admin.queues.status import depth
from common.connection import connect
from common.exchange import Queue, dead_letter_arguments, declare_queue
from common.plumbing.channels import Connection
from common.settings import Settings
from ecomarket import CONSUMERS
from ecomarket.dead_letters import NoDeadLetterQueue
from terminal.broker.asking import ask, reply_code
from terminal.broker.class_vhost import refuse_in_class
from terminal.config import ConfigError, KitError
from terminal.config.url_parts import NAME_BYTES
from terminal.usage import wrong_usage

NAMES_SHOWN = 10


def check_combination(parser: cli.Parser, options: Namespace) -> None:
    """End the script with a usage error if its flags do not go together."""

    def has_any_flag(*flags: str) -> bool:
        return any(vars(options)[flag] for flag in flags)

    filters = filter_of(options).given()
    for flag, value in (filters | {"--from": options.file}).items():
        if value == "":
            parser.error(f"{flag} no puede estar vacío: elegiría todos los mensajes")
    if has_any_flag("rate", "file", "max_replays", "force") and not options.replay:
        parser.error("--rate, --from, --max-replays y --force van con --replay")
    if filters and options.file:
        parser.error(f"--from elige los de su archivo: no va con {' ni '.join(filters)}")
    if options.yes and not options.discard:
        parser.error("--yes va con --discard")
    if options.dry_run and not has_any_flag("replay", "discard"):
        parser.error("--dry-run va con --replay o --discard")
    if has_any_flag("idle_timeout", "full") and not options.live:
        parser.error("--idle-timeout y --full son de la vista en vivo")


def refuse_if_unsafe(options: Namespace) -> None:
    """End the script if it would lose messages, overwrite a file, or use a mistyped name."""
    refuse_in_class(options.settings)  # Each student's dead letters are in their own vhost.
    if safe_reading.returns_messages(options):
        safe_reading.refuse_under_delivery_limit(options.settings)
    check_names(options)
    if options.export is not None and os.path.lexists(Path(options.export)):
        raise KitError(f"{options.export} ya existe: elige otro nombre.")


def check_names(options: Namespace) -> None:
    """End the script if --queue or --consumer names something that this vhost does not have."""
    if options.queue:
        with connect(options.settings) as connection:
            _require_dead_letter_queue(connection, options.settings)
    if options.consumer not in (None, *CONSUMERS):
        with connect(options.settings) as connection:
            _require_known_consumer(connection, options.settings, options.consumer)


def _require_dead_letter_queue(connection: Connection, settings: Settings) -> None:
    queue = settings.dead_letter_queue
    if not depth(connection, queue):
        raise ConfigError(
            f"La cola {queue} no existe en este vhost, o no puedes usarla: revisa"
            " --queue y RABBITMQ_URL."
        )
    wanted = Queue(queue, dead_letter_arguments(settings))
    # The queue exists, so declaring it only compares the arguments.
    answer = ask(connection, lambda channel: declare_queue(channel, wanted))
    if reply_code(answer) == PRECONDITION_FAILED:
        raise NoDeadLetterQueue(settings)
    if isinstance(answer, ChannelClosedByBroker):
        raise answer


def _require_known_consumer(connection: Connection, settings: Settings, name: str) -> None:
    """Refuse a name that matches neither a queue nor the consumer of a dead letter."""
    queues = {name, f"{name}_queue"} - {settings.dead_letter_queue}
    if any(depth(connection, queue) for queue in queues if len(queue.encode()) <= NAME_BYTES):
        return
    others = set()
    with safe_reading.counted(connection, settings) as dead_letters:
        for dead_letter in dead_letters:
            if dead_letter.is_of(name):
                return
            others.add(console.clean(dead_letter.consumer))
    names = [*CONSUMERS, *sorted(others - CONSUMERS.keys())[:NAMES_SHOWN]]
    wrong_usage(
        f"--consumer: no hay ninguna cola ni ningún mensaje fallido de {name}; elige"
        f" entre {', '.join(names)}, o escribe el nombre de su cola"
    )
