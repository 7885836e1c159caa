"""Make sure that a temporary broker does not outlive its program (_reaper.py)."""

import subprocess
import sys

from terminal.config import ROOT
from tools.system import processes


def start_reaper(kind: str, name: str) -> subprocess.Popen:
    """Start the process that removes a "node" or a "container" when this program has ended."""
    return subprocess.Popen(
        [sys.executable, "-m", "tools.brokers._reaper", kind, name],
        cwd=ROOT,
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        **processes.new_process_group_options(outlives_terminal=True),
    )
