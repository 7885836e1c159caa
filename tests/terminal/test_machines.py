"""Machines with an unusual set-up. A link in a test leads to a report of the same problem."""

import json
import shutil
import ssl
from pathlib import Path

import pika
import pytest
from pika import exceptions

from terminal import config
from common.plumbing.refusals import refusal, unavailable
from terminal.sentences.problems import sentence
from tests.support.certificates import certificates
from tests.support.kit import Kit
from tests.support.paths import ROOT, copy_packages
from tests.support.refusals import EMAIL, SETUP, assert_refused
from tests.support.settings import replace_folder
from tools.brokers.control.node_errors import NodeError
from tools.brokers.control.probes import known_faults
from tools.brokers.kinds import compose
from tools.brokers.private import node
from tools.system import shell
from tools.system.ports import free_port


@pytest.fixture
def run(tmp_path):
    """Return run(script, …), in a copy of the kit in tmp_path, without a broker."""
    copy_packages(tmp_path, "tools")
    for file in [*ROOT.glob("*.py"), ROOT / "requirements.txt"]:
        shutil.copy(file, tmp_path)
    kit = Kit(f"amqp://127.0.0.1:{free_port()}", tmp_path / "state")
    return lambda script, *flags, **more: kit.run(str(tmp_path / script), *flags, **more)


# ---------------------------------------------------------------- modules


@pytest.mark.slow
@pytest.mark.parametrize(
    "name, script",
    [
        ("queue", EMAIL),
        ("email", EMAIL),
        ("pika", SETUP),
        ("logging", "kit.py"),
        ("random", "simulate_fail_publisher.py"),
        ("json", "analytics_consumer.py"),
    ],
)
@pytest.mark.windows(reason="Windows has other paths and other modules")
def test_a_students_file_that_hides_a_module_is_named(run, tmp_path, name, script):
    (tmp_path / f"{name}.py").write_text("mine = 1")
    assert_refused(run(script, "--help"), 78, str(tmp_path / f"{name}.py"), "cámbiale el nombre")


@pytest.mark.slow
def test_a_file_with_the_name_of_a_module_that_the_kit_does_not_need_is_the_students(run, tmp_path):
    (tmp_path / "turtle.py").write_text("print('mine')")
    (tmp_path / "program.py").write_text("import email_consumer_simple, turtle")
    assert run("program.py").stdout == "mine\n"


@pytest.mark.parametrize(
    "folder, advice",
    [("lib", "quita su carpeta de PYTHONPATH"), (".", "actualízalo con python -m pip install")],
    ids=["in PYTHONPATH", "elsewhere"],
)
def test_an_older_pika_is_named_with_advice_that_fits_its_place(run, tmp_path, folder, advice):
    old = shutil.copytree(Path(pika.__file__).parent, tmp_path / "lib" / "pika") / "__init__.py"
    old.write_text(old.read_text() + "\n__version__ = '1.3.2'\ndel Connection\n")
    program = tmp_path / "program.py"
    program.write_text(
        f"import sys; sys.path.insert(0, {str(tmp_path / 'lib')!r})\nimport {EMAIL[:-3]}"
    )
    result = run(program.name, PYTHONPATH=str(tmp_path / folder))
    assert_refused(result, 78, f"{old} es el 1.3.2", advice)


@pytest.mark.windows(reason="ssl is a DLL there")
def test_a_python_without_ssl_is_told_so(run, tmp_path):
    """https://github.com/benoitc/gunicorn/issues/1922"""
    (tmp_path / "program.py").write_text("import sys\nsys.modules['_ssl'] = None\nimport kit")
    assert_refused(run("program.py"), 78, "le falta el módulo ssl")


# ---------------------------------------------------------------- settings


def test_an_env_that_is_a_folder_is_said_to_be_one(run, tmp_path):
    (tmp_path / ".env").mkdir()
    assert_refused(run(SETUP), 78, ".env es una carpeta")


@pytest.mark.slow
@pytest.mark.parametrize("encoding, end", [("utf-16", b""), ("utf-8", b"\x1a"), ("utf-8", b"")])
@pytest.mark.docker
def test_docker_compose_gets_the_password_that_the_scripts_read(
    tmp_path, monkeypatch, encoding, end
):
    if shell.failure_of(["docker", "compose", "version"], 60) is not None:
        pytest.skip("no docker compose")
    shutil.copy(ROOT / "docker-compose.yml", tmp_path)
    (tmp_path / ".env").write_bytes("RABBITMQ_PASSWORD=pa$word\r\n".encode(encoding) + end)
    replace_folder(monkeypatch, "ROOT", tmp_path)
    monkeypatch.setattr(shell, "ROOT", tmp_path)
    assert compose.docker_compose(["config", "--format", "json", "-o", "read.json"], 60) is None
    read = json.loads((tmp_path / "read.json").read_bytes())["services"]["rabbitmq"]["environment"]
    assert read["KIT_PASSWORD"] == "pa$$word"  # so compose writes one $


@pytest.mark.windows(reason="Windows encodes the environment in its own way")
def test_a_mail_password_with_an_enye_is_refused_for_that_reason():
    """https://github.com/goauthentik/authentik/issues/4535"""
    with pytest.raises(config.ConfigError, match="no pueden llevar ñ ni tildes"):
        config.load({"SMTP_URL": "smtp://ana:contrase%C3%B1a@127.0.0.1:1025"})


@pytest.mark.slow
def test_a_key_log_of_an_earlier_lesson_does_not_break_tls(tmp_path, monkeypatch):
    """https://github.com/python/cpython/issues/90480"""
    authority = certificates(tmp_path / "tls", "DNS:localhost") / "ca.pem"
    monkeypatch.setenv("SSLKEYLOGFILE", str(tmp_path / "gone" / "keys"))
    assert config.load({"RABBITMQ_CA_FILE": str(authority)}).ca_file == authority


def test_an_authority_that_python_3_13_finds_too_lax_is_not_called_unknown():
    """https://github.com/canonical/microk8s/pull/5540"""
    error = ssl.SSLCertVerificationError()
    error.verify_code, error.verify_message = 92, "CA cert does not include key usage extension"
    said = sentence(refusal(error, "amqps://localhost"))
    assert error.verify_message in said and "RABBITMQ_CA_FILE" not in said


# ---------------------------------------------------------------- the broker


@pytest.mark.windows(reason="the sentence names a path of Windows")
def test_a_file_of_the_node_that_a_power_cut_left_empty_is_named(tmp_path):
    """https://github.com/tempesta-tech/tempesta-test/issues/349"""
    (tmp_path / "ports.json").touch()
    with pytest.raises(NodeError, match="ports.json está dañado"):
        node.Node(tmp_path)


@pytest.mark.heavy(reason="it waits for its node to stop and start again")
def test_a_node_starts_after_a_chmod_of_the_whole_folder(own_kit):
    """https://github.com/laradock/laradock/issues/2048"""
    own_kit.node.stop()
    (own_kit.node.folder / ".erlang.cookie").chmod(0o777)
    own_kit.node.start()
    assert "email_queue" in own_kit.call_ok(SETUP).stdout


def test_versions_before_the_fixes_are_named_and_later_ones_are_not():
    versions = "3.10.8", "4.3.7", "4.3.8", "4.3.10", "4.4.0", "4.4.1", "5.0.0", ""
    assert [one for one in versions if known_faults(one)] == ["3.10.8", "4.3.7", "4.4.0"]


@pytest.mark.slow
@pytest.mark.not_on_windows("it needs rabbitmqctl")
@pytest.mark.also_on_rabbitmq("3.10", reason="only an older version has known faults")
def test_the_doctor_names_a_broker_with_known_faults(kit):
    version = kit.node.ctl("version").strip()
    said = kit.run_ok("kit.py", "doctor").stdout
    assert (f"RabbitMQ {version} es anterior" in said) == bool(known_faults(version))


@pytest.mark.parametrize(
    "sent",
    [
        exceptions.ConnectionClosedByBroker(540, "NOT_IMPLEMENTED - its reason"),
        exceptions.ChannelClosedByBroker(406, "PRECONDITION_FAILED - its reason"),
        exceptions.ProbableAccessDeniedError("ConnectionClosedByBroker: (541) 'its reason'"),
    ],
)
def test_an_error_that_a_broker_sent_is_not_called_a_missing_broker(sent):
    error = unavailable(config.load(), sent)
    error.__cause__ = sent
    assert "its reason" in sentence(error) and "its reason" in str(error)
    assert "No hay broker" not in sentence(error) and "Arráncalo" not in sentence(error)
