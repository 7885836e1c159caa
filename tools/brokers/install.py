"""Find the `rabbitmq-server` of this machine, or install it. Standard library only."""

import importlib.util
import os
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

from terminal import console
from terminal.config import ROOT
from tools.brokers import epmd, portable
from tools.system.packages import (
    InstallError,
    apt_install,
    has_apt,
    has_brew,
    pip_install,
    run_installer,
    sudo_prefix,
)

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


def find_server() -> Path | None:
    """Return a `rabbitmq-server` that an ordinary user can run, or None if there is none."""
    candidates = _windows_candidates() if os.name == "nt" else _posix_candidates()
    return next((path for path in candidates if path.is_file()), None)


def _windows_candidates() -> Iterator[Path]:
    for found in (portable.server(), shutil.which("rabbitmq-server.bat")):
        if found:
            yield Path(found)
    installed = Path(os.environ.get("PROGRAMFILES", r"C:\Program Files"), "RabbitMQ Server")
    yield from sorted(installed.glob("rabbitmq_server-*/sbin/rabbitmq-server.bat"), reverse=True)


def _posix_candidates() -> Iterator[Path]:
    found = shutil.which("rabbitmq-server")
    # Debian's wrapper in /usr/sbin rejects ordinary users (docs/facts.md, broker 22).
    if found and Path(found).parent not in (Path("/usr/sbin"), Path("/sbin")):
        yield Path(found)
    yield Path("/usr/lib/rabbitmq/bin/rabbitmq-server")
    if found:
        yield Path(found)
    for prefix in ("/opt/homebrew", "/usr/local", "/home/linuxbrew/.linuxbrew"):
        yield Path(prefix, "opt/rabbitmq/sbin/rabbitmq-server")


def install_rabbitmq() -> None:
    """Install rabbitmq-server, and leave no service running."""
    if has_brew():
        console.print_line("Instalando rabbitmq con Homebrew…")
        run_installer(["brew", "install", "rabbitmq"])
        return
    apt_install("rabbitmq-server")
    _stop_debian_service()


def _stop_debian_service() -> None:
    """Stop the service that Debian starts on installation; the kit runs its own node."""
    if Path("/run/systemd/system").is_dir():
        run_installer(
            [*sudo_prefix(), "systemctl", "disable", "--now", "rabbitmq-server"], may_fail=True
        )
    elif Path("/etc/init.d/rabbitmq-server").exists():
        run_installer([*sudo_prefix(), "/etc/init.d/rabbitmq-server", "stop"], may_fail=True)
        epmd.stop(epmd.DEFAULT_PORT)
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
