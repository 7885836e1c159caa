"""`kit.py classroom up|show|down`: one broker for a whole class."""

from argparse import Namespace

from tools.classroom.status import main_show
from tools.commands.classroom_down import main_down
from tools.commands.classroom_up import main_up


def run(arguments: Namespace) -> int:
    broker = arguments.url, arguments.management_url
    if arguments.action == "up":
        return main_up(arguments.names, arguments.students, arguments.host, arguments.yes, *broker)
    if arguments.action == "down":
        return main_down(arguments.yes, *broker)
    return main_show(*broker)
