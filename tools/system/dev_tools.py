"""Find and install what only the tests need."""

import importlib.util
import platform
import shutil
import sys
from pathlib import Path

from terminal import console
from terminal.config import ROOT
from tools.system.packages import (
    InstallError,
    apt_install,
    has_apt,
    pip_install,
    pip_install_offline,
)
from tools.system.shell import failure_of

HEADLESS_SHELL = "chromium-headless-shell"  # Chromium without its windows: it needs half the CPU
BROWSERS = (
    HEADLESS_SHELL,
    "chromium",
    "chromium-browser",
    "google-chrome",
    "google-chrome-stable",
    "chrome",
)
FIREFOXES = ("firefox-esr", "firefox")
DRIVER = "playwright"
SMTP_PYTHON = "/usr/bin/python3"  # Debian's packages are for Debian's Python
SMTP_PACKAGE = "python3-aiosmtpd"
# Python packages, each with the module that it installs
XDIST = {"pytest-xdist": "xdist"}
RERUNS = {"pytest-rerunfailures": "pytest_rerunfailures"}
EXTRAS = RERUNS | {
    DRIVER: DRIVER,
    "mypy": "mypy",
    # The examples of docs/en/services/your-project.md run on these.
    "fastapi": "fastapi",
    "uvicorn": "uvicorn",
    "flask": "flask",
    "gunicorn": "gunicorn",
    "psycopg": "psycopg",
    "psycopg-binary": "psycopg_binary",
    "django": "django",
    "sqlalchemy": "sqlalchemy",
}


def find_browser() -> str | None:
    """Return the path of a Chromium."""
    return next(filter(None, map(shutil.which, BROWSERS)), None)


def find_firefox() -> str | None:
    return next(filter(None, map(shutil.which, FIREFOXES)), None)


def has_driver() -> bool:
    return importlib.util.find_spec(DRIVER) is not None


def find_postgres() -> Path | None:
    """Return the folder with PostgreSQL's initdb and postgres."""
    debian = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"))
    initdb = debian[-1] if debian else shutil.which("initdb")
    return Path(initdb).parent if initdb else None


def has_smtp_server() -> bool:
    """Return whether this machine can run tests/support/smtp_server.py."""
    return failure_of([SMTP_PYTHON, "-c", "import aiosmtpd"], 60) is None


def missing_apt_packages() -> list[str]:
    """Return the Debian packages that the tests lack. Without apt-get, return none."""
    if not has_apt():
        return []
    is_debian = platform.freedesktop_os_release()["ID"] == "debian"  # Ubuntu has only "chromium"
    installed = {
        HEADLESS_SHELL if is_debian else "chromium": find_browser(),
        "firefox-esr": find_firefox(),
        "postgresql": find_postgres(),
        SMTP_PACKAGE: has_smtp_server(),
    }
    return [package for package, is_there in installed.items() if not is_there]


def missing_python_packages(required: dict[str, str]) -> list[str]:
    """Return those of the Python packages that are not installed."""
    importlib.invalidate_caches()
    return [package for package, module in required.items() if not importlib.util.find_spec(module)]


def install(programs: list[str], packages: list[str]) -> None:
    """Install Debian packages, and Python packages in the versions of requirements-dev.txt.

    If the folder `paquetes` has all of these Python packages, its versions are installed instead.
    A failure is only printed: each test that lacks something says so itself."""
    for program in programs:
        try:
            apt_install(program)
        except InstallError as error:
            console.print_error(str(error))
    if packages:
        console.print_line(f"Instalando en .venv: {', '.join(packages)}…")
        python = Path(sys.executable)
        if pip_install_offline(python, *packages) is None:
            return
        constraints = str(ROOT / "requirements-dev.txt")
        # Compiling would take most of the time, and the tests import few of these modules.
        if failure := pip_install(python, "--no-compile", "-c", constraints, *packages):
            console.print_error(f"pip no pudo instalarlo:\n{failure}")
