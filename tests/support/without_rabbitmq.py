"""A copy of the kit on a machine without RabbitMQ, apt or brew, whose only tests are a few small
ones."""

import os
import shutil
import sys
from pathlib import Path

from tests.support.paths import ROOT
from tests.support.releases import KIT_PY, unpack_today
from tests.support.running import Running

KIT_TEST = "-c", KIT_PY, "test", "--yes"
PYTEST = "-m", "pytest"
SAMPLE = """
import os, pathlib, threading, pytest

@pytest.fixture(autouse=True)
def note(request):
    yield
    pathlib.Path(request.node.name.removeprefix("test_") + ".ran").touch()

def test_plain():
    assert "FAIL" not in os.environ

def test_broker(kit):
    kit.declare()
    assert "email_queue" in kit.node.ctl("list_queues", "-p", kit.vhost)
    assert kit.vhost in kit.node.log()
    pathlib.Path("container").write_text(kit.node.name)
    if "HANG" in os.environ:
        threading.Event().wait(120)

@pytest.mark.slow
def test_slow(): pass

@pytest.mark.faults
def test_native(own_kit): pass
"""
# These definitions are added to the end of the copy's files, so they hold in every process.
MACHINE = {
    "tools/brokers/private/install.py": "def find_server(): return None",
    "tools/system/packages.py": "has_apt = has_brew = lambda: False",
    "tools/system/dev_tools.py": "def install(*_): pass",
    "tools/commands/test.py": "WORKERS = QUICK_WORKERS = 1; COMPILED = ()",
}


class KitWithoutRabbitMQ:
    def __init__(self, folder: Path):
        self.folder = unpack_today(folder)
        others = shutil.ignore_patterns("test_*", "released", "eslint", "__pycache__")
        for name in "tests", ".ci":
            shutil.copytree(ROOT / name, folder / name, ignore=others)
        (folder / "tests/common/test_sample.py").write_text(SAMPLE, encoding="utf-8")
        for name, line in MACHINE.items():
            with (folder / name).open("a", encoding="utf-8") as file:
                print(line, file=file)

    def environment(self, **more: str) -> dict[str, str]:
        """Return the environment without what the caller's own test run has set."""
        inherited = {
            name: value
            for name, value in os.environ.items()
            if name != "CI" and not name.startswith(("KIT_", "PYTEST_"))
        }
        # In its usual folder, pytest may take minutes to delete the files of an earlier run.
        return inherited | {"PYTEST_DEBUG_TEMPROOT": str(self.folder.parent)} | more

    def run(self, *arguments: str, **more: str) -> tuple[int, set[str], str]:
        """Return the exit code, the names of the tests that ran, and the output."""
        running = Running([sys.executable, *arguments], self.environment(**more), self.folder, True)
        try:
            code = running.end(300)
        finally:
            running.kill()
        return code, {file.stem for file in self.folder.glob("*.ran")}, running.text()
