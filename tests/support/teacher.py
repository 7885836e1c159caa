"""The computer of a teacher: `kit.py broker up` has started a node there, and the students'
computers reach it at ROOM."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.kit import Kit
from tools import environment
from tools.brokers import node, service
from tools.brokers.node import new_node
from tools.classroom import network, store

ROOM = "127.0.0.2"


@contextmanager
def teachers_computer(folder: Path) -> Iterator[Kit]:
    if sys.platform == "darwin":
        pytest.skip("macOS has no 127.0.0.2")
    with pytest.MonkeyPatch.context() as patch, new_node(folder / "node") as own:
        for module in (service, node):
            patch.setattr(module, "KEPT_NODE", own.folder)
        patch.setattr("tools.brokers.discovery.COMPOSE_MARK", folder / "compose-up")
        patch.setattr(store, "FOLDER", folder / "classroom")
        patch.setattr(network, "own_addresses", lambda: [ROOM])
        patch.setattr(environment, "enter", lambda yes: None)
        yield Kit(own.url, folder / "state", node=own, management="")
