"""The action that a task asks the user to perform.

A lesson file spells an action in words, such as `publicar cuántos=3`. Parsed, it has the same keys
as the request that the matching button sends (see tools/board/actions.py).
"""

import re
import shlex
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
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

    do: str  # a key of KINDS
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


# ---------------------------------------------------------------- the kinds of action


@dataclass(frozen=True)
class ActionKind:
    """All that lessons know of one kind of action. CONTRIBUTING.md says how to add one."""

    verb: str  # It begins the action in a lesson file. "" for an action in a terminal.
    # The label of the lesson's button: a template with the action's keys, or a function.
    label: str | Callable[[Action], str] = ""
    board_button: str = ""  # The button of the free board that does the same, if there is one.
    instruction: str | Callable[[Action], str] = ""  # By default, it asks to press the button.
    options: tuple[str, ...] = ()  # The keys that the words after the verb may set.
    defaults: Action = field(default_factory=lambda: Action())
    # It reads those words itself. Raises LessonSyntaxError.
    parse_words: Callable[[list[str], str], Action] | None = None
    needs_consumer: bool = False
    publishes: bool = False  # A condition such as `3 eventos` counts its messages.


def _for_consumer(verb: str, *options: str) -> ActionKind:
    button = verb.capitalize()
    return ActionKind(
        verb, f"{button} {{consumer}}", button, options=("consumer", *options), needs_consumer=True
    )


def _label_publish(action: Action) -> str:
    return "Publicar un evento" if action["count"] == 1 else f"Publicar {action['count']} eventos"


def _label_failure(action: Action) -> str:
    count = action["count"]
    times = action.get("times", 1)
    failure = FAILURE_DESCRIPTIONS[action["mode"]].format(
        times="una vez" if times == 1 else f"{times} veces"
    )
    return f"Publicar {'un' if count == 1 else f'{count} veces un'} evento {failure}"


def _format_rate(action: Action) -> str:
    return f"{action['rate']:g}".replace(".", ",")


def _label_rate(action: Action) -> str:
    return f"Publicar {_format_rate(action)} por segundo" if action["rate"] else "Dejar de publicar"


def _parse_subscriber(words: list[str], text: str) -> Action:
    """Parse `NAME` or `NAME TYPE=KEY`."""
    if not words or not SUBSCRIBER_NAME.fullmatch(words[0]) or find_known_word(words[0], CONSUMERS):
        raise LessonSyntaxError(
            f"en {quote(text)} falta un nombre que no sea el de un consumidor del kit"
        )
    subscriber, *binding = words
    action = _parse_routing_key(binding, text) if binding else Action()
    action["subscriber"] = subscriber
    return action


def _parse_routing_key(words: list[str], text: str) -> Action:
    """Parse `TYPE=KEY`."""
    name, _, key = " ".join(words).partition("=")
    if normalize(name) not in EXCHANGE_TYPES or not ROUTING_KEY.fullmatch(key):
        raise LessonSyntaxError(
            f"en {quote(text)} falta una clave, como direct=pago o topic=pago.*"
        )
    return {"type": normalize(name), "key": key}


KINDS = {  # by Action.do
    "publish": ActionKind(
        "publicar",
        _label_publish,
        "Publicar",
        options=("count", "level", "nombre"),
        defaults={"count": 1, "level": 3},
        publishes=True,
    ),
    "fail": ActionKind(
        "simular",
        _label_failure,
        "Simular fallo",
        options=("count", "mode", "times", "consumer"),
        defaults={"count": 1, "mode": "transient", "consumer": "all"},
        publishes=True,
    ),
    "start": _for_consumer("arrancar", "pace", "prefetch"),
    "stop": _for_consumer("parar"),
    "kill": _for_consumer("matar"),
    "slow": _for_consumer("frenar"),
    "fast": _for_consumer("acelerar"),
    "cut": _for_consumer("cortar"),
    "replay": ActionKind("reenviar", "Reenviar los mensajes fallidos", "Reenviar"),
    "discard": ActionKind("descartar", "Descartar los mensajes fallidos", "Descartar"),
    "broker": ActionKind(
        "reiniciar", lambda action: BROKER_LABELS[action["act"]], defaults={"act": "restart"}
    ),
    "rate": ActionKind(
        "ritmo",
        _label_rate,
        instruction=lambda action: f"Lleva el ritmo a {_format_rate(action)}.",
        options=("rate", "times", "consumer"),
        defaults={"rate": 0},
        publishes=True,
    ),
    "subscribe": ActionKind("suscribir", "Arrancar {subscriber}", parse_words=_parse_subscriber),
    "send": ActionKind(
        "enviar", "Publicar con la clave {key}", parse_words=_parse_routing_key, publishes=True
    ),
    "register": ActionKind(
        "registrar",
        "Registrar a {nombre}",
        options=("nombre",),
        defaults={"nombre": "Ana"},
        publishes=True,
    ),
    "type": ActionKind(
        "", instruction="Escribe esto en otra terminal, en la carpeta del kit:", publishes=True
    ),
    "interrupt": ActionKind("", instruction="Detén con Ctrl-C el consumidor de la terminal."),
}
BY_VERB = {normalize(kind.verb): do for do, kind in KINDS.items() if kind.verb}


# ---------------------------------------------------------------- reading a lesson file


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
    do = BY_VERB.get(normalize(verb))
    if not do:
        raise unrecognized_text_error(verb)
    kind = KINDS[do]
    action: dict[str, object] = {"do": do, **kind.defaults}
    if kind.parse_words:
        return cast(Action, action | kind.parse_words(words, text))
    written: dict[str, str] = {}  # the word that has set each key
    for word in words:
        key, value = _parse_option(do, word, warn)
        if key not in kind.options:
            warn(describe_ignored(word, f"no se puede usar con «{verb}»"))
            continue
        if key in written:
            warn(describe_ignored(written[key], f"no puede ir junto con {quote(word)}"))
        written[key] = word
        action[key] = value
    if "consumer" not in action:
        no_consumer = f"en {quote(text)} falta el consumidor: {', '.join(CONSUMERS)}"
        if kind.needs_consumer:
            raise LessonSyntaxError(no_consumer)
        if "times" in action:
            warn(no_consumer)
    if "times" in action and action.get("mode", "flaky") != "flaky":
        warn(describe_ignored("veces", "solo se puede usar con «flaky»"))
        del action["times"]
    if action.get("mode") == "unroutable" and "consumer" in written:
        warn(describe_ignored(written["consumer"], "no se puede usar con «unroutable»"))
    if "rate" in action and "consumer" in action and not ("times" in action and action["rate"]):
        warn(describe_ignored(written["consumer"], "necesita «veces» y un ritmo mayor que 0"))
    return cast(Action, action)


def find_consumer(word: str) -> str:
    """Return the consumer of the kit that the word names, or "" if there is none."""
    return find_known_word(normalize(word).removesuffix("_queue"), CONSUMERS)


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
    if "rate" in KINDS[do].options and RATE.fullmatch(word):
        rate = float(word.replace(",", "."))
        if rate not in RATES:
            warn(f"el ritmo {quote(word)} no es posible: va de 0 a {RATES[-1]:g}, en pasos de 0.5")
        return "rate", rate
    raise unrecognized_text_error(word)


# ---------------------------------------------------------------- words for the panel


def button_label(action: Action) -> str:
    """Return the label of the button that performs the action, or "" if it needs a terminal."""
    return _fill_in(KINDS[action["do"]].label, action)


def format_instruction(action: Action) -> str:
    """Return the sentence that asks the user to perform the action."""
    kind = KINDS[action["do"]]
    if kind.instruction:
        return _fill_in(kind.instruction, action)
    if kind.board_button:
        return f"Pulsa {_describe_button(kind, action.get('consumer'))}."
    return f"Pulsa «{button_label(action)}»."


def _fill_in(text: str | Callable[[Action], str], action: Action) -> str:
    return text(action) if callable(text) else text.format_map(action)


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
        or (KINDS[do].needs_consumer and consumer != expected["consumer"])
    ):
        button = (
            "otro botón del broker" if do == "broker" else _describe_button(KINDS[do], consumer)
        )
        return (
            f"Has pulsado {button}, pero este paso pide otra cosa. Si ya no puedes terminarlo,"
            " pulsa «Repetir»."
        )
    if consumer != expected.get("consumer"):
        return describe_wrong_consumer(str(consumer), expected.get("consumer", "all"))
    for name, label in FIELD_LABELS.items():
        if request.get(name) != expected.get(name):
            return f"Has cambiado «{label}». Hazlo otra vez con el botón de la lección."
    return ""


def describe_wrong_consumer(actual: str, expected: str) -> str:
    """Explain that a simulated failure targeted the wrong consumer. Either may be "all"."""
    target = "para todos" if expected == "all" else f"solo para {expected}"
    return f"Lo has publicado para {'todos' if actual == 'all' else actual}; repítelo {target}."


def _describe_button(kind: ActionKind, consumer: str | None) -> str:
    label = f"«{kind.board_button or kind.verb.capitalize()}»"
    return f"{label} de {consumer}" if kind.needs_consumer else label
