"""Say in Spanish why the broker refuses a declaration, and what to do about it."""

import re
from typing import NamedTuple

from terminal import console
from common.errors import (
    BrokerRefuses,
)
from common.exchange import DEAD_LETTER_QUEUE
from terminal.broker.queue_arguments import is_expected_argument_value, main_queue
from terminal.config import CONSUMERS, TOPOLOGY_FILE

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
# The kit's classic queues look like a student's, so this serves the owner of either.
WAYS_TO_KEEP = (
    "Si lo que hay lo creó el kit con otro QUEUE_TYPE, basta con que uses ese. Si es de tu"
    " programa, consérvalo: dale al kit otro vhost en RABBITMQ_URL."
)
_ONLY_DURABLE = (
    "Una cola quorum es siempre durable, sin exclusive ni auto_delete: para probar esas opciones,"
    " quita también arguments de queue_declare."
)


class Difference(NamedTuple):
    """Why the broker refuses a declaration (406). A value is quoted, or it is the word none."""

    argument: str
    name: str  # of the queue or the exchange
    wanted: str
    current: str


class QueuesDiffer(BrokerRefuses):
    """Queues that a script needs exist with other arguments, so it has declared nothing.

    `said` has the broker's words for each difference, by queue. `fit_kit` means that the kit could
    use these queues with another QUEUE_TYPE."""

    def __init__(self, said: dict[str, list[str]], fit_kit: bool, url: str) -> None:
        by_difference: dict[tuple[object, ...], list[str]] = {}
        for queue, texts in said.items():
            by_difference.setdefault(tuple(map(_without_name, texts)), []).append(queue)
        clauses = []
        for first, *others in by_difference.values():
            clauses.append(differences(said[first]))
            if others:
                clauses.append(f"lo mismo pasa con {', '.join(others)}")
        deletion = _advice_to_delete(" ".join(texts[0] for texts in said.values()))
        if fit_kit:
            advice = _after_ways_to_keep(deletion)
        else:
            advice = (
                "El kit no ha cambiado ni borrado las colas de tu programa: para conservarlas,"
                f" dale al kit otro vhost en RABBITMQ_URL. ¿Prefieres las del kit? {deletion}"
            )
        text = "; ".join(clauses)
        # The text of another kind of broker does not begin with the queue's name.
        if parse_difference(next(iter(said.values()))[0]):
            text = f"La cola {text}"
        super().__init__(console.clean(f"{text}. {advice}"), "arguments", url)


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


def advice_for_conflict(reply_text: str) -> str:
    """Return what to do about a queue or an exchange that is declared differently."""
    deletion = _advice_to_delete(reply_text)
    return _after_ways_to_keep(deletion) if "for queue '" in reply_text else deletion


def _after_ways_to_keep(deletion: str) -> str:
    return f"{WAYS_TO_KEEP} ¿Prefieres empezar de cero? {deletion}"


def _advice_to_delete(reply_text: str) -> str:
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
    return RESET_ADVICE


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
