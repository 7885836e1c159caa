"""Create `.venv` from requirements.txt, and again when that file or the Python version changes.

Standard library only: this runs before any package is installed.
"""

import hashlib
import importlib.util
import os
import re
import shutil
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from typing import NoReturn

from terminal import console
from terminal.config import ROOT, KitError
from tools.system.files import read_or_empty
from tools.system.packages import PIP_TIMEOUT_S, apt_install, has_apt, pip_install
from tools.system.shell import failure_of

VENV = ROOT / ".venv"
REQUIREMENTS = ROOT / "requirements.txt"
PACKAGES = ROOT / "paquetes"  # for installing without Internet (docs/guia-docente.md)


class VenvError(KitError):
    """The virtual environment cannot be made."""


def enter(yes: bool) -> None:
    """Make sure that this program runs in an up-to-date `.venv`, restarting it there if needed."""
    inside = Path(sys.prefix).resolve() == VENV.resolve()
    python = ensure(VENV, REQUIREMENTS, yes, inside)
    if not inside:
        run_again_inside(python)


def ensure(venv: Path, requirements: Path, yes: bool, exists: bool = False) -> Path:
    """Create or update the environment, and return its Python.

    `exists` means that this program runs in it, so it must not be deleted."""
    python, stamp = _python(venv), _stamp(venv)
    has_packages = _has_packages(venv, requirements)
    if is_current(venv, requirements) or (exists and has_packages):
        return python
    if not (has_packages and _repair(venv)):
        if not exists:
            _make(venv, yes)
        stamp.unlink(missing_ok=True)
        _install(python, requirements)
    stamp.write_text(f"{_stamp_text(requirements)}\n{venv.resolve()}", encoding="utf-8")
    return python


def _repair(venv: Path) -> bool:
    """Rewrite the paths stored in a copied environment. Return whether its Python then runs."""
    with suppress(OSError):
        # Remove the old links first, because venv does not replace them even if they are broken.
        for link in _python(venv).parent.iterdir():
            if link.is_symlink() or link.name.startswith("python"):
                link.unlink()
    return all(
        failure_of(command, PIP_TIMEOUT_S) is None
        for command in (
            [sys.executable, "-m", "venv", "--without-pip", str(venv)],
            [str(_python(venv)), "-c", ""],
        )
    )


def _install(python: Path, requirements: Path) -> None:
    """Install from the folder `paquetes` if it has every package, or else from the Internet."""
    wanted = "-r", str(requirements)
    in_folder: str | None = ""
    if PACKAGES.is_dir():
        in_folder = pip_install(python, *wanted, "--no-index", "--find-links", str(PACKAGES))
    if in_folder is None or (failure := pip_install(python, *wanted)) is None:
        return
    if missing := re.search(r"No matching distribution found for ([^\s;]+)", in_folder):
        raise VenvError(
            f"En la carpeta {PACKAGES.name} falta {missing[1]}, y pip no pudo"
            " descargarlo: añádelo desde un equipo con Internet, con pip download"
            f' "{missing[1]}" -d {PACKAGES.name}'
        )
    raise VenvError(
        f"pip no pudo instalar {requirements.name} (¿hay conexión a Internet?):\n{failure}"
    )


def is_current(venv: Path, requirements: Path) -> bool:
    """Return whether the environment is complete and matches this Python and these requirements."""
    return _python(venv).exists() and _has_packages(venv, requirements) and not _is_copied(venv)


def _has_packages(venv: Path, requirements: Path) -> bool:
    """Return whether the packages are installed, in the layout that this system uses."""
    installed = read_or_empty(_stamp(venv)).partition("\n")[0]
    return _python(venv).parent.is_dir() and installed == _stamp_text(requirements)


def _is_copied(venv: Path) -> bool:
    """Return whether the environment was created in another folder or on another computer."""
    folder = read_or_empty(_stamp(venv)).partition("\n")[2]  # missing in early releases
    home = re.search(r"^home\s*=\s*(.+)$", read_or_empty(venv / "pyvenv.cfg"), re.MULTILINE)
    try:
        os.stat(home[1] if home else venv)
    except FileNotFoundError:
        return True
    except OSError:
        pass  # it exists: Windows denies access to the folder of the Store's Python
    return folder not in ("", str(venv.resolve()))


def _python(venv: Path) -> Path:
    return venv / ("Scripts/python.exe" if os.name == "nt" else "bin/python")


def _stamp(venv: Path) -> Path:
    """Return the file that marks the environment as complete. It is written last."""
    return venv / "kit-stamp"


def _stamp_text(requirements: Path) -> str:
    digest = hashlib.sha256(requirements.read_bytes()).hexdigest()
    return f"{sys.version_info.major}.{sys.version_info.minor} {digest}"


def _make(venv: Path, yes: bool) -> None:
    console.print_line(f"Preparando el entorno de Python ({venv.relative_to(ROOT)})…")
    if importlib.util.find_spec("ensurepip") is None:  # Debian's python3 without python3-venv
        _install_venv_module(yes)
    shutil.rmtree(venv, ignore_errors=True)
    _run([sys.executable, "-m", "venv", str(venv)], f"No se pudo crear {venv.name}")


def venv_package() -> str:
    """Return the name of Debian's package with the venv module for this Python."""
    return f"python{sys.version_info.major}.{sys.version_info.minor}-venv"


def _install_venv_module(yes: bool) -> None:
    package = venv_package()
    if not (yes and has_apt()):
        raise VenvError(
            "A este Python le falta el módulo venv. Instálalo con:"
            f" sudo apt-get install {package} (o repite la orden con --yes)."
        )
    apt_install(package)


def _run(command: list[str], problem: str) -> None:
    failure = failure_of(command, PIP_TIMEOUT_S)
    if failure is not None:
        raise VenvError(f"{problem}:\n{failure}")


def run_again_inside(python: Path) -> NoReturn:
    command = [str(python), *sys.argv]
    sys.stdout.flush()
    if os.name != "nt":
        os.execv(command[0], command)
    # On Windows, exec returns to the shell before the new program ends.
    process = subprocess.Popen(command)
    while True:
        with suppress(KeyboardInterrupt):  # the child also receives the Ctrl-C and exits
            sys.exit(process.wait())
