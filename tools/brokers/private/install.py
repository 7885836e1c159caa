"""Find the `rabbitmq-server` of this machine, or install it. Standard library only."""

import os
import shutil
from collections.abc import Iterator
from pathlib import Path

from terminal import console
from tools.brokers.private import epmd, portable
from tools.system.packages import (
    apt_install,
    has_brew,
    run_installer,
    sudo_prefix,
)


def find_server() -> Path | None:
    """Return a `rabbitmq-server` that an ordinary user can run, or None if there is none."""
    candidates = _windows_candidates() if os.name == "nt" else _posix_candidates()
    return next((path for path in candidates if path.is_file()), None)


def _windows_candidates() -> Iterator[Path]:
    for server in (portable.find_server_script(), shutil.which("rabbitmq-server.bat")):
        if server:
            yield Path(server)
    installed = Path(os.environ.get("PROGRAMFILES", r"C:\Program Files"), "RabbitMQ Server")
    yield from sorted(installed.glob("rabbitmq_server-*/sbin/rabbitmq-server.bat"), reverse=True)


def _posix_candidates() -> Iterator[Path]:
    on_path = shutil.which("rabbitmq-server")
    # Debian's wrapper in /usr/sbin rejects ordinary users (docs/facts.md, broker 22).
    if on_path and Path(on_path).parent not in (Path("/usr/sbin"), Path("/sbin")):
        yield Path(on_path)
    yield Path("/usr/lib/rabbitmq/bin/rabbitmq-server")
    if on_path:
        yield Path(on_path)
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
