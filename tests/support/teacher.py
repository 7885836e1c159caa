"""A teacher's computer on which `kit.py broker up` has started a node."""

import json
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pika
import pytest

from tests.support.kit import Kit, succeeded
from tests.support.settings import replace_folder
from tools import environment
from tools.brokers.control.sync_channel import SyncChannel
from tools.brokers.kinds import compose
from tools.brokers.private import node
from tools.brokers.private.node import new_node
from tools.classroom import network, store

ROOM = "127.0.0.2"  # its address in the classroom's network


@contextmanager
def teachers_computer(folder: Path) -> Iterator[Kit]:
    if sys.platform == "darwin":
        pytest.skip("macOS has no 127.0.0.2")
    with pytest.MonkeyPatch.context() as patch, new_node(folder / "node", stock=True) as own:
        patch.setattr(node, "LOCAL_NODE", own.folder)
        patch.setattr(compose, "STATE", folder)
        patch.setattr(store, "FOLDER", folder / "classroom")
        replace_folder(patch, "CLASS_FOLDER", store.FOLDER)
        patch.setattr(network, "list_local_ip_addresses", lambda: [ROOM])
        patch.setattr(environment, "enter", lambda yes: None)
        yield Kit(own.url, folder / "state", node=own, management="")


def classroom(teacher: Kit, *arguments: str, **more):
    return teacher.call("kit.py", "classroom", *arguments, **more)


def up(teacher: Kit, *arguments: str, **more) -> dict[str, str]:
    """Make the class, or add to it; return user -> URL."""
    made = succeeded(classroom(teacher, "up", "--json", *arguments, **more))
    return {each["user"]: each["url"] for each in map(json.loads, made.stdout.splitlines())}


def channel(url: str) -> SyncChannel:
    return SyncChannel(pika.URLParameters(url))
