"""The examples of the pages for a service of one's own, and the PostgreSQL that some need."""

import importlib.util
import os
import shutil
import signal
import subprocess
import tempfile
from contextlib import contextmanager

import pytest

from tests.support.pages import blocks, read
from tests.support.paths import ROOT
from tests.support.waiting import wait_until
from tools.commands import take
from tools.system.dev_tools import find_postgres
from tools.system.packages import has_apt
from tools.system.ports import free_port

PAGES = [
    ROOT / "docs" / "en" / "services" / "your-project.md",
    ROOT / "docs" / "en" / "services" / "recipes.md",
    *sorted(ROOT.glob("docs/en/services/recipes/*.md")),
]
BLOCKS = [block for page in PAGES for block in blocks(read(page))]
OUTBOX_BLOCKS = blocks(read(ROOT / "docs" / "en" / "services" / "outbox.md"))
EXAMPLES = {
    body.split()[1]: body for language, body in BLOCKS + OUTBOX_BLOCKS if language == "python"
}
COMMANDS = {body.split()[0]: body for language, body in BLOCKS if language == "bash"}


def require(found, name: str) -> None:
    if not found:
        (pytest.fail if os.environ.get("CI") and has_apt() else pytest.skip)(
            f"no {name}: python kit.py test --yes --all installs it"
        )


def taken(folder):
    take.write(folder, take.files("facturas") | EXAMPLES)
    return folder


@contextmanager
def private_postgres():
    """Yield the URL of a private server."""
    programs, port = find_postgres(), free_port()
    require(programs and importlib.util.find_spec("psycopg"), "PostgreSQL with psycopg")
    with tempfile.TemporaryDirectory() as data:
        how = {"cwd": data, "stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
        if os.name != "nt" and os.geteuid() == 0:  # PostgreSQL refuses root
            shutil.chown(data, "nobody")
            how["user"] = "nobody"
        subprocess.run(
            [programs / "initdb", "-NU", "kit", "-A", "trust", "-E", "UTF8", data],
            check=True,
            **how,
        )
        with subprocess.Popen(
            [programs / "postgres", "-D", data, "-h", "127.0.0.1", "-p", str(port), "-k", ""], **how
        ) as process:
            try:
                url = f"postgresql://kit@127.0.0.1:{port}/postgres"
                wait_until(
                    lambda: not subprocess.call([programs / "pg_isready", "-qd", url]), "PostgreSQL"
                )
                yield url
            finally:
                process.send_signal(signal.SIGINT)
