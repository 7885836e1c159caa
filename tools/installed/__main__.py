"""The command `rabbitmq-en-clase`: the kit without a clone.

    rabbitmq-en-clase init clase     the kit's files, in a folder of one's own
    rabbitmq-en-clase demo --yes     like `kit.py demo --yes`, in the kit's folder here or above

Where the shell does not find it, `python -m rabbitmq_en_clase` is the same.
"""

import io
import re
import sys
from argparse import Namespace
from collections.abc import Callable
from contextlib import redirect_stderr, redirect_stdout
from importlib import metadata
from pathlib import Path

# `common` and kit.py are installed in this folder.
sys.path.insert(0, str(Path(__file__).parent / "kit"))

import kit
from terminal import cli, console
from terminal.exit_codes import EXIT_OK, EXIT_PARTLY
from tools import environment
from tools.commands import take

from . import init

NAME = "rabbitmq-en-clase"
MORE_HELP = (
    f"«{NAME} init» copia el kit a una carpeta tuya. Los comandos de arriba se ejecutan en"
    " la carpeta del kit que esté aquí o más arriba; si no hay ninguna, antes la crean."
)


def main() -> None:
    cli.run(lambda: run(sys.argv[1:]))


def run(argv: list[str]) -> int:
    command = argv[0] if argv else "--help"
    if command == "--version":
        console.print_line(f"{NAME} {metadata.version(NAME)}")
        return EXIT_OK
    if command == "init":
        return init.main(parsed(init.parser().parse_args, argv[1:]))
    if command == "take":  # it needs no folder of the kit
        return take.main(parsed(kit.parse, argv).folder)
    if command in ("--help", "-h"):
        parser = kit.build_parser()
        parser.prog = NAME
        parser.epilog = MORE_HELP
        console.print_line(parser.format_help().rstrip())
        return EXIT_OK
    folder = init.nearest()
    if folder is None:
        parsed(kit.parse, argv)  # Parse first, so that a wrong option or --help creates no folder.
    kit.check_folder(folder or init.KIT, command)
    if folder is None:
        folder = Path(init.FOLDER)
        console.print_line(f"Aquí no hay ningún kit: se crea en la carpeta {folder}.")
        if init.copy(folder):
            return EXIT_PARTLY
    sys.argv = [str(folder / "kit.py"), *argv]
    environment.run_again_inside(Path(sys.executable))


def parsed(parse: Callable[[list[str]], Namespace], argv: list[str]) -> Namespace:
    """Return parse(argv).

    If it prints the help or an error, name this command instead of kit.py."""
    sys.argv[0] = "kit.py"
    printed = io.StringIO()
    try:
        with redirect_stdout(printed), redirect_stderr(printed):
            return parse(argv)
    except SystemExit as end:
        text = re.sub(r"(python |py )?kit\.py", NAME, printed.getvalue())
        (console.print_error if end.code else console.print_line)(text.rstrip())
        raise


if __name__ == "__main__":
    main()
