"""argparse in Spanish: it has no translation, and gettext, which it asks, finds none on most
machines."""

import argparse

_SPANISH = {
    "usage: ": "uso: ",
    "options": "opciones",
    "positional arguments": "argumentos",
    "show this help message and exit": "muestra esta ayuda y termina",
    "the following arguments are required: %s": "falta %s",
    "unrecognized arguments: %s": "no se conoce %s (un valor con espacios va entre comillas)",
    "not allowed with argument %s": "no va junto con %s",
    "expected one argument": "le falta un valor",
    "ignored explicit argument %r": "no admite el valor %r",
    "argument %(argument_name)s: %(message)s": "%(argument_name)s: %(message)s",
    "invalid choice: %(value)r (choose from %(choices)s)": (
        "%(value)r no vale; elige entre %(choices)s"
    ),
}


def argparse_in_spanish() -> None:
    argparse._ = lambda text: _SPANISH.get(text, text)  # type: ignore[attr-defined]
