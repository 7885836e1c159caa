"""Text from events is cleaned before it is printed on a terminal."""

import errno
import io
import json
import os
import subprocess
import sys
from argparse import Namespace

import pytest

from terminal import cli, console, questions, tally
from terminal.config import KitError
from tests.support.paths import ROOT
from tools.system import piped_input

pytestmark = pytest.mark.windows(reason="Windows has its own consoles and code pages")


class IdleShell(io.StringIO):
    """As IDLE's streams, it says that it is a terminal and has no file."""

    def isatty(self) -> bool:
        return True


class Terminal(IdleShell):
    def fileno(self) -> int:
        return -1


@pytest.fixture(autouse=True)
def plain(monkeypatch):
    monkeypatch.setattr("terminal.console._output._json_mode", False)
    for name in ("NO_COLOR", "TERM"):
        monkeypatch.delenv(name, raising=False)


@pytest.mark.parametrize("text", [
    "\x1b[2J\x1b[H", "\x1b]0;título\x07", "\x9b31m", "\r\n", "a\tb", "\x00", "\x7f", "\x08" * 9,
    "\u2028", "\u2029", "\u202egpj.exe", "\u2066x\u2069", "\u200f", "\u061c", "\ud800"])
def test_control_and_reordering_characters_are_replaced(text):
    cleaned = console.clean(text)
    assert len(cleaned) == len(text) and "\ufffd" in cleaned
    assert all(char.isprintable() for char in cleaned)
    cleaned.encode()


@pytest.mark.parametrize("text", ["José Ñandú", "e\u0301", "🎉", "👩‍👩‍👧", "🏳️‍🌈", "محمد", "王小明",
                                  "¡Hola! → ✔"])
def test_accents_emoji_and_other_alphabets_are_kept(text):
    assert console.clean(text) == text


def test_clean_accepts_any_value():
    assert console.clean(None) == "None" and console.clean(7) == "7"


def test_only_a_terminal_gets_colour(monkeypatch):
    assert console.paint("hecho", "ok", io.StringIO()) == "hecho"
    assert console.paint("hecho", "ok", Terminal()) == "\x1b[1;38;5;28mhecho\x1b[0m"
    monkeypatch.setenv("NO_COLOR", "1")
    assert console.paint("hecho", "ok", Terminal()) == "hecho"
    monkeypatch.delenv("NO_COLOR")
    monkeypatch.setenv("TERM", "dumb")
    assert console.paint("hecho", "ok", Terminal()) == "hecho"


def test_idle_gets_no_escape_codes_and_can_answer_a_question(monkeypatch):
    for name in ("stdin", "stdout", "stderr"):
        monkeypatch.setattr(sys, name, IdleShell("s\n" if name == "stdin" else ""))
    monkeypatch.setattr(tally, "PROGRESS_S", -1)
    console.print_line("hecho", "ok")
    tally.Tally(Namespace(count=100, level=1)).add("x", "sent")
    assert (sys.stdout.getvalue(), sys.stderr.getvalue()) == ("hecho\n", "")
    assert not console.takes_escape_codes(sys.stdout)
    assert questions.confirm("¿Borrarlo todo?")


SENTENCE = "El broker no está en \x1b[1mlocalhost:5672\x1b[0m: arráncalo y vuelve a probar."


def printed(stream, monkeypatch, text: str) -> str:
    """What print_line() writes on a stream of 40 columns."""
    monkeypatch.setenv("COLUMNS", "40")
    monkeypatch.setattr(sys, "stdout", stream)
    console.print_line(text)
    return stream.getvalue()


def test_on_a_terminal_a_long_line_breaks_between_words_and_keeps_its_indent(monkeypatch):
    shown = printed(Terminal(), monkeypatch, f"corta\n    {SENTENCE}")
    first, *rest = shown.splitlines()
    assert first == "corta" and len(rest) == 3
    assert all(line.startswith("    ") and len(line) <= 40 for line in rest)
    assert " ".join(line.strip() for line in rest) == SENTENCE


@pytest.mark.parametrize("text", ["x" * 200, f"\x1b[1m{'ab ' * 13}\x1b[0m"])
def test_a_word_without_an_end_and_a_line_that_fits_but_for_its_colour_stay_whole(monkeypatch,
                                                                                  text):
    assert printed(Terminal(), monkeypatch, text) == f"{text}\n"


def test_in_a_pipe_and_with_json_no_line_is_broken(monkeypatch):
    assert printed(io.StringIO(), monkeypatch, SENTENCE) == f"{SENTENCE}\n"
    monkeypatch.setattr("terminal.console._output._json_mode", True)
    errors = Terminal()
    monkeypatch.setattr(sys, "stderr", errors)
    console.print_error(SENTENCE.replace("\x1b[1m", "").replace("\x1b[0m", ""))
    assert errors.getvalue().count("\n") == 1


def test_a_line_covers_the_progress_before_it(monkeypatch):
    monkeypatch.setattr(sys, "stderr", Terminal())
    monkeypatch.setattr(tally, "PROGRESS_S", -1)
    tally.Tally(Namespace(count=10**9, level=3)).add("x", "confirmed")
    assert sys.stderr.getvalue() == "1 de 1000000000 …\r"


def test_nothing_is_left_of_the_progress_if_its_account_goes_to_a_file(monkeypatch):
    monkeypatch.setattr(sys, "stderr", Terminal())
    monkeypatch.setattr(tally, "PROGRESS_S", -1)
    with tally.Tally(Namespace(count=100, level=1)) as account:
        account.add("x", "sent")
    assert sys.stderr.getvalue() == "1 de 100 …\r          \r"


def test_a_question_is_asked_on_the_terminal_if_the_output_goes_to_a_file(monkeypatch):
    for name, stream in ("stdin", Terminal("s\n")), ("stdout", io.StringIO()), (
            "stderr", Terminal()):
        monkeypatch.setattr(sys, name, stream)
    assert questions.confirm("¿Borrarlo todo?")
    assert (sys.stdout.getvalue(), sys.stderr.getvalue()) == ("", "¿Borrarlo todo? [s/N] ")


def test_a_terminal_that_is_closed_during_a_question_says_no(monkeypatch):
    class Closed(Terminal):
        def readline(self):
            raise OSError(errno.EIO, "Input/output error")

    monkeypatch.setattr(sys, "stdin", Closed())
    assert not questions.confirm("¿Borrarlo todo?")


def test_with_json_data_goes_to_stdout_and_text_to_stderr(capsys, monkeypatch):
    console.print_line("para la clase")
    monkeypatch.setattr("terminal.console._output._json_mode", True)
    console.print_line("para quien mira")
    console.print_json({"nombre": "José 🎉\x1b[2J"})
    out, err = capsys.readouterr()
    words, record = out.splitlines()
    assert words == "para la clase" and err == "para quien mira\n"
    assert record.isascii() and "\x1b" not in record
    assert json.loads(record) == {"nombre": "José 🎉\x1b[2J"}


def test_a_character_outside_the_encoding_is_a_question_mark(monkeypatch):
    monkeypatch.setenv("PYTHONIOENCODING", "cp1252")
    raw = io.BytesIO()
    monkeypatch.setattr(sys, "stdout", io.TextIOWrapper(raw, encoding="cp1252"))
    console.set_up()
    console.print_line("✔ → José")
    assert raw.getvalue().decode("cp1252").strip() == "? ? José"


def test_a_closed_pipe_is_an_error_of_the_kit_and_not_of_the_event_at_hand(monkeypatch):
    reading, writing = os.pipe()
    os.close(reading)
    with io.FileIO(writing, "w") as pipe:
        monkeypatch.setattr(sys, "stdout", io.TextIOWrapper(pipe, write_through=True))
        with pytest.raises(console.PipeClosed) as raised:
            console.print_line("x")
    assert isinstance(raised.value, KitError)


def test_a_table_aligns_its_columns_and_cleans_its_cells():
    assert console.table([("error", "n"), ("Os\x1b", 12), ("x", 3)], right={1}) == [
        "error   n", "Os\ufffd    12", "x       3"]
    assert console.table([]) == []


def test_a_bar_is_full_for_the_maximum_and_empty_only_for_zero():
    assert console.bar(10, 10, width=8) == "█" * 8
    assert console.bar(5, 10, width=8) == "█" * 4
    assert console.bar(1, 10**6) == "█"
    assert console.bar(0, 10) == "" and console.bar(0, 0) == ""


def test_a_mistyped_choice_gets_a_spanish_sentence(capsys):
    """Python 3.15 suggests the closest choice, in a sentence that earlier versions lack."""
    parser = cli.Parser("")
    parser.add_argument("--show", choices=("text", "json"))
    with pytest.raises(SystemExit):
        parser.parse_args(["--show", "txt"])
    said = capsys.readouterr().err
    assert "'txt' no vale" in said and "choice" not in said


@pytest.mark.parametrize("piped, answer", [(b"n\r\n", "n"), (b"", None)])
def test_an_answer_is_read_from_a_pipe_that_stays_open(monkeypatch, piped, answer):
    reading, writing = os.pipe()
    with open(reading) as stdin, open(writing, "wb", buffering=0) as pipe:
        pipe.write(piped)
        monkeypatch.setattr(sys, "stdin", stdin)
        monkeypatch.setattr(piped_input, "SILENCE_S", 0)
        assert piped_input.piped_line() == answer


PIPE_OF_POWERSHELL = """
import os, sys
from terminal import console, windows
if "as-the-default" in sys.argv:  # This is the state in which Python 3.15 starts.
    del os.environ["PYTHONUTF8"]
windows.IS_WINDOWS = True
windows._console_code_page = lambda: 850
windows.is_terminal = lambda stream, with_colours=False: stream is sys.stdin
console.set_up()
console.print_line("Mu\\xf1oz")
"""


@pytest.mark.heavy("windows", reason="it takes seconds under Wine")
@pytest.mark.parametrize("flags, how, encoding", [
    ([], "as-the-default", "cp850"),
    ([], "by-the-variable", "utf-8"),
    (["-X", "utf8"], "as-the-default", "utf-8"),
])
def test_utf8_mode_changes_a_pipe_on_windows_only_if_the_user_chose_it(flags, how, encoding):
    environment = os.environ | {"PYTHONUTF8": "1", "PYTHONIOENCODING": "", "MSYSTEM": ""}
    command = [sys.executable, *flags, "-c", PIPE_OF_POWERSHELL, how]
    printed = subprocess.check_output(command, cwd=ROOT, env=environment, timeout=60)
    assert printed.strip() == "Muñoz".encode(encoding)


FAILS_BEFORE_EXIT = """
import signal, types
from terminal.console.stopping import stop_on_signals
with stop_on_signals(types.SimpleNamespace(stop_wanted=False), before_exit=lambda: 1 / 0):
    signal.raise_signal(signal.SIGINT)
    signal.raise_signal(signal.SIGINT)
"""


def test_a_second_ctrl_c_shows_an_error_of_its_cleanup_and_still_exits_with_130():
    command = [sys.executable, "-c", FAILS_BEFORE_EXIT]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, timeout=60)
    assert done.returncode == 130 and b"ZeroDivisionError" in done.stderr
