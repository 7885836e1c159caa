"""What the board says, in Spanish: for each step one sentence with what happened, and why.

A program, a queue and an error come here as text that can be shown.
"""

from tools.trace.messages import MAX_NAME, Failure, shown


def seconds(duration_s: float) -> str:
    return f"{duration_s:g} s".replace(".", ",")


# ---------------------------------------------------------------- publishing


LEVELS = {
    1: "sin pedir que se guarde en disco (nivel 1)",
    2: "y pide que se guarde en disco (nivel 2)",
    3: "y espera la confirmación del broker (nivel 3)",
}


def published(program: str, exchange: str, routing_key: str, level: int, problem: str) -> str:
    if not exchange:
        return f"{program} lo envía a {routing_key}."
    if problem:
        return f"{program} publica en {exchange} algo que no es un evento: {problem}."
    return f"{program} lo publica en {exchange}, {LEVELS[level]}."


def queued(exchange: str, queue: str, consumer: str) -> str:
    if consumer:
        return f"{exchange} pone una copia en {queue}, para {consumer}."
    return f"{exchange} pone una copia en {queue}. Nadie escucha esa cola: espera ahí."


def queued_by_name(program: str, queue: str, problem: str) -> str:
    if problem:
        return f"{program} publica en {queue} algo que no es un evento: {problem}."
    return f"{program} lo publica solo en {queue}."


def queued_twice(program: str, queue: str) -> str:
    return (
        f"{program} publica otra vez el mismo evento, con el mismo id: {queue} recibe una"
        " segunda copia."
    )


def no_queue(exchange: str) -> str:
    if not exchange:
        return "Ninguna cola lo recibe: no hay ninguna con ese nombre, y el broker lo borra."
    return f"Ninguna cola lo recibe: {exchange} no tiene enlaces para él, y el broker lo borra."


def no_queue_but_confirmed() -> str:
    return "Ninguna cola lo recibe: el broker lo borra, y aun así lo confirma."


def no_exchange(exchange: str) -> str:
    return f"El exchange {exchange} no existe: el broker cierra el canal y el mensaje se pierde."


def returned_to_publisher(program: str) -> str:
    return f"Ninguna cola lo recibe: el broker lo devuelve a {program}, que así se entera."


def unknown_route(exchange: str, kind: str) -> str:
    return (
        f"{exchange} es un exchange {kind}: el tablero no sabe a qué colas va. Los"
        " números de las colas sí lo dicen."
    )


def confirmed(program: str, queue: str, holder: str) -> str:
    """By the broker (publisher confirm). holder: who has it without an ack, "" for nobody."""
    where = f"{holder} ya lo tiene, sin ack" if holder else f"está en {queue}"
    return f"El broker confirma a {program} que lo ha guardado; {where}."


def refused(program: str) -> str:
    return f"El broker contesta a {program} con un nack: una cola no pudo guardarlo."


def queue_full(queue: str, limit: str, told: str = "") -> str:
    """told: the program that got a nack."""
    answer = f"y contesta a {told} con un nack" if told else "sin decírselo a quien lo publicó"
    return f"{queue} está llena ({limit}): el broker rechaza el más nuevo, {answer}."


def blocked(program: str) -> str:
    return f"El broker tiene una alarma de memoria o de disco, y no lo lee: {program} espera."


def unshown(queue: str) -> str:
    return f"Está en {queue}, que no se muestra: hay demasiadas colas para el tablero."


def no_answer() -> str:
    return "El broker no ha dicho qué hizo con él, y el tablero no lo sabe."


def never_confirmed(program: str) -> str:
    return (
        f"{program} perdió la conexión sin la confirmación del broker: no sabe si llegó, y"
        " puede enviarlo otra vez."
    )


def never_read(program: str) -> str:
    return f"El broker murió antes de leer lo que {program} le envió: se ha perdido."


# ---------------------------------------------------------------- consuming


def held(program: str, queue: str, attempt: int) -> str:
    if attempt > 1:
        return f"{program} lo intenta otra vez, intento {attempt}. Todavía sin ack."
    return f"{program} lo tiene, sin ack: hasta el ack, sigue siendo de {queue}."


def held_without_acks(program: str) -> str:
    return f"{program} lo recibe sin usar acks: el broker lo borra al entregarlo, pase lo que pase."


def done(program: str, queue: str) -> str:
    return f"{program} da el ack: trabajo hecho, y el broker lo borra de {queue}."


def done_in_stream(program: str, queue: str) -> str:
    return f"{program} da el ack. {stays_in_stream(queue)}"


def stays_in_stream(queue: str) -> str:
    return f"El mensaje sigue en {queue}: un stream no borra lo que entrega."


def replied(program: str) -> str:
    return f"El broker entrega la respuesta a {program}, sin pasar por una cola (direct reply-to)."


def done_twice(program: str) -> str:
    return f"{program} da el ack. Era otra copia de un evento al que ya se lo había dado."


def rejected(program: str, queue: str, target: str) -> str:
    if target:
        return f"{program} lo rechaza sin pedir que vuelva: el broker lo pasa a {target}."
    return f"{program} lo rechaza sin pedir que vuelva, y {queue} no lo pasa a otra cola: se borra."


# ---------------------------------------------------------------- back in the queue

LET_GO = {  # how a consumer loses what it did not ack
    "killed": "{who} murió antes del ack",
    "cut": "se cortó la conexión{whose} antes del ack",
    "lost": "{who} perdió la conexión antes del ack",
    "closed": "{who} se desconectó sin dar el ack",
    "channel": "se cerró el canal{whose} antes del ack",
    "broker": "el broker se paró antes del ack",
    "stops": "{who} se cerró sin haberlo empezado",
    "nack": "{who} lo devolvió con un nack",
    "reject": "{who} lo devolvió con un reject",
}


GONE = {  # the same of a program, in a word or two
    "killed": "murió",
    "cut": "sin conexión",
    "closed": "se desconectó",
    "broker": "sin conexión",
}


def comes_back(program: str, how: str, queue: str) -> str:
    """how: of LET_GO."""
    reason = _reason(how, program, f" de {program}")
    if how == "broker":
        return f"{reason}: sigue en {queue}, y se entregará otra vez."
    return f"{reason}: el broker lo devuelve a {queue}."


def over_limit(program: str, how: str, queue: str, limit: int, target: str) -> str:
    reason = _reason(how, program, f" de {program}")
    return f"{reason}, y {queue} solo lo permite {_times(limit)}: el broker {_moves(target)}."


def held_again(program: str, how: str, before: str, is_same: bool) -> str:
    """how: of LET_GO; before: the program that had it then; is_same: it is this very process."""
    if not how:
        reason = "quien lo recibió antes no dio el ack"
    elif is_same:
        lost = "lost" if how == "killed" else how  # it lives
        reason = LET_GO[lost].format(who="", whose="").strip()
    elif before == program:
        reason = LET_GO[how].format(who="el proceso anterior", whose=" del proceso anterior")
    else:
        reason = LET_GO[how].format(who=before, whose=f" de {before}")
    return f"{program} lo recibe otra vez (reentregado), porque {reason}."


def _reason(how: str, who: str, whose: str) -> str:
    """As the beginning of a sentence; the name of a program stays as it is."""
    reason = LET_GO[how].format(who=who, whose=whose)
    return reason if reason.startswith(who) else reason[0].upper() + reason[1:]


def _times(count: int) -> str:
    return "una vez" if count == 1 else f"{count} veces"


def _moves(target: str) -> str:
    return f"lo pasa a {target}" if target else "lo borra"


# ---------------------------------------------------------------- retries and dead letters


def failed(failure: Failure, delay_s: float) -> str:
    if delay_s:
        return (
            f"{failure.consumer} falló: {failure.error}. Lo intentará otra vez dentro de"
            f" {seconds(delay_s)}."
        )
    return f"{failure.consumer} falló: {failure.error}. No lo intenta más: es un mensaje fallido."


def waiting(failure: Failure, delay_s: float) -> str:
    return (
        f"{failure.consumer} falló: {failure.error}. Espera aquí {seconds(delay_s)}, y el"
        f" broker lo devuelve a {shown(failure.queue, MAX_NAME)}."
    )


def waited(delay_s: float, queue: str, attempt: int) -> str:
    times = f", para el intento {attempt}" if attempt > 1 else ""
    return f"Ya esperó {seconds(delay_s)}: el broker lo devuelve a {queue}{times}."


def dead(failure: Failure) -> str:
    times = f" {failure.attempts} veces" if failure.attempts > 1 else ""
    return (
        f"{failure.consumer} falló{times}: {failure.error}. No hay más reintentos: aquí espera"
        " a que una persona lo mire."
    )


def looked_at(program: str) -> str:
    return f"{program} lo mira. Sin ack, volverá a su sitio."


def only_looked_at(program: str, queue: str) -> str:
    return f"{program} solo lo miró: sin ack, el broker lo devuelve a {queue}."


def replayed(program: str, queue: str) -> str:
    return f"{program} lo reenvía a {queue}: empieza de nuevo, con el intento 1."


def replayed_from(program: str, queue: str) -> str:
    return f"{program} lo ha reenviado a {queue}, y da el ack de este: ya no es un mensaje fallido."


def discarded(program: str) -> str:
    return f"{program} lo borra con un ack, sin reenviarlo: nadie lo procesará."


# ---------------------------------------------------------------- what the broker's counts say


def survived(queue: str) -> str:
    return f"El broker ha vuelto: el mensaje estaba en disco, y sigue en {queue}."


def lost_by_restart(queue: str, persistent: bool, confirmed: bool) -> str:
    if not persistent:
        return (
            "El broker se paró y lo ha perdido: se publicó sin pedir que se guardara en disco"
            f" (nivel 1), y {queue} es una cola clásica."
        )
    if not confirmed:
        return (
            "El broker murió antes de escribirlo en disco. Nadie esperaba su confirmación, y"
            " nadie se ha enterado."
        )
    return f"El broker se paró, y al volver ya no está en {queue}."


def deleted(queue: str) -> str:
    return f"Alguien borró la cola {queue}, con lo que tenía."


def gone_with_owner(queue: str, exclusive: bool) -> str:
    if exclusive:
        return f"{queue} era exclusiva: se ha ido con su conexión, con lo que tenía."
    return f"{queue} era auto-delete: se ha ido con su último consumidor, con lo que tenía."


def queue_is_gone(queue: str) -> str:
    return f"La cola {queue} ya no existe, ni lo que tenía. El tablero no sabe por qué."


def missing(queue: str) -> str:
    return f"Ya no está en {queue}, y el tablero no sabe por qué: no lo ha visto salir."


def purged(queue: str) -> str:
    return f"Ya no está en {queue}: alguien vació la cola."


def taken_unseen(queue: str) -> str:
    return f"Lo ha tomado de {queue} un programa que no pasa por el tablero."


def expired(queue: str, delay_s: float, target: str) -> str:
    return (
        f"Caducó en {queue}, donde nada espera más de {seconds(delay_s)}: el broker"
        f" {_moves(target)}."
    )


def expired_itself(queue: str, life_s: float, target: str) -> str:
    return (
        f"Caducó en {queue}: se publicó para esperar {seconds(life_s)} como mucho, y el broker"
        f" {_moves(target)}."
    )


def pushed_out(queue: str, limit: str, target: str) -> str:
    return f"{queue} está llena ({limit}): el broker quita el más antiguo y {_moves(target)}."


def moved(queue: str) -> str:
    return f"El broker lo ha pasado a {queue}."


def uncertain() -> str:
    return (
        "Pasaron demasiados mensajes para seguirlos uno a uno: de este ya no se sabe. Los"
        " números de las colas son exactos."
    )


# ---------------------------------------------------------------- for the whole class


def no_management(reason: str) -> str:
    return (
        f"La página de gestión del broker no contesta ({reason}): el tablero supone los enlaces"
        " del kit."
    )


def alarm() -> str:
    return "El broker tiene una alarma de memoria o de disco: quien publica espera a que pase."


def too_many(queues: int) -> str:
    return f"Colas que no caben en el tablero, y no se muestran: {queues}."


def unreadable(programs: int) -> str:
    if programs == 1:
        return (
            "Una conexión va cifrada o en otro protocolo: sus mensajes no se ven, solo se cuentan."
        )
    return (
        f"{programs} conexiones van cifradas o en otro protocolo: sus mensajes no se ven, solo"
        " se cuentan."
    )
