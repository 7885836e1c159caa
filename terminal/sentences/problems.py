"""Describe an error of the broker or of TLS in one Spanish sentence, never with a password."""

import errno
import re
import ssl
from collections.abc import Iterable
from typing import Any, Literal, NamedTuple

from terminal import console
from common.errors import (
    BrokerRefuses,
    BrokerUnavailable,
    ChannelLost,
    MessageRefused,
    NotConfirmed,
    root_cause,
)
from common.exchange import DEAD_LETTER_QUEUE
from terminal.broker.greeting import read_greeting, speaks_tls
from terminal.broker.queue_arguments import is_expected_argument_value, main_queue
from terminal.config import CONSUMERS, TOPOLOGY_FILE, KitError
from terminal.config.sources import source_of
from terminal.sentences import mistakes
from terminal.sentences.certificates import describe_certificate_error
from terminal.urls import LOCAL_HOSTS, BrokerUrl, endpoints, masked

MISUSES = {  # by the code of a FatalError
    "no_verb": "Un mensaje quedó sin ack ni reintento: llama a basic_ack, retry o dead_letter.",
    "not_run": "Una función del consumidor no se ejecutó, porque es async def o tiene yield:"
    " escríbela con def y sin yield. Los eventos siguen en su cola.",
    "call_order": "Las llamadas no están en orden: llama a once() una sola vez por evento y, cuando"
    " termine, a basic_ack, retry o dead_letter. Los eventos siguen en su cola.",
    "two_loops": "Un consumidor tiene dos bucles a la vez: usa un Consumer para cada cola.",
}
AdviceCode = Literal[
    "vhost_down", "limit", "tls", "restart", "not_durable", "shutdown", "broker_error", "no_broker"
]
ADVICE: dict[AdviceCode, str] = {
    "vhost_down": "Mira el log del broker, y arranca el vhost con rabbitmqctl restart_vhost.",
    "limit": "Cierra otros programas que lo usen, o pide a quien lo administra que suba el límite.",
    "tls": "En ese puerto se habla TLS: en RABBITMQ_URL, escribe amqps:// en lugar de amqp://.",
    # docs/facts.md, broker 38
    "restart": "Con este fallo se paran también sus reintentos. Reinícialo, o pídeselo a quien lo"
    " administra; sus colas durables se conservan. El del kit se reinicia con docker compose"
    " restart, o con python kit.py broker down y broker up.",
    # docs/facts.md, broker 17
    "not_durable": "Este broker no admite colas que no sean durables ni exclusivas: declara la tuya"
    " con durable=True o con exclusive=True.",
    "shutdown": "Espera a que vuelva, o arráncalo de nuevo con python kit.py broker up.",
    "broker_error": "Corrige lo que dice el broker, o busca la causa en su log.",
    "no_broker": "Arráncalo con python kit.py broker up o revisa RABBITMQ_URL.",
}
ALTERNATE_ADVICE = (
    "Un exchange solo se puede declarar de una manera: quita alternate-exchange del"
    " exchange_declare del otro programa y borra el exchange, en la página de gestión o con"
    " python setup_queues.py --reset. Si ese programa lo necesita, dale al kit otro vhost."
)
RESET_ADVICE = (
    "Deja que sus consumidores vacíen las colas, páralos y ejecuta, con los mismos ajustes,"
    " python setup_queues.py --reset, que las borra y las crea de nuevo (con --force, también"
    " borra los mensajes que queden)."
)
_ONLY_DURABLE = (
    "Una cola quorum es siempre durable, sin exclusive ni auto_delete: para probar esas opciones,"
    " quita también arguments de queue_declare."
)
# These two reply codes are not taken from pika.spec, because a script imports this module before
# it knows whether pika is installed.
_CONNECTION_FORCED = 320
_INTERNAL_ERROR = 541
_HANDSHAKE_ERRORS = "ProbableAuthenticationError", "ProbableAccessDeniedError"
_VHOST_DOWN = re.compile(r"vhost \S+ is down")
_LIMITS = {  # the broker's text for each limit that is reached, and its translation
    r"vhost '(?P<who>[^']*)' refused for .*: connection limit \((?P<most>\d+)\)": (
        "el vhost {who} ya tiene las conexiones que admite ({most})"
    ),
    r"user '(?P<who>[^']*)': user connection limit \((?P<most>\d+)\)": (
        "el usuario {who} ya tiene las conexiones que admite ({most})"
    ),
    r"node connection limit \((?P<most>\d+)\)": (
        "el broker ya tiene las conexiones que admite ({most})"
    ),
    r"channels opened for user '(?P<who>[^']*)' .* limit of \(?(?P<most>\d+)": (
        "el usuario {who} ya tiene los canales que admite ({most})"
    ),
    r"channels opened on node .* limit of \(?(?P<most>\d+)": (
        "el broker ya tiene los canales que admite ({most})"
    ),
    r"vhost '(?P<who>[^']*)' refused for .*: connection limit cannot be queried": (
        "está tan ocupado que no pudo consultar el límite de conexiones del vhost {who}"
    ),
    r"queue limit in vhost '(?P<who>[^']*)' \((?P<most>\d+)\)": (
        "el vhost {who} ya tiene las colas que admite ({most})"
    ),
}
_OS_ERROR_REASONS = {
    errno.ENETUNREACH: "este equipo no llega a esa red",
    errno.EHOSTUNREACH: "no hay ruta hasta ese equipo",
    errno.EMFILE: "este proceso tiene demasiados archivos abiertos",
}
_LOST = {  # why a channel was lost, by the code of ChannelLost
    "closed": "el broker cerró el canal",
    "unacked": "el broker cerró el canal, porque un evento estuvo demasiado tiempo sin ack ({})",
    "cancelled": "el broker canceló el consumo de {} sin decir por qué: quizá se borró la cola, o"
    " un evento estuvo demasiado tiempo sin ack",
    "silent": "el broker no confirmó en {} s",
    "pika": "falló pika ({})",
}


class Difference(NamedTuple):
    """Why the broker refuses a declaration (406). A value is quoted, or it is the word none."""

    argument: str
    name: str  # of the queue or the exchange
    wanted: str
    current: str


class QueuesDiffer(BrokerRefuses):
    """Queues that a script needs exist with other arguments, so it has declared nothing.

    `said` has the broker's words for each difference, by queue. `are_kits` means that the kit made
    these queues, with other settings."""

    def __init__(self, said: dict[str, list[str]], are_kits: bool, url: str) -> None:
        by_difference: dict[tuple[object, ...], list[str]] = {}
        for queue, texts in said.items():
            by_difference.setdefault(tuple(map(_without_name, texts)), []).append(queue)
        clauses = []
        for first, *others in by_difference.values():
            clauses.append(differences(said[first]))
            if others:
                clauses.append(f"lo mismo pasa con {', '.join(others)}")
        advice = _declaration_conflict_advice(" ".join(texts[0] for texts in said.values()))
        if not are_kits:
            advice = (
                "El kit no ha cambiado ni borrado las colas de tu programa: para conservarlas,"
                f" dale al kit otro vhost en RABBITMQ_URL. ¿Prefieres las del kit? {advice}"
            )
        text = "; ".join(clauses)
        # The text of another kind of broker does not begin with the queue's name.
        if parse_difference(next(iter(said.values()))[0]):
            text = f"La cola {text}"
        super().__init__(console.clean(f"{text}. {advice}"), "arguments", url)


def sentence(error: KitError | NotConfirmed) -> str:
    """Return the Spanish sentence for an error of common/.

    The kit's own errors already have one."""
    cause = error.__cause__ or error
    if isinstance(error, MessageRefused):
        return (
            f"El broker rechaza un mensaje ({_reply_text(root_cause(cause))}): corrige el"
            " mensaje o el ajuste del broker, porque enviarlo otra vez no sirve."
        )
    if isinstance(error, NotConfirmed):
        return (
            "El broker no confirmó todos los mensajes: revisa el broker y sus colas, y envíalos"
            " de nuevo con los mismos ids."
        )
    if isinstance(error, BrokerRefuses) and error.code and not isinstance(error, QueuesDiffer):
        return _describe_refusal(error, root_cause(cause))
    if isinstance(error, BrokerUnavailable) and error.code:
        return (
            _describe_lost_connection(cause)
            if error.code == "lost"
            else _describe_no_broker(error.urls, error.__cause__)
        )
    if error.code == "batch":
        return (
            f"No se pudo guardar lo procesado ({console.clean(cause)}): corrígelo y arranca de"
            " nuevo. Los eventos siguen en su cola."
        )
    return MISUSES.get(error.code) or Exception.__str__(error)


def _reply_text(cause: BaseException) -> str:
    """Return the reason that the broker gave for closing a channel or a connection."""
    # During the handshake, pika raises an error of its own from the broker's, and quotes it.
    closed = cause.__cause__ if type(cause).__name__ in _HANDSHAKE_ERRORS else cause
    quoted = re.search(r"ConnectionClosedByBroker: \(\d+\) .(.*).", str(cause))
    reply_text = getattr(closed, "reply_text", "") or (quoted[1] if quoted else "")
    return _channel_close_reason(cause) or console.clean(reply_text)


def _describe_no_broker(urls: tuple[str, ...], cause: BaseException | None) -> str:
    """Return the sentence for a script that has never been able to connect."""
    where = endpoints(urls)
    code = advice_code(cause, urls) if cause else "no_broker"
    if cause and code == "limit":
        return f"El broker de {where} no admite otra conexión: {describe(cause)}. {ADVICE[code]}"
    why = f" ({describe(cause)})" if cause else ""
    if code in ("vhost_down", "tls"):
        return f"El broker de {where} no deja entrar{why}. {ADVICE[code]}"
    if code == "no_broker":
        return f"No hay broker en {where}{why}. {ADVICE[code]}"
    return f"No se puede usar el broker de {where}{why}. {ADVICE[code]}"


def _describe_lost_connection(cause: BaseException) -> str:
    """Return the sentence for a script that has lost its connection, and does not reconnect."""
    code = advice_code(cause)
    if code == "limit":
        return f"El broker no admite más: {describe(cause)}. {ADVICE[code]}"
    if code == "not_durable":
        return ADVICE[code]
    if reply_text := _channel_close_reason(root_cause(cause)):
        return f"El broker cerró el canal ({reply_text}): corrige lo que dice y repite el comando."
    if isinstance(cause, ChannelLost) and cause.code == "cancelled":
        return (
            f"La lectura no ha terminado, porque {describe(cause)}. Mira cómo están las colas con"
            " python setup_queues.py --show text."
        )
    if code not in ("no_broker", "shutdown"):
        return f"Se perdió la conexión con el broker ({describe(cause)}). {ADVICE[code]}"
    is_alarm = type(root_cause(cause)).__name__ == "ConnectionBlockedTimeout"
    what_to_do = (
        "libera memoria o disco en su equipo; rabbitmq-diagnostics alarms dice cuál falta"
        if is_alarm
        else "mira que esté en marcha (python kit.py broker status)"
    )
    return f"Se perdió la conexión con el broker ({describe(cause)}): {what_to_do}."


def _channel_close_reason(cause: Any) -> str:
    """Return the broker's reason for closing a channel, or "" if there is none."""
    if isinstance(cause, ChannelLost) and cause.code == "closed":
        return console.clean(cause.about)
    if type(cause).__name__ == "ChannelClosedByBroker":
        return console.clean(cause.reply_text)
    return ""


def advice_code(error: BaseException, urls: Iterable[str] = ()) -> AdviceCode:
    """Return which of ADVICE helps when no connection to these URLs could be opened."""
    cause = root_cause(error)
    if reached_limit(cause):
        return "limit"
    if _VHOST_DOWN.search(str(cause)):
        return "vhost_down"
    if _describe_known(cause) is None and any(
        broker.scheme == "amqp" and speaks_tls(broker.address) for broker in map(BrokerUrl, urls)
    ):
        return "tls"
    if needs_restart(cause):
        return "restart"
    reply_text = _reply_text(cause)
    if "transient_nonexcl_queues" in reply_text:
        return "not_durable"
    if _is_shutdown(cause):
        return "shutdown"
    return "broker_error" if reply_text else "no_broker"


def needs_restart(error: BaseException) -> bool:
    """Return whether this is the answer of a node that can no longer create a retry queue.

    RabbitMQ 3.10 gives no reason, and later versions do (docs/facts.md, broker 38)."""
    cause = root_cause(error)
    text = _reply_text(cause)
    is_internal = getattr(cause, "reply_code", 0) == _INTERNAL_ERROR
    return is_internal and (text == "INTERNAL_ERROR" or "Cannot declare" in text)


def reached_limit(error: BaseException) -> str:
    """Return which limit of the broker has been reached, and by whom, or "" if none has."""
    text = console.clean(str(root_cause(error)))
    return next(
        (
            template.format(**match.groupdict())
            for pattern, template in _LIMITS.items()
            if (match := re.search(pattern, text))
        ),
        "",
    )


def _describe_refusal(error: BrokerRefuses, cause: BaseException) -> str:
    url = error.url
    masked_url = masked(error.url)
    reason = _reply_text(cause)
    if error.code == "login":
        return (
            "El broker no acepta el usuario o la contraseña de RABBITMQ_URL"
            f" ({masked_url}): {_login_advice(url)}."
        )
    if error.code == "vhost":
        return (
            f"El broker no da acceso al vhost de RABBITMQ_URL ({masked_url}), y dice «{reason}»:"
            " revisa su nombre (por defecto /, que se escribe %2F) y los permisos."
        )
    if error.code == "certificate":
        how_to_trust = "pon en RABBITMQ_CA_FILE el certificado de quien lo hizo"
        why = describe_certificate_error(cause, "RABBITMQ_URL", how_to_trust)
        return f"El certificado del broker ({endpoints([url])}) no vale: {why}."
    if error.code == "exclusive":
        match = re.search(r"locked queue '([^']*)'|queue '([^']*)' .* in exclusive use", reason)
        name = match[1] or match[2] if match else "la cola"
        return (
            f"Otro programa tiene {name} en exclusiva, o este script la pide en exclusiva y ya"
            f" existe ({reason}): cierra ese programa, o quita exclusive de este."
        )
    if error.code == "permission":
        return (
            f"El broker no permite una operación ({reason}). Si el usuario de RABBITMQ_URL"
            f" ({masked_url}) no tiene permiso, dáselo con rabbitmqctl set_permissions o usa otro."
        )
    if error.code == "exchange":
        return f"El exchange no existe ({reason}): corrige su nombre o decláralo antes de publicar."
    if error.code == "missing":
        return f"Falta una cola o un exchange ({reason}): corrige su nombre o decláralo."
    if "invalid arg 'x-queue-leader-locator'" in reason:  # docs/facts.md, broker 41
        return read_greeting(url).explain_too_old()
    if advice := advice_for_edit(reason):
        return f"{difference(reason)}. {advice}\n{mistakes.describe_error_location(cause)}".rstrip()
    advice = (
        ALTERNATE_ADVICE
        if is_about_alternate_exchange(reason)
        else _declaration_conflict_advice(reason)
    )
    return f"{difference(reason)}. {advice}"


def advice_for_edit(reply_text: str) -> str:
    """Return what to do if the refused declaration is not the kit's own, and otherwise "".

    --reset does not help then, because it makes the queue as it was."""
    if "invalid property" in reply_text:
        return _ONLY_DURABLE
    if "exchange type" in reply_text:
        return "Corrige el tipo del exchange: fanout, direct, topic o headers."
    if "invalid arg" in reply_text:
        return "Corrige ese argumento en tu script, o quítalo."
    parsed = parse_difference(reply_text)
    if not parsed or is_expected_argument_value(parsed.name, parsed.argument, parsed.wanted):
        return ""
    if "for exchange" in reply_text:
        return (
            "Un exchange no cambia una vez creado: deshaz el cambio en tu script. El nombre y el"
            f" tipo del exchange se cambian en {TOPOLOGY_FILE}, para todos los scripts."
        )
    advice = "Una cola no cambia una vez creada: deshaz el cambio en tu script, o "
    if _is_recreated_by_reset(parsed.name):
        advice += "dale otro nombre a la cola, porque los demás scripts declaran esa como está."
    else:
        advice += f"bórrala con python setup_queues.py --remove {main_queue(parsed.name)}."
    is_flag = parsed.argument in ("durable", "auto_delete")
    return f"{advice} {_ONLY_DURABLE}" if is_flag else advice


def _is_recreated_by_reset(queue: str) -> bool:
    """Return whether setup_queues.py --reset deletes and creates this queue."""
    return main_queue(queue) in (*CONSUMERS.values(), DEAD_LETTER_QUEUE)


def is_about_alternate_exchange(said: str) -> bool:
    return "inequivalent arg 'alternate-exchange'" in said


def _declaration_conflict_advice(reply_text: str) -> str:
    """Return what to do about a queue or an exchange that is declared differently.

    Advise a deletion first: it always works, and no setting accepts another program's queue."""
    queues = re.findall(r"for queue '(.+?)' in vhost", reply_text)
    if queues and not any(map(_is_recreated_by_reset, queues)):
        return (
            "Detén sus consumidores y bórrala con python setup_queues.py --remove"
            f" {main_queue(queues[0])}; tu script la crea de nuevo."
        )
    if "inequivalent arg 'type' for exchange" in reply_text:
        return (
            f"{RESET_ADVICE} Para no borrar nada, dale otro nombre a EXCHANGE en {TOPOLOGY_FILE}."
            " Si un script escribe otro tipo en su exchange_declare, pon ahí EXCHANGE_TYPE."
        )
    if "'x-queue-type'" in reply_text and "current is none" not in reply_text:
        return f"{RESET_ADVICE} Si las creó el kit con otro QUEUE_TYPE, basta con que uses ese."
    return RESET_ADVICE


def _login_advice(url: str) -> str:
    """Return what to do about a refused login.

    https://www.rabbitmq.com/docs/access-control#loopback-users"""
    broker = BrokerUrl(url)
    if broker.user == "guest" and broker.host not in LOCAL_HOSTS:
        return (
            "guest solo suele valer en el equipo del broker; crea allí otro usuario con"
            " rabbitmqctl add_user y set_permissions, y ponlo en RABBITMQ_URL"
        )
    has_percent = url.count("%") > masked(url).count("%")  # in the password, as it was typed
    where = "" if source_of("RABBITMQ_URL") else " en .env"
    percent = " (en una URL, un % de la contraseña se escribe %25)" if has_percent else ""
    return (
        f"corrígelos{where}{percent}; si el broker es el del kit, python kit.py broker up crea esa"
        " cuenta o dice cuál usar"
    )


def parse_difference(text: str) -> Difference | None:
    """Return None if these are not RabbitMQ's words for an inequivalent declaration."""
    match = re.search(
        r"inequivalent arg '(.+)' for (?:queue|exchange) '(.+)' in vhost .*: received"
        r" (.*) but current is (.*)",
        text,
        re.DOTALL,
    )
    if not match:
        return None
    return Difference(
        *(re.sub(r"the value (.*) of type .*", r"\1", group) for group in match.groups())
    )


def _without_name(text: str) -> Difference | str:
    """Return what is equal for two queues that differ in the same way."""
    parsed = parse_difference(text)
    return parsed._replace(name="") if parsed else text


def difference(text: str) -> str:
    """Translate and shorten the broker's text for an inequivalent declaration (406)."""
    parsed = parse_difference(text)
    if not parsed:
        return f"El broker no acepta la definición: {text}"
    argument, name, requested, current = parsed
    has = f"sin {argument}" if current == "none" else f"con {argument} = {current}"
    asks = "no lo ponen" if requested == "none" else f"piden {requested}"
    return f"{name} ya existe {has}, y estos ajustes {asks}"


def differences(texts: list[str]) -> str:
    """Like difference(), for all of the broker's texts about one queue."""
    first, *others = texts
    further = [parsed for parsed in map(parse_difference, others) if parsed]
    clauses = []
    if missing := [parsed.argument for parsed in further if parsed.current == "none"]:
        clauses.append(f"le falta{'n' * (len(missing) > 1)} {', '.join(missing)}")
    for argument, _, requested, current in further:
        if current != "none":
            instead = "de sobra" if requested == "none" else f"en lugar de {requested}"
            clauses.append(f"tiene {argument} = {current} {instead}")
    if not clauses:
        return difference(first)
    return f"{difference(first)} (además, {', y '.join(clauses)})"


def describe(error: BaseException) -> str:
    """Return what went wrong, in a few Spanish words."""
    known = _describe_known(root_cause(error))
    return "la conexión se cortó" if known is None else known


def _describe_known(cause: BaseException) -> str | None:
    """Return None if all that is known is that the connection was cut off."""
    class_name = type(cause).__name__  # This module does not import pika's classes.
    reply_text = _reply_text(cause)
    if limit := reached_limit(cause):
        return limit
    if _VHOST_DOWN.search(str(cause)):
        return "el vhost está parado"
    if needs_restart(cause):
        failed = "crear la cola" if "Cannot declare" in reply_text else "crear la cola o usarla"
        return f"el broker responde, pero un error interno le impide {failed}"
    if reason := _channel_close_reason(cause):
        return f"el broker cerró el canal: {reason}"
    if isinstance(cause, ChannelLost):
        return _LOST[cause.code].format(console.clean(cause.about)) if cause.code else str(cause)
    if class_name == "AMQPHeartbeatTimeout":
        return "el broker dejó de responder a los heartbeats"
    if class_name == "ConnectionBlockedTimeout":
        return "el broker no admite mensajes: tiene una alarma de memoria o de disco"
    if _is_shutdown(cause):
        return "el broker se está apagando"
    if _is_forced_close(cause):
        reason = reply_text.removeprefix("CONNECTION_FORCED - ")
        return "alguien cerró la conexión desde el broker" + f" («{reason}»)" * bool(reason)
    if reply_text:
        return f"el broker cerró la conexión: {console.clean(reply_text)}"
    if isinstance(cause, ConnectionRefusedError):
        return "conexión rechazada"
    if isinstance(cause, ssl.SSLEOFError):  # a port without TLS may also close without an answer
        return "la conexión TLS se cortó; si ahí no se habla TLS, usa amqp:// o el puerto 5671"
    if isinstance(cause, ssl.SSLError) and cause.reason == "WRONG_VERSION_NUMBER":
        return "ahí no se habla TLS: usa amqp:// o el puerto de TLS, que suele ser el 5671"
    if isinstance(cause, ssl.SSLError):
        return f"fallo de TLS: {cause.reason}"
    if class_name == "gaierror":
        return "no se encuentra el nombre del servidor"
    if isinstance(cause, TimeoutError) or "Timeout" in class_name:
        return "no responde a tiempo"
    return _OS_ERROR_REASONS.get(getattr(cause, "errno", None) or 0)


def _is_forced_close(cause: BaseException) -> bool:
    """Return whether a shutdown or an administrator has closed the connection."""
    is_close = type(cause).__name__ == "ConnectionClosedByBroker"
    return is_close and getattr(cause, "reply_code", 0) == _CONNECTION_FORCED


def _is_shutdown(cause: BaseException) -> bool:
    return _is_forced_close(cause) and "reason 'shutdown'" in _reply_text(cause)
