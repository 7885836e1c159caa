"""Run the recorded scripts of a released version."""

import shutil
from pathlib import Path

from tests.support.paths import ROOT, copy_packages

RELEASED = ROOT / "tests" / "released"
FIRST, SECOND, THIRD, FOURTH = "cb83851", "ba267de", "8c6b579", "710ba27"


class Classroom:
    """The scripts of a released version beside today's common/, and a broker."""

    def __init__(self, kit, folder: Path, version: str):
        self.kit, self.folder = kit, folder
        copy_packages(folder)
        for script in (RELEASED / version).glob("*.py"):
            shutil.copy(script, folder)

    def run(self, script: str, *arguments: str, **more):
        return self.kit.run(str(self.folder / script), *arguments, **more)

    def run_ok(self, script: str, *arguments: str) -> str:
        result = self.run(script, *arguments)
        assert result.returncode == 0, result.stdout + result.stderr
        assert "Warning" not in result.stderr
        return result.stdout
