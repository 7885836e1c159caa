"""The flags of the scripts of version 6.0 and earlier. Today each script defines its own."""

import argparse
from dataclasses import replace

from terminal.cli import Parser, add_format, amqp_name, check_state_dir, moment, seconds, whole


def service_options(description: str, argv: list[str] | None) -> argparse.Namespace:
    parser = Parser(description)
    parser.value("--host", str, "DIRECCIÓN", "dónde escucha; 0.0.0.0: toda la red", "127.0.0.1")
    parser.value("--port", whole(0, 65_535), "PUERTO", "su puerto; 0: uno libre", 8000)
    parser.switch("--report", "cuenta los usuarios y los eventos en espera, y termina")
    add_format(parser)
    options = parser.parse_args(argv)
    if not options.host:  # Python would take it for 0.0.0.0
        parser.error("--host no puede estar vacío")
    options.format = options.format or options.settings.event_format
    return options


def publisher_options(description: str, argv: list[str] | None) -> argparse.Namespace:
    parser = Parser(description)
    parser.value("--level", whole(1, 3), "{1,2,3}", "nivel de garantía")
    parser.value("--nombre", str, "NOMBRE", "el nombre del usuario nuevo")
    parser.value("--email", str, "EMAIL", "su dirección de correo")
    parser.switch("--resume", "envía, con el nivel 3 y el mismo id, lo anotado sin confirmar")
    parser.value("--count", whole(1, 10**9), "N", "eventos, uno por usuario", 1)
    parser.value("--rate", seconds(0.01, 10**6), "R", "eventos por segundo, como mucho")
    parser.value(
        "--timeout", seconds(1, 86_400), "S", "nivel 3: se rinde tras S segundos sin respuesta", 60
    )
    add_format(parser)
    options = parser.parse_args(argv)
    missing = [f"--{name}" for name in ("level", "nombre", "email") if vars(options)[name] is None]
    if options.resume:
        if len(missing) < 3 or options.count != 1 or options.format:
            parser.error(
                "--resume envía lo que quedó, con el nivel 3: no va junto con --level,"
                " --nombre, --email, --count ni --format"
            )
        options.level = 3
        check_state_dir(options.settings.state_dir)
    elif missing:
        parser.error(f"falta{'n' * (len(missing) > 1)} {', '.join(missing)}")
    options.format = options.format or options.settings.event_format
    return options


def dead_letter_options(
    description: str, argv: list[str] | None, consumers: tuple[str, ...] | None = None
) -> argparse.Namespace:
    """Parse the flags of dead_letter_consumer.py.

    The result's `live` is true if they ask for no action.

    Without `consumers`, the flags may name any service, and the script has to call
    check_names()."""
    parser = Parser(description)
    action = parser.add_mutually_exclusive_group()
    action.add_argument("--summary", action="store_true", help="cuántos por error y consumidor")
    action.add_argument("--export", metavar="ARCHIVO", help="los copia, un JSON por línea")
    action.add_argument("--replay", action="store_true", help="reenvía cada uno a su cola")
    action.add_argument("--discard", action="store_true", help="los borra; pregunta antes")
    if consumers is None:
        parser.value("--queue", amqp_name, "COLA", "la cola de mensajes fallidos de otro servicio")
        parser.value("--consumer", amqp_name, "NOMBRE", "solo los de este consumidor o esta cola")
    else:
        parser.add_argument("--consumer", choices=consumers, help="solo los de este consumidor")
    parser.value("--limit", whole(1, 10**9), "N", "N mensajes, como mucho")
    parser.value("--idle-timeout", seconds(0.1, 86_400), "S", "en vivo: acaba tras S s sin nuevos")
    parser.value("--id", str, "ID", "solo este evento; vale el final del id, como en pantalla")
    parser.value("--error", str, "TEXTO", "solo si el error contiene este texto")
    parser.value("--since", moment, "TIEMPO", "solo desde: 10m, 2h, 1d o una hora RFC 3339")
    parser.value("--rate", seconds(0.01, 10**6), "R", "--replay: mensajes por segundo, como mucho")
    parser.add_argument(
        "--from",
        dest="file",
        metavar="ARCHIVO",
        help="--replay: solo los de este archivo de --export, con sus correcciones",
    )
    parser.value(
        "--max-replays",
        whole(1, 10**6),
        "N",
        "--replay: omite los que ya se reenviaron N veces (por defecto, 3)",
    )
    parser.switch("--force", "--replay: también esos")
    parser.switch("--full", "en vivo: cada uno entero, con su historial; también con --id")
    parser.switch("--dry-run", "dice qué haría, sin hacerlo")
    parser.switch("--yes", "--discard: sin preguntar")
    options = parser.parse_args(argv)
    changes_queue = options.replay or options.discard
    options.live = not (options.summary or options.export is not None or changes_queue)
    if "" in (options.id, options.error, options.file):
        parser.error("--id, --error y --from no pueden estar vacíos: elegirían todos los mensajes")
    for flags, allowed, message in (
        (
            "rate file max_replays force",
            options.replay,
            "--rate, --from, --max-replays y --force van con --replay",
        ),
        (
            "consumer id error since limit",
            not options.file,
            "--from elige los de su archivo:"
            " no va con --consumer, --id, --error, --since ni --limit",
        ),
        ("yes", options.discard, "--yes va con --discard"),
        ("dry_run", changes_queue, "--dry-run va con --replay o --discard"),
        ("idle_timeout full", options.live, "--idle-timeout y --full son de la vista en vivo"),
    ):
        if not allowed and any(vars(options)[flag] for flag in flags.split()):
            parser.error(message)
    options.max_replays = options.max_replays or 3
    if consumers is None and options.queue:
        options.settings = replace(options.settings, dead_letter_queue=options.queue)
    return options
