"""`kit.py test`: run the tests on private brokers, which the tests may kill.

Most tests wait for a broker or a delay. So several pytests run at once; each takes one file after
the other that no other has taken (tools/sharing.py). They share the node that no test kills: a
start costs as much as fifty tests.

With `rerun_failed`, a test that failed runs once more when all others have ended, and that counts.
"""

import compileall
import os
import subprocess
import sys
import tempfile
import time
from argparse import Namespace
from concurrent.futures import Future, ThreadPoolExecutor, as_completed
from contextlib import ExitStack
from pathlib import Path

from terminal.cli import EXIT_INTERRUPTED
from terminal.config import ROOT
from tools.brokers import discovery
from tools.brokers.install import install_browser, install_examples
from tools.brokers.node import NodeError, new_node
from tools.results import Run, run_pytest, together
from tools.system.packages import apt_install, has_apt
from tools.system.shell import failure_of

SMTP_PYTHON = "/usr/bin/python3"  # Debian's packages are for Debian's Python
SMTP_PACKAGE, SMTP_MODULE = "python3-aiosmtpd", "aiosmtpd"
COMPILED = ("common", "ecomarket", "terminal", "tools")
PROCESSES = 6  # on two cores: most of a test is a wait
MAX_RERUN = 20  # failed tests: more of them are no accident
NODE = "KIT_TEST_NODE"  # environment: the folder of the node that all share
STARTED, FAILED = "started", "failed"  # files beside that folder: the node has, or could not


def run(arguments: Namespace) -> int:
    return main(
        arguments.yes,
        ["--faults"] * arguments.faults + ["--only-broker"] * arguments.only_broker,
        arguments.rerun_failed,
        arguments.pytest,
    )


def main(yes: bool, options: list[str], rerun_failed: bool, pytest_arguments: list[str]) -> int:
    """Run pytest and return its exit code; its closing line is the last one printed."""
    discovery.require_server(yes)
    if yes and has_apt() and not has_smtp_server():
        apt_install(SMTP_PACKAGE)
    if yes:
        install_browser()
        install_examples()
    for package in COMPILED:  # with PYTHONDONTWRITEBYTECODE, each script would do it anew
        compileall.compile_dir(ROOT / package, quiet=2)
    sys.stdout.flush()
    # With this variable a missing broker fails the tests instead of skipping them.
    environment = os.environ | {"KIT_REQUIRE_BROKER": "1"}
    command = [sys.executable, "-m", "pytest", *options, *pytest_arguments]
    if not pytest_arguments:
        return at_once(command, environment | {"PYTHONUTF8": "1"}, rerun_failed)
    process = subprocess.Popen(command, cwd=ROOT, env=environment)
    try:
        return process.wait()
    except KeyboardInterrupt:
        process.wait()  # pytest also receives the Ctrl-C and stops its brokers
        return EXIT_INTERRUPTED


def at_once(
    command: list[str], environment: dict[str, str], rerun_failed: bool, own_node: bool = True
) -> int:
    """Run several pytests that share the files. Print what each printed, and their sum. Without
    own_node, the environment names one."""
    print(
        f"Pruebas en {PROCESSES} procesos a la vez: lo que imprime cada uno sale cuando termina.",
        flush=True,
    )
    started_at = time.monotonic()
    with (
        tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder,
        ExitStack() as node_stack,
        ThreadPoolExecutor(PROCESSES) as pool,
    ):
        if own_node:
            environment |= {NODE: str(Path(folder, "node"))}
        shares = [*command, "-p", "tools.sharing", f"--taken={folder}"]
        pytests = [
            pool.submit(run_pytest, shares, environment, Path(folder, f"{number}.json"))
            for number in range(PROCESSES)
        ]
        try:
            if own_node:  # while they collect
                node_stack.enter_context(new_node(Path(environment[NODE])))
            Path(folder, STARTED).touch()
            run = together(print_each(pytests))
            if rerun_failed and run.only_tests_failed and len(run.failures) <= MAX_RERUN:
                run = run.corrected(run_again(run.failures, command, environment, Path(folder)))
        except KeyboardInterrupt:  # each pytest also receives it and stops its brokers
            return EXIT_INTERRUPTED
        except NodeError:
            Path(folder, FAILED).touch()
            raise
    print(run.closing_line(time.monotonic() - started_at))
    return run.exit_code


def print_each(pytests: list[Future[tuple[str, Run]]]) -> list[Run]:
    """Print what each pytest printed when it ends, and return how they ended."""
    for ended in as_completed(pytests):
        print(ended.result()[0], flush=True)
    return [ended.result()[1] for ended in pytests]


def run_again(
    failures: dict[str, str], command: list[str], environment: dict[str, str], folder: Path
) -> Run:
    """Run failed tests a second time, one after the other. Print what they failed on, and now."""
    print(
        "\nEstas pruebas fallaron y se repiten una vez, solas:",
        *(f"  {test}\n    {why}" for test, why in failures.items()),
        sep="\n",
        flush=True,
    )
    with ThreadPoolExecutor(1) as pool:  # after a Ctrl-C, pytest has the time to stop its brokers
        [second] = print_each(
            [pool.submit(run_pytest, [*command, *failures], environment, folder / "second.json")]
        )
    print(
        "\nA la segunda:",
        *(f"  {'pasó' if second.passed(test) else 'falló'}: {test}" for test in failures),
        sep="\n",
    )
    return second


def has_smtp_server() -> bool:
    """Whether this machine can run tests/support/smtp_server.py."""
    return failure_of([SMTP_PYTHON, "-c", f"import {SMTP_MODULE}"], 60) is None
