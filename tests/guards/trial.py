"""Break one guard in a copy of the kit, and judge what its test does."""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from xml.etree import ElementTree

from tests.guards.guard import Guard
from tests.support.paths import ROOT, write_module
from tests.support.releases import NOT_SOURCE
from tools.brokers.private.node import Node
from tools.commands.test import SHARED_NODE
from tools.system import processes

CAUGHT = "caught"  # The test passes on the unbroken code, and fails on the broken code.
SURVIVED = "survived"  # The test passes on both.
UNPROVEN = "unproven"  # The trial says nothing about the guard.
ANSWER_TIMEOUT_S = 10
TIMEOUT_S = 150  # A test that waits for a condition fails by itself after 60 s.
# A test that fails with one of these has met a mistake in the replacement, not a lost event.
MISTAKE = re.compile(r"\b(Syntax|Indentation|Import|ModuleNotFound|Name|UnboundLocal)Error: .*")


@dataclass(frozen=True)
class Verdict:
    name: str  # CAUGHT, SURVIVED or UNPROVEN
    reason: str = ""


class Trials:
    """Tries guards in `root`, which must be a copy because its files are changed.

    The tests get `variables` in their environment. broker_answers() says whether the broker that
    they use is still there.
    """

    def __init__(
        self,
        root: Path,
        variables: dict[str, str],
        broker_answers: Callable[[], bool],
        timeout_s: float = TIMEOUT_S,
    ) -> None:
        self._root = root
        self._broker_answers = broker_answers
        self._timeout_s = timeout_s
        self._unbroken: dict[str, Verdict] = {}  # What each test does on the unbroken code.
        self._environment = os.environ | {"KIT_REQUIRE_BROKER": "1", "PYTHONUTF8": "1"} | variables
        self._environment["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"  # A quick test needs no plugin.
        # These would choose other tests, import the original kit, or slow down every run.
        for name in (
            "KIT_STAGE",
            "PYTEST_ADDOPTS",
            "PYTHONPATH",
            "PYTHONPYCACHEPREFIX",
            "PYTHONDONTWRITEBYTECODE",
        ):
            self._environment.pop(name, None)

    def judge(self, guard: Guard) -> Verdict:
        if mistake := guard.mistake(self._root):
            return Verdict(UNPROVEN, mistake)
        if guard.test not in self._unbroken:
            self._unbroken[guard.test] = self._run_test(guard.test)
        unbroken = self._unbroken[guard.test]
        if unbroken.name != SURVIVED:
            return Verdict(UNPROVEN, f"on the unbroken code: {unbroken.reason}")
        with self._broken(guard):
            module = guard.file.removesuffix(".py").replace("/", ".")
            if self._run_python("-c", f"import {module}") != 0:
                return Verdict(UNPROVEN, f"the broken {guard.file} cannot be imported")
            return self._run_test(guard.test)

    @contextmanager
    def _broken(self, guard: Guard) -> Iterator[None]:
        path = self._root / guard.file
        source = path.read_text(encoding="utf-8")
        write_module(path, guard.break_source(source))
        try:
            yield
        finally:
            write_module(path, source)

    def _run_test(self, test: str) -> Verdict:
        """Return CAUGHT if a case of the test fails, and SURVIVED if all its cases pass."""
        report = self._root / "guard-report.xml"
        report.unlink(missing_ok=True)
        options = ["-m", "quick", "--exitfirst", "--tb=short", f"--junitxml={report}"]
        exit_code = self._run_python("-m", "pytest", test, *options)
        if exit_code is None:
            return Verdict(UNPROVEN, f"the test has not ended after {self._timeout_s:g} s")
        if not self._broker_answers():
            return Verdict(UNPROVEN, "the broker does not answer")
        if not report.exists():
            return Verdict(UNPROVEN, f"pytest exited with {exit_code} before it ran the test")
        return _verdict_of(ElementTree.parse(report).getroot(), exit_code)

    def _run_python(self, *arguments: str) -> int | None:
        """Return the exit code, or None after the timeout."""
        process = subprocess.Popen(
            [sys.executable, *arguments],
            cwd=self._root,
            env=self._environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            **processes.new_process_group_options(),
        )
        try:
            return process.wait(self._timeout_s)
        except subprocess.TimeoutExpired:
            return None
        finally:
            if process.poll() is None:
                processes.kill(process.pid)  # This also ends the scripts that the test started.
                process.wait()


def trials_on(node: Node, folder: Path) -> Trials:
    """Copy the kit into a folder, for trials whose tests use this node."""
    variables = {SHARED_NODE: str(node.folder)}
    _copy_kit(folder)
    broker_answers = partial(node.answers_within, ANSWER_TIMEOUT_S)
    return Trials(folder, variables, broker_answers)


def _copy_kit(target: Path) -> None:
    shutil.copytree(ROOT, target, ignore=shutil.ignore_patterns(*NOT_SOURCE), dirs_exist_ok=True)


def _verdict_of(report: ElementTree.Element, exit_code: int) -> Verdict:
    """Read pytest's JUnit report, in which an `error` is a failure outside the test's body."""
    failure = report.find(".//failure")
    if failure is not None:
        if mistake := MISTAKE.search(f"{failure.get('message')}\n{failure.text}"):
            return Verdict(UNPROVEN, mistake[0])
        return Verdict(CAUGHT, _first_line(failure))
    for tag, problem in (("error", "could not run"), ("skipped", "was skipped")):
        if (element := report.find(f".//{tag}")) is not None:
            return Verdict(UNPROVEN, f"the test {problem}: {_first_line(element)}")
    if report.find(".//testcase") is None:
        return Verdict(UNPROVEN, "the test is not quick, or it has no such case")
    if exit_code != 0:
        return Verdict(UNPROVEN, f"pytest exited with {exit_code}")
    return Verdict(SURVIVED, "the test passes")


def _first_line(element: ElementTree.Element) -> str:
    return element.get("message", "").partition("\n")[0][:200]
