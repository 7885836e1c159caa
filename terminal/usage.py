"""Check what a person has typed on the command line, and say what is wrong with it."""

import argparse
import re
import sys
import unicodedata
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import NoReturn

from terminal import console
from terminal.exit_codes import EXIT_USAGE
from terminal.sentences.argparse_spanish import flag_meant
from terminal.urls import masked


def parse_with_hints(
    parser: argparse.ArgumentParser,
    parse_known_args: Callable[..., tuple[argparse.Namespace, list[str]]],
    args: Iterable[str] | None,
    namespace: argparse.Namespace | None,
) -> argparse.Namespace:
    """Return the parsed arguments. For a wrong flag, name the one that was meant, and exit."""
    flags = _long_flags(parser)
    for word in filter(None, sys.argv[1:] if args is None else args):
        flag = "--" + re.sub(r"^\W+", "", word).partition("=")[0]
        if unicodedata.category(word[0]) == "Pd" and word[:2] != "--" and flag in flags:
            parser.error(f"{word} se escribe {flag}, con dos guiones cortos")
    given, unknown = parse_known_args(args, namespace)
    if vars(given).get("SMTP_URL") and any("@" in word for word in unknown):  # part of a password
        parser.error("hay un valor con espacios, quizá el de --smtp-url: ponlo entre comillas")
    if unknown:
        meant = next(filter(None, (flag_meant(word, flags) for word in unknown)), "")
        hint = f"¿es {meant}?" if meant else "un valor con espacios va entre comillas"
        parser.error(f"no se conoce {' '.join(unknown)} ({hint})")
    return given


def actions_of(parser: argparse.ArgumentParser) -> list[argparse.Action]:
    """argparse has no public list of a parser's flags."""
    return parser._actions


def _long_flags(parser: argparse.ArgumentParser) -> list[str]:
    """Return the flags with two dashes that --help lists."""
    return [
        flag
        for action in actions_of(parser)
        for flag in action.option_strings
        if flag.startswith("--") and action.help != argparse.SUPPRESS
    ]


def parse_number[Number: (int, float)](
    pattern: str,
    convert: Callable[[str], Number],
    description: str,
    minimum: float,
    maximum: float,
    text: str,
) -> Number:
    text = re.sub(r",(?=[0-9]{1,2}$)", ".", text)  # 0,5 has a decimal comma, and 1,000 may not.
    if not re.fullmatch(pattern, text) or not minimum <= convert(text) <= maximum:
        raise argparse.ArgumentTypeError(f"escribe {description} de {minimum} a {maximum}")
    return convert(text)


def wrong_usage(message: str) -> NoReturn:
    console.print_error(
        f"Error de uso: {masked(message)}. Mira la ayuda: python {Path(sys.argv[0]).name} --help"
    )
    sys.exit(EXIT_USAGE)
