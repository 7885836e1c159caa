"""`kit.py --version`."""

import subprocess
import sys

from tests.support.paths import ROOT
from tests.support.releases import VERSION


def test_the_version_is_that_of_the_package_and_needs_no_installed_package():
    command = [sys.executable, "-S", str(ROOT / "kit.py"), "--version"]
    asked = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert (asked.returncode, asked.stdout) == (0, f"rabbitmq-en-clase {VERSION}\n")
