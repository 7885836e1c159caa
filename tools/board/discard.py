"""«Descartar»: delete the dead letters that the question has named, as `--discard` does."""

from collections import Counter
from dataclasses import replace
from urllib.parse import urlencode

from common.exchange import DEAD_LETTER_QUEUE
from terminal.class_vhost import refuse_in_class
from terminal.config import KitError, Settings
from terminal.views import looking
from tools.board.consent import Consent, Named
from tools.board.validation import Request

NAME_OPTION = urlencode({"client_properties": {"connection_name": "El tablero"}})  # on the page


def discard(request: Request, settings: Settings, consent: Consent) -> str:
    """Delete what the request's yes covers, and return a sentence for the page.

    Raises ConfirmationRequired if it covers none of the dead letters, and KitError."""
    refuse_in_class(settings)
    looking.refuse_under_delivery_limit(settings)
    agreed, deleted = consent.take(request), 0
    left: Named = Counter()
    [url] = settings.urls
    named_url = url + ("&" if "?" in url else "?") + NAME_OPTION
    with looking.opened(replace(settings, urls=(named_url,))) as dead_letters:
        for found in dead_letters:
            if agreed[found.digest] > 0:
                agreed[found.digest] -= 1
                dead_letters.basic_ack(found)
                deleted += 1
            else:
                left[found.digest] += 1
    if deleted:
        return _describe(deleted, left.total() + dead_letters.later)
    if not left:
        raise KitError("No hay mensajes fallidos que borrar.")
    raise consent.question(
        request,
        left,
        f"Mensajes que se borran de {DEAD_LETTER_QUEUE}, sean del servicio que sean:"
        f" {left.total()}. Nadie los procesará nunca.",
        title="¿Descartar?",
        yes="Sí, borrarlos",
    )


def _describe(deleted: int, later: int) -> str:
    text = f"{deleted} mensajes fallidos: el broker los borró."
    if deleted == 1:
        text = "Un mensaje fallido: el broker lo borró."
    if later:
        text += f" Se conservan los que llegaron después de la pregunta: {later}."
    return text
