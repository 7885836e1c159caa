"""`kit.py doctor` prints one line for each check and changes nothing."""

import shutil
import socket
import sqlite3
import subprocess
import sys
from types import SimpleNamespace

import pytest

from terminal.failed_imports import NO_SQLITE
from tests.support.docker import WITHOUT_COMPOSE, fake_docker
from tests.support.kit import Kit
from tests.support.paths import ROOT, copy_packages
from tests.support.smoke import beside_a_team, definitions, wait_for_statistics
from tests.support.users import ordinary_user
from tests.support.waiting import wait_until
from tools.brokers import readiness
from tools.brokers.kinds.compose import DockerProblem
from tools.commands import doctor
from tools.system.ports import free_port

SECRET = "s3cr3t0"


def run_doctor(kit, code: int, **environment) -> str:
    result = kit.run("kit.py", "doctor", **environment)
    assert result.returncode == code, result.stdout + result.stderr
    assert all(line[0] in "✔✘!?" for line in result.stdout.splitlines()[:-1])
    assert "Traceback" not in result.stderr
    assert SECRET not in result.stdout + result.stderr
    assert not kit.state.exists()
    return result.stdout


@pytest.fixture
def offline_kit(tmp_path):
    """Return a Kit whose URL points to a closed port."""
    return Kit(f"amqp://guest:{SECRET}@127.0.0.1:{free_port()}/%2F", tmp_path / "state")


def test_a_working_setup_exits_with_0(kit):
    kit.declare()
    wait_for_statistics(kit.node)
    shown = run_doctor(kit.with_api(), 0)
    assert "✘" not in shown and f"✔ {readiness.NO_ALARM}\n" in shown
    assert "admite el usuario y la contraseña" in shown and "Todo listo" in shown
    assert f"RabbitMQ {kit.node.management.request('GET', 'overview')['rabbitmq_version']}" in shown


def test_each_wrong_setting_is_named_and_the_broker_is_still_checked(kit):
    names = "SMTP_URL", "SMTP_FROM", "EVENT_FORMAT", "RABBITMQ_MANAGEMENT_URL", "RABBITMQ_CA_FILE"
    shown = run_doctor(kit, 1, **dict.fromkeys(names, SECRET))
    assert [shown.count(f"✘ {name} no vale") for name in names] == [1] * len(names)
    assert "admite el usuario y la contraseña" in shown and "los ajustes valen" not in shown


def test_a_node_without_statistics_is_not_said_to_watch_its_disk():
    just_started = {"name": "a", "running": True}
    [finding] = readiness.check_disk_monitors([just_started, {"name": "b", "running": False}])
    assert finding.status == "not_checked" and "el nodo a " in finding.detail


@pytest.mark.parametrize(
    "others, status, words",
    [
        ([], "ok", "ninguna alarma de memoria ni de disco; no se ha comprobado si vigila su disco"),
        ([{"name": "b", "running": True, "mem_used": 1}], "warning", "el nodo b no vigila"),
    ],
    ids=["alone", "beside a node without a monitor"],
)
def test_a_node_without_statistics_hides_no_other_answer(others, status, words):
    nodes = [{"name": "a", "running": True}, *others]
    finding = readiness._report_no_alarm(SimpleNamespace(request=lambda *_: nodes))
    assert finding.status == status and words in finding.detail


def test_a_teams_queues_fail_no_check_and_stay_as_they_are(kit):
    """Its billing_queue gets a warning once the broker has counted that it has no consumer."""
    with beside_a_team(kit) as team:
        assert "billing_queue está enlazada" in run_doctor(team, 0)


def test_what_could_not_be_checked_is_said_and_nothing_is_created(kit):
    before = definitions(kit)
    shown = run_doctor(kit, 0)
    assert "? no se han comprobado los enlaces, las políticas" in shown
    assert "no se ha comprobado si vigila su disco" in shown
    assert "Todo listo" not in shown
    assert definitions(kit) == before


@pytest.mark.heavy(reason="it repeats for the doctor the alarms of tests/smoke")
@pytest.mark.slow
@pytest.mark.parametrize(
    "setting, value, normal, resource",
    [
        ("set_disk_free_limit", "100000GB", "50MB", "disco"),
        ("set_vm_memory_high_watermark", "0.0001", "0.4", "memoria"),
    ],
    ids=["disk", "memory"],
)
def test_an_alarm_is_named_also_to_a_user_who_may_not_publish(
    own_kit, setting, value, normal, resource
):
    with beside_a_team(own_kit) as team, ordinary_user(team, write="^$") as reader:
        assert "✔ el broker no tiene ninguna alarma" in run_doctor(reader, 0)
        team.node.ctl(setting, value)
        try:
            wait_until(
                lambda: readiness.check_alarm(team.settings, team.url).code == "alarm", "an alarm"
            )
            shown = run_doctor(reader, 1)
        finally:
            team.node.ctl(setting, normal)
    assert f"✘ el broker tiene una alarma de {resource}" in shown and "Todo listo" not in shown


@pytest.mark.parametrize("permission", ["configure", "write", "read"])
def test_a_user_who_lacks_a_permission_is_not_told_that_all_is_ready(kit, permission):
    before = definitions(kit)
    allowed = "^$" if permission == "configure" else "^(?!user_events$)"
    with ordinary_user(kit.with_api(), **{permission: allowed}) as user:
        shown = run_doctor(user, 0)
    assert "? no se pudo usar una cola de prueba" in shown and "Todo listo" not in shown
    assert definitions(kit) == before


def test_an_old_queue_on_which_no_consumer_starts_is_named_and_kept(kit):
    with kit.channel() as channel:
        channel.queue_declare("email_queue", durable=True)
    kit.publish_event(queue="email_queue")
    before = definitions(kit)
    shown = run_doctor(kit, 1)
    assert "✘ email_queue ya existe" in shown and "setup_queues.py --reset" in shown
    assert (definitions(kit), kit.depth("email_queue")) == (before, 1)


def test_a_disk_without_room_for_the_ledgers_is_reported(offline_kit, tmp_path, monkeypatch):
    monkeypatch.setattr(doctor, "MIN_FREE_MB", shutil.disk_usage(tmp_path).total // 1_000_000 + 1)
    [(status, text)] = doctor.state_dir(offline_kit.settings)
    assert status == "failed" and "libera espacio" in text
    assert list(tmp_path.iterdir()) == []


def test_a_wrong_password_is_reported(kit):
    wrong = kit.using(url=kit.url.replace("guest:guest", f"guest:{SECRET}"))
    assert "✘ El broker no acepta el usuario o la contraseña" in run_doctor(wrong, 1)


def test_a_missing_broker_is_reported_with_a_way_to_start_one(offline_kit):
    shown = run_doctor(offline_kit, 1)
    [line] = [line for line in shown.splitlines() if line.startswith("✘")]
    assert "ningún broker responde en 127.0.0.1:" in line
    assert "kit.py broker up" in line or "Docker" in line


@pytest.mark.slow
@pytest.mark.parametrize(
    "url", ["http://localhost:15672/#/", f"amqp://guest:{SECRET}@127.0.0.1:15672/%2F"]
)
def test_the_port_of_the_management_page_is_recognized(offline_kit, url):
    shown = run_doctor(offline_kit.using(url=url), 1)
    assert "✘ RABBITMQ_URL no vale: escribe" in shown and "@servidor:5672/" in shown
    assert "el puerto 15672 es el de la página de gestión" in shown


def test_docker_without_compose_is_reported(offline_kit, tmp_path, monkeypatch):
    fake_docker(WITHOUT_COMPOSE, tmp_path, monkeypatch)
    [line] = [line for line in run_doctor(offline_kit, 1).splitlines() if line.startswith("✘")]
    assert DockerProblem.NO_COMPOSE.value in line and "kit.py broker up" in line


@pytest.mark.slow
def test_another_program_on_the_broker_port_is_reported(offline_kit):
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        assert f"✘ en 127.0.0.1:{port} responde otro programa" in run_doctor(
            offline_kit.using(url=f"amqp://guest:guest@127.0.0.1:{port}/"), 1
        )


def test_a_frozen_broker_is_not_called_another_program(own_kit, monkeypatch):
    """The board freezes it, and leaves it so if it is killed."""
    monkeypatch.setattr(doctor, "local_node", lambda: own_kit.node)
    own_kit.node.freeze()
    [(status, line)] = doctor.broker(own_kit.settings)
    assert status == "failed" and "Lo despierta python kit.py broker up" in line


def test_an_invalid_setting_is_one_line_and_the_checks_continue(offline_kit):
    shown = run_doctor(offline_kit.using(delays="cinco"), 1)
    assert "✘ RETRY_DELAYS='cinco' no vale" in shown and "✔ Python" in shown


def test_a_python_without_sqlite_or_with_an_old_one_is_reported(kit, tmp_path, monkeypatch):
    (tmp_path / "_sqlite3.py").write_text(
        "raise ModuleNotFoundError('No module named _sqlite3', name='_sqlite3')"
    )
    assert "✘ A este Python le falta sqlite3" in run_doctor(kit, 1, PYTHONPATH=str(tmp_path))
    result = kit.run("loyalty_consumer_simple.py", PYTHONPATH=str(tmp_path))
    assert (result.returncode, result.stderr) == (78, f"{NO_SQLITE}\n")
    monkeypatch.setattr(sqlite3, "sqlite_version_info", (3, 22, 0))
    [(status, text)] = doctor.sqlite()
    assert status == "failed" and "el kit necesita 3.24 o más nuevo" in text


def test_an_unusable_folder_is_one_line_without_a_traceback(kit):
    result = kit.run("kit.py", "doctor", STATE_DIR="a" * 300)
    assert result.returncode == 1 and "✘ no se puede escribir en" in result.stdout
    assert "Traceback" not in result.stderr


def test_an_unavailable_mail_server_is_reported(kit):
    port = free_port()
    shown = run_doctor(kit, 1, SMTP_URL=f"smtp://localhost:{port}")
    assert f"✘ el servidor de correo no responde en localhost:{port}" in shown


def test_a_terminal_without_utf_8_gets_advice(kit):
    result = kit.run("kit.py", "doctor", PYTHONUTF8="0", PYTHONIOENCODING="ascii")
    assert result.returncode == 1 and "Traceback" not in result.stderr
    assert [
        line
        for line in result.stdout.splitlines()
        if line.startswith("? lo que se imprime va en ascii: escribe  unset PYTHONIOENCODING")
    ]


@pytest.mark.not_on_windows(why="its locale says nothing about the console")
@pytest.mark.parametrize(
    "variable, name, encoding, is_refused",
    [
        ("LANG", "es_ES.ISO-8859-1", "ISO-8859-1", True),
        ("LC_CTYPE", "es_ES@euro", "ISO-8859-15", True),
        ("LC_ALL", "es_ES.ISO-8859-1", "ISO-8859-1", True),
        ("LANG", "es_ES.UTF-8", "UTF-8", False),
        ("LC_ALL", "C", "ANSI_X3.4-1968", False),
    ],
)
def test_a_locale_of_another_encoding_gets_advice_although_the_stream_is_utf_8(
    monkeypatch, capsys, variable, name, encoding, is_refused
):
    for other in "LC_ALL", "LC_CTYPE":
        monkeypatch.delenv(other, raising=False)
    monkeypatch.setenv(variable, name)
    system = SimpleNamespace(LC_CTYPE=0, setlocale=lambda _: name, getencoding=lambda: encoding)
    monkeypatch.setattr(doctor, "locale", system)
    status, text = next(doctor.terminal())
    if is_refused:
        assert status == "failed" and text.isascii()
        assert f"usa {encoding}," in text and f"export {variable}=C.UTF-8" in text
    else:
        assert status == "ok" and "(UTF-8)" in text


def test_missing_packages_are_reported_without_changing_anything(offline_kit, tmp_path):
    copy = tmp_path / "kit"
    copy_packages(copy, "tools")
    for name in ("kit.py", "requirements.txt", ".env.example"):
        shutil.copy(ROOT / name, copy / name.replace(".example", ""))
    result = subprocess.run(
        [sys.executable, "-S", str(copy / "kit.py"), "doctor"],
        env=offline_kit.environment(),
        capture_output=True,
        text=True,
        encoding="utf-8",
        timeout=60,
    )
    assert result.returncode == 1, result.stderr
    assert "✘ A este Python le faltan los paquetes del kit" in result.stdout
    assert "Traceback" not in result.stderr
    assert not (copy / ".venv").exists()
