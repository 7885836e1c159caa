"""What each column of the checklist asks for. A check yields all that keeps it from a «sí».

«no» is only for a missing file, or for what the judge has seen go wrong.
"""

import time
from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from pika.spec import Exchange, Queue

from common.exchange import DEAD_LETTER_QUEUE, EXCHANGE
from tools.judge.checklist.attempts import Attempt, list_failing, list_held
from tools.judge.checklist.runs import WORK_S, Run, route
from tools.trace.vhost.topology import Topology
from tools.wire.events import ConsumerStarted, Delivered, Published

YES, NO, UNCHECKED = "sí", "no", "sin comprobar"
MIN_DELAY_S = 0.5  # A retry that comes sooner has not waited.
MAX_ATTEMPTS = 20  # With more, the event is taken to go round for ever.
UNFINISHED = "no había acabado con un evento que falla"


class Cell(NamedTuple):
    mark: str
    reason: str = ""


type Findings = Iterator[Cell]


def mark(findings: Iterable[Cell]) -> Cell:
    """Return the first «no», or else the first doubt, or else the first «sí»."""
    return min(findings, key=lambda cell: (NO, UNCHECKED, YES).index(cell.mark))


def _has_not(run: Run, what: str) -> Cell:
    """Return the cell for something that a script should have done."""
    if doubt := run.explain_doubt():
        return Cell(UNCHECKED, doubt)
    answer = run.refusal and f"; el broker contestó {run.refusal}"
    return Cell(NO, f"{run.name} {what}{answer}")


def _cannot_tell(run: Run, what: str) -> Cell:
    """Return the cell for something that was not seen, and that this column does not ask for."""
    return _has_not(run, what)._replace(mark=UNCHECKED)


def _has_got(consumer: Run, event: Published) -> bool:
    return any(each.message.body == event.message.body for each in consumer.saw(Delivered))


# ---------------------------------------------------------------- publishing


def check_fanout(runs: Collection[Run], must_declare: Collection[Run] = ()) -> Findings:
    for run in runs:
        types = {str(each.type) for each in run.saw(Exchange.Declare) if each.exchange == EXCHANGE}
        if types - {"fanout"} or (types and run.copy.warn_of_exchange_type()):
            yield Cell(NO, f"{run.name} declara {EXCHANGE} con otro tipo que fanout")
        elif not types and run in must_declare:
            yield _has_not(run, f"no declara {EXCHANGE}")


def check_both_receive(publisher: Run, email: Run, loyalty: Run, topology: Topology) -> Findings:
    if not publisher.events:
        yield _has_not(publisher, "no publicó nada con --level 1")
        return
    queues = route(topology, publisher.events[0].message)
    for queue in email.queues & loyalty.queues & queues:
        yield Cell(NO, f"los dos consumidores leen de {queue}, y se reparten los eventos")
    for run in email, loyalty:
        if not _has_got(run, publisher.events[0]):
            # The broker may lose an event of level 1 (docs/facts.md, broker 25).
            is_bound = run.queues & queues and not (run.refusal or run.has_ended)
            yield (_cannot_tell if is_bound else _has_not)(run, "no recibió el evento")


def check_persistent(publisher: Run) -> Findings:
    if not publisher.events:
        yield _has_not(publisher, "no publicó nada con --level 2")
    elif not publisher.events[0].persistent:
        yield Cell(NO, "el evento del nivel 2 no lleva delivery_mode=2")


def check_confirmed(publisher: Run) -> Findings:
    if not publisher.events:
        yield _has_not(publisher, "no publicó nada con --level 3")
    elif not publisher.events[0].expects_confirmation:
        yield Cell(NO, "el nivel 3 publica sin pedir la confirmación del broker")


def check_sent_again(publisher: Run, was_cut: bool) -> Findings:
    if not (was_cut and publisher.events):
        yield _cannot_tell(publisher, "no esperó una confirmación que el juez pudiera cortar")
        return
    first, *others = publisher.events
    later = [each.message for each in others if each.connection != first.connection]
    if any(first.message.id == each.id or first.message.body == each.body for each in later):
        return
    if later:
        yield Cell(UNCHECKED, "tras cortarse su confirmación, publicó un evento con otro id")
    elif publisher.has_ended:
        yield Cell(NO, "el juez cortó la confirmación, y el nivel 3 no envió el evento otra vez")
    else:
        yield _cannot_tell(publisher, "aún no había enviado el evento otra vez")


# ---------------------------------------------------------------- consuming


def check_acks(consumers: Collection[Run], healthy: list[Attempt]) -> Findings:
    """`healthy` are the attempts of events that have not failed, and that nobody has asked to."""
    for run in consumers:
        taken = (each for each in run.traffic if isinstance(each, ConsumerStarted | Delivered))
        if not all(each.manual_ack for each in taken):
            yield Cell(NO, f"{run.name} consume con auto_ack")
    yield from _check_order_of_acks(healthy)
    for attempt in list_held(healthy):
        if time.time() - attempt.delivery.at > WORK_S:
            yield _has_not(attempt.run, f"recibió un evento, y no dio su ack en {WORK_S} s")


def check_acks_of_failures(consumers: Collection[Run], failing: list[Attempt]) -> Findings:
    if not failing:
        yield from (Cell(UNCHECKED, doubt) for run in consumers if (doubt := run.explain_doubt()))
        yield Cell(UNCHECKED, "sin un evento que falle, no se ve si el ack va después de su copia")
    yield from _check_order_of_acks(failing)
    for attempt in list_held(failing):
        later = failing[failing.index(attempt) + 1 :]
        if attempt.move and any(each.move for each in later if each.run is attempt.run):
            yield Cell(NO, f"{attempt.run.name} copia un evento fallido, y no da su ack")
        elif not any(each.settled for each in failing if each.run is attempt.run):
            yield _cannot_tell(attempt.run, UNFINISHED)
    for run in consumers:
        if not run.saw(Delivered):
            yield _cannot_tell(run, "no recibió ningún evento")


def _check_order_of_acks(attempts: list[Attempt]) -> Findings:
    for name in (each.run.name for each in attempts if each.is_acked_before_copy):
        yield Cell(NO, f"{name} da el ack de un evento fallido antes de publicar su copia")


def check_durable(
    setup: Run, after_setup: Topology, publisher: Run, consumers: Collection[Run]
) -> Findings:
    if not publisher.events:
        yield _cannot_tell(publisher, "no publicó un evento que pudiera esperar")
        return
    event = publisher.events[0]
    waiting = route(after_setup, event.message)
    if not waiting:
        yield _has_not(setup, "no deja ninguna cola que reciba los eventos")
    for run in consumers:
        queues = [after_setup.queues[name] for name in sorted(run.queues & waiting)]
        if not run.queues:
            yield _has_not(run, f"no consume después de {setup.name}")
        elif not queues:
            yield _has_not(setup, f"no deja enlazada la cola de la que lee {run.name}")
        for queue in queues:
            if not queue.durable or queue.auto_delete or queue.exclusive:
                yield Cell(NO, f"{queue.name} no es durable, o se borra sola")
        if queues and not _has_got(run, event):
            emptying = (
                each for each in run.traffic if isinstance(each, Queue.Purge | Queue.Delete)
            )
            if any(each.queue in run.queues for each in emptying):
                yield Cell(NO, f"{run.name} vacía su cola al arrancar")
            elif any(queue.ttl_s for queue in queues):
                yield Cell(UNCHECKED, f"la cola de {run.name} tiene un TTL, y el juez los acorta")
            else:
                yield _cannot_tell(run, "no recibió el evento que esperaba en su cola")


# ---------------------------------------------------------------- failing


def check_retries(
    simulator: Run, consumers: Collection[Run], attempts: list[Attempt], subscribed: set[str]
) -> Findings:
    """A consumer that retries does not make up for one that gives up."""
    if not simulator.events:
        yield _has_not(simulator, "no publicó nada")
        return
    for attempt in attempts:
        yield from _check_retry(attempt, subscribed - {DEAD_LETTER_QUEUE})
    failing = list_failing(attempts, simulator)
    retried_twice = {each.delivery.queue for each in attempts if len(each.list_history()) > 2}
    unfinished = {each.delivery.queue for each in attempts if each.is_awaited}
    for attempt in failing[::-1]:
        is_given_up = attempt.move and not attempt.is_retried
        if is_given_up and attempt.delivery.queue not in retried_twice | unfinished:
            how_often = "solo reintenta una vez" if attempt.previous else "no reintenta"
            yield Cell(NO, f"{attempt.run.name} {how_often} el evento que falla")
    yield from _explain_held(failing)
    if not retried_twice:
        yield from _explain_unfinished(consumers, attempts)
        yield Cell(UNCHECKED, "ningún evento se reintentó dos veces: o dejó de fallar, o se tira")


def _check_retry(attempt: Attempt, subscribed: set[str]) -> Findings:
    name, move, previous = attempt.run.name, attempt.move, attempt.previous
    if move and (others := (move.queues & subscribed) - {attempt.delivery.queue}):
        yield Cell(NO, f"el reintento de {name} llega a {', '.join(sorted(others))}")
    if move and move.delay_s and not (attempt.is_retried or DEAD_LETTER_QUEUE in move.queues):
        yield Cell(NO, f"el reintento de {name} no vuelve a su cola")
    if not (previous and previous.move):
        return
    if not previous.move.delay_s:
        if attempt.delivery.at - previous.delivery.at < MIN_DELAY_S:
            yield Cell(NO, f"el evento que falla vuelve a {name} sin esperar")
        else:
            yield Cell(UNCHECKED, f"{name} no espera con un TTL, que es lo único que mide el juez")
    elif move and attempt.is_retried and move.delay_s <= previous.move.delay_s:
        listed = ", ".join(
            f"{each.move.delay_s:g} s" for each in attempt.list_history() if each.move
        )
        yield Cell(NO, f"los retardos de {name} no crecen: {listed}")


def check_dead_letters(
    simulator: Run, consumers: Collection[Run], attempts: list[Attempt], reader: Run
) -> Findings:
    if not simulator.events:
        yield _has_not(simulator, "no publicó nada")
        return
    for attempt in attempts:
        name, move = attempt.run.name, attempt.move
        if move and not (attempt.is_retried or DEAD_LETTER_QUEUE in move.queues):
            end = f"acaba en {', '.join(sorted(move.queues))}" if move.queues else "se pierde"
            yield Cell(NO, f"el evento que falla en {name} {end}")
    if looping := find_looping(attempts):
        yield Cell(NO, f"el evento que falla vuelve a {looping.run.name} sin fin")
    yield from _explain_held(list_failing(attempts, simulator))
    if has_read_a_failure(reader, attempts):
        return
    if any(each.move and DEAD_LETTER_QUEUE in each.move.queues for each in attempts):
        asks = DEAD_LETTER_QUEUE in reader.queues and not reader.refusal
        yield (_cannot_tell if asks else _has_not)(reader, f"no recibe lo de {DEAD_LETTER_QUEUE}")
    else:
        yield from _explain_unfinished(consumers, attempts)
        yield Cell(UNCHECKED, f"nada llegó a {DEAD_LETTER_QUEUE}: o un intento va bien, o se tira")


def has_read_a_failure(reader: Run, attempts: list[Attempt]) -> bool:
    """The simulator, or a TTL, may also bring a message there that nobody has failed with."""
    failed = {each.move.message.body for each in attempts if each.move}
    read = (each for each in reader.saw(Delivered) if each.queue == DEAD_LETTER_QUEUE)
    return any(each.message.body in failed for each in read)


def find_looping(attempts: list[Attempt]) -> Attempt | None:
    return next((each for each in attempts if len(each.list_history()) > MAX_ATTEMPTS), None)


def _explain_unfinished(consumers: Collection[Run], attempts: list[Attempt]) -> Findings:
    for run in consumers:
        if run.explain_doubt() or not run.saw(Delivered):
            yield _cannot_tell(run, "no recibió ningún evento")
    for attempt in attempts:
        if attempt.is_awaited:
            yield Cell(UNCHECKED, f"el reintento de {attempt.run.name} aún no había vuelto")


def _explain_held(failing: list[Attempt]) -> Findings:
    """The consumer has crashed with such an event, or is still working on it."""
    return (_cannot_tell(each.run, UNFINISHED) for each in list_held(failing) if not each.move)
