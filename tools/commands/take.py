"""`kit.py take FOLDER`: a small service of one's own, on a copy of common/.

The files of service/ are written as they are, with the package's name in the place of `common`.
Standard library only.
"""

import keyword
import os
import re
import sys
import unicodedata
from argparse import Namespace
from contextlib import suppress
from pathlib import Path

from terminal import console
from terminal.config import ROOT, ConfigError, KitError
from terminal.exit_codes import EXIT_OK
from tools import VERSION

COMMON = ROOT / "common"
SERVICE_TEMPLATE_FOLDER = ROOT / "tools" / "templates" / "service"
# The kit's pages are not copied, so the comments lose what cites them.
DOCS_CITATION = re.compile(r"(\s+#)?\s+\(docs/[^)]*\)|\n+The kit's page docs/.*")
# What a package beside the service must not hide, apart from the standard library
RESERVED_PACKAGE_NAMES = {
    "pika",
    "pytest",
    "py",
    "pip",
    "test",
    "flask",
    "fastapi",
    "psycopg",
    "django",
    "sqlalchemy",
}


def run(arguments: Namespace) -> int:
    return main(arguments.folder)


def main(folder: Path) -> int:
    folder = Path(os.path.expanduser(folder))  # no shell of Windows does it
    package = derive_package_name(Path(os.path.abspath(folder)).name)
    write(folder, files(package))
    console.print_line(
        f"Tu servicio está en {os.path.abspath(folder)}, con common/ como el paquete"
        f" {package}. Su README.md dice cómo arrancarlo y qué cambiar; hay más"
        " ejemplos, en inglés, en docs/en/services/your-project.md del kit.",
        "ok",
    )
    return EXIT_OK


def derive_package_name(folder_name: str) -> str:
    """Return an importable package name for the folder.

    `Mi facturación` -> `mi_facturacion`; `email` -> `rabbit_email`."""
    plain = unicodedata.normalize("NFKD", folder_name).encode("ascii", "ignore").decode()
    name = re.sub(r"\W+", "_", plain.lower()).strip("_")[:100]
    taken = {
        *sys.stdlib_module_names,
        *keyword.kwlist,
        *RESERVED_PACKAGE_NAMES,
        *(file.stem for file in SERVICE_TEMPLATE_FOLDER.glob("*.py")),
    }
    return name if name.isidentifier() and name not in taken else f"rabbit_{name}".rstrip("_")


def files(package: str) -> dict[str, str]:
    """Return the text of each file, by its path in the folder."""
    texts = {
        f"{package}/{file.relative_to(COMMON).as_posix()}": DOCS_CITATION.sub("", _read_text(file))
        for file in sorted(COMMON.rglob("*.py"))
    }
    texts[f"{package}/__init__.py"] += f'\n\n__version__ = "{VERSION}"  # of rabbitmq-en-clase\n'
    texts[f"{package}/LICENSE"] = _read_text(ROOT / "LICENSE")
    return texts | {
        file.name: _read_text(file).replace("common", package)
        for file in sorted(SERVICE_TEMPLATE_FOLDER.iterdir())
        if file.suffix in (".py", ".md", ".txt")
    }


def _read_text(file: Path) -> str:
    return file.read_text(encoding="utf-8")


def write(folder: Path, texts: dict[str, str]) -> None:
    """Write all files or none, and never over one that is there."""
    if there := [name for name in texts if os.path.lexists(folder / name)]:
        raise KitError(
            f"{folder / there[0]} ya existe, y no se ha escrito nada: elige otra carpeta."
        )
    written = []
    try:
        for name, text in texts.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            with open(folder / name, "x", encoding="utf-8") as file:
                written.append(folder / name)
                file.write(text)
    except OSError as error:
        for path in written:
            with suppress(OSError):
                path.unlink()
        raise ConfigError(
            f"No se puede escribir en {folder} ({console.reason(error)}): elige otra carpeta."
        ) from None
