"""Remove a temporary node when the program that uses it has ended, even by a kill.

Node starts this with a pipe as its input. The system closes that pipe at the end of the program.
"""

import sys
from pathlib import Path


def main(folder: Path) -> None:
    sys.stdin.read()
    # Most programs close their node themselves, so these imports are rarely needed.
    from tools.brokers.node import START_TIMEOUT_S, Node
    from tools.system.wait import wait_until

    if (folder / "ports.json").exists():
        node = Node(folder)
        # A node that is still starting cannot be recognized until it has opened a port.
        wait_until(lambda: node.running or node.pid is None, START_TIMEOUT_S)
        node.close()


if __name__ == "__main__":
    main(Path(sys.argv[1]))
