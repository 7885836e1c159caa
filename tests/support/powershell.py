"""Run the commands that a page gives for PowerShell."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.kit import succeeded


def run_powershell(commands: str, folder: Path) -> str:
    """Run the commands in the folder, and return their output. Skip the test without PowerShell."""
    powershell = shutil.which("pwsh") or shutil.which("powershell")
    if not powershell:
        (pytest.fail if os.environ.get("KIT_REQUIRE_POWERSHELL") else pytest.skip)("no PowerShell")
    script = folder / "commands.ps1"
    script.write_text(commands, encoding="utf-8-sig")
    done = subprocess.run(
        [powershell, "-NoProfile", "-ExecutionPolicy", "Bypass", "-File", script],
        cwd=folder,
        env=os.environ | {"POWERSHELL_TELEMETRY_OPTOUT": "1", "POWERSHELL_UPDATECHECK": "Off"},
        capture_output=True,
        text=True,
        timeout=120,
    )
    return succeeded(done).stdout
