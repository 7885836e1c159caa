"""A new virtual environment for a test."""

import os
import subprocess
import sys
from pathlib import Path

from tests.support.kit import succeeded
from tests.support.paths import ROOT

PYTHON = "Scripts/python.exe" if os.name == "nt" else "bin/python"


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
    succeeded(run(sys.executable, "-m", "venv", folder, folder=ROOT))
    return folder / PYTHON
