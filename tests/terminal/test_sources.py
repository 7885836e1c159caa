"""A sentence about a setting says where its value came from."""

import sys

import pytest

from terminal import cli, config
from terminal.config import sources
from terminal.config._values import NAMES
from tests.support.refusals import SECRET
from tests.support.settings import replace_folder


@pytest.fixture(autouse=True)
def dotenv(tmp_path, monkeypatch):
    """Use a new process's state, and return the path of its .env."""
    replace_folder(monkeypatch, "ROOT", tmp_path)
    monkeypatch.setattr(sources, "_warned", set())
    for name in (*NAMES, sources.OVERRIDDEN_ON_PURPOSE):
        monkeypatch.delenv(name, raising=False)
    return tmp_path / ".env"


@pytest.mark.parametrize(
    "in_file, name, value, hidden",
    [
        ("RETRY_DELAYS=1", "RETRY_DELAYS", "2", "el valor"),
        ("RABBITMQ_PASS=nueva", "RABBITMQ_PASSWORD", SECRET, "el valor"),
        ("RABBITMQ_URL=amqp://a:b@h", "RABBITMQ_URL", f"amqp://a:{SECRET}@h", "el valor"),
        ("RABBITMQ_HOST=aula", "RABBITMQ_URL", f"amqp://a:{SECRET}@h", "RABBITMQ_HOST"),
    ],
)
def test_a_variable_that_hides_a_value_of_dotenv_is_named_once(
    dotenv, monkeypatch, capsys, in_file, name, value, hidden
):
    dotenv.write_text(in_file)
    monkeypatch.setenv(name, value)
    config.load()
    config.load()
    [warning] = capsys.readouterr().err.splitlines()
    assert f"se usa {name} del entorno de esta terminal, y no {hidden} de .env" in warning
    assert SECRET not in warning


@pytest.mark.parametrize(
    "environment, flags",
    [
        ({"RETRY_DELAYS": "1"}, {}),
        ({"RETRY_DELAYS": ""}, {}),
        ({"QUEUE_TYPE": "classic"}, {}),
        ({"RETRY_DELAYS": "2"}, {"RETRY_DELAYS": "3"}),
        ({"RETRY_DELAYS": "2", sources.OVERRIDDEN_ON_PURPOSE: "1"}, {}),
    ],
)
def test_a_variable_that_hides_nothing_gets_no_warning(
    dotenv, monkeypatch, capsys, environment, flags
):
    dotenv.write_text("RETRY_DELAYS=1")
    for name, value in environment.items():
        monkeypatch.setenv(name, value)
    config.load(flags)
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize("source", ["de .env", "del entorno de esta terminal", "de la línea de"])
def test_a_wrong_value_is_reported_with_its_source(dotenv, monkeypatch, capsys, source):
    dotenv.write_text("QUEUE_TYPE=x")
    if "entorno" in source:
        monkeypatch.setenv("QUEUE_TYPE", "y")
    monkeypatch.setattr(sys, "argv", ["script.py", *["--queue-type=z"] * ("línea" in source)])
    with pytest.raises(SystemExit) as ended:
        cli.run(lambda: cli.Parser("").parse_args())
    assert ended.value.code == 78 and f"QUEUE_TYPE viene {source}" in capsys.readouterr().err
