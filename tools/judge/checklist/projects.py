"""The seven scripts of the hand-out, and a student's project, which has some of them."""

from collections.abc import Collection
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from terminal.config import ROOT
from tools.judge.gradebook import jobs

PUBLISHER = "events_publisher_levels.py"
EMAIL = "email_consumer_simple.py"
LOYALTY = "loyalty_consumer_simple.py"
ANALYTICS = "analytics_consumer.py"
SETUP = "setup_queues.py"
SIMULATOR = "simulate_fail_publisher.py"
READER = "dead_letter_consumer.py"
CONSUMERS = EMAIL, LOYALTY, ANALYTICS
SCRIPTS = PUBLISHER, *CONSUMERS, SETUP, SIMULATOR, READER
SOLUTION = ROOT / jobs.SOLVED_PROJECT
ORIGINALS = {"del kit": ROOT, "de la solución": SOLUTION}


class Script(NamedTuple):
    file: Path
    root: Path  # It runs in a copy of this folder.


@dataclass
class Project:
    """What gets one row."""

    name: str
    scripts: dict[str, Script] = field(default_factory=dict)  # by the hand-out's name
    renamed: dict[str, str] = field(default_factory=dict)  # the files that may be a missing script
    remarks: list[str] = field(default_factory=list)  # about its files; they change no cell
    problem: str = ""  # why it has no script


def is_copy(file: Path, originals: Path) -> bool:
    """Return whether it is a script that this folder has too, unchanged."""
    original = originals / file.name.lower()
    is_script = original.name in SCRIPTS and original.is_file()
    return is_script and jobs.hash_source(file) == jobs.hash_source(original)


def name_scripts(names: Collection[str]) -> str:
    return "los siete scripts" if len(names) == len(SCRIPTS) else ", ".join(names)
