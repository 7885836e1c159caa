"""The action that a task asks the user to perform.

A lesson file spells an action in words, such as `publicar cuántos=3`. Parsed, it has the same keys
as the request that the matching button sends (see tools/board/actions.py).
"""

import re
import shlex
from collections.abc import Mapping
from typing import Any, TypedDict, cast

from ecomarket import CONSUMERS
from ecomarket.formats.fields import NAME
from ecomarket.simulation import MODES
from tools.lessons.spelling import (
    LessonSyntaxError,
    WarningCallback,
    describe_ignored,
    find_known_word,
    normalize,
    quote,
    unrecognized_text_error,
)


class Action(TypedDict, total=False):
    """What a task asks the user to do.

    `do` is always present, and determines which of the other keys apply."""

    do: str  # a value of VERBS, or "type" or "interrupt" for an action in a terminal
    command: str  # what to type
    act: str  # what to do to the broker
    consumer: str
    pace: str
    prefetch: int
    nombre: str
    count: int
    level: int
    mode: str
    times: int
    rate: float
    subscriber: str  # its name
    type: str  # of the exchange for `key`
    key: str


VERBS = {
    "publicar": "publish",
    "simular": "fail",
    "arrancar": "start",
    "parar": "stop",
    "matar": "kill",
    "frenar": "slow",
    "acelerar": "fast",
    "cortar": "cut",
    "reenviar": "replay",
    "descartar": "discard",
    "reiniciar": "broker",
    "ritmo": "rate",
    "suscribir": "subscribe",
    "enviar": "send",
    "registrar": "register",
}
BUTTON_LABELS = {do: verb.capitalize() for verb, do in VERBS.items()} | {"fail": "Simular fallo"}
CONSUMER_ACTIONS = {"start", "stop", "kill", "slow", "fast", "cut"}
DEFAULTS: dict[str, Action] = {
    "publish": {"count": 1, "level": 3},
    "broker": {"act": "restart"},
    "rate": {"rate": 0},
    "register": {"nombre": "Ana"},
    "fail": {"count": 1, "mode": "transient", "consumer": "all"},
}
INTEGER_OPTIONS = {"cuántos": "count", "nivel": "level", "veces": "times", "prefetch": "prefetch"}
# What the board and the scripts accept. The minimum is 1.
MAXIMA = {"count": 100_000, "level": 3, "times": 1000, "prefetch": 10_000}
RATE = re.compile(r"\d{1,9}([.,]\d*)?|[.,]\d+")
RATES = [half / 2 for half in range(21)]  # the values of the slider, in events per second
EXCHANGE_TYPES = ("direct", "topic")
ROUTING_KEY = re.compile(r"[\w.*#-]{1,100}")
SUBSCRIBER_NAME = re.compile(r"[^\W_]{1,30}")
BROKER_ACTS = {"matar broker": "kill", "arrancar broker": "start"}
MAX_LENGTH = 1000  # of an action, in characters
PUBLISHING_ACTIONS = {"publish", "fail", "rate", "send", "register", "type"}
ACTIONS_BY_OPTION = {  # the actions on which each option has an effect
    "count": {"publish", "fail"},
    "level": {"publish"},
    "mode": {"fail"},
    "times": {"fail", "rate"},
    "consumer": {"fail", "rate", *CONSUMER_ACTIONS},
    "pace": {"start"},
    "prefetch": {"start"},
    "nombre": {"publish", "register"},
    "rate": {"rate"},
}
BROKER_LABELS = {
    "restart": "Reiniciar el broker",
    "kill": "Matar el broker",
    "start": "Arrancar el broker",
    "thaw": "Descongelar el broker",
}
FAILURE_DESCRIPTIONS = {  # what an event of each mode does
    "transient": "que falla siempre",
    "flaky": "que falla {times}",
    "permanent": "con un error sin arreglo",
    "malformed": "mal formado",
    "crash": "que mata al consumidor",
    "slow": "que tarda 30 segundos",
    "duplicate": "que llega dos veces",
    "unroutable": "que no tiene cola",
}
PACES = {"lento": "slow", "atascado": "stuck"}
FIELD_LABELS = {
    "count": "Cuántos",
    "level": "Nivel",
    "mode": "Fallo simulado",
    "times": "Fallo simulado",
}


def parse(text: str, warn: WarningCallback) -> Action:
    """Parse an action of a lesson file. Raises LessonSyntaxError."""
    if text.startswith("$"):
        return {"do": "type", "command": text[1:].strip()}
    if len(text) > MAX_LENGTH:
        raise unrecognized_text_error(text)
    if normalize(text) in ("ctrl-c", "ctrl+c"):
        return {"do": "interrupt"}
    if act := BROKER_ACTS.get(" ".join(normalize(text).split())):
        return {"do": "broker", "act": act}
    try:
        verb, *words = shlex.split(text)
    except ValueError:  # the text is empty, or has an unclosed quote
        raise unrecognized_text_error(text) from None
    do = VERBS.get(normalize(verb))
    if not do:
        raise unrecognized_text_error(verb)
    if do in ("subscribe", "send"):
        return _parse_routing_action(do, words, text)
    action: dict[str, object] = {"do": do, **DEFAULTS.get(do, {})}
    written: dict[str, str] = {}  # the word that has set each key
    for word in words:
        key, value = _parse_option(do, word, warn)
        if do not in ACTIONS_BY_OPTION[key]:
            warn(describe_ignored(word, f"no se puede usar con «{verb}»"))
            continue
        if key in written:
            warn(describe_ignored(written[key], f"no puede ir junto con {quote(word)}"))
        written[key] = word
        action[key] = value
    if "consumer" not in action:
        no_consumer = f"en {quote(text)} falta el consumidor: {', '.join(CONSUMERS)}"
        if do in CONSUMER_ACTIONS:
            raise LessonSyntaxError(no_consumer)
        if do == "rate" and "times" in action:
            warn(no_consumer)
    if do == "fail" and "times" in action and action["mode"] != "flaky":
        warn(describe_ignored("veces", "solo se puede usar con «flaky»"))
        del action["times"]
    if action.get("mode") == "unroutable" and "consumer" in written:
        warn(describe_ignored(written["consumer"], "no se puede usar con «unroutable»"))
    if do == "rate" and "consumer" in action and not ("times" in action and action["rate"]):
        warn(describe_ignored(written["consumer"], "necesita «veces» y un ritmo mayor que 0"))
    return cast(Action, action)


def find_consumer(word: str) -> str:
    """Return the consumer of the kit that the word names, or "" if there is none."""
    return find_known_word(normalize(word).removesuffix("_queue"), CONSUMERS)


def _parse_routing_action(do: str, words: list[str], text: str) -> Action:
    """Parse `suscribir NAME`, `suscribir NAME TYPE=KEY` or `enviar TYPE=KEY`.

    Raises LessonSyntaxError.
    """
    action: Action = {"do": do}
    if do == "subscribe":
        if (
            not words
            or not SUBSCRIBER_NAME.fullmatch(words[0])
            or find_known_word(words[0], CONSUMERS)
        ):
            raise LessonSyntaxError(
                f"en {quote(text)} falta un nombre que no sea el de un consumidor del kit"
            )
        action["subscriber"], *words = words
        if not words:
            return action
    name, _, key = " ".join(words).partition("=")
    if normalize(name) not in EXCHANGE_TYPES or not ROUTING_KEY.fullmatch(key):
        raise LessonSyntaxError(
            f"en {quote(text)} falta una clave, como direct=pago o topic=pago.*"
        )
    action["type"] = normalize(name)
    action["key"] = key
    return action


def _parse_option(do: str, word: str, warn: WarningCallback) -> tuple[str, object]:
    """Return the key and the value that a word adds to an action. Raises LessonSyntaxError."""
    name, _, value = word.partition("=")
    if (option := find_known_word(name, INTEGER_OPTIONS)) and value.isdecimal():
        key = INTEGER_OPTIONS[option]
        if not 1 <= int(value) <= MAXIMA[key]:
            warn(f"{quote(word)} no es posible: «{option}» va de 1 a {MAXIMA[key]}")
        return key, int(value)
    if normalize(name) == "nombre":
        if not NAME.fullmatch(value):
            warn(f"{quote(word)} no es posible: un nombre tiene de 1 a 200 caracteres de texto")
        return "nombre", value
    if consumer := find_consumer(word):
        return "consumer", consumer
    if mode := find_known_word(word, MODES):
        return "mode", mode
    if pace := find_known_word(word, PACES):
        return "pace", PACES[pace]
    if do == "rate" and RATE.fullmatch(word):
        rate = float(word.replace(",", "."))
        if rate not in RATES:
            warn(f"el ritmo {quote(word)} no es posible: va de 0 a {RATES[-1]:g}, en pasos de 0.5")
        return "rate", rate
    raise unrecognized_text_error(word)


def button_label(action: Action) -> str:
    """Return the label of the button that performs the action, or "" if it needs a terminal."""
    do = action["do"]
    count = action.get("count", 1)
    if do == "publish":
        return "Publicar un evento" if count == 1 else f"Publicar {count} eventos"
    if do == "fail":
        times = action.get("times", 1)
        failure = FAILURE_DESCRIPTIONS[action["mode"]].format(
            times="una vez" if times == 1 else f"{times} veces"
        )
        return f"Publicar {'un' if count == 1 else f'{count} veces un'} evento {failure}"
    if do == "rate":
        rate = f"{action['rate']:g}".replace(".", ",")
        return f"Publicar {rate} por segundo" if action["rate"] else "Dejar de publicar"
    if do == "broker":
        return BROKER_LABELS[action["act"]]
    if do == "subscribe":
        return f"Arrancar {action['subscriber']}"
    if do == "send":
        return f"Publicar con la clave {action['key']}"
    if do == "register":
        return f"Registrar a {action['nombre']}"
    if do in CONSUMER_ACTIONS:
        return f"{BUTTON_LABELS[do]} {action['consumer']}"
    return f"{BUTTON_LABELS[do]} los mensajes fallidos" if do in BUTTON_LABELS else ""


def format_instruction(action: Action) -> str:
    """Return the sentence that asks the user to perform the action."""
    do = action["do"]
    if do == "type":
        return "Escribe esto en otra terminal, en la carpeta del kit:"
    if do == "interrupt":
        return "Detén con Ctrl-C el consumidor de la terminal."
    if do == "rate":
        return f"Lleva el ritmo a {action['rate']:g}".replace(".", ",") + "."
    if do in ("broker", "subscribe", "send", "register"):
        return f"Pulsa «{button_label(action)}»."
    return f"Pulsa {_describe_button(do, action.get('consumer'))}."


def describe_request_mismatch(request: Mapping[str, Any], expected: Action) -> str:
    """Explain how a button's request differs from the expected action, and how to continue.

    Return "" if the request matches."""
    do = request["do"]
    consumer = request.get("consumer")
    if do == "rate":
        return ""  # the slider sends intermediate values while it is dragged
    if (
        do != expected["do"]
        or request.get("act") != expected.get("act")
        or (do in CONSUMER_ACTIONS and consumer != expected["consumer"])
    ):
        button = "otro botón del broker" if do == "broker" else _describe_button(do, consumer)
        return (
            f"Has pulsado {button}, pero este paso pide otra cosa. Si ya no puedes terminarlo,"
            " pulsa «Repetir»."
        )
    if consumer != expected.get("consumer"):
        return describe_wrong_consumer(str(consumer), expected.get("consumer", "all"))
    for name, field in FIELD_LABELS.items():
        if request.get(name) != expected.get(name):
            return f"Has cambiado «{field}». Hazlo otra vez con el botón de la lección."
    return ""


def describe_wrong_consumer(actual: str, expected: str) -> str:
    """Explain that a simulated failure targeted the wrong consumer. Either may be "all"."""
    target = "para todos" if expected == "all" else f"solo para {expected}"
    return f"Lo has publicado para {'todos' if actual == 'all' else actual}; repítelo {target}."


def _describe_button(do: str, consumer: str | None) -> str:
    label = f"«{BUTTON_LABELS[do]}»"
    if do in CONSUMER_ACTIONS:
        return f"{label} de {consumer}"
    return f"{label} del broker" if do == "broker" else label
