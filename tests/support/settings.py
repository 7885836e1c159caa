"""Make the settings of the test's own process come from another folder."""

from pathlib import Path

from terminal import config
from terminal.config import _loading


def replace_folder(patch, name: str, folder: Path) -> None:
    """Replace ROOT or CLASS_FOLDER, for load() and for the code that reads it from `config`."""
    patch.setattr(config, name, folder)
    patch.setattr(_loading, name, folder)
