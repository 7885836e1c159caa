"""Grade programs in a test."""

import csv
import sys
from pathlib import Path

import pytest

from tools.brokers import discovery
from tools.commands import grade
from tools.judge import brokers, grading


def judged(node, text: str, number: int, folder: Path, seed: int = 1) -> dict:
    """Grade a program, given as text."""
    file = folder / "program.py"
    file.write_text(text, encoding="utf-8")
    return judged_file(node, file, number, seed)


def judged_file(node, file: Path, number: int, seed: int = 1) -> dict:
    """Grade it; on a busy machine, as the judge asks for, again."""
    for _ in range(3):
        result = grading.grade(node, [sys.executable, str(file)], number, seed)
        if not result["reason"].startswith("no dio tiempo"):
            break
    return result


def grade_all(where, path) -> int:
    return grade.main(where, None, None, 1, yes=False, table=path)


def rows(path) -> dict[str, dict]:
    """The rows by file, as a spreadsheet reads them."""
    with path.open(encoding="utf-8-sig", newline="") as stream:
        found = list(csv.DictReader(stream, delimiter=";"))
    by_file = {row["archivo"]: row for row in found}
    assert len(by_file) == len(found)
    return by_file


@pytest.fixture
def laptop(kit, monkeypatch):
    """A student's machine: no RabbitMQ on it, and a vhost of the class, with an event in it."""
    for module in (brokers, discovery):
        monkeypatch.setattr(module, "find_server", lambda: None)
    for name in ("has_apt", "has_brew"):
        monkeypatch.setattr(discovery, name, lambda: False)
    monkeypatch.setattr(discovery, "stop_it_on_signals", lambda: None)  # of the tests
    monkeypatch.setenv("RABBITMQ_URL", kit.url)
    kit.declare()
    kit.publish_event()
    return kit
