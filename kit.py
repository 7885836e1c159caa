"""The kit's entry point: each command prepares what it needs and runs.

    python3 kit.py demo --yes       the class in five acts, played by the real scripts
    python3 kit.py board            the real broker at work in a browser, to be broken by buttons
    python3 kit.py test --yes       the tests, on private brokers; --faults adds the fault tests
    python3 kit.py bench --yes      the kit's speed, compared with other libraries
    python3 kit.py broker up        a broker for the terminals of the class
    python3 kit.py grade FILE.py    judge a student's program while things break (retos/)
    python3 kit.py classroom up     one broker for a whole class, and a card for each student
    python3 kit.py join URL         a student's folder, on the broker of the class
    python3 kit.py take FOLDER      a service of your own, on a copy of common/
    python3 kit.py doctor           what this machine lacks

Standard library only. An old Python 3 must be able to parse this file, to print that it is too old.
"""

import sys

if sys.version_info < (3, 10):
    sys.exit(
        "Este kit necesita Python 3.10 o más nuevo y este es el {}.{}. "
        "Instálalo desde https://www.python.org/downloads/ y vuelve a probar.".format(
            *sys.version_info[:2]
        )
    )

from terminal import cli
from terminal.config import ROOT, KitError
from tools import environment
from tools.commands.arguments import parser

NEEDS = {"test": "tests", "bench": "benchmarks"}  # command -> a folder that is not installed


def main(argv=None):
    arguments = parse(sys.argv[1:] if argv is None else argv)
    if arguments.command == "doctor":
        return run_doctor()
    if arguments.command == "take":
        from tools.commands import take

        return take.main(arguments.folder)
    if arguments.command == "join":  # it makes .venv itself, once the URL is right
        from tools.commands import join

        return join.main(" ".join(arguments.url), arguments.management_url, arguments.yes)
    check_folder(ROOT, arguments.command)
    environment.enter(arguments.yes)
    # From here on this process runs inside .venv: the modules imported below may import pika.
    if arguments.command == "demo":
        from tools.commands import demo

        return demo.main(arguments.yes, arguments.full)
    if arguments.command == "board":
        from tools.commands import board

        return board.main(arguments.port, arguments.browser, arguments.yes)
    if arguments.command == "test":
        from tools.commands import test as run_tests

        options = ["--faults"] * arguments.faults + ["--only-broker"] * arguments.only_broker
        return run_tests.main(arguments.yes, options, arguments.rerun_failed, arguments.pytest)
    if arguments.command == "bench":
        from benchmarks import bench

        return bench.main(
            arguments.parts, arguments.rounds, arguments.quick, arguments.out, arguments.yes
        )
    if arguments.command == "grade":
        from tools.commands import grade

        return grade.main(
            arguments.file,
            arguments.program,
            arguments.challenge,
            arguments.seed,
            arguments.yes,
            arguments.csv,
        )
    if arguments.command == "build":
        from tools.commands import build

        return build.main(arguments.file, arguments.program, arguments.hint, arguments.yes)
    if arguments.command == "classroom":
        from tools.classroom import status
        from tools.commands import classroom_down, classroom_up

        broker = arguments.url, arguments.management_url
        if arguments.action == "up":
            return classroom_up.main_up(
                arguments.names, arguments.students, arguments.host, arguments.yes, *broker
            )
        if arguments.action == "down":
            return classroom_down.main_down(arguments.yes, *broker)
        return status.main_show(*broker)
    from tools.brokers import service

    actions = {"up": service.up, "down": service.down, "status": service.status}
    return actions[arguments.action](arguments.yes)


def check_folder(folder, command):
    """A folder made by `rabbitmq-en-clase init` has no tests and no benchmarks."""
    needed = NEEDS.get(command, "")
    if not (folder / needed).is_dir():
        raise KitError(
            f"«{command}» necesita la carpeta {needed}, que solo tiene el repositorio"
            " del kit: descárgalo, con git clone o como zip, y repite ahí la orden."
        )


def run_doctor():
    """Run inside .venv if it exists; doctor changes nothing, so it does not create it."""
    if environment.is_current(environment.VENV, environment.REQUIREMENTS):
        environment.enter(yes=False)
    from tools.commands import doctor

    return doctor.main()


def parse(argv):
    """Parse the kit's own arguments; everything after `--` is for pytest."""
    end = argv.index("--") if "--" in argv else len(argv)
    own, rest = argv[:end], argv[end + 1 :]
    arguments = parser().parse_args(own)
    if rest and arguments.command != "test":
        parser().error("solo test admite opciones detrás de --")
    if rest and arguments.rerun_failed:
        parser().error("--rerun-failed no admite opciones detrás de --")
    arguments.pytest = rest
    return arguments


if __name__ == "__main__":
    cli.run(main)
