"""`kit.py broker up|down|status`: a broker that stays up for the terminals of the class."""

from argparse import Namespace

from tools.brokers import service


def run(arguments: Namespace) -> int:
    actions = {"up": service.up, "down": service.down, "status": service.status}
    return actions[arguments.action](arguments.yes)
