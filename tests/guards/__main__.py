"""Break each guard against loss or duplication in a temporary copy, and see a quick test fail.

The exit code is 0 only if every guard that was chosen is caught.
"""

import argparse
import os
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.guards.guard import Guard, areas, guards_of
from tests.guards.trial import CAUGHT, trials_on
from tests.support.nodes import SharedNode
from tools.brokers.control.node_errors import NodeError
from tools.brokers.for_tests import create_shared_node_folder
from tools.brokers.private.node import Node, new_node
from tools.commands.test import SHARED_NODE


def choose_guards() -> list[Guard]:
    parser = argparse.ArgumentParser(prog="python -m tests.guards", description=__doc__)
    parser.add_argument("areas", nargs="*", metavar="AREA", help=", ".join(areas()))
    parser.add_argument("-k", default="", metavar="TEXT", help="only the promises with this text")
    arguments = parser.parse_args()
    if unknown := set(arguments.areas) - set(areas()):
        parser.error(f"there is no area {min(unknown)}: choose from {', '.join(areas())}")
    guards = [
        guard
        for area in arguments.areas or areas()
        for guard in guards_of(area)
        if arguments.k.lower() in guard.promise.lower()
    ]
    if not guards:
        parser.error("no guard matches")
    return guards


@contextmanager
def shared_node() -> Iterator[Node]:
    """Yield the node that KIT_TEST_NODE names, or start one for all trials."""
    if folder := os.environ.get(SHARED_NODE):
        yield SharedNode(Path(folder))
    else:
        with new_node(create_shared_node_folder(), stock=True) as node:
            yield node


def main() -> int:
    guards = choose_guards()
    caught = 0
    with tempfile.TemporaryDirectory(prefix="kit-guards-") as folder, shared_node() as node:
        trials = trials_on(node, Path(folder))
        for guard in guards:
            verdict = trials.judge(guard)
            print(f"{verdict.name:9} {guard.promise}\n{'':9} {verdict.reason}", flush=True)
            if verdict.name == CAUGHT:
                caught += 1
            else:
                print(f"{'':9} {guard.file}, {guard.test}", flush=True)
    print(f"{caught} of {len(guards)} guards are caught.")
    return 0 if caught == len(guards) else 1


if __name__ == "__main__":
    try:
        sys.exit(main())
    except NodeError as error:
        sys.exit(str(error))
