"""Make `.venv` from requirements.txt, and remake it when the file or the Python version changes.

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
from tools.system.packages import PIP_TIMEOUT_S, apt_install, has_apt, pip_install
from tools.system.shell import failure_of

VENV = ROOT / ".venv"
REQUIREMENTS = ROOT / "requirements.txt"
PACKAGES = ROOT / "paquetes"  # who has no Internet brings them there (docs/guia-docente.md)


class VenvError(KitError):
    """The virtual environment cannot be made."""


def enter(yes: bool) -> None:
    """Return only inside an up-to-date `.venv`; outside it, run the same command again inside."""
    inside = Path(sys.prefix).resolve() == VENV.resolve()
    python = ensure(VENV, REQUIREMENTS, yes, inside)
    if not inside:
        run_again_inside(python)


def ensure(venv: Path, requirements: Path, yes: bool, exists: bool = False) -> Path:
    """Make the environment if it is missing or out of date; return its Python. exists: it runs this
    very program."""
    python, stamp = _python(venv), _stamp(venv)
    has_packages = _has_packages(venv, requirements)
    if is_current(venv, requirements) or (exists and has_packages):
        return python
    if not (has_packages and _mend(venv)):
        if not exists:
            _make(venv, yes)
        stamp.unlink(missing_ok=True)
        _install(python, requirements)
    stamp.write_text(f"{_stamp_text(requirements)}\n{venv.resolve()}", encoding="utf-8")
    return python


def _mend(venv: Path) -> bool:
    """Write anew what names the folder and the Python of a copied environment. Return whether it
    runs then."""
    with suppress(OSError):
        for link in _python(venv).parent.iterdir():  # venv keeps them, also if they lead nowhere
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
    """From the folder `paquetes`, if it has all that is needed; else from the Internet."""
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
    """Whether the environment is complete and made from this Python and these requirements."""
    return _python(venv).exists() and _has_packages(venv, requirements) and not _is_copied(venv)


def _has_packages(venv: Path, requirements: Path) -> bool:
    """Where this system looks for them: in an environment of Windows, Linux finds none."""
    return _python(venv).parent.is_dir() and _read(_stamp(venv)).partition("\n")[0] == _stamp_text(
        requirements
    )


def _is_copied(venv: Path) -> bool:
    """Whether it was made in another folder, or on a computer whose Python is elsewhere."""
    folder = _read(_stamp(venv)).partition("\n")[2]  # an earlier version did not write it
    home = re.search(r"^home\s*=\s*(.+)$", _read(venv / "pyvenv.cfg"), re.MULTILINE)
    try:
        os.stat(home[1] if home else venv)
    except FileNotFoundError:
        return True
    except OSError:
        pass  # it is there: Windows hides where its Store puts Python
    return folder not in ("", str(venv.resolve()))


def _read(file: Path) -> str:
    with suppress(FileNotFoundError):
        return file.read_text(encoding="utf-8", errors="replace")
    return ""


def _python(venv: Path) -> Path:
    return venv / ("Scripts/python.exe" if os.name == "nt" else "bin/python")


def _stamp(venv: Path) -> Path:
    """The file that is written last: without it the environment is incomplete and is remade."""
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
    """Debian's package with the venv module for this Python."""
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
