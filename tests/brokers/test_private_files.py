"""Only its owner can read a file in which the kit writes a password, or a folder made for one."""

import os
from contextlib import nullcontext
from functools import partial
from pathlib import Path

import pytest

from terminal.config import KitError
from tests.support.settings import replace_folder
from tools.brokers.private import node as nodes
from tools.brokers.private.node_folder import runtime_folder
from tools.system import dotenv_file
from tools.system.files import write_private_file

pytestmark = pytest.mark.not_on_windows("it has no modes")
PASSWORD = {"RABBITMQ_PASSWORD": "luna7"}


@pytest.fixture(autouse=True)
def open_umask():
    before = os.umask(0)
    yield
    os.umask(before)


@pytest.fixture
def dotenv(tmp_path, monkeypatch):
    replace_folder(monkeypatch, "ROOT", tmp_path)
    (tmp_path / ".env").write_text("RETRY_DELAYS=1\n")
    return tmp_path / ".env"


def open_to_others(*paths: Path) -> list[Path]:
    return [path for path in paths if path.stat().st_mode & 0o077]


def test_each_missing_folder_is_private_and_one_that_existed_keeps_its_mode(tmp_path):
    kit = tmp_path / "kit"
    kit.mkdir()
    write_private_file(kit / ".state" / "classroom" / "class.json", "luna7")
    assert open_to_others(kit, *kit.rglob("*")) == [kit]


def test_env_is_private_from_the_start_and_so_needs_no_chmod(dotenv, monkeypatch):
    def refuse_on_its_drive(change, path, *arguments, **options):
        if Path(path).is_relative_to(dotenv.parent):
            raise PermissionError
        change(path, *arguments, **options)

    for name in "chmod", "chown":
        monkeypatch.setattr(os, name, partial(refuse_on_its_drive, getattr(os, name)))
    assert dotenv_file.write(dotenv, PASSWORD)
    assert not dotenv_file.write(dotenv, PASSWORD)
    assert dotenv.read_text() == "RETRY_DELAYS=1\nRABBITMQ_PASSWORD=luna7\n"
    assert list(dotenv.parent.iterdir()) == [dotenv] and not open_to_others(dotenv)


@pytest.mark.parametrize("is_refused", [False, True])
def test_for_windows_the_file_is_made_in_a_private_folder_that_does_not_stay(
    dotenv, monkeypatch, is_refused
):
    def replace(unfinished, target, replace=os.replace):
        folder = Path(unfinished).parent
        assert folder.parent == dotenv.parent and not open_to_others(folder)
        if is_refused:
            raise PermissionError
        replace(unfinished, target)

    monkeypatch.setattr("terminal.windows.IS_WINDOWS", True)
    monkeypatch.setattr(os, "replace", replace)
    with pytest.raises(KitError) if is_refused else nullcontext():
        write_private_file(dotenv, "luna7")
    assert dotenv.read_text() == ("RETRY_DELAYS=1\n" if is_refused else "luna7")
    assert list(dotenv.parent.iterdir()) == [dotenv]


def test_an_env_that_already_has_the_password_becomes_private_too(dotenv):
    dotenv.write_text("RABBITMQ_PASSWORD=luna7\n")
    assert not dotenv_file.write(dotenv, PASSWORD)
    assert not open_to_others(dotenv)


@pytest.mark.slow  # The quick tests also run without root.
def test_under_sudo_env_keeps_its_owner(dotenv):
    if os.geteuid() != 0:
        pytest.skip("it needs root")
    os.chown(dotenv, 12345, -1)
    dotenv_file.write(dotenv, PASSWORD)
    assert dotenv.stat().st_uid == 12345


@pytest.mark.slow
@pytest.mark.heavy(reason="it starts a node")
def test_the_files_of_a_node_are_private_even_if_they_were_not(server, tmp_path, monkeypatch):
    folder = tmp_path / ".state" / "broker"
    monkeypatch.setattr(nodes, "LOCAL_NODE", folder)
    files = folder / "ports.json", folder / "advanced.config"
    with nodes.Node(folder, password="luna7") as node:
        assert not open_to_others(folder.parent, folder, files[0])
        files[1].touch()
        for path in folder, *files:
            path.chmod(0o755)
        node.start()
        runtime = runtime_folder(folder)
        assert not open_to_others(folder, *files, runtime, runtime / "ports.json")
