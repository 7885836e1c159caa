"""The page about publishing from other languages: what each of its programs publishes is done.

A test is skipped where the machine lacks the language, or cannot get its client for RabbitMQ.
"""

import json
import os
import re
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.conftest import ROOT
from tests.docs.test_lab import blocks, read
from tools.brokers.node import ask_management

PROGRAMS = dict(blocks(read(ROOT / "docs" / "publicar-desde-fuera.md")))
DEBIAN_JARS = "usr/share/java"
TIMEOUT_S = 60


def run(folder: Path, program: str, *arguments: str, **environment) -> subprocess.CompletedProcess:
    """Run a program in the folder, by its whole path: on Windows, npm is npm.cmd."""
    command = [shutil.which(program) or program, *arguments]
    try:
        return subprocess.run(command, cwd=folder, env=os.environ | environment, text=True,
                              encoding="utf-8", capture_output=True, timeout=TIMEOUT_S)
    except subprocess.TimeoutExpired:  # without a network, npm tries for minutes
        return subprocess.CompletedProcess(command, 1, "", f"no end within {TIMEOUT_S} s")


def publish(kit, folder: Path, program: str, *arguments: str) -> str:
    """Run a program of the page, and return the id that it printed."""
    done = run(folder, program, *arguments, RABBITMQ_URL=kit.url)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout.split()[-1]


def done_by_loyalty(kit) -> tuple[str, str]:
    printed = kit.call_ok("loyalty_consumer_simple.py", "--json", "--limit", "1").stdout
    delivery = json.loads(printed)
    return delivery["event_id"], delivery["outcome"]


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
        run(tmp_path, "sh", "-c", "apt-get download librabbitmq-client-java libslf4j-java"
                                  " && for each in *.deb; do dpkg -x $each .; done")
    elif shutil.which("mvn"):
        for command in re.findall("^mvn (.*)$", PROGRAMS["bash"], re.MULTILINE):
            run(tmp_path, "mvn", *shlex.split(command))
    jars = [path for folder in (DEBIAN_JARS, "lib") for name in ("amqp-client", "slf4j-api")
            for path in (tmp_path / folder).glob(f"{name}*.jar")]
    if not jars:
        pytest.skip("neither apt-get nor Maven has the client for Java here")
    return os.pathsep.join(map(str, jars))


def test_an_event_from_node_is_done(kit, node):
    kit.declare()
    (node / "publicar.mjs").write_text(PROGRAMS["javascript"], encoding="utf-8")
    published = publish(kit, node, "node", "publicar.mjs")
    assert done_by_loyalty(kit) == (published, "done")


def test_an_event_from_java_is_done(kit, tmp_path, class_path):
    kit.declare()
    (tmp_path / "Publicar.java").write_text(PROGRAMS["java"], encoding="utf-8")
    published = publish(kit, tmp_path, "java", "-cp", class_path, "Publicar.java")
    assert done_by_loyalty(kit) == (published, "done")


def test_an_event_from_the_management_page_is_done_once(kit):
    """That page sends its form to this address of the HTTP API."""
    kit.declare()
    for outcome in ("done", "duplicate"):
        answer = ask_management(
            "POST", kit.node.management_url, "guest", "guest",
            f"exchanges/{kit.url.rpartition('/')[2]}/user_events/publish",
            {"routing_key": "", "payload": PROGRAMS["json"], "payload_encoding": "string",
             "properties": {"delivery_mode": 1, "headers": {}}})
        assert answer == {"routed": True}
        assert done_by_loyalty(kit) == ("A-1", outcome)
