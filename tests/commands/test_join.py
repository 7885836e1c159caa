"""`kit.py join URL`: it explains what is wrong, and changes only its own lines of `.env`.

The broker of the class is at 127.0.0.2.
"""

import errno
import shutil
import socket
import ssl
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

import kit as kit_script
from terminal import config
from terminal.config.url_parts import MANAGEMENT_PORT
from terminal.sentences import causes
from tests.support.kit import Kit
from tests.support.other_host import OtherHost
from tests.support.paths import ROOT, WINDOWS, copy_packages
from tests.support.settings import replace_folder
from tools import environment
from tools.classroom import reachability
from tools.commands import join
from tools.system import dotenv_file
from tools.system.ports import free_port

pytestmark = [
    pytest.mark.windows(reason="students join a class from Windows, which writes their .env"),
    pytest.mark.any_broker,
    pytest.mark.skipif(sys.platform == "darwin", reason="macOS has no 127.0.0.2"),
]
GOOD = "amqp://ana:luna-7@192.168.1.20:5672/ana"


# ---------------------------------------------------------------- what was typed


@pytest.mark.parametrize(
    "typed, words",
    [
        (GOOD.replace("amqp:", "ampq:"), "empezar por amqp://"),
        (GOOD.replace("//", "/", 1), "empezar por amqp://"),
        (GOOD.replace("-", "\u2013"), "«\u2013»"),
        (GOOD.replace(":luna", ": luna"), "un espacio"),
        (GOOD.replace("168.1", "168,1"), "una coma"),
        (GOOD.replace("@", ""), "la @"),
        (GOOD.replace(":luna-7", ""), "usuario:contraseña"),
        (GOOD.replace("192.168.1.20", ""), "el servidor"),
        (GOOD.replace("192.168.1.20", "192.168.120"), "«192.168.120»: son cuatro números"),
        (GOOD.replace("192.168.1.20", "192.168.1.200.1"), "cuatro números"),
        (GOOD.replace("192.168.1.20", "192.168.1.2000"), "cuatro números"),
        (GOOD.replace("5672", "567Z"), "«567Z»"),
        (GOOD.replace("5672", "15672"), "la página de gestión"),
        (GOOD + "/", "una barra de más"),
    ],
)
def test_a_typing_error_is_told_with_its_part_before_anything_else(typed, words, tmp_path):
    with pytest.raises(config.ConfigError) as told:
        join.main(typed, None, yes=False)
    assert words in str(told.value)
    assert "luna" not in str(told.value).replace(join.EXAMPLE_URL, "")


def test_a_url_typed_in_two_words_has_a_space_too_many():
    first, second = GOOD.replace(":luna", ": luna").split()
    with pytest.raises(config.ConfigError, match="lleva un espacio"):
        kit_script.main(["join", first, second])


@pytest.mark.parametrize(
    "typed",
    [
        GOOD,
        "amqps://ana:luna-7@broker.ies.es/ana",
        "amqp://guest:guest@127.0.0.1:5672/%2F",
        "amqp://ana:luna-7@[fe80::1]:5672/clase",
    ],
)
def test_a_right_url_has_no_typing_error(typed):
    assert reachability.describe_url_typo(typed) == ""


# ---------------------------------------------------------------- the network


def unreachable(host: str, port: int) -> str:
    with pytest.raises(reachability.BrokerUnreachable) as told:
        reachability.check_broker_reachable(f"amqp://ana:luna-7@{host}:{port}/ana")
    return str(told.value)


def test_a_name_that_nobody_knows_is_told(monkeypatch):
    def unknown(*_, **__):  # a test must not query a name server
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    monkeypatch.setattr(socket, "getaddrinfo", unknown)
    assert "ningún equipo «pc-profe»" in unreachable("pc-profe", 5672)


def test_a_port_without_a_broker_is_told_from_one_with_another_program(monkeypatch):
    monkeypatch.setattr(reachability, "CONNECT_TIMEOUT_S", 0.5)
    assert "en su puerto" in unreachable("127.0.0.2", free_port())
    with socket.create_server(("127.0.0.2", 0)) as page:
        page.settimeout(10)
        assert "no es un broker" in unreachable("127.0.0.2", page.getsockname()[1])


@pytest.mark.skipif(sys.platform != "linux", reason="others refuse when the backlog is full")
def test_a_firewall_that_drops_all_is_told_from_a_port_without_a_broker(monkeypatch):
    monkeypatch.setattr(reachability, "CONNECT_TIMEOUT_S", 0.5)
    with socket.socket() as full:
        full.bind(("127.0.0.2", 0))
        full.listen(0)
        waiting = []
        for _ in range(3):  # fill the backlog: the kernel then drops packets, like a firewall
            waiting.append(socket.socket())
            waiting[-1].setblocking(False)
            waiting[-1].connect_ex(full.getsockname())
        assert "cortafuegos" in unreachable(*full.getsockname())
        for each in waiting:
            each.close()


@pytest.mark.parametrize("code", [errno.EHOSTUNREACH, errno.EHOSTDOWN])  # the latter on a Mac
def test_a_machine_that_is_off_is_told(code, monkeypatch):
    def off(*_):
        raise OSError(code, "Host is down")

    monkeypatch.setattr(socket, "create_connection", off)
    assert "En esta red no hay ningún equipo 127.0.0.2" in unreachable("127.0.0.2", 5672)


@pytest.mark.parametrize(
    "own, silence, nobody",
    [
        ("192.168.1.31", "el cortafuegos de ese equipo", "En esta red no hay ningún equipo"),
        ("192.168.43.7", "parece estar en otra red", "conéctate a la red del aula"),
    ],
)
def test_another_network_is_told_from_a_machine_that_hides_or_is_off(own, silence, nobody):
    theirs = "192.168.1.20"
    assert silence in reachability.explain_timeout(theirs, 5672, own, theirs)
    assert nobody in reachability.explain_no_route(theirs, own, theirs)


# ---------------------------------------------------------------- the broker


@pytest.fixture
def laptop(tmp_path, monkeypatch):
    """Return the kit's folder of a student, with nothing in it."""
    replace_folder(monkeypatch, "ROOT", tmp_path)
    monkeypatch.setattr(environment, "enter", lambda yes: None)
    for name in config.DEFAULTS:
        monkeypatch.delenv(name, raising=False)
    monkeypatch.chdir(tmp_path)
    return tmp_path


@pytest.fixture
def broker(shared_node):
    """Return the address of a broker on which `ana` has a vhost of that name."""
    management = shared_node.management
    management.request("PUT", "users/ana", {"password": "luna-7", "tags": "management"})
    management.create_vhost("ana")
    management.request(
        "PUT", "permissions/ana/ana", {"configure": ".*", "write": ".*", "read": ".*"}
    )
    port = free_port()
    page = port + 10_000  # where the kit looks for it
    with OtherHost(shared_node.port, port=port), OtherHost(shared_node.management_port, port=page):
        yield f"127.0.0.2:{port}"
    management.delete_vhost("ana")
    management.request("DELETE", "users/ana")


def test_it_writes_env_once_and_says_what_to_type_next(laptop, broker, capsys):
    url = f"amqp://ana:luna-7@{broker}/ana"
    assert join.main(f" '{url}' ", None, yes=False) == 0
    shown = capsys.readouterr().out
    assert "Todo listo" in shown and "python loyalty_consumer_simple.py" in shown
    assert "como comentario" not in shown
    assert "luna" not in shown
    assert (laptop / ".env").read_text() == f"RABBITMQ_URL={url}\n"
    written = (laptop / ".env").stat().st_mtime_ns
    assert join.main(url, None, yes=False) == 0
    assert "no cambia nada" in capsys.readouterr().out
    assert (laptop / ".env").stat().st_mtime_ns == written
    assert config.load().urls == (url,)


@pytest.mark.parametrize(
    "login, vhost, words",
    [
        ("ana:luna-1", "ana", "revisa los dos, letra a letra"),
        ("anna:luna-7", "ana", "Revisa cuál de los dos"),
        ("ana:luna-7", "anna", "ningún vhost «anna»"),
        ("ana:luna-7", "%2F", "ningún vhost «/»"),
        ("ana:luna-7", "", "le falta el final: detrás del puerto va /ana"),
        ("guest:wrong", "ana", "guest solo entra desde el equipo del broker"),
    ],
)  # guest's real password would work here
def test_a_login_that_the_broker_refuses_is_told_with_its_part(login, vhost, words, laptop, broker):
    with pytest.raises(config.ConfigError) as told:
        join.main(f"amqp://{login}@{broker}/{vhost}", None, yes=False)
    assert words in str(told.value) and "luna" not in str(told.value)
    assert not (laptop / ".env").exists()


def test_a_broker_without_tls_is_told(laptop, broker):
    with pytest.raises(reachability.BrokerUnreachable) as told:
        join.main(f"amqps://ana:luna-7@{broker}/ana", None, yes=False)
    assert "ahí no se habla TLS" in str(told.value) and "broker up" not in str(told.value)


def test_a_port_that_closes_without_answering_tls_is_told_the_same():
    assert "ahí no se habla TLS" in causes.describe(ssl.SSLEOFError())


def test_the_page_of_a_classroom_on_another_port_is_written_and_forgotten(
    laptop, broker, shared_node
):
    page = shared_node.management_url
    url = f"amqp://ana:luna-7@{broker}/ana"
    join.main(url, page, yes=False)
    assert config.load().management_url == page
    join.main(url, None, yes=False)
    assert config.load().management_url == ""


def test_no_management_api_is_sought_at_a_port_that_does_not_exist(monkeypatch):
    """Some systems would connect to that number modulo 65536."""
    asked = []

    def refuse(address, *_, **__):
        asked.append(address[1])
        raise ConnectionRefusedError

    monkeypatch.setattr(socket, "create_connection", refuse)
    url = "amqp://ana:luna-7@127.0.0.2:56720/ana"
    assert join.management_url_to_save(url, "") == "" and join.describe_clock_skew(url, None) == ""
    assert set(asked) == {MANAGEMENT_PORT}


def test_a_page_that_does_not_speak_http_tells_no_time():
    def answer() -> None:
        program, _ = other.accept()
        with program:
            program.recv(4096)
            program.sendall(b"\x15\x03\x03\0\x02\x02F")  # a TLS alert

    with socket.create_server(("127.0.0.2", 0)) as other, ThreadPoolExecutor(1) as thread:
        answered = thread.submit(answer)
        assert join.fetch_management_date_header(f"http://127.0.0.2:{other.getsockname()[1]}") == ""
        answered.result()


def test_a_clock_that_is_wrong_and_a_variable_that_wins_are_named(
    laptop, broker, monkeypatch, capsys
):
    now = join.time.time
    monkeypatch.setattr(join.time, "time", lambda: now() - 3 * 3600)
    monkeypatch.setenv("RABBITMQ_URL", "amqp://guest:guest@127.0.0.1:5672/%2F")
    join.main(f"amqp://ana:luna-7@{broker}/ana", None, yes=False)
    shown = capsys.readouterr().out
    assert "3 horas atrasado" in shown
    assert "variable de entorno RABBITMQ_URL" in shown
    assert ("Remove-Item Env:" if WINDOWS else "unset ") + "RABBITMQ_URL" in shown


@pytest.mark.not_on_windows("it borrows .venv through a symbolic link")
def test_after_it_the_scripts_of_that_folder_use_the_broker(broker, tmp_path):
    """In a process, and in a copy of the kit."""
    folder = tmp_path / "kit"
    copy_packages(folder, "tools")
    for file in [*ROOT.glob("*.py"), ROOT / "requirements.txt"]:
        shutil.copy(file, folder)
    (folder / ".venv").symlink_to(environment.VENV.resolve(), target_is_directory=True)
    clean = {
        name: value
        for name, value in Kit("", tmp_path).environment().items()
        if name not in config.DEFAULTS
    }

    def run(*arguments: str):
        return subprocess.run(
            [sys.executable, *arguments],
            cwd=folder,
            env=clean,
            timeout=60,
            capture_output=True,
            text=True,
            encoding="utf-8",
        )

    joined = run(
        "-c",
        "from terminal import cli; from tools.commands import join; cli.run(lambda:"
        f" join.main('amqp://ana:luna-7@{broker}/ana', None, False))",
    )
    assert joined.returncode == 0, joined.stdout + joined.stderr
    created = run("setup_queues.py")
    assert created.returncode == 0 and "loyalty_queue" in created.stdout, created.stderr


# ---------------------------------------------------------------- .env


OLD = "amqp://guest:guest@127.0.0.1/%2F"
ENV = f"# El broker\n\n  export RABBITMQ_URL = '{OLD}'  # mío\nRETRY_DELAYS=1,2,4"


@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le"])
def test_all_other_lines_keep_their_text_and_are_saved_in_utf8(encoding, line_end, laptop):
    file = laptop / ".env"
    file.write_bytes(ENV.replace("\n", line_end).encode(encoding))
    assert dotenv_file.write(file, {"RABBITMQ_URL": GOOD})
    text = file.read_text(encoding="utf-8")
    assert text.split("\n") == [
        "# El broker",
        "",
        f"#  export RABBITMQ_URL = '{OLD}'  # mío",
        f"RABBITMQ_URL={GOOD}",
        "RETRY_DELAYS=1,2,4",
    ]
    assert config.load().urls == (GOOD,)
    assert config.load().retry_delays == (1, 2, 4)
    assert not dotenv_file.write(file, {"RABBITMQ_URL": GOOD})


def test_a_comment_in_an_ansi_code_page_is_not_rewritten_and_its_line_is_named(laptop):
    file = laptop / ".env"
    saved = "RETRY_DELAYS=1\r\n# contraseña\r\n".encode("cp1252")
    file.write_bytes(saved)
    assert not dotenv_file.write(file, {"RETRY_DELAYS": "1"})
    with pytest.raises(config.ConfigError, match=r"La línea 2 de \.env .*UTF-8"):
        dotenv_file.write(file, {"RABBITMQ_URL": GOOD})
    assert file.read_bytes() == saved


def test_the_end_of_ms_dos_does_not_hide_the_new_line(laptop):
    file = laptop / ".env"
    file.write_bytes(b"RETRY_DELAYS=1\x1a")
    dotenv_file.write(file, {"RABBITMQ_URL": GOOD})
    assert file.read_text() == f"RETRY_DELAYS=1\nRABBITMQ_URL={GOOD}\n"


def test_a_setting_that_is_removed_stays_as_a_comment(laptop, caplog):
    file = laptop / ".env"
    file.write_text('OTRO="x" y\n\nQUEUE_TYPE=classic')
    dotenv_file.write(file, {"QUEUE_TYPE": ""})
    assert file.read_text() == 'OTRO="x" y\n\n#QUEUE_TYPE=classic\n'
    assert caplog.text == ""  # python-dotenv would complain of the first line, in English.


@pytest.mark.not_on_windows("it has no modes, and a link needs a privilege")
@pytest.mark.parametrize("mode", [None, 0o400, 0o600, 0o640, 0o644])
def test_a_linked_env_stays_a_link_and_is_private_whatever_its_mode_was(laptop, mode):
    file, target = laptop / ".env", laptop / "ajustes"
    file.symlink_to(target)
    if mode:
        target.write_text(ENV, encoding="utf-16")
        target.chmod(mode)
    dotenv_file.write(file, {"RABBITMQ_URL": GOOD})
    assert file.is_symlink() and config.load().urls == (GOOD,)
    assert target.stat().st_mode & 0o777 == 0o600
    assert sorted(laptop.iterdir()) == [file, target]


def test_a_backslash_in_the_url_is_saved_percent_encoded(laptop, broker, shared_node):
    user = {"password": r"a$b\\'c", "tags": "management"}
    shared_node.management.request("PUT", "users/ana", user)
    assert join.main(f"amqp://ana:{user['password']}@{broker}/ana", None, yes=False) == 0
    assert config.load().urls == (f"amqp://ana:a$b%5C%5C'c@{broker}/ana",)


def test_to_and_fro_between_two_urls_leaves_one_comment_each(laptop):
    file = laptop / ".env"
    for url in [GOOD, OLD] * 3:
        dotenv_file.write(file, {"RABBITMQ_URL": url})
    assert sorted(file.read_text().split()) == sorted(
        [f"#RABBITMQ_URL={OLD}", f"#RABBITMQ_URL={GOOD}", f"RABBITMQ_URL={OLD}"]
    )
    assert config.load().urls == (OLD,)
