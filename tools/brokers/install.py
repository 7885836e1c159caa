"""Install what the machine lacks, with apt-get, Homebrew or pip. Standard library only."""

import importlib.util
import shutil
import sys
from pathlib import Path

from terminal import console
from terminal.config import ROOT
from tools.brokers.node import kill_epmd
from tools.system.packages import (
    InstallError,
    _run,
    _sudo,
    apt_install,
    has_apt,
    has_brew,
    pip_install,
)

EPMD_PORT = 4369
BROWSERS = ("chromium", "chromium-browser", "google-chrome", "google-chrome-stable", "chrome")
DRIVER = "playwright"  # a package, which drives a browser
OF_EXAMPLES = (
    "fastapi",
    "uvicorn",
    "flask",
    "gunicorn",
    "psycopg",
    "psycopg_binary",
    "django",
    "sqlalchemy",
    "mypy",
)


def install_rabbitmq() -> None:
    """Install rabbitmq-server; leave no service running."""
    if has_brew():
        console.print_line("Instalando rabbitmq con Homebrew…")
        _run(["brew", "install", "rabbitmq"])
        return
    apt_install("rabbitmq-server")
    _stop_debian_service()


def _stop_debian_service() -> None:
    """Stop the service that Debian starts on installation; the kit runs its own node."""
    if Path("/run/systemd/system").is_dir():
        _run([*_sudo(), "systemctl", "disable", "--now", "rabbitmq-server"], may_fail=True)
    elif Path("/etc/init.d/rabbitmq-server").exists():
        _run([*_sudo(), "/etc/init.d/rabbitmq-server", "stop"], may_fail=True)
        kill_epmd(EPMD_PORT)
    console.print_line(
        "El servicio rabbitmq-server que instala Debian queda parado y desactivado:"
        " el kit arranca su propio nodo."
    )


def find_browser() -> str | None:
    """The path of a Chromium, for the tests of the board's page."""
    return next(filter(None, map(shutil.which, BROWSERS)), None)


def has_driver() -> bool:
    return importlib.util.find_spec(DRIVER) is not None


def install_browser() -> None:
    """A Chromium, where apt-get has one, and its driver. It may fail: the tests that need them say
    what is missing."""
    try:
        if not find_browser() and has_apt():
            apt_install("chromium")
        if not has_driver():
            _pip_install(DRIVER)
    except InstallError as error:
        console.print_error(str(error))


def find_postgres() -> Path | None:
    """The folder with PostgreSQL's initdb and postgres."""
    debian = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"))
    found = debian[-1] if debian else shutil.which("initdb")
    return Path(found).parent if found else None


def install_examples() -> None:
    """What the examples of docs/en-tu-proyecto.md run on, and mypy, which checks a folder of
    `kit.py take`. It may fail, as install_browser()."""
    try:
        if not find_postgres() and has_apt():
            apt_install("postgresql")
        if missing := [name for name in OF_EXAMPLES if not importlib.util.find_spec(name)]:
            _pip_install(*missing)
    except InstallError as error:
        console.print_error(str(error))


def _pip_install(*packages: str) -> None:
    console.print_line(f"Instalando {', '.join(packages)} con pip…")
    failure = pip_install(Path(sys.executable), "-c", str(ROOT / "requirements-dev.txt"), *packages)
    if failure is not None:
        raise InstallError(f"pip no pudo instalarlo:\n{failure}")
