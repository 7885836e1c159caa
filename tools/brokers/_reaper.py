"""Remove a temporary broker when the program that uses it has ended, even by a kill.

    python -m tools.brokers._reaper node FOLDER
    python -m tools.brokers._reaper container NAME

start_reaper() gives it a pipe as its input. The system closes that pipe at the end of the program.
Most programs remove their broker themselves, so the kit is imported only when it is needed.
"""

import sys
from pathlib import Path


def remove_node(folder: str) -> None:
    from tools.brokers.private.node import START_TIMEOUT_S, Node
    from tools.system.wait import wait_until

    if Path(folder, "ports.json").exists():
        node = Node(Path(folder))
        # A node that is still starting cannot be recognized until it has opened a port.
        wait_until(lambda: node.running or node.pid is None, START_TIMEOUT_S)
        node.close()


def remove_container(name: str) -> None:
    from tools.brokers.kinds.container import Container

    Container(name).remove()


def main(kind: str, name: str) -> None:
    remove = {"node": remove_node, "container": remove_container}[kind]
    sys.stdin.read()
    remove(name)


if __name__ == "__main__":
    main(*sys.argv[1:])
