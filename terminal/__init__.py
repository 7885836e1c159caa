"""What a person types and sees: flags, settings, colours and sentences in Spanish."""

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

# Importing common installs kit_compat, which serves the earlier names of this package too. The
# import comes last, so that a file that hides one of its modules gets its sentence.
import common  # noqa: E402, F401
