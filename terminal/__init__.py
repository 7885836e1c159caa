"""What a person types and sees: flags, settings, colours, sentences in Spanish, views."""

import sys

from terminal import namesakes

namesakes.watch()
try:
    __import__("_ssl")
except ImportError:  # before cli.py, which needs it
    print(
        "A este Python le falta el módulo ssl: usa el del sistema o el de python.org. Si lo"
        " compila pyenv, instala antes libssl-dev.",
        file=sys.stderr,
    )
    sys.exit(namesakes.EXIT_BAD_CONFIG)

import common  # noqa: E402  only now does a file that hides a module get its sentence

# As in common/, each module answers to the names that it had in released versions.
sys.modules[__name__].__class__ = type(common)
