"""The settings: where they come from, and which values are refused."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

import common
from terminal import cli, config
from terminal.config import DEFAULTS, ConfigError
from terminal.config._values import NAMES
from terminal.management import default_address
from terminal.urls import BrokerUrl, masked
from tests.support.settings import replace_folder
from tools.system import dotenv_file

pytestmark = pytest.mark.windows(reason="editors and shells of Windows write .env differently")
SECRET = "s3cr3t0"


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    """Use a folder without .env and an environment without settings."""
    replace_folder(monkeypatch, "ROOT", tmp_path)
    for name in NAMES:
        monkeypatch.delenv(name, raising=False)
    return tmp_path


def test_the_defaults_apply_without_settings(folder):
    found = config.load()
    assert found.urls == ("amqp://guest:guest@127.0.0.1:5672/%2F",)
    assert found.retry_delays == (5, 30, 120)
    assert found.state_dir == folder / ".state"
    assert found.queue_type == "quorum"


def test_a_flag_takes_precedence_over_environment_env_file_and_default(folder, monkeypatch):
    (folder / ".env").write_text(
        "RETRY_DELAYS=1\nQUEUE_TYPE=classic\nSTATE_DIR=añejo\n", encoding="utf-8"
    )
    monkeypatch.setenv("RETRY_DELAYS", "2")
    monkeypatch.setenv("QUEUE_TYPE", "quorum")
    found = config.load({"RETRY_DELAYS": "3", "QUEUE_TYPE": None})
    assert found.retry_delays == (3,)  # the flag
    assert found.queue_type == "quorum"  # the environment
    assert found.state_dir == folder / "añejo"  # .env
    assert found.urls == (DEFAULTS["RABBITMQ_URL"],)


def test_an_empty_variable_counts_as_unset(folder, monkeypatch):
    (folder / ".env").write_text("RETRY_DELAYS=\nQUEUE_TYPE=classic\n", encoding="utf-8")
    monkeypatch.setenv("QUEUE_TYPE", "")
    found = config.load()
    assert (found.retry_delays, found.queue_type) == ((5, 30, 120), "classic")


LINES = "# Contraseña\nQUEUE_TYPE=classic\nSTATE_DIR=añejo\n"


@pytest.mark.parametrize(
    "saved",
    [
        LINES.encode(),
        LINES.encode("utf-8-sig"),
        LINES.replace("\n", "\r\n").encode(),
        LINES.replace("\n", "\r").encode(),
        LINES.encode() + b"\x1a",
        LINES.replace("\n", "\r\n").encode("utf-16"),
        LINES.encode("utf-16-le"),
        b"\xfe\xff" + LINES.encode("utf-16-be"),
        LINES.encode("utf-16") + b"\x1a",
        LINES.replace("ñejo", " # ñ").encode("cp1252"),
        LINES.replace("ñejo", " # ñ").encode("cp850"),
    ],
    ids=[
        "UTF-8",
        "Notepad",
        "CRLF",
        "CR",
        "Ctrl-Z",
        "PowerShell",
        "cmd /u",
        "big endian",
        "copied PowerShell",
        "ANSI comments",
        "cmd comments",
    ],
)
def test_an_env_file_is_read_however_windows_saved_it(folder, saved):
    (folder / ".env").write_bytes(saved)
    found = config.load()
    assert found.queue_type == "classic"
    assert found.state_dir.name in ("añejo", "a")


@pytest.mark.parametrize("written", [r"C:\temp\nuevo\v2", r"'C:\temp\nuevo\v2'"])
def test_a_folder_of_windows_keeps_its_backslashes_outside_double_quotes(folder, written):
    (folder / ".env").write_text(f"STATE_DIR={written}", encoding="utf-8")
    assert config.load().state_dir == folder / r"C:\temp\nuevo\v2"


def test_a_folder_of_windows_between_double_quotes_gets_a_warning(folder, capsys):
    (folder / ".env").write_text(r'STATE_DIR="C:\temp\nuevo\v2"', encoding="utf-8")
    assert config.dotenv() == {"STATE_DIR": "C:\temp\nuevo\v2"}
    warning = capsys.readouterr().err
    assert warning.startswith("Aviso: STATE_DIR, en .env") and "comillas simples" in warning


@pytest.mark.parametrize("value", ["classic ", '"classic"', '"classic" ', "'classic'"])
def test_quotes_and_spaces_that_cmd_or_docker_leave_in_a_variable_do_not_count(monkeypatch, value):
    monkeypatch.setenv("QUEUE_TYPE", value)
    assert config.load().queue_type == "classic"


@pytest.mark.parametrize(
    "line",
    [
        "export QUEUE_TYPE=classic",
        "\tQUEUE_TYPE = classic\t# nota",
        'QUEUE_TYPE="classic" # nota',
        "\u00a0QUEUE_TYPE=classic\u00a0",
    ],
    ids=["shell", "tabs", "quotes", "copied from a web page"],
)
def test_a_line_of_an_env_file_may_have_more_than_its_name_and_value(folder, line):
    (folder / ".env").write_text(line, encoding="utf-8")
    assert config.load().queue_type == "classic"


def test_a_comment_that_is_the_value_of_a_setting_is_pointed_out(folder, capsys):
    (folder / ".env").write_text("STATE_DIR= # nota\nRABBITMQ_PASSWORD=#a\nTZ=UTC\n")
    config.load()
    [warning] = capsys.readouterr().err.splitlines()
    assert "STATE_DIR, en .env, empieza por #" in warning


def test_a_file_that_notepad_named_env_txt_is_pointed_out_and_not_read(folder, capsys):
    (folder / ".env.txt").write_text("QUEUE_TYPE=classic\n", encoding="utf-8")
    assert config.load().queue_type == "quorum"
    assert "hay un .env.txt, y el kit solo lee .env" in capsys.readouterr().err
    (folder / ".env").touch()
    config.load()
    assert capsys.readouterr().err == ""


def test_an_accent_in_a_code_page_is_an_error_that_names_its_line(folder):
    (folder / ".env").write_bytes("# Año\n\n\nRABBITMQ_VHOST=año\n".encode("cp1252"))
    with pytest.raises(ConfigError, match=r"La línea 4 de \.env .*UTF-8"):
        config.load()


def test_an_env_file_that_is_cut_within_a_letter_is_an_error(folder):
    (folder / ".env").write_bytes("STATE_DIR=a".encode("utf-16")[:-1])
    with pytest.raises(ConfigError, match=r"La línea 1 de \.env está cortada"):
        config.load()


@pytest.mark.parametrize(
    "text, expected",
    [
        ("amqp://${RABBITMQ_USER}:${RABBITMQ_PASSWORD}@h", "amqp://ana:pa$s@h"),
        ('"amqp://${RABBITMQ_USER}:x@${HOST_OF_CLASS:-h}"', "amqp://ana:x@h"),
        ("amqp://ana:x@${CLASS}", "amqp://ana:x@aula"),
        ("amqp://ana:$x$@h", "amqp://ana:$x$@h"),
        ("amqp://ana:a${x}b@h", "amqp://ana:a${x}b@h"),
        ("amqp://${x:${RABBITMQ_USER}${y:-@h", "amqp://${x:ana${y:-@h"),
        ("'amqp://ana:${RABBITMQ_USER}@h'", "amqp://ana:${RABBITMQ_USER}@h"),
    ],
)
def test_a_value_in_dotenv_may_name_a_line_above_it_or_the_environment(
    folder, monkeypatch, text, expected
):
    monkeypatch.setenv("CLASS", "aula")
    (folder / ".env").write_text(
        f"RABBITMQ_USER=ana\nRABBITMQ_PASSWORD=pa$s\nRABBITMQ_URL={text}", encoding="utf-8"
    )
    assert config.load().urls == (expected,)


@pytest.mark.parametrize(
    "lines, number",
    [
        (["A0=xxxxxxxxxx", *(f"A{n + 1}=" + f"${{A{n}}}" * 10 for n in range(11))], 6),
        (["A=" + "x" * 400_000, "B=" + "${A}" * 100_000], 2),
        (["A=" + "ñ" * 100_000, *["B=${A}"] * 10], 6),
    ],
    ids=["each line repeats the last", "one line", "many lines"],
)
def test_the_limit_of_dotenv_holds_after_its_variables_are_expanded(folder, lines, number):
    (folder / ".env").write_text("\n".join(lines), encoding="utf-8")
    with pytest.raises(ConfigError, match=f"su línea {number}, .env ocupa más de 1 MB"):
        config.load()


@pytest.mark.parametrize("piece", ["${", "${a:-"])
def test_a_long_value_of_unclosed_variables_stays_as_it_is(folder, piece):
    (folder / ".env").write_text(f"A={piece * 150_000}", encoding="utf-8")
    assert config.dotenv() == {"A": piece * 150_000}


@pytest.mark.parametrize(
    "line, meant",
    [
        ("RETRY_DELAY=1,2", "RETRY_DELAYS"),
        ("retry_delays=1,2", "RETRY_DELAYS"),
        ("RABBIT_URL=amqp://a:b@c", "RABBITMQ_URL"),
        ("QUEUETYPE=classic", "QUEUE_TYPE"),
    ],
)
def test_a_misspelt_name_in_dotenv_gets_a_warning_with_the_one_it_resembles(
    folder, capsys, line, meant
):
    (folder / ".env").write_text(line, encoding="utf-8")
    name = line.partition("=")[0]
    assert config.load().urls == (DEFAULTS["RABBITMQ_URL"],)
    assert capsys.readouterr().err == (
        f"Aviso: {name}, en .env, no es un ajuste del kit y no se usa. ¿Querías escribir {meant}?\n"
    )


@pytest.mark.parametrize(
    "line",
    [
        b"SMTP_USER=ana",
        b"SMTP_PORT=587",
        b"RABBITMQ_QUEUE=pedidos",
        b"DEBUG",
        b"[base de datos]",
        f"clave: {SECRET}".encode(),
        b'OLD_STATE_DIR="a" b',
        f'API_KEY="{SECRET}" y algo'.encode(),
        f"export API_KEY='{SECRET}".encode(),
        "TIENDA=Año nuevo".encode("cp1252"),
    ],
)
def test_a_line_of_another_program_stops_nothing(folder, capsys, line):
    (folder / ".env").write_bytes(line + b"\nQUEUE_TYPE=classic\n")
    assert config.load().queue_type == "classic"
    warning = capsys.readouterr().err
    assert "no se usa" in warning and "Querías" not in warning and SECRET not in warning


@pytest.mark.parametrize(
    "lines, lacks_url",
    [
        ("SMTP_HOST=correo", True),
        ("A=1\nB=2\nC=3\nMAIL_HOST=correo", True),
        ("email_host=correo\nSMTP_URL=", True),
        ("SMTP_HOST=correo\nSMTP_URL=smtp://correo", False),
        ("ADMIN_EMAIL=ana@eco.example", False),
    ],
)
def test_the_mail_settings_of_another_program_get_the_form_of_smtp_url(
    folder, capsys, monkeypatch, lines, lacks_url
):
    monkeypatch.delenv("SMTP_URL", raising=False)
    (folder / ".env").write_text(lines, encoding="utf-8")
    config.load()
    [warning] = capsys.readouterr().err.splitlines()
    for words in "Sin SMTP_URL no sale ningún correo", "SMTP_URL=smtp://usuario:contraseña@":
        assert (words in warning) == lacks_url


def test_all_the_lines_of_another_project_get_one_warning_with_the_hint(folder, capsys):
    lines = [f"APP_{number}=x\nAPP_{number} y {SECRET}\n" for number in range(135)]
    (folder / ".env").write_text("".join(lines) + "RETRY_DELAY=1\nQUEUE_TYPE=classic\n")
    assert config.load().queue_type == config.load().queue_type == "classic"
    assert capsys.readouterr().err == (
        "Aviso: 271 líneas de .env no son ajustes del kit y no se usan: APP_0, la línea 2, APP_1 y"
        " 268 más. ¿Querías escribir RETRY_DELAYS en lugar de RETRY_DELAY?\n"
    )


@pytest.mark.parametrize("line", ["RABBITMQ HOST=aula", "set QUEUE_TYPE=classic", "SMTP_URL: x"])
def test_a_garbled_line_with_a_setting_is_not_taken_for_another_programs(folder, line):
    (folder / ".env").write_text(line)
    with pytest.raises(ConfigError, match=r"línea 1 de \.env"):
        config.load()


@pytest.mark.parametrize(
    "line, attribute, words",
    [
        (b"SMTP_URL=localhost", "smtp_url", "SMTP_URL no vale"),
        (b"SMTP_FROM=ana", "smtp_from", "SMTP_FROM no vale"),
        (b'SMTP_FROM="Ana" <a@b.c>', "smtp_from", "línea 1 de .env no se entiende"),
        ("STATE_DIR=año".encode("cp1252"), "state_dir", "línea 1 de .env .*UTF-8"),
        (b"EVENT_FORMAT=plano", "event_format", "EVENT_FORMAT no vale"),
        (b"RABBITMQ_MANAGEMENT_URL=h", "management_url", "RABBITMQ_MANAGEMENT_URL no vale"),
    ],
)
def test_a_wrong_setting_stops_only_who_reads_it(folder, capsys, line, attribute, words):
    (folder / ".env").write_bytes(line)
    settings = replace(config.load(), queue_type="classic")
    assert capsys.readouterr().err == ""
    with pytest.raises(ConfigError, match=words) as raised:
        getattr(settings, attribute)
    assert settings.problems() == [str(raised.value)]
    assert getattr(replace(settings, **{attribute: "mended"}), attribute) == "mended"


@pytest.mark.parametrize(
    "change",
    [
        {"urls": "amqp://h"},
        {"urls": ()},
        {"urls": ("http://h",)},
        {"retry_delays": 5},
        {"queue_type": "stream"},
        {"dead_letter_queue": ""},
        {"declare": "queues"},
    ],
    ids=str,
)
def test_the_scripts_settings_refuse_what_those_of_common_refuse(change):
    with pytest.raises(ConfigError) as in_common:
        common.Settings(**change)
    with pytest.raises(ConfigError) as in_script:
        replace(config.load(), **change)
    assert str(in_script.value) == str(in_common.value)


def test_the_dead_letter_queue_is_never_among_the_consumers_queues():
    first, *others = config.load().queues
    assert replace(config.load(), dead_letter_queue=first).queues == tuple(others)


def test_a_flag_takes_precedence_over_a_line_that_cannot_be_read(folder):
    (folder / ".env").write_text('SMTP_FROM="Ana" <a@b.c>')
    assert config.load({"SMTP_FROM": "e@b.c"}).smtp_from == "e@b.c"


@pytest.mark.parametrize("tls", ["RABBITMQ_URL=amqps://h", "RABBITMQ_MANAGEMENT_URL=https://h"])
def test_a_wrong_ca_file_matters_only_with_tls(folder, tls):
    (folder / ".env").write_text("RABBITMQ_CA_FILE=none.pem")
    assert config.load().ca_file is None and "RABBITMQ_CA_FILE" in config.load().problems()[0]
    (folder / ".env").write_text(f"RABBITMQ_CA_FILE=none.pem\n{tls}")
    with pytest.raises(ConfigError, match="RABBITMQ_CA_FILE no vale"):
        config.load()


@pytest.mark.parametrize("url", ["http://api", "http://h/api/mq", "http://h/miapi"])
def test_api_is_removed_only_as_the_end_of_the_path(url):
    assert config.load({"RABBITMQ_MANAGEMENT_URL": url}).management_url == url


def test_an_open_quote_of_another_program_does_not_hide_a_setting(folder):
    (folder / ".env").write_text('TIENDA="Eco\nRABBITMQ_HOST="aula"\n', encoding="utf-8")
    with pytest.raises(ConfigError, match=r"línea 1 de \.env"):
        config.load()


@pytest.mark.parametrize(
    "lines, url",
    [
        ("RABBITMQ_USER=ana", "amqp://ana:guest@127.0.0.1:5672/%2F"),
        ("RABBITMQ_HOST=aula RABBITMQ_PORT=5673", "amqp://guest:guest@aula:5673/%2F"),
        ("RABBITMQ_PASS=luna RABBITMQ_VHOST=a/b", "amqp://guest:luna@127.0.0.1:5672/a%2Fb"),
        ("RABBITMQ_HOST=::1 RABBITMQ_VHOST=%2F", "amqp://guest:guest@[::1]:5672/%2F"),
        ("RABBITMQ_HOST=[::1] RABBITMQ_PORT=5671", "amqps://guest:guest@[::1]:5671/%2F"),
        ("RABBITMQ_HOST= RABBITMQ_PORT=tcp://10.0.0.1:5672", DEFAULTS["RABBITMQ_URL"]),
    ],
)
def test_without_a_url_it_is_built_from_its_parts(folder, capsys, lines, url):
    (folder / ".env").write_text(lines.replace(" ", "\n"), encoding="utf-8")
    assert config.load().urls == (url,)
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize("password", ["a@b:c/d?e#f,g", "5%41", " ñ€ ", '"x"', "${HOME}", "a\\nb"])
def test_a_password_given_as_a_part_may_have_any_character(folder, monkeypatch, password):
    (folder / ".env").write_text(f"RABBITMQ_PASSWORD='{password}'", encoding="utf-8")
    [of_file] = config.load().urls
    (folder / ".env").unlink()
    monkeypatch.setenv("RABBITMQ_PASS", password)
    assert config.load().urls == (of_file,)
    assert BrokerUrl(of_file).password == password
    assert masked(of_file) == "amqp://guest@127.0.0.1:5672/%2F"


def test_each_part_in_the_environment_takes_precedence_over_the_env_file(folder, monkeypatch):
    (folder / ".env").write_text("RABBITMQ_USER=ana\nRABBITMQ_PASSWORD=sol\n", encoding="utf-8")
    monkeypatch.setenv("RABBITMQ_PASS", "luna")
    monkeypatch.setenv("RABBITMQ_PORT", '"5673" ')
    assert config.load().urls == ("amqp://ana:luna@127.0.0.1:5673/%2F",)
    assert config.load({"RABBITMQ_URL": "amqp://h"}).urls == ("amqp://h",)


@pytest.mark.parametrize(
    "lines, unused",
    [
        ("RABBITMQ_URL=amqp://eva:x@h RABBITMQ_USER=ana", "RABBITMQ_USER"),
        ("RABBITMQ_URL=amqp://h RABBITMQ_PORT=ninguno", "RABBITMQ_PORT"),
        (f"RABBITMQ_PASSWORD=guest RABBITMQ_PASS={SECRET}", "RABBITMQ_PASS"),
        ("RABBITMQ_URL=amqp://eva:x@h:1 RABBITMQ_USER=guest RABBITMQ_PORT=1", None),
        ("RABBITMQ_PASSWORD=a%40b RABBITMQ_URL=amqp://eva:${RABBITMQ_PASSWORD}@h", None),
    ],
)
def test_a_part_that_another_setting_overrules_gets_a_warning(folder, capsys, lines, unused):
    (folder / ".env").write_text(lines.replace(" ", "\n"), encoding="utf-8")
    config.load()
    warning = capsys.readouterr().err
    assert warning.startswith(f"Aviso: {unused} no se usa") if unused else warning == ""
    assert SECRET not in warning


@pytest.mark.parametrize(
    "name, value",
    [
        *(
            ("RABBITMQ_HOST", host)
            for host in ("h:5672", f"amqp://g:{SECRET}@h", "a,b", "a b", "a..b", "h/v", "[]")
        ),
        *(("RABBITMQ_PORT", port) for port in ("x", "0", "65536", "15672", "-1", "٣")),
        ("RABBITMQ_VHOST", "ñ" * 128),
    ],
)
def test_an_invalid_part_is_named_without_its_value(folder, name, value):
    (folder / ".env").write_text(f"{name}={value}", encoding="utf-8")
    with pytest.raises(ConfigError, match=f"^{name} no vale: escribe") as raised:
        config.load()
    assert SECRET not in str(raised.value)


def test_an_unknown_name_in_dotenv_is_named_and_not_used(folder, capsys):
    (folder / ".env").write_text(
        "RABBITMQ_USER=ana\nCUPON=10\nQUEUE_TYPE=classic\n", encoding="utf-8"
    )
    assert config.load().queue_type == "classic"
    assert capsys.readouterr().err == (
        "Aviso: CUPON, en .env, no es un ajuste del kit y no se usa.\n"
    )


def test_a_url_without_its_name_in_dotenv_is_an_error_that_does_not_show_it(folder):
    (folder / ".env").write_text("QUEUE_TYPE=classic\namqp://ana:secret@h/%2F\n", encoding="utf-8")
    with pytest.raises(ConfigError, match=r"línea 2 de \.env") as raised:
        config.load()
    assert "secret" not in str(raised.value)


def test_a_flag_may_name_the_home_folder_and_must_name_one(monkeypatch, tmp_path):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("USERPROFILE", str(tmp_path))  # Windows
    assert config.load({"STATE_DIR": "~/x"}).state_dir == tmp_path / "x"
    with pytest.raises(ConfigError, match="STATE_DIR"):
        config.load({"STATE_DIR": ""})


@pytest.mark.parametrize(
    "text",
    ["localhost:15672", "http://ana:x@host:15672", "http://a?b", "http://host:0", "amqp://host"],
)
def test_a_management_address_that_is_none_is_refused(folder, text):
    with pytest.raises(ConfigError, match="RABBITMQ_MANAGEMENT_URL"):
        config.load({"RABBITMQ_MANAGEMENT_URL": text})


@pytest.mark.parametrize(
    "url, address",
    [
        ("amqp://ana:x@host/%2F", "http://host:15672"),
        ("amqps://host", "https://host:15671"),
        ("amqp://[::1]:5673", "http://[::1]:15673"),
        ("amqp://host:56720", "http://host:15672"),
    ],
)
def test_the_management_api_is_looked_for_beside_the_broker(url, address):
    assert default_address(url) == address


def test_a_relative_state_dir_flag_starts_at_the_working_directory(
    folder, tmp_path_factory, monkeypatch
):
    here = tmp_path_factory.mktemp("shell")
    monkeypatch.chdir(here)
    assert config.load({"STATE_DIR": "mine"}).state_dir == here / "mine"


def test_several_urls_form_one_cluster():
    found = config.load({"RABBITMQ_URL": "amqp://a:1, amqps://b/v ,"})
    assert found.urls == ("amqp://a:1", "amqps://b/v")


def test_the_vhost_may_be_written_as_celery_does():
    found = config.load({"RABBITMQ_URL": "amqp://ana:x@h//, amqp://h:5673//"}).urls
    assert found == ("amqp://ana:x@h/%2F", "amqp://h:5673/%2F")


URLS = [
    ",",
    "amqp://@h",
    "localhost",
    "guest",
    f"http://g:{SECRET}@h/",
    f"amqp:g:{SECRET}@h",
    f"amqp//g:{SECRET}@h",
    f"Amqps//g:{SECRET}@h",
    "amqp://",
    f"amqp://g:{SECRET}@",
    f"amqp://g:{SECRET}@:5672/",
    f"amqp://g:{SECRET}@h:0",
    f"amqp://g:{SECRET}@h:65536",
    f"amqp://g:{SECRET}@h:x",
    f"amqp://g:{SECRET}@h:-1",
    f"amqp://g:{SECRET}@h:+1",
    f"amqp://g:{SECRET}@h:1_0",
    f"amqp://g:{SECRET}@h:٣",
    f"amqp://g:{SECRET}@[::1",
    f"amqp://g:{SECRET}@{'a' * 64}/",
    f"amqp://g:{SECRET}@a..b/",
    f"amqp://g:{SECRET}/x@h/",
    f"amqp://g:12/{SECRET}@h",
    f"amqp://g:12/{SECRET}@h/%2F",
    f"amqp://g:{SECRET}#x@h/",
    f"amqp://g:12#{SECRET}@h",
    f"amqp://g:{SECRET}?x@h/",
    f"amqp://g:12?{SECRET}@h/",
    f"amqp://g:{SECRET},x@h/",
    f"amqp://g:{SECRET}@h/a/b",
    f"amqp://g:{SECRET}@h/{'v' * 256}",
    f"amqp://g:{SECRET}@h/?heartbeat=0",
    "amqp://g@h/",
    f"amqp://g:{SECRET} @h/",
    f"amqp://g:{SECRET}\n@h/",
    f"amqp://g:{SECRET}@h h/",
    f"amqp://g:{SECRET}\udcff@h/",
    f"amqp://g:{SECRET}@\udcff/",
    f"amqp://g:{SECRET}@h/\udcff",
    f"amqp://g\x1b[31m:{SECRET}@h:x/",
    " ",
    ",",
    " , ",
    f"amqp://g:{SECRET}@h/,nada",
]
SETTINGS = [
    *(("RABBITMQ_URL", url) for url in URLS),
    *(
        ("RETRY_DELAYS", delays)
        for delays in (
            "x",
            "0",
            "-1",
            "nan",
            "inf",
            "1e400",
            "86401",
            "5,,3",
            "1,5;30",
            "1,5 30",
            "5 días",
            ",",
            " ",
            "٣e9",
            ",".join("1" * 21),
            "9" * 5000,
            "\x1b[31m",
            "5\n\udcff",
            "0.0009",
        )
    ),
    *(("QUEUE_TYPE", kind) for kind in ("Qorum", "stream", "\x1b[31m\n", "x" * 5000)),
    ("STATE_DIR", "a\0b"),
    ("STATE_DIR", f"amqp://g:{SECRET}@h/x"),
    ("RABBITMQ_CA_FILE", f"amqp://g:{SECRET} x@h"),
    *(
        ("RABBITMQ_MANAGEMENT_URL", url)
        for url in ("h", "http://", f"http://g:{SECRET}@h", f"http://g:12/{SECRET}@h")
    ),
    *(
        ("SMTP_URL", url)
        for url in (
            "localhost:1025",
            "http://h",
            "smtp://",
            f"smtp://g:{SECRET}@",
            "smtp://g@h",
            f"smtp://:{SECRET}@h",
            f"smtp://g:{SECRET}@h:0",
            f"smtp://g:{SECRET}@h:x",
            f"smtp://g:{SECRET}@h:65536",
            f"smtp://g:{SECRET}/x@h",
            f"smtp://g:{SECRET}@h/x",
            f"smtp://g:{SECRET}#x@h",
            f"smtp://g:{SECRET}?x@h",
            f"smtp://g:{SECRET} @h",
            f"smtp://g:{SECRET}ñ@h",
            f"smtp://g:{SECRET}%C3%B1@h",
            f"smtp://g:{SECRET}\n@h",
            f"smtp://g:{SECRET}%0d%0aX@h",
            f"smtp://g:{SECRET}@{'a' * 64}",
            f"smtp://g:{SECRET}@[::1",
            f"smtp://g:{SECRET}@h\udcff",
            " ",
        )
    ),
    *(
        ("SMTP_FROM", address)
        for address in (
            "ana",
            "@eco.com",
            "Ana",
            "Ana <>",
            "Ana a@b.c",
            "Ana <a@b.c",
            "Ana <a@b.c> y más",
            "Ana <a@b.c>, Eva <e@b.c>",
            "Ana\r\nBcc: x@y <a@b.c>",
            "Ana <ñ@b.c>",
            "a@b@c",
            "a b@c",
            "ana@eco.com\r\nBcc: x@y",
            "ñ@eco.com",
            "a@b,c@d",
        )
    ),
]


@pytest.mark.parametrize("name, value", SETTINGS, ids=ascii)
def test_an_invalid_setting_is_named_without_its_password_and_exits_with_78(name, value):
    with pytest.raises(ConfigError, match=name) as raised:
        config.load({name: value})
    assert raised.value.exit_code == 78
    sentence = str(raised.value)
    assert sentence[0].isupper() and sentence.endswith(".") and len(sentence) < 350
    assert SECRET not in sentence


def test_delays_from_a_millisecond_to_a_day_are_valid():
    found = config.load({"RETRY_DELAYS": " 0.001, 0.5,86400,0.3333 "})
    assert found.retry_delays == (0.001, 0.5, 86400, 0.333)  # as the broker has it


@pytest.mark.parametrize(
    "url, shown",
    [
        ("amqp://ana:secret@h:1/v", "amqp://ana@h:1/v"),
        ("amqp://ana:se@cret@h", "amqp://ana@h"),
        ("amqp://h", "amqp://h"),
        ("amqp://:secret@h", "amqp://@h"),
        ("no se conoce ana:secret@h", "no se conoce ana@h"),
        ("RETRY_DELAYS='amqp://ana:se cret@h' no vale", "RETRY_DELAYS='amqp://ana@h' no vale"),
        ("--timeout: no vale para juan@eco.com", "--timeout: no vale para juan@eco.com"),
        ("amqp://ana:se'c ret@h", "amqp://ana@h"),
        ("amqp://an/a:se cret@h", "amqp://an/a@h"),
        ("no se conoce http://h:15672 juan@eco.com", "no se conoce http://h:15672 juan@eco.com"),
    ],
)
def test_a_url_is_shown_without_its_password(url, shown):
    assert masked(url) == shown


def test_a_rate_is_kept_and_a_stall_is_not_made_up_for(monkeypatch):
    clock, taken = [0.0], []

    def sleep(seconds: float) -> None:
        clock[0] += seconds

    monkeypatch.setattr(cli, "time", SimpleNamespace(monotonic=lambda: clock[0]))
    for number in cli.paced(range(40), 2, sleep):
        taken.append(clock[0])
        clock[0] += 5 if number == 20 else 0.01
    assert taken[20] == pytest.approx(10) and taken[-1] == pytest.approx(23.9)
    assert max(sum(at <= other < at + 1 for other in taken) for at in taken) <= 3


@pytest.mark.parametrize("end", ["\r\n", "\n", ""])
@pytest.mark.parametrize("password", [SECRET, f"{SECRET}x", "año€"])  # of even and odd length
@pytest.mark.parametrize(
    "first, second",
    [
        ("utf-8", "utf-16-le"),
        ("utf-8-sig", "utf-16"),
        ("utf-16", "utf-8"),
        ("utf-16-le", "cp1252"),
        ("utf-16-be", "utf-8"),
    ],
)
def test_a_line_that_a_shell_added_in_another_encoding_is_an_error_that_names_it(
    folder, first, second, password, end
):
    file = folder / ".env"
    saved = "# Cópialo\r\nQUEUE_TYPE=classic\r\n".encode(first)
    saved += f"RABBITMQ_PASSWORD={password}{end}".encode(second)
    file.write_bytes(saved)
    for use in config.dotenv, lambda: dotenv_file.write(file, {"RETRY_DELAYS": "3"}):
        with pytest.raises(ConfigError, match=r"^La línea 3 de \.env .*UTF-8") as raised:
            use()
        assert SECRET not in str(raised.value)
    assert file.read_bytes() == saved


@pytest.mark.parametrize(
    "first, second", [("utf-8", "utf-16-le"), ("utf-16", "utf-8"), ("utf-16-be", "utf-16-le")]
)
def test_a_setting_in_another_encoding_does_not_vanish_into_a_comment(folder, first, second):
    (folder / ".env").write_bytes("# fin".encode(first) + "RETRY_DELAYS=1\r\n".encode(second))
    with pytest.raises(ConfigError, match=r"La línea 1 de \.env está en otra codificación"):
        config.load()


@pytest.mark.parametrize(
    "name, usual, others",
    [
        ("QUEUE_TYPE", "quorum", ["Quorum", "QUÓRUM", " quorum "]),
        ("QUEUE_TYPE", "classic", ["CLASSIC"]),
        ("EVENT_FORMAT", "flat", ["Flat "]),
        ("RETRY_DELAYS", "5,30,120", ["5;30;120", "5 30 120", "[5, 30, 120]", "5,30,120,"]),
        ("RETRY_DELAYS", "0.5,30,120", ["500ms,30s,2m", "0.5 s 30 S 2 min"]),
        ("RABBITMQ_MANAGEMENT_URL", "http://h:15672", ["http://h:15672/#/queues"]),
        ("RABBITMQ_MANAGEMENT_URL", "http://h:1", ["http://h:1/api", "http://h:1/api/"]),
        ("RABBITMQ_MANAGEMENT_URL", "http://h/mq", ["http://h/mq/api", "http://h/mq/api/overview"]),
    ],
)
def test_another_spelling_of_a_value_means_the_same(folder, name, usual, others):
    for other in others:
        assert config.load({name: other}) == config.load({name: usual})


def test_another_name_of_this_computer_does_not_contradict_the_url(folder, capsys):
    (folder / ".env").write_text("RABBITMQ_HOST=LocalHost\nRABBITMQ_URL=amqp://127.0.0.1\n")
    config.load()
    assert capsys.readouterr().err == ""
