"""Install packages with pip and apt-get. Standard library only."""

import ast
import os
import re
import shutil
import subprocess
from contextlib import suppress
from pathlib import Path

from terminal import console
from terminal.config import ROOT, KitError
from tools.system.shell import failure_of

PIP_TIMEOUT_S = 600
# The packages for a computer without Internet (docs/docentes/broker-de-clase.md)
OFFLINE_FOLDER = ROOT / "paquetes"
# The machine's pip settings that say how to reach packages. The others are dropped, because they
# might install the packages somewhere else.
INHERITED_SETTINGS = {
    f"PIP_{name}"
    for name in (
        "INDEX_URL",
        "EXTRA_INDEX_URL",
        "NO_INDEX",
        "FIND_LINKS",
        "PROXY",
        "CERT",
        "CLIENT_CERT",
        "TRUSTED_HOST",
        "KEYRING_PROVIDER",
        "USE_FEATURE",
        "USE_DEPRECATED",
        "TIMEOUT",
        "DEFAULT_TIMEOUT",
        "RETRIES",
        "CACHE_DIR",
        "NO_CACHE_DIR",
    )
}
INSTALL_TIMEOUT_S = 1800


def pip_install(python: Path, *arguments: str) -> str | None:
    """Run `pip install` for this Python. Return None on success, else pip's last lines."""
    pip = [str(python), "-I", "-X", "utf8", "-m", "pip"]  # -I ignores PYTHONPATH
    if failure_of([str(python), "-I", "-c", "import pip"], PIP_TIMEOUT_S):  # uv venv omits pip
        failure_of([str(python), "-I", "-m", "ensurepip"], PIP_TIMEOUT_S)
    settings = _read_pip_config(pip) | os.environ
    environment = {
        name: value
        for name, value in settings.items()
        if name in INHERITED_SETTINGS or not name.startswith("PIP_")
    }
    return failure_of(
        [*pip, "install", "--quiet", "--no-input", "--disable-pip-version-check", *arguments],
        PIP_TIMEOUT_S,
        environment=environment | {"PIP_CONFIG_FILE": os.devnull},
    )


def pip_install_offline(python: Path, *packages: str) -> str | None:
    """Install from OFFLINE_FOLDER alone, as pip_install() does. Without that folder, return ""."""
    if not OFFLINE_FOLDER.is_dir():
        return ""
    return pip_install(python, *packages, "--no-index", "--find-links", str(OFFLINE_FOLDER))


def _read_pip_config(pip: list[str]) -> dict[str, str]:
    """Return the settings of pip's configuration files as environment variables.

    pip lists [install] after [global], so [install] takes precedence."""
    with suppress(OSError, subprocess.TimeoutExpired):
        listed = subprocess.run(
            [*pip, "config", "list"],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            timeout=PIP_TIMEOUT_S,
            # Either of these settings would shorten the list.
            env=os.environ | {"PIP_QUIET": "0", "PIP_USER": "0"},
        ).stdout
        return {
            f"PIP_{name.upper().replace('-', '_')}": ast.literal_eval(value)
            for name, value in re.findall(
                r"^(?:global|install)\.([\w-]+)=(.+)$", listed, re.MULTILINE
            )
        }
    return {}


class InstallError(KitError):
    """A package could not be installed."""


def has_apt() -> bool:
    return shutil.which("apt-get") is not None


def has_brew() -> bool:
    return shutil.which("brew") is not None


def apt_install(package: str) -> None:
    console.print_line(f"Instalando {package} con apt-get…")
    run_installer([*sudo_prefix(), "apt-get", "-q", "update"], may_fail=True)
    run_installer(
        [
            *sudo_prefix(),
            "env",
            "DEBIAN_FRONTEND=noninteractive",
            "apt-get",
            "-q",
            "install",
            "-y",
            "--no-install-recommends",
            package,
        ]
    )


def sudo_prefix() -> list[str]:
    return [] if os.geteuid() == 0 else ["sudo"]


def run_installer(command: list[str], may_fail: bool = False) -> None:
    """Run a command of the system's package manager. Raises InstallError unless `may_fail`."""
    failure = failure_of(command, INSTALL_TIMEOUT_S, may_ask=command[0] == "sudo")
    if failure is not None and not may_fail:
        raise InstallError(f"No funcionó {' '.join(command)}:\n{failure}")
