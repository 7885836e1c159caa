"""A script without a process of its own: in a Python that goes on, or as a container's PID 1."""

import os
import signal
import subprocess
import sys

import pytest

from tests.support.paths import ROOT
from tests.support.refusals import DEAD, EMAIL, PUBLISHER, SETUP, SIMULATOR, USER
from tests.support.running import Running
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.any_broker, pytest.mark.not_on_windows("it sends POSIX signals")]
# As Jupyter's %run. It waits for each timer that the script has left behind.
NOTEBOOK = """
import contextlib, runpy, signal, sys, threading
sys.argv = {argv!r}
handlers = lambda: [signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM)]
before = handlers()
with contextlib.suppress(SystemExit):
    runpy.run_path(sys.argv[0], run_name="__main__")
for thread in threading.enumerate():
    if isinstance(thread, threading.Timer):
        thread.join()
print("the next cell runs; same handlers:", handlers() == before)
"""
NEXT_CELL = "the next cell runs; same handlers: True"
AS_PID_1 = "unshare", "--user", "--map-root-user", "--pid", "--kill-child"


def start(kit, *command: str) -> Running:
    kit.started.append(Running(list(command), kit.environment(), ROOT))
    return kit.started[-1]


def in_a_notebook(kit, *argv: str) -> Running:
    return start(kit, sys.executable, "-c", NOTEBOOK.format(argv=list(argv)))


@pytest.mark.slow
@pytest.mark.parametrize(
    "argv, words",
    [((DEAD,), "Juan"), ((SETUP, "--watch"), "dead_letter_queue 1"), ((EMAIL,), "escucha")],
)
def test_the_notebook_goes_on_after_an_interrupt(kit, argv, words):
    kit.declare()
    kit.publish_event(queue="dead_letter_queue")
    notebook = in_a_notebook(kit, *argv)
    notebook.wait_for(words)
    assert notebook.interrupt() == 0 and NEXT_CELL in notebook.text()


def test_a_second_interrupt_ends_the_script_and_not_the_notebook(kit):
    kit.call_ok(SIMULATOR, "--mode", "slow", "--seconds", "600")
    notebook = in_a_notebook(kit, EMAIL, "--steps")
    notebook.wait_for("recibido")
    wait_until(lambda: kit.depth("email_queue") == 0, "the delivery")
    notebook.process.send_signal(signal.SIGINT)
    notebook.wait_for("Otro Ctrl-C lo corta")
    assert notebook.interrupt() == 0 and NEXT_CELL in notebook.text()
    kit.wait_for_depth("email_queue", 1)


def test_pythons_prompt_comes_back_after_an_interrupt():
    typed = "from terminal import cli\nraise KeyboardInterrupt\nprint('the prompt is back')\n"
    session = subprocess.run(
        [sys.executable, "-i"], input=typed, cwd=ROOT, capture_output=True, encoding="utf-8"
    )
    assert "the prompt is back" in session.stdout


@pytest.mark.slow
@pytest.mark.parametrize(
    "argv, words, code",
    [
        *(((PUBLISHER, "--level", level, *USER), "outcome", 143) for level in "13"),
        ((SIMULATOR,), "outcome", 143),
        ((EMAIL,), "escucha", 0),
    ],
)
def test_sigterm_ends_the_first_process_of_a_container(kit, argv, words, code):
    if subprocess.run(f"{' '.join(AS_PID_1)} true", shell=True, capture_output=True).returncode:
        pytest.skip("this machine cannot start a process as PID 1")
    many = ("--count", "9999", "--rate", "10", "--json") if code else ()
    container = start(kit, *AS_PID_1, sys.executable, *argv, *many)
    container.wait_for(words)
    children = subprocess.run(["pgrep", "-P", str(container.process.pid)], capture_output=True)
    os.kill(int(children.stdout), signal.SIGTERM)
    assert container.end() == code
