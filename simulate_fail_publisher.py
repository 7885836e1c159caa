"""Publica eventos que fallan a propósito: reintentos, mensajes fallidos.

  python simulate_fail_publisher.py --count 3

  --mode transient      falla siempre (por defecto): al final, dead_letter_queue
  --mode flaky          falla --times veces y luego va bien
  --mode permanent      no tiene arreglo: dead_letter_queue sin reintentos
  --mode malformed      el cuerpo no es un evento: dead_letter_queue
  --mode crash          el proceso del consumidor muere; arráncalo otra vez
  --mode slow           el consumidor tarda --seconds
  --mode duplicate      el mismo evento llega dos veces
  --mode unroutable     no hay cola que lo reciba: el broker lo devuelve
"""

import random
import time

from terminal import cli, console
from common import ConfirmedChannel
from ecomarket import CONSUMERS, EXCHANGE, routing_key
from ecomarket.events import encode, properties
from ecomarket.forecast import Forecast
from ecomarket.simulation import HEADER, MODES, NAMES, SELECTORS, effect_of
from events_publisher_levels import answered, event_for, flags
from terminal.ownership import DeclareAllOrNone
from terminal.tally import Tally

MALFORMED = b'{"nombre": "Juan", esto no es JSON'


def publish(channel, options, names, forecast=None):
    """The publisher's own events, confirmed. The instruction to fail travels in
    a header; the consumer obeys it (ecomarket/simulation.py). names: filled, by
    event id."""
    publisher_options = flags().with_defaults(options)
    numbers = {"flaky": options.times, "slow": round(options.seconds * 1000)}
    instruction = {"consumer": options.consumer, "mode": options.mode,
                   "number": numbers.get(options.mode, 0)}
    first = random.randrange(1000, 9000)  # two runs have different users
    users = range(first, first + options.count)
    for number in cli.paced(users, options.rate, time.sleep):
        name = NAMES[number % len(NAMES)]
        event = event_for(
            f"{name} Prueba {number}", f"{name.lower()}{number}@eco.example",
            publisher_options)
        names[event.id] = event.label
        if forecast:
            forecast.add(event)
        body = MALFORMED if options.mode == "malformed" else encode(event)
        for _ in range(2 if options.mode == "duplicate" else 1):
            channel.basic_publish(
                **address(options, routing_key(event)),
                body=body, mandatory=True,
                properties=properties(event, 2, headers={HEADER: instruction}))
            yield from answered(channel, most_unanswered=channel.window)
    yield from answered(channel, most_unanswered=0)


def address(options, key=""):
    """To all, except for what no header can limit to one consumer."""
    if options.mode == "unroutable":
        return {"exchange": "", "routing_key": "cola_que_no_existe"}
    if options.mode in ("malformed", "duplicate") and options.consumer != "all":
        return {"exchange": "", "routing_key": CONSUMERS[options.consumer]}
    return {"exchange": EXCHANGE, "routing_key": key}


def main(argv=None):
    options = parsed(argv)
    names: dict[str, str] = {}
    effect = effect_of(options.mode, options.times, options.seconds)
    tally = Tally(options)
    forecast = Forecast(options)  # It says what to expect, and when.
    declare_queues = DeclareAllOrNone(options.settings)  # of the consumers

    def declare(channel):
        declare_queues(channel)
        forecast.find_absent_consumers(channel)

    with tally, ConfirmedChannel(
            options.settings, options.timeout, declare=declare) as channel:
        tally.channel = channel
        for event_id, outcome in publish(channel, options, names, forecast):
            tally.add(event_id, outcome, effect, names[event_id])
    forecast.show(tally.counts["confirmed"])
    if (options.mode in SELECTORS and tally.counts["confirmed"]
            and not forecast.reaches_nobody()):
        console.print_notice(
            "Al final, bórralos:\n  python dead_letter_consumer.py --discard"
            f" --error {SELECTORS[options.mode]}")
    return tally.exit_code()


def parsed(argv):
    parser = cli.Parser(__doc__)
    parser.value("--count", cli.whole(1, 10**6), "N", "cuántos eventos", 1)
    parser.add_argument("--consumer", type=str.lower,
                        choices=(*CONSUMERS, "all"),
                        default="all", help="quién falla (por defecto, all)")
    parser.add_argument("--mode", type=str.lower,
                        choices=MODES, default="transient",
                        help="cómo falla (por defecto, transient)")
    parser.value("--times", cli.whole(1, 1000), "K",
                 "flaky: cuántas veces falla (por defecto, 1)")
    parser.value("--seconds", cli.seconds(0, 3600), "S",
                 "slow: cuánto tarda (por defecto, 5)")
    parser.value("--rate", cli.seconds(0.01, 10**6), "R",
                 "eventos por segundo, como mucho")
    parser.value("--timeout", cli.seconds(1, 86_400), "S",
                 "se rinde tras S segundos sin respuesta", 60)
    cli.add_format(parser)
    options = parser.parse_args(argv)
    if options.times and options.mode != "flaky":
        parser.error("--times va con --mode flaky")
    if options.seconds is not None and options.mode != "slow":
        parser.error("--seconds va con --mode slow")
    options.format = options.format or options.settings.event_format
    options.times = options.times or 1
    options.seconds = 5 if options.seconds is None else options.seconds
    return options


if __name__ == "__main__":
    cli.run(main)
