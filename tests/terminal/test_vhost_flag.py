"""--vhost: another vhost of the same broker, without a password on the command line."""

import pytest

from terminal import cli
from terminal.config import ConfigError, sources
from terminal.config._values import NAMES
from tests.support.settings import replace_folder
from tools.classroom import store
from tools.classroom.accounts import Student

ADMINISTRATOR = "amqp://jefa:sol-3@aula:5672/%2F"


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    """Use a folder without .env and without a class, and an environment without settings."""
    replace_folder(monkeypatch, "ROOT", tmp_path)
    replace_folder(monkeypatch, "CLASS_FOLDER", tmp_path / "classroom")
    monkeypatch.setattr(store, "FOLDER", tmp_path / "classroom")
    for name in NAMES:
        monkeypatch.delenv(name, raising=False)
    return tmp_path


def urls(*flags: str) -> str:
    return ",".join(cli.Parser("").parse_args(flags).settings.urls)


def create_class() -> None:
    teacher, ana = Student("Profesor", "profe", "roca-2"), Student("Ana", "ana", "luna-7")
    store.save(store.Classroom("other", "aula:5672", "amqp://aula:5672", "", False, teacher, [ana]))


@pytest.mark.parametrize(
    "line, vhost, wanted",
    [
        ("RABBITMQ_URL=amqp://ana:luna-7@aula/ana", "clase", "amqp://ana:luna-7@aula/clase"),
        (
            "RABBITMQ_URL=amqp://a/x,amqp://b",
            "/",
            "amqp://a/%2F,amqp://b/%2F",
        ),
        ("RABBITMQ_VHOST=otro", "a/b", "amqp://guest:guest@127.0.0.1:5672/a%2Fb"),
        ("", "%2F", "amqp://guest:guest@127.0.0.1:5672/%2F"),
    ],
)
def test_the_flag_replaces_the_vhost_of_each_url_and_nothing_else(
    folder, capsys, line, vhost, wanted
):
    (folder / ".env").write_text(line, encoding="utf-8")
    assert urls("--vhost", vhost) == wanted
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize(
    "configured, flags, wanted",
    [
        (ADMINISTRATOR, "--vhost clase", "amqp://profe:roca-2@aula:5672/clase"),
        (ADMINISTRATOR, "--vhost profe", "amqp://profe:roca-2@aula:5672/profe"),
        ("amqp://otro:5673", "--vhost clase", "amqp://profe:roca-2@aula:5672/clase"),
        (ADMINISTRATOR, "--vhost ventas", "amqp://jefa:sol-3@aula:5672/ventas"),
        (ADMINISTRATOR, "", ADMINISTRATOR),
        (ADMINISTRATOR, "--vhost clase --url amqp://eva:x@otro", "amqp://eva:x@otro/clase"),
        ("amqp://ana:luna-7@aula:5672/ana", "--vhost clase", "amqp://ana:luna-7@aula:5672/clase"),
    ],
)
def test_the_folder_that_created_a_class_is_its_teacher_only_on_its_broker(
    monkeypatch, configured, flags, wanted
):
    create_class()
    monkeypatch.setenv("RABBITMQ_URL", configured)
    assert urls(*flags.split()) == wanted


@pytest.mark.parametrize("vhost", ["", "ñ" * 128, "amqp://ana:luna-7@aula/clase"])
def test_what_is_no_name_is_refused_without_showing_it(vhost):
    with pytest.raises(ConfigError, match="^--vhost no vale") as told:
        urls("--vhost", vhost)
    assert "luna-7" not in str(told.value)


def test_a_damaged_class_file_is_named():
    create_class()
    (store.FOLDER / store.FILE).write_text("{}", encoding="utf-8")
    with pytest.raises(ConfigError, match=store.FILE):
        urls("--vhost", "clase")


def test_a_sentence_about_the_url_says_that_the_flag_has_changed_it(monkeypatch):
    monkeypatch.setattr("sys.argv", ["script.py", "--vhost", "clse"])
    monkeypatch.setenv("RABBITMQ_VHOST", "otro")
    urls("--vhost", "clse")
    assert sources.source_of("RABBITMQ_URL") == "RABBITMQ_VHOST viene de la línea de comandos"
