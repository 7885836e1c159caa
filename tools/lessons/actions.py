"""What a task asks for. In a file it is words, as `publicar cuántos=3`; on the board it is the
order that a button sends (tools/board/actions.py); in the strip it is a sentence."""

import shlex
from typing import Any

from ecomarket import CONSUMERS
from simulate_fail_publisher import MODES

Order = dict[str, Any]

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
BUTTONS = {do: verb.capitalize() for verb, do in VERBS.items()} | {"fail": "Simular fallo"}
OF_A_CONSUMER = {"start", "stop", "kill", "slow", "fast", "cut"}
DEFAULTS: dict[str, Order] = {
    "publish": {"count": 1, "level": 3},
    "broker": {"act": "restart"},
    "rate": {"rate": 0},
    "fail": {"count": 1, "mode": "transient", "consumer": "all"},
}
NUMBERS = {"cuántos": "count", "nivel": "level", "veces": "times", "prefetch": "prefetch"}
PACES = {"lento": "slow", "atascado": "stuck"}
FIELDS = {"count": "Cuántos", "level": "Nivel", "mode": "Fallo simulado", "times": "Fallo simulado"}


def parse(text: str) -> Order:
    """Raises ValueError with the word that is not understood."""
    if text.startswith("$"):
        return {"do": "type", "command": text[1:].strip()}
    if text == "ctrl-c":
        return {"do": "interrupt"}
    try:
        verb, *words = shlex.split(text)
    except ValueError:  # no word, or a quote that is not closed
        raise ValueError(text) from None
    if verb not in VERBS:
        raise ValueError(verb)
    order: Order = {"do": VERBS[verb]} | DEFAULTS.get(VERBS[verb], {})
    for word in words:
        name, _, value = word.partition("=")
        if name in NUMBERS and value.isdecimal():
            order[NUMBERS[name]] = int(value)
        elif name == "nombre":
            order["nombre"] = value
        elif word in CONSUMERS:
            order["consumer"] = word
        elif word in MODES:
            order["mode"] = word
        elif word in PACES:
            order["pace"] = PACES[word]
        elif verb == "ritmo" and word.replace(".", "", 1).isdecimal():
            order["rate"] = float(word)
        else:
            raise ValueError(word)
    if order["do"] in OF_A_CONSUMER and "consumer" not in order:
        raise ValueError(text)
    return order


def instruction(order: Order) -> str:
    do = order["do"]
    if do == "type":
        return "Escribe en otra terminal, en la carpeta del kit:"
    if do == "interrupt":
        return "Detén con Ctrl-C el consumidor de la terminal."
    if do == "rate":
        return f"Lleva el ritmo a {order['rate']:g}".replace(".", ",") + "."
    whose = f" de {order['consumer']}" if do in OF_A_CONSUMER else " del broker" * (do == "broker")
    return f"Pulsa «{BUTTONS[do]}»{whose}."


def difference(pressed: Order, wanted: Order) -> str:
    """What somebody has done instead, and how to go on; "" if it is what was wanted."""
    do, who = pressed["do"], pressed.get("consumer")
    if do == "rate":
        return ""  # it passes other values while it is dragged
    if (
        do != wanted["do"]
        or pressed.get("act") != wanted.get("act")
        or (do in OF_A_CONSUMER and who != wanted["consumer"])
    ):
        what = (
            "otro botón del broker"
            if do == "broker"
            else f"«{BUTTONS[do]}»" + f" de {who}" * (do in OF_A_CONSUMER)
        )
        return f"Has pulsado {what}, y ahora toca otra cosa. Si el paso no sale, «Repetir»."
    if who != wanted.get("consumer"):
        return published_for(str(who), wanted.get("consumer", "all"))
    for name, label in FIELDS.items():
        if pressed.get(name) != wanted.get(name):
            return f"Has cambiado «{label}»; repítelo con lo que pone ahora."
    return ""


def published_for(who: str, wanted: str) -> str:
    right = "para todos" if wanted == "all" else f"solo para {wanted}"
    return f"Lo has publicado para {'todos' if who == 'all' else who}; repítelo {right}."
