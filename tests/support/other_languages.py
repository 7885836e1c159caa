"""Fixtures that install the AMQP clients of Node and Java."""

import os
import re
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.pages import blocks, read
from tests.support.paths import ROOT

PROGRAMS = dict(blocks(read(ROOT / "docs" / "servicios" / "publicar-desde-fuera.md")))
DEBIAN_JARS = "usr/share/java"
TIMEOUT_S = 60


def run(folder: Path, program: str, *arguments: str, **environment) -> subprocess.CompletedProcess:
    """Run a program in the folder, by its whole path: on Windows, npm is npm.cmd."""
    command = [shutil.which(program) or program, *arguments]
    try:
        return subprocess.run(
            command,
            cwd=folder,
            env=os.environ | environment,
            text=True,
            encoding="utf-8",
            capture_output=True,
            timeout=TIMEOUT_S,
        )
    except subprocess.TimeoutExpired:  # without a network, npm tries for minutes
        return subprocess.CompletedProcess(command, 1, "", f"no end within {TIMEOUT_S} s")


@pytest.fixture
def node(tmp_path):
    """Return a folder in which Node finds amqplib."""
    if not shutil.which("node") or not shutil.which("npm"):
        pytest.skip("no Node on this machine")
    if run(tmp_path, "npm", "install", "amqplib").returncode:
        pytest.skip("npm cannot install amqplib here")
    return tmp_path


@pytest.fixture
def class_path(tmp_path):
    """Return where Java finds the client: in Debian's packages, or in what Maven copies."""
    found = shutil.which("java") and run(tmp_path, "java", "-version").stderr
    if not found or int(re.search(r'"(\d+)', found)[1]) < 17:
        pytest.skip("no Java 17 on this machine")
    if shutil.which("apt-get"):
        run(
            tmp_path,
            "sh",
            "-c",
            "apt-get download librabbitmq-client-java libslf4j-java"
            " && for each in *.deb; do dpkg -x $each .; done",
        )
    elif shutil.which("mvn"):
        for command in re.findall("^mvn (.*)$", PROGRAMS["bash"], re.MULTILINE):
            run(tmp_path, "mvn", *shlex.split(command))
    jars = [
        path
        for folder in (DEBIAN_JARS, "lib")
        for name in ("amqp-client", "slf4j-api")
        for path in (tmp_path / folder).glob(f"{name}*.jar")
    ]
    if not jars:
        pytest.skip("neither apt-get nor Maven has the client for Java here")
    return os.pathsep.join(map(str, jars))
