"""The public names of released versions can still be imported, and called as they were."""

import json
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.environments import run
from tests.support.kit import succeeded
from tests.support.paths import ROOT
from tests.support.releases import FIFTH, FOURTH, RELEASED

# The modules by which 710ba27 served programs of its own earlier versions. No program names them.
OWN_COMPATIBILITY = ("common.released", "common.released.channels")
ACCEPTED = {
    FOURTH: (
        "Settings(",  # in the modules of common/, 80d967d gave this name to another class
        "OlderVerbs is missing",  # a class of common.released.channels
    ),
    FIFTH: (),
}


def printed(*arguments) -> str:
    return succeeded(run(sys.executable, *arguments, folder=ROOT)).stdout.strip()


@pytest.mark.slow
@pytest.mark.parametrize("version", ACCEPTED)
def test_each_module_has_its_names_also_with_import_star_and_takes_the_same_calls(version):
    """A name that is missing goes into HAD, in ecomarket/released/__init__.py."""
    file = RELEASED / version / "names.json"
    modules = [name for name in json.loads(file.read_bytes()) if name not in OWN_COMPATIBILITY]
    with ThreadPoolExecutor(2) as pool:  # a process each: one import may bring another's names
        answers = pool.map(lambda module: printed(RELEASED / "names.py", module, file), modules)
    assert [
        f"{module}: {problem}"
        for module, answer in zip(modules, answers)
        for problem in answer.splitlines()
        if not problem.startswith(ACCEPTED[version])
    ] == []


def test_the_comparison_reports_a_missing_name_and_a_changed_call(tmp_path):
    names = {"lost": None, "cut": "words, most=", "now": "", "ERROR_BYTES": None}
    (tmp_path / "names.json").write_text(json.dumps({"common.retry": names}))
    assert printed(RELEASED / "names.py", "common.retry", tmp_path / "names.json").splitlines() == [
        "lost is missing",
        "cut(words, most=) is now cut(text, most=)",
    ]


DEAD_LETTER = """
import pika
from common.dead_letters import DeadLetter
headers = {"x-source-queue": "email_queue"}
found = DeadLetter(pika.BasicProperties(message_id="7", headers=headers), b"x")
"""
IN_CLASS = """
from common.exchange import declare, retry_delay_s, topology
from {package}.config import load
from unittest.mock import Mock

settings, channel = load({{"RABBITMQ_URL": "amqp://ana:x@aula/clase", "RETRY_DELAYS": "5"}}), Mock()
declare(channel, settings)
print(len(topology(settings)), *(call[0] for call in channel.method_calls))
print(retry_delay_s("email_queue.retry.5s"), retry_delay_s("other.retry.5s"))
"""
PROGRAMS = {  # a program, and what it printed with its release
    "a package as an attribute": (
        "import common; print(common.terminal.cli.EXIT_USAGE, common.terminal.config.CLASS_VHOST)",
        "2 clase",
    ),
    "an attribute that never was": ("import common; print(hasattr(common, 'nothing'))", "False"),
    "import * first": ("from common.exchange import *; print(CONSUMERS['email'])", "email_queue"),
    "a dead letter as JSON": (
        DEAD_LETTER + "print(found.as_json()['consumer'], found.id, hasattr(found, 'nothing'))",
        "email 7 False",
    ),
    "a dead letter with an id of the program's": (
        DEAD_LETTER + "found.id = 'mine'; print(found.id)",
        "mine",
    ),
    "the vhost of a class, 710ba27": (
        IN_CLASS.format(package="common.terminal"),
        "7 exchange_declare\n5.0 None",
    ),
    "the vhost of a class, 80d967d": (
        IN_CLASS.format(package="terminal"),
        "0 exchange_declare\n5.0 5.0",
    ),
}


@pytest.mark.parametrize("program, expected", PROGRAMS.values(), ids=PROGRAMS)
def test_a_program_prints_what_it_did_with_its_release(program, expected):
    assert printed("-c", program) == expected
