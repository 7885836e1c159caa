"""The seven scripts of the hand-out, and a student's project, which has some of them."""

from collections.abc import Collection
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

PUBLISHER = "events_publisher_levels.py"
EMAIL = "email_consumer_simple.py"
LOYALTY = "loyalty_consumer_simple.py"
ANALYTICS = "analytics_consumer.py"
SETUP = "setup_queues.py"
SIMULATOR = "simulate_fail_publisher.py"
READER = "dead_letter_consumer.py"
CONSUMERS = EMAIL, LOYALTY, ANALYTICS
SCRIPTS = PUBLISHER, *CONSUMERS, SETUP, SIMULATOR, READER
# Each run of the publisher has its own user, so that only a resend repeats an event's body.
USERS = "Juan", "Marta", "Pablo", "Elena", "Diego"


class Script(NamedTuple):
    file: Path
    root: Path  # It runs in a copy of this folder.


@dataclass
class Project:
    """What gets one row."""

    name: str
    scripts: dict[str, Script] = field(default_factory=dict)  # by the hand-out's name
    not_run: dict[str, str] = field(default_factory=dict)  # why, if the script may be there
    remarks: list[str] = field(default_factory=list)  # about its files; they change no cell
    own_remarks: list[str] = field(default_factory=list)  # those that its student may read
    problem: str = ""  # why it has no script


def name_scripts(names: Collection[str]) -> str:
    return "los siete scripts" if len(names) == len(SCRIPTS) else ", ".join(names)
