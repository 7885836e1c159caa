"""`kit.py broker up|down|status`: a broker that stays up for the terminals of the class."""

from argparse import Namespace

from terminal import config, console
from terminal.exit_codes import EXIT_CHECK_FAILED, EXIT_NO_BROKER, EXIT_OK
from terminal.urls import masked
from tools.brokers import lifecycle
from tools.brokers.discovery import find_broker


def run(arguments: Namespace) -> int:
    if arguments.action == "up":
        return run_up(arguments.yes)
    return run_down() if arguments.action == "down" else run_status()


def run_up(yes: bool) -> int:
    return EXIT_OK if lifecycle.up(yes) else EXIT_CHECK_FAILED


def run_down() -> int:
    return EXIT_OK if lifecycle.down() else EXIT_CHECK_FAILED


def run_status() -> int:
    settings = config.load()
    if broker := find_broker(settings=settings):
        lifecycle.describe(broker)
        return EXIT_OK
    console.print_line(
        f"Ningún broker responde en {masked(settings.urls[0])}."
        " Arráncalo con python kit.py broker up o revisa RABBITMQ_URL."
    )
    return EXIT_NO_BROKER
