"""Run RabbitMQ on Windows without Docker and without administrator rights.

The zips of Erlang and RabbitMQ are unpacked in the kit's folder. Standard library only.

Source: https://www.rabbitmq.com/docs/install-windows-manual
"""

import os
import re
import shutil
import sys
import zipfile
import zlib
from pathlib import Path

from terminal import console
from terminal.config import KitError
from terminal.exit_codes import EXIT_NO_BROKER
from tools.system.packages import OFFLINE_FOLDER

FOLDER = OFFLINE_FOLDER
ERLANG_PATTERN = "otp_win64_*"
RABBITMQ_PATTERN = "rabbitmq-server-windows-*"
INSTALL_HINT = (
    f"sin permisos de administrador, pon {ERLANG_PATTERN}.zip y {RABBITMQ_PATTERN}.zip en la"
    f" carpeta {FOLDER.name} del kit (docs/estudiantes/instalar.md)"
)


class UnpackError(KitError):
    exit_code = EXIT_NO_BROKER


def find_archives() -> dict[str, Path]:
    """Return the zips that are present, by name pattern."""
    return {
        name: file
        for name in (ERLANG_PATTERN, RABBITMQ_PATTERN)
        if (file := _find_newest_version(f"{name}.zip"))
    }


def unpack_archives() -> None:
    """Unpack each zip into a folder of the same name, as Explorer does. Raises UnpackError."""
    downloaded = find_archives()
    for archive in downloaded.values():
        if not archive.with_suffix("").exists():
            _unpack_atomically(archive)
    if downloaded and not find_server_script():
        raise UnpackError(
            f"En {FOLDER} falta {RABBITMQ_PATTERN if _find_erl() else ERLANG_PATTERN}.zip:"
            " descárgalo como dice docs/estudiantes/instalar.md y repite el comando."
        )


def _unpack_atomically(archive: Path) -> None:
    """Unpack under a temporary name, so that an interrupted attempt does not count as complete."""
    console.print_line(f"Descomprimiendo {archive.name}…")
    draft = FOLDER / ".kit-incompleto"
    try:
        with zipfile.ZipFile(archive) as opened:
            opened.extractall(draft)
        draft.rename(archive.with_suffix(""))
    except zipfile.BadZipFile, zlib.error, EOFError:
        raise UnpackError(f"{archive} está cortado o dañado: descárgalo otra vez.") from None
    except OSError as error:
        raise UnpackError(
            f"No se puede descomprimir {archive} ({console.reason(error)}): libera"
            " espacio, o lleva el kit a una carpeta de nombre corto."
        ) from None
    finally:
        shutil.rmtree(draft, ignore_errors=True)


def find_server_script() -> Path | None:
    """Return RabbitMQ's start script, if both zips are unpacked."""
    return _find_erl() and _find_newest_version(
        f"{RABBITMQ_PATTERN}/rabbitmq_server-*/sbin/rabbitmq-server.bat"
    )


def erlang_environment() -> dict[str, str]:
    """Return the variables that the start script needs.

    Python's folder is added to PATH because it has the C runtime, which a new Windows lacks."""
    erl = _find_erl()
    if not (erl and find_server_script()):
        return {}
    return {
        "ERLANG_HOME": str(erl.parents[1]),
        "PATH": os.pathsep.join([str(erl.parent), os.getenv("PATH", ""), sys.base_prefix]),
    }


def _find_erl() -> Path | None:
    return _find_newest_version(f"{ERLANG_PATTERN}/bin/erl.exe")


def _find_newest_version(pattern: str) -> Path | None:
    return max(
        FOLDER.glob(pattern) if os.name == "nt" else (),
        default=None,
        key=lambda path: [int(number) for number in re.findall(r"\d+", str(path))],
    )
