"""What only Windows shows. On Linux: tests/windows/run.py."""

import codecs
import json
import subprocess
import sys
import zipfile

import pytest

from tests.support.kit import Kit
from tests.support.paths import ROOT
from tests.support.refusals import DEAD, EMAIL, SETUP, assert_refused
from tests.support.waiting import wait_until
from tools.brokers import discovery
from tools.brokers.control.node_errors import NodeError
from tools.brokers.private import node, portable
from tools.brokers.private.class_listener import MAX_CLASS_MESSAGE_BYTES
from tools.judge.hand_in.run_command import split_command
from tools.judge.harness.program import ProgramUnderTest
from tools.system import processes
from tools.system.child import ScriptProcess
from tools.system.ports import free_port

pytestmark = [
    pytest.mark.only_on_windows(reason="no other system shows this"),
    pytest.mark.any_broker,
]
AS_INSTALLED = {"PYTHONUTF8": "", "PYTHONIOENCODING": "", "MSYSTEM": ""}


@pytest.fixture
def offline(tmp_path):
    return Kit(f"amqp://127.0.0.1:{free_port()}", tmp_path / "state")


# ---------------------------------------------------------------- output


def redirected(kit, *command: str) -> bytes:
    file = kit.state.with_name("informe.txt")
    with file.open("wb") as stream:
        assert kit.run(*command, stdout=stream, **AS_INSTALLED).returncode == 0
    return file.read_bytes()


def at_a_console(kit, program: str, **environment) -> bytes:
    """Return what a program with a console in code page 850 writes into a pipe."""
    begin = "import ctypes, sys; ctypes.windll.kernel32.SetConsoleOutputCP(850);"
    return subprocess.run(
        [sys.executable, "-c", f"{begin} sys.stdin = open('CONIN$'); {program}"],
        cwd=ROOT,
        env=kit.environment(**AS_INSTALLED | environment),
        stdin=subprocess.DEVNULL,
        capture_output=True,
        creationflags=subprocess.CREATE_NO_WINDOW,
        timeout=60,
    ).stdout


def test_a_file_gets_what_the_screen_shows_and_json_gets_no_mark(kit):
    report = redirected(kit, "kit.py", "doctor")
    assert report.startswith("\ufeff✔ Python".encode()) and report.count(codecs.BOM_UTF8) == 1
    assert "─ email_queue" in redirected(kit, SETUP).decode()
    assert json.loads(redirected(kit, SETUP, "--show", "json").decode("ascii"))


@pytest.mark.parametrize(
    "shell, read",
    [("", "OK X ├─ año -> ?".encode("cp850")), ("MINGW64", "✔ ✘ ├─ año → 🐇".encode())],
    ids=["PowerShell and more", "Git Bash"],
)
def test_a_pipe_gets_the_encoding_in_which_its_shell_reads(offline, shell, read):
    program = (
        "from terminal import console; console.set_up(); console.print_line('✔ ✘ ├─ año → 🐇')"
    )
    assert at_a_console(offline, program, MSYSTEM=shell).strip() == read


def test_colours_are_switched_on_without_a_shell(offline):
    assert (
        at_a_console(
            offline,
            """import msvcrt
from terminal import console
started, pipe, sys.stdout = [], sys.stdout, open(__import__("os").open("CONOUT$", 2), "w")
sys.addaudithook(lambda name, _: name in ("os.system", "subprocess.Popen") and started.append(name))
handle, mode = ctypes.c_void_p(msvcrt.get_osfhandle(sys.stdout.fileno())), ctypes.c_ulong()
ctypes.windll.kernel32.SetConsoleMode(handle, 3)
console.set_up()
ctypes.windll.kernel32.GetConsoleMode(handle, ctypes.byref(mode))
print(mode.value, started, file=pipe, flush=True)""",
        ).strip()
        == b"7 []"
    )


@pytest.mark.parametrize("command", [("kit.py", "broker", "status"), ("kit.py", "nada"), (SETUP,)])
def test_advice_says_py_and_never_python(offline, command):
    result = offline.run(*command)
    said = result.stdout + result.stderr
    assert " py kit.py " in said and "python kit.py" not in said


# ---------------------------------------------------------------- names


@pytest.mark.parametrize("name", ["mal?.jsonl", "10:30.jsonl"])
def test_an_export_under_a_name_that_windows_refuses_asks_for_another_name(kit, name):
    assert_refused(kit.call(DEAD, "--export", name), 78, "elige otro nombre")


def test_a_state_dir_that_windows_refuses_is_refused_by_the_doctor_too(offline):
    assert_refused(offline.call(EMAIL, STATE_DIR="que?"), 78, "elige otro nombre")
    assert "✘ STATE_DIR no vale" in offline.run("kit.py", "doctor", STATE_DIR="que?").stdout


# ---------------------------------------------------------------- processes


def test_the_judge_kills_a_program_with_its_children_without_taskkill(tmp_path):
    sleeps = "import os, time; print(os.getpid(), flush=True); time.sleep(120)"
    program = ProgramUnderTest(
        ["cmd", "/c", sys._base_executable, "-c", sleeps], tmp_path, {}, print
    )
    program.start()
    wait_until(program.last_output_lines, "its pid")
    program.kill_and_wait()
    wait_until(lambda: not processes.exists(int(program.last_output_lines()[0])), "the child's end")


def test_the_board_kills_a_consumer(kit):
    script = ScriptProcess("loyalty_consumer_simple", (), kit.environment())
    script.read_lines(lambda _: None)
    wait_until(lambda: kit.consumers("loyalty_queue"), "the consumer")
    script.kill()
    assert script.wait(30) == 1
    wait_until(lambda: not kit.consumers("loyalty_queue"), "its end")


def test_the_demo_plays_to_its_end_without_a_console(kit):
    result = kit.using(management=kit.node.management_url).run_ok("kit.py", "demo", timeout=300)
    assert "\n5. " in result.stdout and "Enter" not in result.stdout


# ---------------------------------------------------------------- batch files

# It passes its arguments on as RabbitMQ's own rabbitmqctl.bat does.
BATCH_FILE = """@echo off
setlocal
set STAR=%*
setlocal enabledelayedexpansion
"!PYTHON!" "!RECORDER!" !STAR!
"""
RECORDER = "import json, sys; json.dump(sys.argv[1:], open(__file__ + '.json', 'w')); print('ok')"


@pytest.fixture
def received(tmp_path, monkeypatch):
    """Put a rabbitmqctl.bat on PATH, and return a function that gives its last arguments."""
    folder = tmp_path / "RabbitMQ Server"
    folder.mkdir()
    for name in "rabbitmqctl.bat", "rabbitmq-server.bat":
        (folder / name).write_text(BATCH_FILE)
    (tmp_path / "record.py").write_text(RECORDER)
    monkeypatch.setattr(portable, "FOLDER", tmp_path)
    monkeypatch.setenv("PATH", str(folder), prepend=";")
    monkeypatch.setenv("PYTHON", sys._base_executable)
    monkeypatch.setenv("RECORDER", str(tmp_path / "record.py"))
    return lambda: json.loads((tmp_path / "record.py.json").read_bytes())


def test_a_batch_file_gets_its_arguments_as_they_are(received, tmp_path):
    arguments = ["eval", "<<1,2>>.", r"C:\I&D\input.json", "a|b", "mi código"]
    node.Node(tmp_path / "node").ctl(*arguments)
    assert received() == arguments


def test_the_whole_call_for_a_class_reaches_rabbitmqctl(received, tmp_path):
    node.Node(tmp_path / "node").class_listener.listen("")
    [action, call] = received()
    assert action == "eval" and call.endswith(f",{MAX_CLASS_MESSAGE_BYTES}).")


def test_the_judge_starts_a_batch_file_that_is_named_without_its_suffix(received, tmp_path):
    program = ProgramUnderTest(
        split_command('rabbitmqctl run "a b"', "--program"), tmp_path, {}, print
    )
    program.start()
    wait_until(lambda: program.exit_code is not None, "its end")
    assert received() == ["run", "a b"]


# ---------------------------------------------------------------- RabbitMQ from two zips

# No RabbitMQ for Windows runs here. This script shows what the real one would be started with.
START_SCRIPT = '@if exist "%ERLANG_HOME%\\bin\\erl.exe" echo found erlang for %RABBITMQ_NODENAME%'


@pytest.fixture
def zips(tmp_path, monkeypatch):
    monkeypatch.setattr(portable, "FOLDER", tmp_path)
    made = tmp_path / "otp_win64_27.3.4.zip", tmp_path / "rabbitmq-server-windows-4.3.8.zip"
    for file, name in zip(made, ["bin/erl.exe", "rabbitmq_server-4.3.8/sbin/rabbitmq-server.bat"]):
        with zipfile.ZipFile(file, "w") as archive:
            archive.writestr(name, START_SCRIPT + "\r\n")
    return made


def test_two_zips_are_unpacked_and_the_start_script_of_one_finds_the_erlang_of_the_other(
    zips, tmp_path
):
    discovery.require_server(yes=False)
    with pytest.raises(NodeError, match="found erlang for kit-"):
        node.Node(tmp_path / "node").start()


def test_a_zip_that_is_cut_or_missing_is_named(zips):
    zips[0].write_bytes(zips[0].read_bytes()[:50])
    with pytest.raises(portable.UnpackError, match="otp_win64_27.3.4.zip está cortado"):
        discovery.require_server(yes=False)
    zips[0].unlink()
    with pytest.raises(portable.UnpackError, match="falta otp_win64_"):
        discovery.require_server(yes=False)
