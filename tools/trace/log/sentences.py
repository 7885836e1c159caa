"""The Spanish text that the board displays.

Each step has one sentence that says what happened and why. The names of programs and queues and the
error messages must already be safe to display when they are passed in.
"""

from collections.abc import Iterable, Sequence

from tools.trace.log.entries import RoutingLink
from tools.trace.log.messages import MAX_NAME, FailureHeaders, clean_identifier
from tools.trace.vhost.topology import UnknownRoute

# The queues that a message is dead-lettered to: () if the broker drops it, None if that is unknown.
DeadLetterTargets = tuple[str, ...] | None
MAX_LISTED_PROGRAMS = 6  # Programs in one sentence.


def format_list(items: Iterable[str]) -> str:
    """Return a list such as "a, b y c"."""
    *others, last = items
    return f"{', '.join(others)} y {last}" if others else last


def format_seconds(duration_s: float) -> str:
    """Format a duration with a decimal comma."""
    return f"{duration_s:g} s".replace(".", ",")


# ---------------------------------------------------------------- publishing


DEFAULT_EXCHANGE = "el exchange predeterminado"
REPLAYED_LABEL = "reenviado"  # For the ack of a dead letter that lives on in its replay.
PUBLISH_LEVEL_CLAUSES = {  # The levels of events_publisher_levels.py.
    1: "sin pedir que se guarde en disco (nivel 1)",
    2: "y pide que se guarde en disco (nivel 2)",
    3: "y espera la confirmación del broker (nivel 3)",
}


def describe_kit_publish(
    program: str, exchange: str, routing_key: str, level: int, problem: str
) -> str:
    if not exchange:
        return f"{program} lo envía a {routing_key}."
    if problem:
        return f"{program} publica en {exchange} algo que no es un evento: {problem}."
    return f"{program} lo publica en {exchange}, {PUBLISH_LEVEL_CLAUSES[level]}."


def describe_publish_with_key(program: str, exchange: str, routing_key: str) -> str:
    key = f" con la clave «{routing_key}»" if routing_key else ""
    return f"{program} lo publica en {exchange or DEFAULT_EXCHANGE}{key}."


def describe_binding_match(exchange_type: str, routing_key: str, link: RoutingLink) -> str:
    """Return a clause that says why the binding matches, or "" if it takes every message.

    The clause precedes the sentence of describe_enqueue().
    """
    key = clean_identifier(routing_key, MAX_NAME)
    if link.source == "exchange:":
        return "La clave es el nombre de la cola: "
    if exchange_type == "headers":
        return f"Sus cabeceras coinciden con el enlace «{link.key}»: "
    return (
        ""
        if exchange_type == "fanout"
        else f"La clave «{key}» coincide con el enlace «{link.key}»: "
    )


def describe_enqueue(exchange: str, queue: str, has_consumer: bool) -> str:
    """Say that a copy enters a queue. Name no consumer: the broker has not chosen one yet."""
    exchange = exchange or DEFAULT_EXCHANGE
    if has_consumer:
        return f"{exchange} pone una copia en {queue}."
    return f"{exchange} pone una copia en {queue}. Nadie escucha esa cola: espera ahí."


def describe_publish_to_queue(program: str, queue: str, problem: str) -> str:
    if problem:
        return f"{program} publica en {queue} algo que no es un evento: {problem}."
    return f"{program} lo publica solo en {queue}."


def describe_duplicate_publish(program: str, queue: str) -> str:
    return (
        f"{program} publica otra vez el mismo evento, con el mismo id: {queue} recibe una"
        " segunda copia."
    )


def describe_unroutable(exchange: str, routing_key: str) -> str:
    if not exchange:
        return "Ninguna cola lo recibe: no hay ninguna con ese nombre, y el broker lo borra."
    what = f"la clave «{routing_key}»" if routing_key else "él"
    return f"Ninguna cola lo recibe: {exchange} no tiene enlaces para {what}, y el broker lo borra."


def describe_confirmed_unroutable() -> str:
    return "Ninguna cola lo recibe: el broker lo borra, y aun así lo confirma."


def describe_missing_exchange(exchange: str) -> str:
    return f"El exchange {exchange} no existe: el broker cierra el canal y el mensaje se pierde."


def describe_return_to_publisher(program: str) -> str:
    return (
        f"Ninguna cola lo recibe: el broker lo devuelve a {program}, que solo se entera si atiende"
        " las devoluciones."
    )


def describe_unknown_route(doubt: UnknownRoute) -> str:
    exchange = doubt.exchange or DEFAULT_EXCHANGE
    causes = {
        "plugin": f"{exchange} es un exchange de tipo {doubt.exchange_type}",
        "headers": f"En {exchange} decide una cabecera cuyo tipo o valor el tablero no conoce",
        "policy": f"A {exchange} se le aplica una política que este usuario no puede leer",
    }
    cause = causes.get(doubt.cause, "El tablero no conoce bien los enlaces de este momento")
    return f"{cause}: no se sabe a qué colas va. Los números de las colas sí lo dicen."


def describe_publisher_confirm(program: str, queue: str, holder: str) -> str:
    """Describe a publisher confirm. `holder` is the consumer that already has the copy, or ""."""
    where = f"{holder} ya lo tiene, sin ack" if holder else f"está en {queue}"
    return f"El broker confirma a {program} que lo ha guardado; {where}."


def describe_nacked_publish(program: str) -> str:
    return f"El broker contesta a {program} con un nack: una cola no pudo guardarlo."


def describe_full_queue_rejection(queue: str, limit: str, publisher: str = "") -> str:
    """Describe a rejected message. Pass `publisher` only if it received a nack."""
    if publisher:
        answer = f"y contesta a {publisher} con un nack"
    else:
        answer = "sin decírselo a quien lo publicó"
    return f"{queue} está llena ({limit}): el broker rechaza el más nuevo, {answer}."


def describe_blocked_publish(program: str) -> str:
    return f"El broker tiene una alarma de memoria o de disco, y no lo lee: {program} espera."


def describe_undisplayed_queue(queue: str) -> str:
    return f"Está en {queue}, que no se muestra: hay demasiadas colas para el tablero."


def describe_missing_broker_reply() -> str:
    return "El broker no ha dicho qué hizo con él, y el tablero no lo sabe."


def describe_unconfirmed_publish(program: str) -> str:
    return (
        f"{program} perdió la conexión sin la confirmación del broker: no sabe si llegó, y"
        " puede enviarlo otra vez."
    )


def describe_unread_publish(program: str) -> str:
    return f"El broker murió antes de leer lo que {program} le envió: se ha perdido."


# ---------------------------------------------------------------- consuming


def describe_unacked_delivery(program: str, queue: str) -> str:
    return f"{program} lo tiene, sin ack: hasta el ack, sigue siendo de {queue}."


def describe_retry_attempt(program: str, attempt: int) -> str:
    return f"{program} lo intenta otra vez, intento {attempt}. Todavía sin ack."


def describe_auto_ack(program: str) -> str:
    return f"{program} lo recibe sin usar acks: el broker lo borra al entregarlo, pase lo que pase."


def describe_ack(program: str, queue: str) -> str:
    """Describe a plain ack. It does not tell whether the consumer has done any work."""
    return f"{program} da el ack, y el broker lo borra de {queue}."


def describe_ack_in_heavy_traffic(program: str) -> str:
    return f"{program} da el ack. Con tantos mensajes, no se ha visto si el intento falló."


def describe_stream_ack(program: str, queue: str) -> str:
    return f"{program} da el ack. {describe_kept_in_stream(queue)}"


def describe_kept_in_stream(queue: str) -> str:
    return f"El mensaje sigue en {queue}: un stream no borra lo que entrega."


def describe_direct_reply(program: str) -> str:
    return f"El broker entrega la respuesta a {program}, sin pasar por una cola (direct reply-to)."


def describe_ack_of_duplicate(program: str) -> str:
    return f"{program} da el ack. Era otra copia de un evento al que ya se lo había dado."


def describe_rejection(program: str, targets: DeadLetterTargets) -> str:
    outcome = _describe_dead_letter_outcome(targets)
    return f"{program} lo rechaza sin pedir que vuelva: el broker {outcome}."


def describe_rejection_without_dlx(program: str, queue: str) -> str:
    return f"{program} lo rechaza sin pedir que vuelva, y {queue} no lo pasa a otra cola: se borra."


def describe_unroutable_rejection(program: str, exchange: str, exists: bool) -> str:
    """Describe a rejection that `exchange`, the queue's dead-letter exchange, cannot route."""
    problem = "no lo lleva a ninguna cola" if exists else "no existe"
    return (
        f"{program} lo rechaza sin pedir que vuelva, pero {exchange or DEFAULT_EXCHANGE}, que debía"
        f" recibirlo, {problem}: el broker lo borra."
    )


# ---------------------------------------------------------------- requeues and redeliveries

# Why a consumer no longer holds a delivery that it did not acknowledge. {who} is the consumer, and
# {whose} is the same with " de " in front.
RELEASE_CAUSES = {
    "killed": "{who} murió antes del ack",
    "dropped": "{who} se desconectó antes del ack",
    "cut": "se cortó la conexión{whose} antes del ack",
    "lost": "{who} perdió la conexión antes del ack",
    "closed": "{who} se desconectó sin dar el ack",
    "channel": "se cerró el canal{whose} antes del ack",
    "broker": "el broker se paró antes del ack",
    "cancelled": "{who} se cerró sin haberlo empezado",
    "nack": "{who} lo devolvió con un nack",
    "reject": "{who} lo devolvió con un reject",
}


# Short labels for why a program has no connection.
DISCONNECT_CAUSES = {
    "killed": "murió",
    "dropped": "se desconectó",
    "cut": "sin conexión",
    "closed": "se desconectó",
    "broker": "sin conexión",
}


def describe_requeue(program: str, cause: str, queue: str) -> str:
    """Describe a requeue. `cause` is a key of RELEASE_CAUSES."""
    reason = _describe_missing_ack_cause(cause, program)
    if cause == "broker":
        return f"{reason}: sigue en {queue}, y se entregará otra vez."
    return f"{reason}: el broker lo devuelve a {queue}."


def describe_delivery_limit_exceeded(
    program: str, cause: str, queue: str, limit: int, targets: DeadLetterTargets
) -> str:
    reason = _describe_missing_ack_cause(cause, program)
    return (
        f"{reason}, y {queue} solo lo permite {_format_repeat_count(limit)}:"
        f" el broker {_describe_dead_letter_outcome(targets)}."
    )


def describe_redelivery(program: str, cause: str, previous: str, is_same_process: bool) -> str:
    """Describe a redelivery.

    `cause` is a key of RELEASE_CAUSES, or "" if it is unknown. `previous` is the name of the
    consumer that released the copy."""
    if not cause:
        reason = "quien lo recibió antes no dio el ack"
    elif is_same_process:
        if cause == "killed":
            cause = "lost"  # The process has reconnected, so it did not die.
        reason = RELEASE_CAUSES[cause].format(who="", whose="").strip()
    elif previous == program:
        reason = RELEASE_CAUSES[cause].format(
            who="el proceso anterior", whose=" del proceso anterior"
        )
    else:
        reason = RELEASE_CAUSES[cause].format(who=previous, whose=f" de {previous}")
    return f"{program} lo recibe otra vez (reentregado), porque {reason}."


def _describe_missing_ack_cause(cause: str, program: str) -> str:
    """Return a release cause with a capital letter, unless it begins with the program's name."""
    clause = RELEASE_CAUSES[cause].format(who=program, whose=f" de {program}")
    if clause.startswith(program):
        return clause
    return clause[0].upper() + clause[1:]


def _format_repeat_count(count: int) -> str:
    return "una vez" if count == 1 else f"{count} veces"


def _describe_dead_letter_outcome(targets: DeadLetterTargets) -> str:
    """Say what the broker does with a message that it takes out of a queue."""
    if targets is None:
        return "lo da por fallido, pero no se sabe adónde va"
    return f"lo pasa a {format_list(targets)}" if targets else "lo borra"


# ---------------------------------------------------------------- retries and dead letters


def describe_consumer_failure(failure: FailureHeaders, delay_s: float) -> str:
    if delay_s:
        return (
            f"{failure.consumer} falló: {failure.error}. Lo intentará otra vez dentro de"
            f" {format_seconds(delay_s)}."
        )
    return f"{failure.consumer} falló: {failure.error}. No lo intenta más: es un mensaje fallido."


def describe_failure_and_retry_wait(failure: FailureHeaders, delay_s: float) -> str:
    return (
        f"{failure.consumer} falló: {failure.error}. Espera aquí {format_seconds(delay_s)}, y el"
        f" broker lo devuelve a {clean_identifier(failure.queue, MAX_NAME)}."
    )


def describe_retry_delay_elapsed(delay_s: float, queues: Iterable[str], attempt: int) -> str:
    times = f", para el intento {attempt}" if attempt > 1 else ""
    return (
        f"Ya esperó {format_seconds(delay_s)}:"
        f" el broker lo devuelve a {format_list(queues)}{times}."
    )


def describe_republish(program: str, attempt: int) -> str:
    """Say that a consumer has failed and publishes the message again.

    `attempt` is the attempt that failed. The sentence of one of the next three functions
    follows this one.
    """
    return f"{program} falló en el intento {attempt}, y lo publica otra vez."


def describe_retry_wait(delay_s: float, queue: str) -> str:
    return f"Espera aquí {format_seconds(delay_s)}, y el broker lo devuelve a {queue}."


def describe_immediate_retry(queue: str) -> str:
    return f"Vuelve al final de {queue}, sin retardo."


def describe_republish_to_dlq(queue: str) -> str:
    return f"Va a {queue}: es un mensaje fallido."


def describe_ack_after_republish(program: str, queues: Iterable[str]) -> str:
    return f"{program} da el ack del intento que falló: el mensaje sigue en {format_list(queues)}."


def describe_no_retries_left(failure: FailureHeaders) -> str:
    times = f" {failure.attempts} veces" if failure.attempts > 1 else ""
    return (
        f"{failure.consumer} falló{times}: {failure.error}. No hay más reintentos: aquí espera"
        " a que una persona lo mire."
    )


def describe_dead_letter_viewed(program: str) -> str:
    return f"{program} lo mira. Sin ack, volverá a su sitio."


def describe_dead_letter_taken(program: str) -> str:
    return f"{program} lo recibe para borrarlo."


def describe_requeue_after_viewing(program: str, queue: str) -> str:
    return f"{program} solo lo miró: sin ack, el broker lo devuelve a {queue}."


def describe_dead_letter_consumed(program: str, queue: str) -> str:
    return f"{program} lee el mensaje fallido y da el ack: el broker lo borra de {queue}."


def describe_dead_letter_replayed(program: str, queue: str) -> str:
    return f"{program} lo reenvía a {queue}: empieza de nuevo, con el intento 1."


def describe_ack_after_replay(program: str, queue: str) -> str:
    return f"{program} lo ha reenviado a {queue}, y da el ack de este: ya no es un mensaje fallido."


def describe_dead_letter_discarded(program: str) -> str:
    return f"{program} lo borra con un ack, sin reenviarlo: nadie lo procesará."


# ---------------------------------------------------------------- inferred from the broker's counts


def describe_restart_survival(queue: str) -> str:
    return f"El broker ha vuelto: el mensaje estaba en disco, y sigue en {queue}."


def describe_transient_loss(queue: str) -> str:
    return (
        "El broker se paró y lo ha perdido: se publicó sin pedir que se guardara en disco"
        f" (nivel 1), y {queue} es una cola clásica."
    )


def describe_unconfirmed_loss() -> str:
    return (
        "El broker murió antes de escribirlo en disco. Nadie esperaba su confirmación, y"
        " nadie se ha enterado."
    )


def describe_loss_in_restart(queue: str) -> str:
    return f"El broker se paró, y al volver ya no está en {queue}."


def describe_loss_before_ack(loss: str, consumer: str) -> str:
    return f"{loss} Lo tenía {consumer}, que pudo terminarlo sin llegar a dar el ack."


def describe_unknown_fate_in_restart(queue: str) -> str:
    return f"El broker ha vuelto, y la cuenta de {queue} no dice qué ha sido de este mensaje."


def describe_queue_deleted(queue: str, by_board: bool) -> str:
    return f"{'El tablero' if by_board else 'Alguien'} borró la cola {queue}, con lo que tenía."


def describe_temporary_queue_loss(queue: str, exclusive: bool) -> str:
    if exclusive:
        return f"{queue} era exclusiva: se ha ido con su conexión, con lo que tenía."
    return f"{queue} era auto-delete: se ha ido con su último consumidor, con lo que tenía."


def describe_non_durable_queue_loss(queue: str) -> str:
    return f"{queue} no era durable: se ha ido en el reinicio del broker, con lo que tenía."


def describe_unexplained_queue_loss(queue: str) -> str:
    return f"La cola {queue} ya no existe, ni lo que tenía. El tablero no sabe por qué."


def describe_uncertain_enqueue(queue: str) -> str:
    return f"La cola {queue} ya no existe, y no se sabe si el mensaje llegó a entrar en ella."


def describe_missing_message(queue: str) -> str:
    return f"Ya no está en {queue}, y el tablero no sabe por qué: no lo ha visto salir."


def describe_possibly_missing_message(queue: str, missing: int) -> str:
    lack = "falta un mensaje" if missing == 1 else f"faltan {missing} mensajes"
    return f"En {queue} {lack}, y su cuenta no dice si este sigue ahí."


def describe_purge(queue: str) -> str:
    return f"Ya no está en {queue}: alguien vació la cola."


def describe_untraced_delivery(queue: str) -> str:
    return f"Lo ha tomado de {queue} un programa que no pasa por el tablero."


def describe_queue_ttl_expired(queue: str, ttl_s: float, targets: DeadLetterTargets) -> str:
    return (
        f"Caducó en {queue}, donde nada espera más de {format_seconds(ttl_s)}: el broker"
        f" {_describe_dead_letter_outcome(targets)}."
    )


def describe_message_ttl_expired(queue: str, ttl_s: float, targets: DeadLetterTargets) -> str:
    return (
        f"Caducó en {queue}: se publicó para esperar {format_seconds(ttl_s)} como mucho,"
        f" y el broker {_describe_dead_letter_outcome(targets)}."
    )


def describe_full_queue_drop(queue: str, limit: str, targets: DeadLetterTargets) -> str:
    return (
        f"{queue} está llena ({limit}):"
        f" el broker quita el más antiguo y {_describe_dead_letter_outcome(targets)}."
    )


def describe_dead_lettering(queue: str) -> str:
    return f"El broker lo ha pasado a {queue}."


def describe_tracking_overload() -> str:
    return (
        "Pasaron demasiados mensajes para seguirlos uno a uno: de este ya no se sabe. Los"
        " números de las colas son exactos."
    )


# ---------------------------------------------------------------- the list of risks


def format_earlier_program_name(name: str) -> str:
    """Name a program that has ended, and whose name another one has now."""
    return f"el anterior {name}"


def describe_other_affected_programs(programs: Sequence[tuple[str, str]]) -> str:
    """Name the other programs that break the same rule.

    Each program is its name and a queue, or "" if the rule is not about a queue."""
    names = [
        f"{name} ({queue})" if queue else name for name, queue in programs[:MAX_LISTED_PROGRAMS]
    ]
    if len(programs) > MAX_LISTED_PROGRAMS:
        names.append(f"{len(programs) - MAX_LISTED_PROGRAMS} más")
    return f"Ocurre lo mismo con {format_list(names)}."


# ---------------------------------------------------------------- notices for the whole class


def describe_management_api_error(status: int | None) -> str:
    """Say how the management API failed, given the HTTP status if there was a response.

    The result is the `reason` for describe_management_unavailable().
    """
    return "no responde" if status is None else f"da {status}"


def describe_management_unavailable(reason: str) -> str:
    return (
        f"La página de gestión del broker no contesta ({reason}): el tablero supone los enlaces"
        " del kit."
    )


def describe_event_format_failure(program: str, was_flat: bool) -> str:
    difference = "con event_type, sin data" if was_flat else "con data, sin el event_type del curso"
    return f"{program} no aceptó el evento. Puede ser por su formato: iba {difference}."


def describe_both_formats_failed(program: str) -> str:
    return (
        f"{program} no aceptó el evento, y el otro formato también acaba de fallar. Compara los"
        " campos que muestra «Ver JSON» con los que lee tu programa."
    )


def describe_resource_alarm() -> str:
    return "El broker tiene una alarma de memoria o de disco: quien publica espera a que pase."


def describe_too_many_queues(queues: int) -> str:
    return f"Colas que no caben en el tablero, y no se muestran: {queues}."


def describe_unreadable_connections(connections: int) -> str:
    if connections == 1:
        return (
            "Una conexión va cifrada o en otro protocolo: sus mensajes no se ven, solo se cuentan."
        )
    return (
        f"{connections} conexiones van cifradas o en otro protocolo: sus mensajes no se ven, solo"
        " se cuentan."
    )
