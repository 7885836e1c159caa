"""The columns of the checklist. Each checks points of the hand-out, for each script that they name.

The hand-out is docs/estudiantes/proyecto.md. docs/docentes/guia-docente.md says what a «sí» means.
"""

from collections import Counter
from collections.abc import Callable, Collection
from typing import NamedTuple

from pika.spec import Basic, Exchange, Queue

from common.exchange import DEAD_LETTER_QUEUE, EXCHANGE
from tools.judge.checklist import cells
from tools.judge.checklist.attempts import Attempt, Move, follow, list_attempts
from tools.judge.checklist.cells import (
    NO,
    UNCHECKED,
    Cell,
    Finding,
    Findings,
    doubt,
    fault,
    omission,
    seen,
    unexplained_fault,
)
from tools.judge.checklist.demos import FAILING_EVENTS, LEVELS, Observed, Record, list_dead_letters
from tools.judge.checklist.projects import (
    CONSUMERS,
    PUBLISHER,
    READER,
    SCRIPTS,
    SETUP,
    SIMULATOR,
    Project,
)
from tools.judge.checklist.runs import WAITS_S, WORK_S, Run
from tools.trace.vhost.dead_lettering import list_non_rejection_deaths
from tools.wire.events import (
    Confirmed,
    ConsumerStarted,
    Delivered,
    Published,
    RequestRefused,
    Returned,
    Settled,
)

JITTER = 0.2  # A wait may differ from the hand-out's by this share.
ANSWERS = Basic.Ack.INDEX, Basic.Nack.INDEX, Basic.Reject.INDEX
SILENT = f"recibió un evento, y no dio su ack en {WORK_S} s"
UNFINISHED = "no había terminado de procesar un evento"
POINTS = {PUBLISHER: 1, **dict.fromkeys(CONSUMERS, 2), SETUP: 3, SIMULATOR: 4, READER: 7}

type Check = Callable[[Observed], Findings]
COLUMNS: list[Column] = []  # in the order of their checks in this file


class Column(NamedTuple):
    name: str
    scripts: tuple[str, ...]  # The check has to see something of each.
    check: Check
    needs_every_consumer: bool
    runs_after: tuple[str, ...]  # the scripts on which the others may rely

    def judge(self, project: Project, observed: Observed) -> Cell:
        present = project.scripts.keys() | project.not_run
        missing = [name for name in self.scripts if name not in present]
        if not self.needs_every_consumer and any(name in present for name in CONSUMERS):
            missing = [name for name in missing if name not in CONSUMERS]
        if missing:
            absences = (Finding(NO, "", f"falta {name}", POINTS[name]) for name in missing)
            return Cell(NO, tuple(absences))
        needed = *self.runs_after, *self.scripts
        if doubts := [project.not_run[name] for name in needed if name in project.not_run]:
            return Cell(UNCHECKED, tuple(Finding(UNCHECKED, "", what) for what in doubts))
        scripts = [name for name in self.scripts if name in present]
        return cells.make_cell(scripts, self.check(observed))


def column(
    name: str, *scripts: str, needs_every_consumer: bool = False, runs_after: tuple[str, ...] = ()
) -> Callable[[Check], None]:
    """Add a column with this check. It is «no» if one of these scripts is missing.

    A missing consumer counts only where every one is needed. Elsewhere the others are judged."""
    return lambda check: COLUMNS.append(
        Column(name, scripts, check, needs_every_consumer, runs_after)
    )


@column("archivos", *SCRIPTS, needs_every_consumer=True)
def _files(observed: Observed) -> Findings:
    yield from map(seen, observed.failing.runs)


# ---------------------------------------------------------------- publishing


@column("fanout", PUBLISHER, *CONSUMERS)
def _fanout(observed: Observed) -> Findings:
    for run in (run for record in observed for run in record.runs):
        point = POINTS[run.name]
        types = {str(each.type) for each in run.saw(Exchange.Declare) if each.exchange == EXCHANGE}
        if types - {"fanout"} or (types and run.chose_other_exchange_type):
            yield fault(run, f"declara {EXCHANGE} con otro tipo que fanout", point)
        elif run.name == PUBLISHER and not all(map(_is_to_exchange, run.events)):
            yield fault(run, f"no publica en {EXCHANGE}", point)
        elif run in observed.publishing.runs:
            yield seen(run) if types else omission(run, f"no declara {EXCHANGE}", point)


@column("demo", PUBLISHER, *CONSUMERS, needs_every_consumer=True)
def _demo(observed: Observed) -> Findings:
    record, publisher = observed.publishing, observed.level(1)
    yield _check_one_event(publisher, 1)
    for run in record.attempts:
        declared = {str(each.queue) for each in run.saw(Queue.Declare)}
        bound = {str(each.queue) for each in run.saw(Queue.Bind)}  # "" is the queue declared last.
        if shared := _find_shared_queue(run, record):
            yield fault(run, f"lee de {shared}, como otro consumidor: se reparten los eventos", 2)
        elif run.queues and not (run.queues & declared and bound & {*run.queues, ""}):
            yield fault(run, "no declara y enlaza su propia cola", 2)
        elif failing := _find_run_that_fails_a_good_event(run.name, observed):
            yield unexplained_fault(failing, "trata como fallido un evento del publicador", 2)
        elif publisher.events:
            yield _check_has_received(run, observed)


def _find_run_that_fails_a_good_event(consumer: str, observed: Observed) -> Run | None:
    """Without setup_queues.py, the copy of a failure may reach no queue, and look like a success.

    So the copies of the first demo are also followed through the queues of the second."""
    first, second = observed
    for record, declared in (
        (first, first.declared),
        (first, second.declared),
        (second, second.declared),
    ):
        [run] = record.runs_of(consumer)
        publishers = record.runs_of(PUBLISHER)
        good = [each for each in list_attempts(run, declared) if any(map(each.is_of, publishers))]
        # A consumer may refuse the duplicate that the cut of level 3 makes.
        earliest = {each.original.body: each for each in good[::-1]}
        if any(each.has_failed for each in earliest.values()):
            return run
    return None


def _check_has_received(consumer: Run, observed: Observed) -> Finding:
    record = observed.publishing
    attempts = record.attempts_from(PUBLISHER, consumer)
    received = {each.original.body for each in attempts}
    for level in LEVELS:
        publisher = observed.level(level)
        if not publisher.events or publisher.events[0].message.body in received:
            continue
        what = f"no recibió el evento del nivel {level}"
        if not consumer.queues & follow(record.topology, publisher.events[0].message).queues:
            if level == 1:  # A later level that publishes elsewhere costs only `fanout`.
                return omission(consumer, what, 2)
        elif publisher.refusal:
            return doubt(publisher, f"publicó en el nivel {level} un evento que no llegó")
        elif level == 1 or not any(each.is_unacked for each in attempts):
            # An event without its ack holds the later ones back, and costs only `ack`. The broker
            # may also lose an event that it has not confirmed (docs/facts.md, broker 25).
            return doubt(consumer, what)
    return doubt(consumer, "terminó con un error") if consumer.has_crashed else seen(consumer)


@column("nivel 2", PUBLISHER)
def _level_2(observed: Observed) -> Findings:
    publisher = observed.level(2)
    yield _check_one_event(publisher, 2)
    yield from _check_persistent(publisher, 2)


@column("nivel 3", PUBLISHER)
def _level_3(observed: Observed) -> Findings:
    publisher = observed.level(3)
    yield _check_waits_for_confirm(observed)
    yield _check_one_event(publisher, 3)
    yield from _check_persistent(publisher, 3)


@column("reenvío", PUBLISHER)
def _sent_again(observed: Observed) -> Findings:
    publisher = observed.cut
    if (waiting := _check_waits_for_confirm(observed)) != seen(publisher):
        yield waiting
    elif publisher.saw(Returned):
        yield doubt(publisher, "recibió devuelto el evento del nivel 3, porque no había colas")
    elif not observed.was_confirm_cut:
        yield doubt(publisher, "no esperó una confirmación que el juez pudiera cortar")
    else:
        yield _check_after_cut(publisher)


def _check_after_cut(publisher: Run) -> Finding:
    first, *later = publisher.events
    confirms = [each for each in publisher.saw(Confirmed) if each.confirmed]
    position = publisher.traffic.index
    if any(each.message.body != first.message.body for each in later):
        return fault(publisher, "cambia el evento, o publica otro, al enviarlo otra vez", 1)
    if not all(each.expects_confirmation for each in later):
        what = "envía el evento otra vez por un canal nuevo, en el que no pide confirmaciones"
        return fault(publisher, what, 1)
    if first.persistent and not all(each.persistent for each in later):
        return fault(publisher, "envía el evento otra vez sin delivery_mode=2", 1)
    if later and confirms and position(later[-1]) > position(confirms[0]):
        return fault(publisher, "envía el evento otra vez después de recibir su confirmación", 1)
    if any(each.connection != first.connection for each in later):
        return seen(publisher) if confirms else doubt(publisher, "no obtuvo otra confirmación")
    if publisher.ended_by_itself:
        what = "no envió el evento otra vez al cortarse su confirmación"
        return unexplained_fault(publisher, what, 1)
    return doubt(publisher, "aún no había enviado el evento otra vez")


def _check_one_event(publisher: Run, level: int) -> Finding:
    count = len(publisher.events)
    if not count:
        return omission(publisher, f"no publicó nada con --level {level}", 1)
    is_nacked = not all(each.confirmed for each in publisher.saw(Confirmed))
    if count > 1 and not (is_nacked or publisher.saw(Returned)):
        return fault(publisher, f"publica {count} eventos con --level {level}", 1)
    return seen(publisher)


def _check_persistent(publisher: Run, level: int) -> Findings:
    if not all(each.persistent for each in publisher.events):
        yield fault(publisher, f"publica sin delivery_mode=2 en el nivel {level}", 1)


def _check_waits_for_confirm(observed: Observed) -> Finding:
    publisher = observed.cut
    if not publisher.events:
        return omission(publisher, "no publicó nada con --level 3", 1)
    if not publisher.events[0].expects_confirmation:
        return fault(publisher, "publica en el nivel 3 sin pedir la confirmación del broker", 1)
    if observed.was_confirm_cut or publisher.events[0].in_transaction or publisher.saw(Returned):
        return seen(publisher)
    return omission(publisher, "pide la confirmación del broker, y no la espera", 1)


def _is_to_exchange(event: Published) -> bool:
    return event.message.exchange == EXCHANGE


def _find_shared_queue(consumer: Run, record: Record) -> str:
    others = (run.queues for run in record.attempts if run is not consumer)
    return min(consumer.queues & frozenset().union(*others), default="")


# ---------------------------------------------------------------- consuming


@column("ack", *CONSUMERS, runs_after=(SETUP, PUBLISHER, SIMULATOR))
def _acks(observed: Observed) -> Findings:
    for record in observed:
        for run, attempts in record.attempts.items():
            taken = (each for each in run.traffic if isinstance(each, ConsumerStarted | Delivered))
            if not all(each.manual_ack for each in taken):
                yield fault(run, "consume con auto_ack", 2)
            if any(each.method in ANSWERS for each in run.saw(RequestRefused)):
                what = (
                    "da un ack o un rechazo de más, o en otro canal, y el broker le cierra el canal"
                )
                yield fault(run, what, 2)
            for copy in _list_copies(run, record):
                if copy.is_before_ack is False:
                    yield fault(run, "da el ack de un evento fallido antes de publicar su copia", 5)
                elif copy.is_before_ack is None and not run.is_record_full:
                    yield doubt(run, "copia por otra conexión, y no se ve que el ack vaya después")
            # The record of an endless loop may end between any delivery and its ack.
            is_looping = run.is_record_full or any(map(record.is_endless, attempts))
            if any(each.is_unacked for each in attempts) and not is_looping:
                yield _check_silence(run, 2)
    yield from _check_failure_is_answered(observed.failing)


@column("durables", SETUP, PUBLISHER, *CONSUMERS)
def _durable(observed: Observed) -> Findings:
    for record in observed:
        yield from _check_declarations(record)
    record = observed.failing
    [setup], [publisher] = record.runs_of(SETUP), record.runs_of(PUBLISHER)
    if not publisher.events:
        yield doubt(publisher, "no publicó un evento que pudiera esperar")
        return
    yield from (seen(setup), seen(publisher))
    waiting = follow(observed.after_setup, publisher.events[0].message).queues
    # No setup can prepare an exclusive queue, which is its consumer's fault.
    exclusive = {name for name, queue in record.topology.queues.items() if queue.exclusive}
    lasting = [run for run in record.attempts if run.queues - exclusive]
    unbound = [
        f"{run.name} ({min(run.queues - exclusive)})" for run in lasting if not run.queues & waiting
    ]
    if unbound:
        unread = sorted(waiting.difference(*(run.queues for run in record.attempts)))
        instead = f", sino {cells.join(unread)}" if unread else ""
        yield omission(setup, f"no deja enlazada la cola de {cells.join(unbound)}{instead}", 3)
    for run in record.attempts:
        emptying = (each for each in run.traffic if isinstance(each, Queue.Purge | Queue.Delete))
        if not run.queues:
            yield omission(run, f"no consume después de {SETUP}", 3)
        elif any(each.queue in run.queues for each in emptying):
            yield fault(run, "vacía su cola al arrancar", 3)
        elif any(map(record.topology.message_ttl_s, run.queues)) and not _has_waited(run, record):
            yield doubt(run, "lee de una cola con TTL, y el juez los acorta")
        elif not _has_waited(run, record):
            yield doubt(run, "no recibió el evento que esperaba en su cola")
    yield from _check_failure_is_answered(record)


def _has_waited(consumer: Run, record: Record) -> bool:
    return bool(record.attempts_from(PUBLISHER, consumer))


def _check_declarations(record: Record) -> Findings:
    """Only what an event passes has to last. A reader may have an exclusive queue as its lock."""
    sent = (each for run in record.runs if run.name != READER for each in run.events)
    moves = [follow(record.topology, each.message) for each in sent if _is_to_exchange(each)]
    for run, attempts in record.attempts.items():
        moves += (move for each in attempts for move in each.moves if move.is_for_failure)
        for copy in _list_copies(run, record):
            expiring = {name for name in copy.waits if _expires_s(record, name)}
            if copy.copy and not copy.copy.persistent:
                yield fault(run, f"publica sin delivery_mode=2 su copia para {copy.destination}", 6)
            elif expiring - copy.declared:
                yield fault(run, "usa una cola de espera que caduca, sin declararla cada vez", 6)
    exchanges = {name for move in moves for name in move.exchanges}
    holding = {name for move in moves for name in move.queues}
    passed = holding | {name for move in moves for name in move.waits}
    for run in record.runs:
        for exchange in run.saw(Exchange.Declare):
            if exchange.exchange in exchanges and (exchange.auto_delete or not exchange.durable):
                what = f"el exchange {exchange.exchange}, que no es durable o se borra solo"
                yield fault(run, f"declara {what}", 6)
        for queue in run.saw(Queue.Declare):
            name = str(queue.queue)
            is_temporary = queue.auto_delete or queue.exclusive or not queue.durable
            if name in passed and (is_temporary or (name in holding and _expires_s(record, name))):
                yield fault(run, f"declara la cola {name}, que no es durable o se borra sola", 6)


def _check_failure_is_answered(record: Record) -> Findings:
    """Only an event that fails shows the order of copy and ack, and the queues of a retry."""
    for run, attempts in record.attempts.items():
        failing = [each for each in attempts if each.has_failed]
        if failing or not all(each.is_open for each in record.attempts_from(SIMULATOR, run)):
            yield seen(run)
        else:
            yield _explain_no_failure(run, record, "no contestó a ningún evento que falle")


def _explain_no_failure(consumer: Run, record: Record, what: str) -> Finding:
    """A consumer that runs is not to blame if the simulator has sent it nothing."""
    simulators = record.runs_of(SIMULATOR)
    sent = (each for run in simulators for each in run.events)
    if consumer.doubt or consumer.refusal or any(map(_is_to_exchange, sent)):
        return _doubt_of_consumer(consumer, record, what)
    if simulators:
        return doubt(simulators[0], f"no publicó en {EXCHANGE} ningún evento que falle")
    return Finding(UNCHECKED, "", f"falta {SIMULATOR}")


def _check_silence(consumer: Run, point: int) -> Finding:
    """A consumer that holds an event has forgotten it, has crashed, or is still working."""
    if consumer.silent_s < WORK_S:
        return doubt(consumer, UNFINISHED)
    return omission(consumer, SILENT, point)


def _doubt_of_consumer(consumer: Run, record: Record, what: str) -> Finding:
    """If it has fallen silent with an event, that is the cause of whatever it has not done."""
    holds_event = any(each.is_unacked for each in record.attempts[consumer])
    return doubt(consumer, SILENT if holds_event and consumer.silent_s >= WORK_S else what)


def _list_copies(consumer: Run, record: Record) -> list[Move]:
    """Return its copies of events that fail, also those that lead nowhere.

    A copy that goes where those of good events go, as for an audit, is no answer to a failure.
    """
    good = record.attempts_from(PUBLISHER, consumer)
    usual = {move.address for each in good for move in each.moves if move.copy}
    astray = [each for each in record.attempts_from(SIMULATOR, consumer) if not each.has_failed]
    return [
        move
        for each in record.attempts[consumer]
        for move in each.moves
        if move.copy and (move.is_for_failure or (each in astray and move.address not in usual))
    ]


def _expires_s(record: Record, queue: str) -> float:
    """Return for how long the broker keeps this queue if nobody uses it, or 0 if for ever."""
    declared = record.topology.queues.get(queue)
    return float(declared.arguments.get("x-expires", 0)) / 1000 if declared else 0


# ---------------------------------------------------------------- failing


@column("reintentos", SIMULATOR, *CONSUMERS, runs_after=(SETUP,))
def _retries(observed: Observed) -> Findings:
    record = observed.failing
    read = frozenset[str]().union(*(run.queues for run in record.attempts))
    queues = record.topology.queues.values()
    waiting = {each.name for each in queues if each.ttl_s and each.dead_letter_exchange is not None}
    yield from _check_is_unbound(record, waiting - read - {DEAD_LETTER_QUEUE})
    for run, attempts in _list_judged(record):
        for attempt in attempts:
            moves = [move for move in attempt.moves if move.is_for_failure]
            retries = [move for move in moves if move.queues & run.queues]
            if astray := [move for move in moves if move.queues & (read - run.queues)]:
                where = (
                    ": revisa el x-dead-letter-exchange de su cola de espera"
                    if astray[0].waits
                    else ""
                )
                yield fault(run, f"hace llegar su reintento a la cola de otro consumidor{where}", 5)
            elif not all(move.waits for move in retries):
                yield fault(run, "reintenta sin esperar en una cola con TTL", 5)
            elif retries[1:]:
                yield fault(run, "publica más de un reintento por un solo fallo", 5)
        yield from _check_attempts_are_equal(run, record)
    yield from _check_each_failure(record, _check_retry)


def _check_attempts_are_equal(consumer: Run, record: Record) -> Findings:
    """One counter for all events also gives them wrong waits, so this reason has to come first."""
    ended = (each for each in record.attempts_from(SIMULATOR, consumer) if each.has_ended)
    counts = sorted(each.number for each in ended if not _is_accepted_at_once(each))
    if len(set(counts)) > 1 and not consumer.is_record_full:
        listed = cells.join([*map(str, counts)])
        what = f"da a los eventos que fallan {listed} intentos, y no {len(WAITS_S) + 1} a cada uno"
        yield fault(consumer, f"{what}: lleva la cuenta por evento", 5)


def _check_is_unbound(record: Record, queues: Collection[str]) -> Findings:
    """These queues are for events that have failed, so they must not get every event."""
    for run in record.runs:
        for binding in run.saw(Queue.Bind):
            if binding.exchange == EXCHANGE and (queue := str(binding.queue)) in queues:
                yield fault(run, f"enlaza {queue} a {EXCHANGE}: recibe cada evento", 5)


def _check_retry(last: Attempt) -> Findings:
    waits = last.list_waits()
    are_right = all(abs(wait - due) <= due * JITTER for wait, due in zip(waits, WAITS_S))
    if any(move.waits and not move.queues for move in last.moves):
        yield fault(last.run, "hace esperar un reintento que no vuelve a su cola", 5)
    elif last.is_open:
        yield _check_silence(last.run, 5)
    elif not waits:
        yield unexplained_fault(last.run, "no reintenta un evento que debe fallar", 5)
    if all(waits) and waits and not (are_right and _is_number_of_waits_right(last, len(waits))):
        listed = cells.join([f"{wait:g}" for wait in waits[: len(WAITS_S) + 1]])
        hint = ": un TTL se da en milisegundos" if max(waits) < 1 else ""
        due = cells.join([*map(str, WAITS_S)])
        yield fault(last.run, f"espera {listed} s en lugar de {due} s{hint}", 5)


def _is_number_of_waits_right(last: Attempt, count: int) -> bool:
    return count == len(WAITS_S) or (count < len(WAITS_S) and not last.has_ended)


@column("DLQ", SIMULATOR, *CONSUMERS, READER, runs_after=(SETUP,))
def _dead_letters(observed: Observed) -> Findings:
    record = observed.failing
    yield from _check_is_unbound(record, [DEAD_LETTER_QUEUE])
    yield from _check_each_failure(record, _check_end)
    for run, attempts in _list_judged(record):
        ends = run.queues | {DEAD_LETTER_QUEUE}
        for attempt in attempts:
            if record.is_endless(attempt):
                yield fault(run, "reintenta sin fin un evento que falla", 5)
            elif sum(len(move.queues & ends) for move in attempt.moves if move.is_for_failure) > 1:
                yield fault(run, f"lleva a {DEAD_LETTER_QUEUE} un evento más de una vez", 5)
    [reader] = record.runs_of(READER)
    yield _check_reader(reader, record)


def _check_end(last: Attempt) -> Findings:
    queues = {name for move in last.moves for name in move.queues}
    if last.has_ended and not last.moves:
        yield unexplained_fault(last.run, "da por bueno un evento que debe fallar siempre", 4)
    elif last.has_ended and DEAD_LETTER_QUEUE not in queues:
        end = f"deja en {cells.join(sorted(queues))}" if queues else "pierde"
        yield fault(last.run, f"{end} un evento que debe ir a {DEAD_LETTER_QUEUE}", 5)
    elif last.number > len(WAITS_S) + 1 and last.retry and last.retry.waits:
        yield fault(last.run, "sigue reintentando después del cuarto fallo", 5)


def _check_reader(reader: Run, record: Record) -> Finding:
    unread = record.count_unread(reader)
    got = list_dead_letters(reader)
    acked = sum(len(each.delivery_tags) for each in reader.saw(Settled) if each.verb == "ack")
    copies = (copy for run in record.attempts for copy in _list_copies(run, record))
    may_expire = record.topology.message_ttl_s(DEAD_LETTER_QUEUE) or any(
        copy.message.expires_s for copy in copies if DEAD_LETTER_QUEUE in copy.queues
    )
    if DEAD_LETTER_QUEUE not in reader.queues:
        return omission(reader, f"no lee de {DEAD_LETTER_QUEUE}", 7)
    if unread and may_expire:
        return doubt(reader, "lee mensajes fallidos que tienen un TTL, y el juez los acorta")
    dlq = record.topology.queues.get(DEAD_LETTER_QUEUE)
    if unread and dlq and "x-max-length" in dlq.arguments:
        return doubt(reader, f"no recibió todos, y {DEAD_LETTER_QUEUE} tiene un x-max-length")
    if unread and reader.saw(Basic.Get) and not reader.ended_by_itself:
        return doubt(reader, "aún no había pedido todos los mensajes fallidos")
    if unread:
        return omission(reader, f"deja mensajes sin leer en {DEAD_LETTER_QUEUE}: {unread}", 7)
    if got and reader.ended_by_itself and not (acked or reader.saw(Basic.Get)):
        # The broker sends them all at once, also to a reader that fails with the first.
        return doubt(reader, "terminó sin dar ningún ack: no se ve si leyó cada mensaje fallido")
    if reader.has_crashed or 0 < acked < len(got):
        return doubt(reader, "recibió todos los mensajes fallidos, y solo dio el ack de algunos")
    return seen(reader)


def _check_each_failure(record: Record, check: Callable[[Attempt], Findings]) -> Findings:
    """Check the simulator, and the last attempt of each of its events in each consumer."""
    [simulator] = record.runs_of(SIMULATOR)
    sent = Counter(each.message.body for each in simulator.events)
    if not all(map(_is_to_exchange, simulator.events)):
        yield fault(simulator, f"no publica en {EXCHANGE}", 4)
    elif sent.total() != FAILING_EVENTS:
        yield omission(simulator, f"publica {sent.total()} eventos con --count {FAILING_EVENTS}", 4)
    tried = [each for run in record.attempts for each in record.attempts_from(SIMULATOR, run)]
    accepted = Counter(each.original.body for each in tried if _is_accepted_at_once(each))
    if any(count >= sent[body] * len(record.attempts) for body, count in accepted.items()):
        yield fault(simulator, "publica un evento que ningún consumidor trata como fallido", 4)
    yield seen(simulator)
    for run in record.attempts:
        if reason := _explain_mixed_attempts(run, record):
            yield Finding(UNCHECKED, run.name, reason)
    for run, attempts in _list_judged(record):
        for move in (move for each in attempts for move in each.moves):
            if any(0 < _expires_s(record, name) <= wait for name, wait in move.waits.items()):
                yield fault(run, "pierde un reintento: su cola caduca antes que su espera", 6)
        lasts = [each for each in record.attempts_from(SIMULATOR, run) if each.is_last]
        for last in () if run.is_record_full else lasts:
            yield from check(last)
        if not lasts:
            yield _explain_no_failure(run, record, f"no recibió los eventos de {SIMULATOR}")
        elif sent - Counter(each.original.body for each in lasts if each.has_ended):
            yield _doubt_of_consumer(run, record, UNFINISHED)
        else:
            yield seen(run)


def _is_accepted_at_once(attempt: Attempt) -> bool:
    return attempt.number == 1 and attempt.has_ended and not attempt.moves


def _list_judged(record: Record) -> list[tuple[Run, list[Attempt]]]:
    return [
        each for each in record.attempts.items() if not _explain_mixed_attempts(each[0], record)
    ]


def _explain_mixed_attempts(consumer: Run, record: Record) -> str:
    """Say why an event's attempts in this consumer cannot be followed, or return ""."""
    if shared := _find_shared_queue(consumer, record):
        return f"lee de {shared}, como otro consumidor"
    headers = (each.message.headers for each in consumer.saw(Delivered))
    if any(DEAD_LETTER_QUEUE in list_non_rejection_deaths(each) for each in headers):
        return f"recibe lo que caduca en {DEAD_LETTER_QUEUE}, y el juez acorta ese TTL"
    return ""
