"""The kit's entry point: each command prepares what it needs and runs.

    python3 kit.py --help

tools/commands/arguments.py lists the commands, and each has a module beside it.

Standard library only. An old Python 3 must be able to parse this file, to be told that it is too
old when it imports `terminal`.
"""

import importlib
import sys

from terminal import cli
from terminal.config import ROOT, KitError
from tools import environment
from tools.commands.arguments import build_parser
from tools.system.files import translate_os_errors

NEEDS = {"test": "tests", "bench": "benchmarks"}  # command -> a folder that is not installed
WITHOUT_VENV = ("doctor", "join", "take")  # they need only the standard library


def main(argv=None):
    arguments = parse(sys.argv[1:] if argv is None else argv)
    command = arguments.command
    check_folder(ROOT, command)
    # doctor installs nothing, so it uses .venv only if there is one.
    if command not in WITHOUT_VENV or (
        command == "doctor" and environment.is_current(environment.VENV, environment.REQUIREMENTS)
    ):
        environment.enter(arguments.yes)
    # The import comes last, because most commands import pika, which is in .venv.
    with translate_os_errors(ROOT):
        return importlib.import_module("tools.commands." + command).run(arguments)


def check_folder(folder, command):
    """A folder made by `rabbitmq-en-clase init` has no tests and no benchmarks."""
    needed = NEEDS.get(command, "")
    if not (folder / needed).is_dir():
        raise KitError(
            f"«{command}» necesita la carpeta {needed}, que solo tiene el repositorio"
            " del kit: descárgalo, con git clone o como zip, y repite ahí el comando."
        )


def parse(argv):
    """Parse the kit's own arguments; everything after `--` is for pytest."""
    end = argv.index("--") if "--" in argv else len(argv)
    own, rest = argv[:end], argv[end + 1 :]
    arguments = build_parser().parse_args(own)
    if rest and arguments.command != "test":
        build_parser().error("solo test admite opciones detrás de --")
    arguments.pytest = rest
    return arguments


if __name__ == "__main__":
    cli.run(main)
