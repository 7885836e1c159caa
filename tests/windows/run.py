"""Run the tests on a Windows Python under Wine, with a broker that Linux starts.

    python tests/windows/run.py                  those that CI runs there
    python tests/windows/run.py ARGUMENTS…       pytest with these

They run in a copy of the kit, which gets a .venv of Windows. .ci/windows-python installs Wine and
that Python at its first call. That Python is 3.14, so the copy admits it.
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

WINDOWS_PYTHON = ROOT / ".ci" / "windows-python"
# Under Wine, two workers keep a core busy.
WORKERS = min(6, 2 * (os.process_cpu_count() or 1))
NOT_COPIED = ".git", ".venv", ".state", ".env", "*_cache", "__pycache__", "node_modules"


def on_linux(*arguments: str) -> int:
    from tools.brokers.for_tests import create_shared_node_folder
    from tools.brokers.private.node import new_node
    from tools.commands.test import SHARED_NODE

    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        copy = shutil.copytree(
            ROOT, Path(folder, "mi código"), ignore=shutil.ignore_patterns(*NOT_COPIED)
        )
        admit_python_3_14(copy)
        with new_node(create_shared_node_folder(), stock=True) as node:
            settings = os.environ | {SHARED_NODE: f"Z:{node.folder}"}
            settings.pop("PYTHONDONTWRITEBYTECODE", None)  # each start would compile the library
            if not arguments:
                settings.setdefault("KIT_STAGE", "windows")
            return subprocess.call(
                [WINDOWS_PYTHON, "tests/windows/run.py", *arguments], cwd=copy, env=settings
            )


def admit_python_3_14(kit: Path) -> None:
    for name, old, new in (
        ("terminal/__init__.py", "OLDEST_PYTHON = 3, 15", "OLDEST_PYTHON = 3, 14"),
        ("pyproject.toml", '">=3.15"', '">=3.14"'),
    ):
        (kit / name).write_text((kit / name).read_text("utf-8").replace(old, new), "utf-8")


def on_windows(*arguments: str) -> int:
    environment.enter(yes=True)
    from tools.commands.test import parallel_options, rerun_options
    from tools.system import dev_tools

    dev_tools.install([], dev_tools.missing_python_packages(dev_tools.XDIST | dev_tools.RERUNS))
    options = arguments or [*parallel_options(WORKERS), *rerun_options()]
    return subprocess.call([sys.executable, "-m", "pytest", *options])


if __name__ == "__main__":
    sys.exit((on_windows if os.name == "nt" else on_linux)(*sys.argv[1:]))
