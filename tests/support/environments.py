"""A new virtual environment for a test."""

import importlib.util
import os
import shutil
import subprocess
import sys
from pathlib import Path

from tests.support.kit import succeeded
from tests.support.paths import ROOT

PYTHON = "Scripts/python.exe" if os.name == "nt" else "bin/python"
SITE_PACKAGES = "Lib/site-packages" if os.name == "nt" else "lib/python*/site-packages"


def run(*command, folder: Path, **more) -> subprocess.CompletedProcess:
    environment = os.environ | {"PYTHONUTF8": "1", "PIP_DISABLE_PIP_VERSION_CHECK": "1"}
    return subprocess.run(
        [*map(str, command)],
        cwd=folder,
        text=True,
        encoding="utf-8",
        capture_output=True,
        stdin=subprocess.DEVNULL,
        timeout=300,
        **{"env": environment} | more,
    )


def new_environment(folder: Path) -> Path:
    """Return its Python. It gets a copy of this one's pip, which takes seconds to install."""
    pip = importlib.util.find_spec("pip")
    flags = ["--without-pip"] if pip else []
    succeeded(run(sys.executable, "-m", "venv", *flags, folder, folder=ROOT))
    if pip:
        [packages] = folder.glob(SITE_PACKAGES)
        shutil.copytree(Path(pip.origin).parent, packages / "pip")
    return folder / PYTHON
