"""Publica eventos UsuarioCreado con tres niveles de garantía.

  python events_publisher_levels.py --level 1 --nombre Juan --email juan@eco.com

  nivel 1, simple       se envía; nadie contesta
  nivel 2, persistente  se pide al broker que lo guarde; nadie contesta
  nivel 3, confirmado   el broker contesta; si no, se envía de nuevo

El nivel 3 anota cada evento en STATE_DIR antes de enviarlo, hasta su
confirmación. Lo que un proceso dejó anotado, aunque muriera, se envía con
  python events_publisher_levels.py --resume

Verás una línea por evento:
  enviado, sin confirmación · id … · Juan       en los niveles 1 y 2
  confirmado por el broker · id … · Juan        en el nivel 3
"""

import time
from contextlib import contextmanager
from itertools import repeat, takewhile

from terminal import cli
from common import ACK, NACK, RETURN, ConfirmedChannel, connect, exchange
from ecomarket.events import check_user, encode, properties, user_created
from ecomarket.outbox import Outbox
from ecomarket.simulation import numbered
from terminal.ownership import AllOrNone
from terminal.tally import Tally

EXCHANGE = exchange.EXCHANGE  # "user_events"


def new_events(options):
    """What is published: one event for each new user."""
    users = repeat((options.nombre, options.email), options.count)
    for nombre, email in numbered(options.count) if options.numbered else users:
        yield user_created(nombre, email, options.format)


def level_1_simple(channel, events):
    """Publish and hope: nobody answers. A restarted broker has lost it, unless
    its queues are quorum queues, which write everything to disk."""
    for event in events:
        channel.basic_publish(
            exchange=EXCHANGE, routing_key="", body=encode(event),
            properties=properties(event, delivery_mode=1))
        yield event.id, "sent"


def level_2_persistent(channel, events):
    """delivery_mode 2: any durable queue writes it to disk. Nobody answers."""
    for event in events:
        channel.basic_publish(
            exchange=EXCHANGE, routing_key="", body=encode(event),
            properties=properties(event, delivery_mode=2))
        yield event.id, "sent"


def level_3_confirmed(channel, events):
    """The broker answers for each event; meanwhile up to 1000 others are sent.
    basic_publish() notes each in STATE_DIR before it sends it. To ask for the
    answers, ConfirmedChannel calls pika's channel.confirm_delivery() on each
    connection that it opens: see _connect() in common/_confirms.py."""
    for event in events:
        channel.basic_publish(
            exchange=EXCHANGE, routing_key="", body=encode(event),
            properties=properties(event, delivery_mode=2),
            mandatory=True)  # returns what no queue takes
        yield from answered(channel, most_unanswered=channel.window)
    yield from answered(channel, most_unanswered=0)


def answered(channel, most_unanswered):
    """(id, outcome) of each answer, until at most so many events have none."""
    for message, answer in channel.answers(most_unanswered):
        if answer == ACK:
            # Every queue has it, and a quorum queue has it on disk. It may be
            # that no consumer has seen it yet.
            yield message.id, "confirmed"
        elif answer == RETURN:  # no queue is bound: nobody has it
            yield message.id, "returned"
        elif answer == NACK:  # a queue cannot take it now
            channel.publish_again(message)
        else:  # --timeout seconds without an ack or a return: nobody knows
            yield message.id, "unconfirmed"


LEVELS = {1: level_1_simple, 2: level_2_persistent, 3: level_3_confirmed}


def main(argv=None):
    options = parsed(argv)
    if not (options.resume or options.numbered):
        check_user(options.nombre, options.email)
    tally = Tally(options)
    with tally, opened(options, tally) as (channel, sleep, events):
        until_silence = takewhile(  # no new event after an unconfirmed one
            lambda _: not tally.counts["unconfirmed"], events)
        paced = cli.paced(until_silence, options.rate, sleep)
        for event_id, outcome in LEVELS[options.level](channel, paced):
            tally.add(event_id, outcome, options.nombre)
    return tally.exit_code()


@contextmanager
def opened(options, tally):
    """A channel, how to pause on its connection, and the events to publish."""
    new = new_events(options)
    if options.level < 3:
        with connect(options.settings) as connection:
            channel = connection.channel()
            channel.exchange_declare(
                exchange=EXCHANGE, exchange_type="fanout", durable=True)
            yield channel, connection.sleep, new
        return
    outbox = Outbox(options.settings.state_dir)
    if options.resume:
        options.count = outbox.count()
    declare = AllOrNone(options.settings)  # the consumers' queues
    with ConfirmedChannel(
            options.settings, options.timeout, outbox, declare) as confirmed:
        tally.channel, tally.outbox = confirmed, outbox
        if options.rate and options.rate < 20:
            confirmed.window = 0  # slow: each answer is seen before the next
        yield confirmed, time.sleep, outbox.left() if options.resume else new


def parsed(argv):
    parser = cli.Parser(__doc__)
    parser.value("--level", cli.whole(1, 3), "{1,2,3}", "nivel de garantía")
    parser.value("--nombre", str, "NOMBRE", "el nombre del usuario nuevo")
    parser.value("--email", str, "EMAIL", "su dirección de correo")
    parser.switch("--resume", "envía, con el nivel 3 y el mismo id,"
                  " lo anotado sin confirmar")
    parser.value("--count", cli.whole(1, 10**9), "N",
                 "eventos, uno por usuario", 1)
    parser.switch("--numbered", "inventa los usuarios: Ana 1, Eva 2…")
    parser.value("--rate", cli.seconds(0.01, 10**6), "R",
                 "eventos por segundo, como mucho")
    parser.value("--timeout", cli.seconds(1, 86_400), "S",
                 "nivel 3: se rinde tras S segundos sin respuesta", 60)
    cli.add_format(parser)
    options = parser.parse_args(argv)
    missing = [f"--{name}" for name in ("level", "nombre", "email")
               if vars(options)[name] is None]
    if options.resume:
        if len(missing) < 3 or options.count != 1 or options.format:
            parser.error("--resume envía lo que quedó, con el nivel 3: no va"
                         " junto con --level, --nombre, --email, --count ni"
                         " --format")
        options.level = 3
        cli.check_state_dir(options.settings.state_dir)
    elif options.numbered:
        if missing != ["--nombre", "--email"]:
            parser.error("--numbered va con --level, y sin --nombre ni --email")
    elif missing:
        verb = "faltan" if len(missing) > 1 else "falta"
        parser.error(f"{verb} {', '.join(missing)}")
    options.format = options.format or options.settings.event_format
    return options


if __name__ == "__main__":
    cli.run(main)
