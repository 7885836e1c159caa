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

import itertools
import os
from collections import Counter
from contextlib import suppress
from functools import partial
from pathlib import Path

from terminal import cli, console
from common import ACK, TIMEOUT
from ecomarket.simulation import selector_of
from terminal.class_vhost import refuse_in_class
from terminal.config import KitError
from terminal.views import export as exported
from terminal.views import looking
from terminal.views._agreement import only_agreed
from terminal.views.dead_letters import HEADING
from terminal.views.live import keep_looking
from terminal.views.names import check_names
from terminal.views.outcomes import Outcomes, came_later
from terminal.views.watching import Watcher

GIVE_UP_S = 10  # without a confirm of a copy
WINDOW = 1000  # at most so many copies wait for their confirm
ANSWERS = {ACK: "replayed", TIMEOUT: "unconfirmed"}  # else "refused"


def replay(dead_letters, options):
    """Publish each to its source queue; after the confirm, ack the original."""
    edited = exported.read(Path(options.file)) if options.file else None
    outcomes, hopeless = Outcomes(), Counter[str]()

    def settle(most_unanswered):
        """2. The broker confirms a copy. 3. Only then, ack its original."""
        for found, answer in dead_letters.ack_confirmed(most_unanswered):
            outcomes.add(found, ANSWERS.get(answer, "refused"))

    dead_letters.on_idle = lambda: settle(0)
    try:
        for found in chosen(dead_letters, options, edited):
            body = found.body
            if edited is not None:
                body = edited.pop(exported.key_of(found))
            outcome = why_not(found, options)
            selector = selector_of(found.error_type, found.error_message)
            if selector and outcome in (None, "would_replay"):
                hopeless[selector] += 1  # simulated, so it will fail again
            if outcome:
                outcomes.add(found, outcome)
                continue
            dead_letters.publish_copy(found, body)  # 1. to its queue alone
            settle(0 if options.rate else WINDOW - 1)
        settle(0)
    finally:  # after Ctrl-C or a full disk, the copies sent get their acks
        for found, answer in dead_letters.ack_confirmed():
            with suppress(console.OutputError):
                outcomes.add(found, ANSWERS.get(answer, "refused"))
    for key in edited or ():  # what is left in it was not found
        outcomes.add(key, "gone")
    code = outcomes.close(dead_letters.later)
    for selector, count in hopeless.items():
        console.print_line(
            f"Fallan siempre, y volverán aquí: {count}. Bórralos con"
            f" --discard --error {selector}, o reenvía uno con --id.", "warn")
    return code


def why_not(found, options):
    if not found.source_queue:
        return "unknown_queue"
    if found.replays >= options.max_replays and not options.force:
        return "worn_out"
    return "would_replay" if options.dry_run else None


def discard(dead_letters, options, asked=None):
    """Ack without a copy; only what the question was about."""
    def keep(dead_letter):
        if not options.limit:  # with it, others were there before too
            dead_letters.later += 1  # after the question

    outcomes = Outcomes()
    to_delete = chosen(dead_letters, options, every=asked is not None)
    if asked is not None:
        to_delete = only_agreed(to_delete, asked, keep)
    for found in to_delete:
        if not options.dry_run:
            dead_letters.basic_ack(found)
        outcomes.add(
            found, "would_discard" if options.dry_run else "discarded")
    return outcomes.close(dead_letters.later)


def question(options):
    """What would be deleted, by digest; asked without a connection."""
    with looking.opened(options.settings) as dead_letters:
        asked = Counter(one.digest for one in chosen(dead_letters, options))
    if asked and not cli.confirm("Mensajes fallidos que se borrarían para"
                                 f" siempre: {asked.total()}. ¿Borrarlos?"):
        raise KitError("No se borra nada. Para no preguntar: --yes.")
    return asked


def chosen(dead_letters, options, keys=None, every=False):
    """Those that the flags choose, every one or --limit of them; with `keys`,
    no others than these."""
    there = (found for found in dead_letters if wanted(found, options)
             and (keys is None or exported.key_of(found) in keys))
    limited = itertools.islice(there, None if every else options.limit)
    return cli.paced(limited, options.rate, dead_letters.sleep)


def wanted(found, options):
    by_id = not options.id or options.id in (found.id, found.message_id) or (
        len(options.id) >= console.SHORT_ID and found.id.endswith(options.id))
    return (by_id and (not options.consumer or found.is_of(options.consumer))
            and (options.error or "").lower() in
            f"{found.error_type}: {found.error_message}".lower()
            and found.failed_at >= (options.since or ""))


def watch(options):
    """Show each once, as they come; wait for a broker that is away."""
    options.full = options.full or bool(options.id)
    watcher = Watcher(options, lambda found: wanted(found, options))
    queue = options.settings.dead_letter_queue
    console.print_line(f"Mirando {queue}. Ctrl-C para terminar."
                       + HEADING * (not options.full))
    keep_looking(watcher)
    result = ("Mirar no ha quitado ninguno." if watcher.all_are_back
              else "No se ha podido comprobar que sigan todos en la cola.")
    console.print_line(f"mensajes fallidos vistos: {watcher.shown}. {result}")


def summary(dead_letters, options):
    counts = Counter((found.error_type, found.consumer)
                     for found in chosen(dead_letters, options))
    most_first = sorted(counts.items(), key=lambda item: (-item[1], item[0]))
    if console.json_mode:
        return console.print_json(*(
            {"error": error, "consumer": consumer, "count": number}
            for (error, consumer), number in most_first))
    rows = [("error", "consumidor", "mensajes"),
            *((*key, number) for key, number in most_first)]
    total = f"total: {counts.total()}" + came_later(dead_letters.later)
    for line in [*console.table(rows, right={2}), total]:
        console.print_line(line)


def export(dead_letters, options):
    number = exported.write(Path(options.export), chosen(dead_letters, options))
    dead_letters.close()  # they return, and are counted
    queue = options.settings.dead_letter_queue
    stay = f"; siguen en {queue}" if dead_letters.missing == 0 else ""
    console.print_line(
        f"mensajes fallidos copiados en {options.export}: {number}{stay}"
        f"{came_later(dead_letters.later)}.", "ok")


def main(argv=None):
    options = cli.dead_letter_options(__doc__, argv)
    refuse_in_class(options.settings)  # there are none: each has their own
    if looking.returns_messages(options):
        looking.refuse_under_delivery_limit(options.settings)
    check_names(options)
    if options.live:
        return watch(options)
    if options.export is not None and os.path.lexists(Path(options.export)):
        raise KitError(f"{options.export} ya existe: elige otro nombre.")
    act = (summary if options.summary else replay if options.replay
           else discard if options.discard else export)
    if options.discard and not (options.dry_run or options.yes):
        act = partial(discard, asked=question(options))
    with looking.opened(options.settings, timeout_s=GIVE_UP_S) as dead_letters:
        cli.stop_on_signals(dead_letters)
        return act(dead_letters, options)


if __name__ == "__main__":
    cli.run(main)
