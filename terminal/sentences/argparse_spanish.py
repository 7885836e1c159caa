"""Spanish messages for argparse, which has no translation on most machines."""

import argparse
from collections.abc import Collection
from difflib import get_close_matches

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
    "invalid choice: %(value)r, maybe you meant %(closest)r? (choose from %(choices)s)": (
        "%(value)r no vale (¿es %(closest)r?); elige entre %(choices)s"
    ),
}
_TRANSLATED_FLAGS = {  # Somebody may type a flag in the other language.
    "--nivel": "--level",
    "--name": "--nombre",
    "--correo": "--email",
    "--cantidad": "--count",
    "--reanudar": "--resume",
    "--resumen": "--summary",
    "--reenviar": "--replay",
    "--borrar": "--discard",
    "--descartar": "--discard",
    "--cola": "--queue",
    "--veces": "--times",
    "--segundos": "--seconds",
    "--pasos": "--steps",
    "--ayuda": "--help",
}


def flag_meant(word: str, flags: Collection[str]) -> str:
    """Return the flag of which an unknown word is a translation or a misspelling, or ""."""
    typed = word.partition("=")[0].lower()
    if not typed.startswith("--"):
        return ""
    if _TRANSLATED_FLAGS.get(typed) in flags:
        return _TRANSLATED_FLAGS[typed]
    return next(iter(get_close_matches(typed, flags, n=1, cutoff=0.75)), "")


def argparse_in_spanish() -> None:
    argparse._ = lambda text: _SPANISH.get(text, text)  # type: ignore[attr-defined]
