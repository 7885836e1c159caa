"""Text files as people save them, and `.env` as three programs read it."""

import json
import os
import subprocess
from pathlib import Path

import pytest
from dotenv import dotenv_values

from terminal import config
from terminal.text_files import MAX_BYTES, FileTooLarge, UnreadableText, read_text, require_readable
from tests.support.settings import replace_folder
from tools.classroom.roster.rows import InvalidRoster, read_roster_text
from tools.system import dotenv_file, own_files, shell

pytestmark = pytest.mark.windows(reason="editors and shells of Windows write other encodings")
TEXT = "Íñigo\n王伟 李娜 上官 😊\n\nfin"
LINES_AS_COMPOSE_READS_THEM = {
    "A= # nota": "# nota",
    "A= #uno # dos": "#uno",
    "A='' # nota": "",
    "A=x # nota": "x",
    r"A='a\\b'": r"a\\b",
    r"A='a\\\'b' # 'nota'": r"a\\'b",
    r'A="a\tb"': "a\tb",
    r'A="a\\tb"': r"a\tb",
    "A='a${b}c'": "a${b}c",
}
PASSWORDS = ["luna-7", "a$b", "$$", "#a #b", "a'b", 'a"b', " a b ", r"a\\b", "a\\", r"""$a\t'" #"""]


@pytest.fixture
def file(tmp_path, monkeypatch):
    replace_folder(monkeypatch, "ROOT", tmp_path)
    return tmp_path / ".env"


@pytest.fixture
def read_by_compose(file):
    """Return a function that gives the value that Docker Compose reads for A."""
    if shell.failure_of(["docker", "compose", "version"], 60) is not None:
        pytest.skip("no docker compose")
    services = {"services": {"s": {"image": "none", "environment": {"A": "${A}"}}}}
    file.with_name("compose.yml").write_text(json.dumps(services))

    def read() -> str:
        command = ["docker", "compose", "-p", "test", "config", "--format", "json"]
        shown = json.loads(subprocess.check_output(command, cwd=file.parent, timeout=60))
        return shown["services"]["s"]["environment"]["A"].replace("$$", "$")

    return read


@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("mark", ["", "\ufeff"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
def test_a_file_gives_the_same_text_however_it_was_saved(file, encoding, mark, line_end):
    for text in TEXT, f"{TEXT}\n":
        for end in b"", b"\x1a", "\x1a".encode(encoding):
            file.write_bytes((mark + text.replace("\n", line_end)).encode(encoding) + end)
            assert read_text(file) == text


@pytest.mark.parametrize(
    "saved, text",
    [
        *((empty, "") for empty in (b"", b"\x1a", b"\xff\xfe", b"\xfe\xff", b"\xef\xbb\xbf")),
        *((letter, "a") for letter in (b"a", b"a\0", b"\0a", b"a\0\x1a")),
        (b"abc", "abc"),
    ],
)
def test_a_file_of_three_bytes_or_fewer_is_read(file, saved, text):
    file.write_bytes(saved)
    assert read_text(file) == text


@pytest.mark.parametrize("saved", [b"\0", b"\xff", b"a\0b", b"\xff\xfea", b"\xfe\xff\0", b"a\xc3"])
def test_a_short_file_that_is_cut_gets_a_sentence(file, saved):
    file.write_bytes(saved)
    with pytest.raises(UnreadableText, match=r"^La línea 1 de \.env "):
        require_readable(file, read_text(file))


@pytest.mark.parametrize("line, value", LINES_AS_COMPOSE_READS_THEM.items())
def test_a_line_of_env_means_what_it_means_to_docker_compose(file, line, value):
    file.write_text(f"{line}\n")
    assert config.dotenv() == {"A": value}


@pytest.mark.parametrize("password", PASSWORDS)
def test_the_kit_and_python_dotenv_read_a_password_as_it_was_given(file, password):
    dotenv_file.write(file, {"A": password, "B": "'b'"})
    assert config.dotenv() == dotenv_values(file) == {"A": password, "B": "'b'"}


@pytest.mark.parametrize("password", ["a${b}c", r"$a\\b", "$a\\", r"$a\'b"])
def test_a_password_that_they_would_read_differently_is_not_written(file, password):
    with pytest.raises(config.ConfigError, match="El valor de A no se puede guardar"):
        dotenv_file.write(file, {"B": "b", "A": password})
    assert not any(file.parent.iterdir())


@pytest.mark.slow
@pytest.mark.docker
def test_docker_compose_itself_reads_those_lines_and_passwords_alike(file, read_by_compose):
    for line, value in LINES_AS_COMPOSE_READS_THEM.items():
        file.write_text(f"{line}\n")
        assert read_by_compose() == value
    for password in PASSWORDS:
        dotenv_file.write(file, {"A": password})
        assert read_by_compose() == password


def test_a_file_may_be_as_large_as_the_limit_and_no_larger(file):
    file.write_text("12345")
    assert read_text(file, max_bytes=5) == "12345"
    with pytest.raises(FileTooLarge):
        read_text(file, max_bytes=4)


@pytest.mark.skipif(os.name == "nt", reason="Windows has no /dev/zero")
def test_a_file_without_an_end_is_refused():
    with pytest.raises(FileTooLarge):
        read_text(Path("/dev/zero"))
    with pytest.raises(config.ConfigError, match="RABBITMQ_CA_FILE no vale"):
        config.load({"RABBITMQ_CA_FILE": "/dev/zero"})


def test_a_huge_file_is_no_env_file_no_class_list_and_no_file_of_the_kit(file, tmp_path):
    with file.open("wb") as stream:
        stream.truncate(MAX_BYTES + 1)
    with pytest.raises(config.ConfigError, match=r"\.env ocupa más de 1 MB"):
        config.load()
    with pytest.raises(InvalidRoster, match="ocupa más de 10 MB"):
        read_roster_text(file)
    assert not own_files.is_safe_to_overwrite(file, tmp_path, has_kit_format=lambda _: True)
