"""Describe an error of the broker or of TLS in one Spanish sentence, never with a password."""

import re

from terminal import console
from common.errors import (
    BrokerRefuses,
    BrokerUnavailable,
    ChannelLost,
    MessageRefused,
    NotConfirmed,
    root_cause,
)
from terminal.broker.greeting import read_greeting
from terminal.config import KitError
from terminal.config.sources import source_of
from terminal.sentences import mistakes
from terminal.sentences.causes import (
    ADVICE,
    advice_code,
    channel_close_reason,
    describe,
    reply_text_of,
)
from terminal.sentences.certificates import describe_certificate_error
from terminal.sentences.declarations import (
    ALTERNATE_ADVICE,
    QueuesDiffer,
    advice_for_conflict,
    advice_for_edit,
    difference,
    is_about_alternate_exchange,
)
from terminal.urls import LOCAL_HOSTS, BrokerUrl, endpoints, masked

MISUSES = {  # by the code of a FatalError
    "no_verb": "Un mensaje quedó sin ack ni reintento: llama a basic_ack, retry o dead_letter.",
    "not_run": "Una función del consumidor no se ejecutó, porque es async def o tiene yield:"
    " escríbela con def y sin yield. Los eventos siguen en su cola.",
    "call_order": "Las llamadas no están en orden: llama a once() una sola vez por evento y, cuando"
    " termine, a basic_ack, retry o dead_letter. Los eventos siguen en su cola.",
    "two_loops": "Un consumidor tiene dos bucles a la vez: usa un Consumer para cada cola.",
}


def sentence(error: KitError | NotConfirmed) -> str:
    """Return the Spanish sentence for an error of common/.

    The kit's own errors already have one."""
    cause = error.__cause__ or error
    if isinstance(error, MessageRefused):
        return (
            f"El broker rechaza un mensaje ({reply_text_of(root_cause(cause))}): corrige el"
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
    if reply_text := channel_close_reason(root_cause(cause)):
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


def _describe_refusal(error: BrokerRefuses, cause: BaseException) -> str:
    url = error.url
    masked_url = masked(error.url)
    reason = reply_text_of(cause)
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
        ALTERNATE_ADVICE if is_about_alternate_exchange(reason) else advice_for_conflict(reason)
    )
    return f"{difference(reason)}. {advice}"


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
