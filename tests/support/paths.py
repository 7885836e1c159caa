"""Where the kit is, and how a test copies it."""

import os
import shutil
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PACKAGES = ("common", "ecomarket", "terminal")  # what the scripts import
WINDOWS = os.name == "nt"


def copy_packages(target: Path, *more: str) -> None:
    """Copy what the scripts import, and more folders of the kit."""
    for name in (*PACKAGES, *more):
        shutil.copytree(ROOT / name, target / name, ignore=shutil.ignore_patterns("__pycache__"))
