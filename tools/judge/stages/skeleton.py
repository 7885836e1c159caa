"""The file that a student starts from in `kit.py build`."""

from pathlib import Path

from terminal import console
from terminal.config import ROOT, ConfigError
from terminal.usage import wrong_usage

SKELETONS = ROOT / "tools" / "templates" / "skeletons"


def write_skeleton(file: Path) -> None:
    """Write the skeleton for the file's language. Raises ConfigError if it cannot be written."""
    skeleton = SKELETONS / f"consumer{file.suffix.lower()}.txt"
    if not skeleton.exists():
        wrong_usage(
            f"solo hay esqueleto para .py y .js: escribe tú {file.name}, como dice"
            " docs/estudiantes/construir.md"
        )
    try:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(skeleton.read_bytes())
    except OSError as error:
        raise ConfigError(f"No se puede escribir {file}: {console.reason(error)}.") from None
