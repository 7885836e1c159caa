"""The action that a task asks the user to perform.

A lesson file spells an action in words, such as `publicar cuántos=3`. Parsed, it has the same keys
as the request that the matching button sends (see tools/board/actions.py).
"""

import shlex
from collections.abc import Mapping
from typing import Any, TypedDict, cast

from ecomarket import CONSUMERS
from simulate_fail_publisher import MODES


class Action(TypedDict, total=False):
    """`do` is always present, and determines which of the other keys apply."""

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
}
BUTTON_LABELS = {do: verb.capitalize() for verb, do in VERBS.items()} | {"fail": "Simular fallo"}
CONSUMER_ACTIONS = {"start", "stop", "kill", "slow", "fast", "cut"}
DEFAULTS: dict[str, Action] = {
    "publish": {"count": 1, "level": 3},
    "broker": {"act": "restart"},
    "rate": {"rate": 0},
    "fail": {"count": 1, "mode": "transient", "consumer": "all"},
}
INTEGER_OPTIONS = {"cuántos": "count", "nivel": "level", "veces": "times", "prefetch": "prefetch"}
PACES = {"lento": "slow", "atascado": "stuck"}
FIELD_LABELS = {
    "count": "Cuántos",
    "level": "Nivel",
    "mode": "Fallo simulado",
    "times": "Fallo simulado",
}


def parse(text: str) -> Action:
    """Parse an action of a lesson file. Raises ValueError with the word that is not valid."""
    if text.startswith("$"):
        return {"do": "type", "command": text[1:].strip()}
    if text == "ctrl-c":
        return {"do": "interrupt"}
    try:
        verb, *words = shlex.split(text)
    except ValueError:  # the text is empty, or has an unclosed quote
        raise ValueError(text) from None
    if verb not in VERBS:
        raise ValueError(verb)
    do = VERBS[verb]
    action: dict[str, object] = {"do": do, **DEFAULTS.get(do, {})}
    for word in words:
        name, _, value = word.partition("=")
        if name in INTEGER_OPTIONS and value.isdecimal():
            action[INTEGER_OPTIONS[name]] = int(value)
        elif name == "nombre":
            action["nombre"] = value
        elif word in CONSUMERS:
            action["consumer"] = word
        elif word in MODES:
            action["mode"] = word
        elif word in PACES:
            action["pace"] = PACES[word]
        elif do == "rate" and word.replace(".", "", 1).isdecimal():
            action["rate"] = float(word)
        else:
            raise ValueError(word)
    if do in CONSUMER_ACTIONS and "consumer" not in action:
        raise ValueError(text)
    return cast(Action, action)


def instruction(action: Action) -> str:
    """Return the sentence that asks the user to perform the action."""
    do = action["do"]
    if do == "type":
        return "Escribe en otra terminal, en la carpeta del kit:"
    if do == "interrupt":
        return "Detén con Ctrl-C el consumidor de la terminal."
    if do == "rate":
        return f"Lleva el ritmo a {action['rate']:g}".replace(".", ",") + "."
    return f"Pulsa {_button_name(do, action.get('consumer'))}."


def mismatch_hint(request: Mapping[str, Any], expected: Action) -> str:
    """Explain how a button's request differs from the expected action, and how to continue.

    Return "" if the request matches."""
    do, consumer = request["do"], request.get("consumer")
    if do == "rate":
        return ""  # the slider sends intermediate values while it is dragged
    if (
        do != expected["do"]
        or request.get("act") != expected.get("act")
        or (do in CONSUMER_ACTIONS and consumer != expected["consumer"])
    ):
        button = "otro botón del broker" if do == "broker" else _button_name(do, consumer)
        return f"Has pulsado {button}, y ahora toca otra cosa. Si el paso no sale, «Repetir»."
    if consumer != expected.get("consumer"):
        return wrong_target_hint(str(consumer), expected.get("consumer", "all"))
    for name, label in FIELD_LABELS.items():
        if request.get(name) != expected.get(name):
            return f"Has cambiado «{label}»; repítelo con lo que pone ahora."
    return ""


def wrong_target_hint(actual: str, expected: str) -> str:
    """Explain that a simulated failure targeted the wrong consumer. Either may be "all"."""
    target = "para todos" if expected == "all" else f"solo para {expected}"
    return f"Lo has publicado para {'todos' if actual == 'all' else actual}; repítelo {target}."


def _button_name(do: str, consumer: str | None) -> str:
    label = f"«{BUTTON_LABELS[do]}»"
    if do in CONSUMER_ACTIONS:
        return f"{label} de {consumer}"
    return f"{label} del broker" if do == "broker" else label
