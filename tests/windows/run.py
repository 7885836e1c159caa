"""Run the tests on a Windows Python under Wine, with a broker that Linux starts.

    python tests/windows/run.py WINDOWS-PYTHON                  those that CI runs there
    python tests/windows/run.py WINDOWS-PYTHON ARGUMENTS…       pytest with these

They run in a copy of the kit, which gets a .venv of Windows.
"""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[0] = str(ROOT)

from tools import environment  # noqa: E402
from tools.brokers.node import new_node  # noqa: E402


def on_linux(python: str, *arguments: str) -> int:
    from tools.commands.test import NODE, STARTED

    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        copy = shutil.copytree(
            ROOT,
            Path(folder, "mi código"),
            ignore=shutil.ignore_patterns(
                ".git", ".venv", ".state", ".env", "*_cache", "__pycache__", "node_modules"
            ),
        )
        settings = os.environ | {NODE: f"Z:{folder}/node", "PYTHONUTF8": "1"}
        settings.pop("PYTHONDONTWRITEBYTECODE", None)  # each start would compile the library
        with new_node(Path(folder, "node")):
            Path(folder, STARTED).touch()
            return subprocess.call(
                [os.path.abspath(python), "tests/windows/run.py", *arguments],
                cwd=copy,
                env=settings,
            )


def on_windows(*arguments: str) -> int:
    environment.enter(yes=True)
    from tools.commands.test import at_once

    pytest = [sys.executable, "-m", "pytest"]
    if arguments:
        return subprocess.call([*pytest, *arguments])
    return at_once([*pytest, "--windows"], dict(os.environ), rerun_failed=True, own_node=False)


if __name__ == "__main__":
    sys.exit((on_windows if os.name == "nt" else on_linux)(*sys.argv[1:]))
