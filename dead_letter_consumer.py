"""Muestra los mensajes fallidos: su usuario, el error y su historial.

  python dead_letter_consumer.py              mira, en vivo; no quita nada
  python dead_letter_consumer.py --full       lo mismo, con su historial
  python dead_letter_consumer.py --summary    cuántos por error y consumidor
  python dead_letter_consumer.py --export fallidos.jsonl    guarda una copia
  python dead_letter_consumer.py --replay     los reenvía a su cola
  python dead_letter_consumer.py --replay --from fallidos.jsonl    corregidos
  python dead_letter_consumer.py --discard    los borra (pregunta)

--consumer, --id, --error y --since eligen cuáles. --replay y --discard, con
--dry-run, solo dicen qué harían. Vale para cualquier servicio hecho con
common/; si tiene su propia cola de mensajes fallidos, nómbrala con --queue.
"""

from dataclasses import replace

from terminal import cli
from admin.dead_letters import checks, discarding, reports, safe_reading
from admin.dead_letters.corrections import read_and_check
from admin.dead_letters.outcomes import Outcomes
from admin.dead_letters.replaying import Replay

WINDOW = 1000  # At most this many copies wait for their confirm.


def replay(dead_letters, options):
    """Send each dead letter back to the queue in which it failed."""
    job = Replay(options, why_not)
    most_unanswered = 0 if options.rate else WINDOW - 1
    with job.finishing(dead_letters):  # At its end, it waits for all confirms.
        for found, body in job.choose(dead_letters):  # 1. Receive it, unacked.
            dead_letters.publish_copy(found, body)  # 2. Copy it to its queue.
            # 3. The broker confirms a copy. 4. Only then, ack its original.
            for original, answer in dead_letters.ack_confirmed(most_unanswered):
                job.show(original, answer)
    return job.close(dead_letters.later)


def why_not(found, options):
    """Return why a dead letter stays in the queue, or None to replay it."""
    if not found.source_queue:
        return "unknown_queue"
    if found.replays >= options.max_replays and not options.force:
        return "worn_out"
    return "would_replay" if options.dry_run else None


def discard(dead_letters, options, asked=None):
    """An ack without a copy deletes the message for good."""
    outcomes = Outcomes()
    for found in discarding.to_delete(dead_letters, options, asked):
        if options.dry_run:
            outcomes.add(found, "would_discard")
        else:
            dead_letters.basic_ack(found)
            outcomes.add(found, "discarded")
    return outcomes.close(dead_letters.later)


def main(argv=None):
    options = parsed(argv)
    checks.refuse_if_unsafe(options)
    if options.live:
        return reports.watch(options)
    must_ask = options.discard and not (options.dry_run or options.yes)
    asked = discarding.question(options) if must_ask else None
    options.corrections = read_and_check(options) if options.file else None
    # To look at a message, AMQP has to deliver it. Each message that gets no
    # ack returns to the queue at the end of this block.
    with safe_reading.opened(options.settings) as dead_letters:
        cli.stop_on_signals(dead_letters)
        if options.replay:
            return replay(dead_letters, options)
        if options.discard:
            return discard(dead_letters, options, asked)
        if options.summary:
            return reports.summary(dead_letters, options)
        return reports.export(dead_letters, options)


def parsed(argv):
    parser = cli.Parser(__doc__)
    action = parser.add_mutually_exclusive_group()
    action.add_argument("--summary", action="store_true",
                        help="cuántos por error y consumidor")
    action.add_argument("--export", metavar="ARCHIVO",
                        help="los copia, un JSON por línea")
    action.add_argument("--replay", action="store_true",
                        help="reenvía cada uno a su cola")
    action.add_argument("--discard", action="store_true",
                        help="los borra; pregunta antes")
    parser.value("--queue", cli.amqp_name, "COLA",
                 "la cola de mensajes fallidos de otro servicio")
    parser.value("--consumer", cli.amqp_name, "NOMBRE",
                 "solo los de este consumidor o esta cola")
    parser.value("--limit", cli.whole(1, 10**9), "N", "N mensajes, como mucho")
    parser.value("--idle-timeout", cli.seconds(0.1, 86_400), "S",
                 "en vivo: acaba tras S s sin nuevos")
    parser.value("--id", str, "ID",
                 "solo este evento; vale el final del id, como en pantalla")
    parser.value("--error", str, "TEXTO",
                 "solo si el error contiene este texto")
    parser.value("--since", cli.moment, "TIEMPO",
                 "solo desde: 10m, 2h, 1d o una hora RFC 3339")
    parser.value("--rate", cli.seconds(0.01, 10**6), "R",
                 "--replay: mensajes por segundo, como mucho")
    parser.add_argument("--from", dest="file", metavar="ARCHIVO",
                        help="--replay: solo los de este archivo de --export,"
                        " con sus correcciones")
    parser.value("--max-replays", cli.whole(1, 10**6), "N", "--replay: omite"
                 " los que ya se reenviaron N veces (por defecto, 3)")
    parser.switch("--force", "--replay: también esos")
    parser.switch("--full", "en vivo: cada uno entero, con su historial;"
                  " también con --id")
    parser.switch("--dry-run", "dice qué haría, sin hacerlo")
    parser.switch("--yes", "--discard: sin preguntar")
    options = parser.parse_args(argv)
    options.live = options.export is None and not (
        options.summary or options.replay or options.discard)
    checks.check_combination(parser, options)
    options.max_replays = options.max_replays or 3
    if options.queue:
        options.settings = replace(
            options.settings, dead_letter_queue=options.queue)
    return options


if __name__ == "__main__":
    cli.run(main)
