"""pip for the kit's own environment. Of the machine's settings it gets those that say how to reach
the packages, and none that would install them elsewhere. Standard library only."""

import ast
import os
import re
import shutil
import subprocess
from contextlib import suppress
from pathlib import Path

from terminal import console
from terminal.config import KitError
from tools.system.shell import failure_of

PIP_TIMEOUT_S = 600
KEPT = {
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
    """None on success, else pip's last lines."""
    pip = [str(python), "-I", "-X", "utf8", "-m", "pip"]  # -I: no package of PYTHONPATH counts
    if failure_of([str(python), "-I", "-c", "import pip"], PIP_TIMEOUT_S):  # as uv venv makes it
        failure_of([str(python), "-I", "-m", "ensurepip"], PIP_TIMEOUT_S)
    settings = _of_files(pip) | os.environ
    environment = {
        name: value
        for name, value in settings.items()
        if name in KEPT or not name.startswith("PIP_")
    }
    return failure_of(
        [*pip, "install", "--quiet", "--no-input", "--disable-pip-version-check", *arguments],
        PIP_TIMEOUT_S,
        environment=environment | {"PIP_CONFIG_FILE": os.devnull},
    )


def _of_files(pip: list[str]) -> dict[str, str]:
    """What pip.conf and pip.ini set, as variables. [install] is listed last, and so counts."""
    with suppress(OSError, subprocess.TimeoutExpired):
        listed = subprocess.run(
            [*pip, "config", "list"],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            timeout=PIP_TIMEOUT_S,
            env=os.environ | {"PIP_QUIET": "0", "PIP_USER": "0"},
        ).stdout  # both shorten the list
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
    _run([*_sudo(), "apt-get", "-q", "update"], may_fail=True)
    _run(
        [
            *_sudo(),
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


def _sudo() -> list[str]:
    return [] if os.geteuid() == 0 else ["sudo"]


def _run(command: list[str], may_fail: bool = False) -> None:
    failure = failure_of(command, INSTALL_TIMEOUT_S, may_ask=command[0] == "sudo")
    if failure is not None and not may_fail:
        raise InstallError(f"No funcionó {' '.join(command)}:\n{failure}")
