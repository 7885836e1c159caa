"""«Descartar»: delete the dead letters that the question has named, as `--discard` does."""

from dataclasses import replace
from urllib.parse import urlencode

from admin.dead_letters import safe_reading
from admin.dead_letters.discarding import only_agreed
from admin.queues.agreement import Agreement
from common.exchange import DEAD_LETTER_QUEUE
from ecomarket.dead_letters import DeadLetter
from terminal.broker.class_vhost import refuse_in_class
from terminal.config import KitError, ScriptSettings
from tools.board.consent import ConsentTracker
from tools.board.validation import Request
from tools.trace.handlers.deliveries import BOARD_NAME

NAME_OPTION = urlencode({"client_properties": {"connection_name": BOARD_NAME}})


def discard_dead_letters(
    request: Request, settings: ScriptSettings, consent: ConsentTracker
) -> str:
    """Delete the dead letters that the user has agreed to, and return the page's reply.

    Raises ConfirmationRequired if the request agrees to none of them, and KitError.
    """
    refuse_in_class(settings)
    safe_reading.refuse_under_delivery_limit(settings)
    agreed = consent.pop_agreed_items(request)
    kept = Agreement()
    deleted = 0

    def record_kept_message(dead_letter: DeadLetter) -> None:
        kept[dead_letter.digest] += 1

    [url] = settings.urls
    named_url = url + ("&" if "?" in url else "?") + NAME_OPTION
    with safe_reading.opened(replace(settings, urls=(named_url,))) as dead_letters:
        for dead_letter in only_agreed(dead_letters, agreed, record_kept_message):
            dead_letters.basic_ack(dead_letter)
            deleted += 1
    if deleted:
        return _describe_result(deleted, kept.total() + dead_letters.later)
    if not kept:
        raise KitError("No hay mensajes fallidos que borrar.")
    raise consent.create_confirmation_prompt(
        request,
        kept,
        f"Mensajes que se borran de {DEAD_LETTER_QUEUE}, sean del servicio que sean:"
        f" {kept.total()}. Nadie los procesará nunca.",
        title="¿Descartar?",
        yes="Sí, borrarlos",
    )


def _describe_result(deleted: int, later: int) -> str:
    text = f"{deleted} mensajes fallidos: el broker los borró."
    if deleted == 1:
        text = "Un mensaje fallido: el broker lo borró."
    if later:
        text += f" Se conservan los que llegaron después de la pregunta: {later}."
    return text
