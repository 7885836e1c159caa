"""Students rename, copy and delete the kit's folders. Each test uses a copy of the kit."""

import os
import shutil
import signal
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

from terminal.management import PORT_OFFSET
from tests.support.docker import fake_docker
from tests.support.nodes import port_for_broker_up
from tests.support.paths import ROOT, copy_packages
from tests.support.smoke import wait_for_statistics
from tests.support.waiting import wait_until
from tools.brokers import readiness
from tools.brokers.control.node_errors import NodeError
from tools.brokers.private import node_folder
from tools.brokers.private.node import Node, new_node
from tools.system import processes
from tools.system.ports import is_free

pytestmark = [pytest.mark.slow, pytest.mark.not_on_windows("it renames no folder that is in use")]
PUBLISH = "events_publisher_levels.py --level 3 --nombre Ana --email ana@eco.com"
CONSUME = "email_consumer_simple.py --limit 1 --idle-timeout 30"
UP, DOWN, DOCTOR = "kit.py broker up", "kit.py broker down", "kit.py doctor"


def run(folder: Path, line: str, code: int | None = 0, python=(sys.executable,)) -> str:
    done = subprocess.run(
        [*python, *line.split()],
        cwd=folder,
        env={name: value for name, value in os.environ.items() if "RABBITMQ_" not in name},
        input="",
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        encoding="utf-8",
        timeout=240,
    )
    assert code in (None, done.returncode) and "Traceback" not in done.stdout, done.stdout
    return done.stdout


@pytest.fixture
def port():
    return port_for_broker_up()


@pytest.fixture
def folder(tmp_path, monkeypatch, port):
    fake_docker("exit 1", tmp_path, monkeypatch)
    kit = tmp_path / "kit main"
    copy_packages(kit, "tools")
    for file in *ROOT.glob("*.py"), ROOT / "requirements.txt":
        shutil.copy(file, kit)
    (kit / ".venv").symlink_to(sys.prefix)
    (kit / ".env").write_text(f"RABBITMQ_PORT={port}\n")
    yield kit
    for script in tmp_path.glob("*/kit.py"):
        run(script.parent, DOWN, None)


@pytest.fixture
def node(server, folder, port):
    """Choose the node's ports in this process, which keeps them reserved while the node is stopped.

    Those that `broker up` chooses are free for other tests as soon as that command has ended."""
    return Node(folder / ".state" / "broker", port, port + PORT_OFFSET)


def stored_in(folder: Path) -> dict:
    return {file: file.read_bytes() for file in (folder / ".state").rglob("*") if file.is_file()}


@pytest.mark.heavy(reason="it starts a node three times on each version")
@pytest.mark.also_on_rabbitmq("3.10", "3.13", reason="old quorum queues store their own path")
def test_a_copied_or_renamed_folder_has_its_messages_or_says_where_they_are(folder, node):
    run(folder, UP)
    version = node.management.request("GET", "overview")["rabbitmq_version"]
    run(folder, PUBLISH)
    run(folder, DOWN)
    before = stored_in(folder)
    copy = shutil.copytree(folder, folder.with_name("copy"), symlinks=True)
    if version.startswith("3.10"):
        assert str(folder) in run(copy, UP, 69) and str(folder) in run(copy, DOCTOR, 1)
        run(copy, f"{UP} --yes")
        run(copy, PUBLISH)
    else:
        run(copy, UP)
    assert "ana@eco.com" in run(copy, CONSUME)
    run(copy, DOWN)
    assert stored_in(folder) == before

    renamed = folder.rename(folder.with_name("semana4"))
    if version.startswith("3.10"):
        assert str(folder) in run(renamed, UP, 69) and not folder.exists()
        renamed = renamed.rename(folder)
    run(renamed, UP)
    assert "ana@eco.com" in run(renamed, CONSUME)


@pytest.mark.heavy(reason="it starts a node in a copy of the kit, and then renames it")
def test_a_running_node_belongs_to_its_renamed_folder_and_not_to_a_copy(folder, node):
    run(folder, UP)
    run(folder, PUBLISH)
    pid = node.pid
    copy = shutil.copytree(folder, folder.with_name("copy"), symlinks=True)
    assert "No hay nada que parar" in run(copy, DOWN) and processes.exists(pid)
    renamed = folder.rename(folder.with_name("semana4"))
    assert "se ha borrado o movido" in run(renamed, DOCTOR, 1)
    run(renamed, DOWN)
    assert not processes.exists(pid)


@pytest.mark.heavy(reason="it waits for its node to stop and start again")
def test_a_node_whose_folder_was_deleted_is_found_and_stopped(folder, node):
    run(folder, UP)
    pid = node.pid
    shutil.rmtree((folder / ".state").rename(folder / "trash"))
    for line, code in (DOCTOR, 1), (UP, 69), ("kit.py broker status", 69):
        assert f"(proceso {pid}) sigue en marcha" in run(folder, line, code)
    assert "Nodo parado" in run(folder, DOWN)
    assert not processes.exists(pid) and is_free(node.ports.epmd)
    run(folder, UP)
    run(folder, PUBLISH)


@pytest.mark.only_on_rabbitmq("3.10", reason="later versions put the path in quotes")
def test_a_node_in_a_second_download_stops_and_is_said_not_to_watch_its_disk(folder, port):
    kit = folder.rename(folder.with_name("rabbitmq-en-clase-main (1)"))
    node = Node(kit / ".state" / "broker", port, port + PORT_OFFSET)
    run(kit, UP)
    wait_for_statistics(node)
    warning = f"el nodo {node.name}@localhost no vigila su disco"
    shown = run(kit, DOCTOR)
    assert f"! {warning}" in shown and "ninguna alarma" not in shown
    assert warning in run(kit, "kit.py smoke --timeout 120")
    # A monitor that has failed tries again after two minutes, and hangs. This does it now.
    node.ctl("eval", "rabbit_disk_monitor ! try_enable.")
    assert "matado" not in run(kit, DOWN) and node.pid is None


@pytest.mark.heavy(reason="it starts a node twice")
@pytest.mark.only_on_rabbitmq("3.10", reason="RabbitMQ 4.3 keeps its messages there")
def test_a_node_in_a_folder_with_brackets_is_refused_and_has_its_messages_once_renamed(
    folder, port, monkeypatch
):
    kit = folder.rename(folder.with_name("Clase [2027]"))
    node = Node(kit / ".state" / "broker", port, port + PORT_OFFSET)
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr(Node, "check_folder", lambda node: None)
        node.start()
    run(kit, PUBLISH)
    run(kit, DOWN)
    before = stored_in(kit)
    for line, code in (f"{UP} --yes", 69), (DOCTOR, 1):
        assert "quita esos signos" in " ".join(run(kit, line, code).split())
    assert not node.running and stored_in(kit) == before

    renamed = kit.rename(kit.with_name("Año 2027"))
    run(renamed, UP)
    assert "ana@eco.com" in run(renamed, CONSUME) and not kit.exists()


@pytest.mark.only_on_rabbitmq("3.10", reason="RabbitMQ 4.3 keeps its messages there")
def test_a_temporary_node_is_refused_there_too_and_leaves_nothing(server, tmp_path):
    with pytest.raises(NodeError, match="TMPDIR"), new_node(tmp_path / "temp{1}"):
        pytest.fail("the node started")
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("name", ["kit[1]", "kit{1}", "kit\\1"])
def test_only_rabbitmq_3_takes_a_path_for_a_pattern(name):
    assert node_folder.breaks_restart(Path(name), lambda: "3.13.7")
    assert not node_folder.breaks_restart(Path(name), lambda: "4.3.6")


@pytest.mark.heavy(reason="it takes many seconds")
@pytest.mark.also_on_rabbitmq("3.10", "3.13", reason="each hands the path to a shell")
def test_a_node_starts_in_a_folder_with_an_apostrophe(server, tmp_path):
    with new_node(tmp_path / "Sant'Anna" / "node") as node:
        wait_for_statistics(node)
        [finding] = readiness.check_disk_monitors(node.management.request("GET", "nodes"))
        assert finding.status == "warning"


@pytest.mark.parametrize(
    "name, on_3_10, later",
    [
        ("kit", False, False),
        ("mi código", False, False),
        ("C#", False, False),
        ("kit (1)", True, False),
        ("Redes & Sistemas", True, False),
        ("taller #4", True, False),
        ("$HOME", True, False),
        ("Sant'Anna", True, True),
    ],
)
def test_the_disk_monitor_is_turned_off_only_where_the_name_needs_it(name, on_3_10, later):
    folder = Path("/home/ana", name, ".state", "broker")
    assert node_folder.breaks_disk_monitor(folder, lambda: "3.10.8") == on_3_10
    assert node_folder.breaks_disk_monitor(folder, lambda: "3.13.7") == later


@pytest.mark.parametrize("name", ["año", "课"])
@pytest.mark.parametrize("encoding", ["utf-8", "latin-1"])
def test_a_stored_path_with_other_letters_is_read_as_erlang_writes_it(tmp_path, name, encoding):
    file = tmp_path / name / "data/n/quorum/n/QUEUE/config"
    file.parent.mkdir(parents=True)
    path = str(file.parents[1])
    written = f'"{path}"' if name == "año" else list(map(ord, path))
    file.write_text(f"#{{data_dir =>\n  {written},\n  name => quorum_queues}}.", encoding)
    assert node_folder.find_previous_location(tmp_path / name) is None
    assert (
        node_folder.find_previous_location((tmp_path / name).rename(tmp_path / "new"))
        == tmp_path / name
    )


@pytest.mark.heavy(reason="it starts a node for a rare kind of disk")
def test_on_a_disk_that_ignores_chmod_the_cookie_is_kept_elsewhere(server, tmp_path, monkeypatch):
    """Mounting such a disk needs root, so the test only tells the kit that this is one."""
    monkeypatch.setattr(node_folder, "_supports_file_permissions", lambda folder: False)
    with new_node(tmp_path / "node") as node:
        cookie = node_folder.runtime_folder(node.folder) / ".erlang.cookie"
        assert "guest" in node.ctl("list_users")
        assert cookie.exists() and not (node.folder / cookie.name).exists()
    assert not cookie.parent.exists()


def test_a_node_that_fails_before_it_logs_names_a_file_that_exists(server, tmp_path):
    with Node(tmp_path / "node") as node:
        (node.folder / ".erlang.cookie").mkdir()
        with pytest.raises(NodeError) as failure:
            node.start()
        assert Path(str(failure.value).rpartition("(log: ")[2][:-1]).read_text()


@pytest.mark.heavy(reason="its cases take many seconds together")
@pytest.mark.parametrize(
    "name, line, code",
    [
        (".state", UP, 1),
        (".state/broker/ports.json", UP, 69),
        (".state/broker/ports.json", DOCTOR, 1),
        (".state/email.db", DOCTOR, 1),
        (".state/loyalty.db/file", DOCTOR, 1),
    ],
)
def test_a_wrong_file_among_the_kits_own_is_named_and_kept(server, folder, name, line, code):
    file = folder / name
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text('["mine"]')
    assert str(file).removesuffix("/file") in run(folder, line, code)
    assert file.read_text() == '["mine"]'


def test_doctor_names_a_script_of_the_demo_that_is_missing_or_broken(folder):
    (folder / "email_consumer_simple.py").unlink()
    (folder / "loyalty_consumer_simple.py").write_text("\nif True\n")
    shown = run(folder, DOCTOR, 1)
    assert "✘ no se puede leer email_consumer_simple.py" in shown
    assert "loyalty_consumer_simple.py, line 2" in shown


@pytest.mark.heavy(reason="it builds a virtual environment in a copy of the kit")
def test_a_hand_made_environment_that_has_moved_is_explained_and_repaired(shared_node, folder):
    venv = folder / ".venv"
    venv.unlink()
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", venv], check=True)
    [packages] = venv.glob("lib/*/site-packages")
    (packages / "tests.pth").write_text(sysconfig.get_path("purelib"))
    (folder / ".env").write_text(f"RABBITMQ_URL={shared_node.url}\n")
    assert "Adaptando" not in run(folder, UP)
    renamed = folder.rename(folder.with_name("semana4"))
    without_packages = sys.executable, "-S"
    for line, code in (CONSUME, 78), (DOCTOR, 1):
        shown = run(renamed, line, code, without_packages)
        assert f"se creó en {venv}" in shown and UP in shown
    run(renamed, UP, 0, without_packages)
    activated = "source .venv/bin/activate; python -c 'import pika, sys; print(sys.prefix)'"
    assert run(renamed, "", 0, ("bash", "-c", activated)).strip() == str(renamed / ".venv")
    assert "Adaptando" not in run(renamed, UP)


@pytest.mark.heavy(reason="each case starts a test run with a node of its own")
@pytest.mark.parametrize("name, to_group", [("SIGTERM", False), ("SIGKILL", True)])
def test_a_test_run_that_is_ended_from_outside_leaves_no_node(server, tmp_path, name, to_group):
    noted = tmp_path / "pid"
    (tmp_path / "test_waiting.py").write_text(
        "import pathlib, threading\n"
        "def test_waits(mortal_node):\n"
        f"    pathlib.Path({str(noted)!r}).write_text(str(mortal_node.pid))\n"
        "    threading.Event().wait(300)\n"
    )
    options = "-c", "pyproject.toml", "-p", "tests.conftest", f"--basetemp={tmp_path / 'temp'}"
    command = [sys.executable, "kit.py", "test", "--", *options, tmp_path / "test_waiting.py"]
    with subprocess.Popen(command, cwd=ROOT, start_new_session=True) as tests:
        wait_until(lambda: noted.exists() and noted.read_text(), "the node", timeout=180)
        (os.killpg if to_group else os.kill)(tests.pid, getattr(signal, name))
    assert tests.returncode != 0
    wait_until(lambda: not processes.exists(int(noted.read_text())), "the end of the node")
    wait_until(lambda: not list(tmp_path.glob("temp/*/ports.json")), "the end of its folder")
