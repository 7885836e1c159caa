"""The public names of released versions can still be imported, and called as they were."""

import json
import shutil
import sys
from pathlib import Path

import pytest

from kit_compat.names import GONE, HAD, MOVED, RENAMED
from tests.released.record import offered_names
from tests.support.environments import run
from tests.support.kit import succeeded
from tests.support.paths import PACKAGES, ROOT, copy_packages
from tests.support.releases import (
    EIGHTH,
    ELEVENTH,
    FIFTEENTH,
    FIFTH,
    FOURTEENTH,
    FOURTH,
    NINTH,
    RELEASED,
    SEVENTH,
    SIXTH,
    TENTH,
    THIRTEENTH,
    TWELFTH,
)

# The modules by which a release served programs of its own earlier versions. No program names them.
OWN_COMPATIBILITY = (
    "common.released",
    "common.released.channels",
    "ecomarket.released",
    "ecomarket.released.parameters",
)
NEVER_OFFERED = ("common.publish_calls",)
PRIVATE = ("common._", "ecomarket.released.common.")  # The latter only led to other modules.
ACCEPTED = {
    FOURTH: (
        "Settings(",  # in the modules of common/, 80d967d gave this name to another class
        "OlderVerbs is missing",  # a class of common.released.channels
    ),
    FIFTH: (),
    SIXTH: ("PublishCalls",),  # it was never offered
    SEVENTH: ("NamedTuple(", "parseaddr("),  # of the standard library, which `import *` passes on
    EIGHTH: ("NamedTuple(", "parseaddr("),
    NINTH: (),
    TENTH: (),
    ELEVENTH: (),
    TWELFTH: (),
    THIRTEENTH: (),
    FOURTEENTH: (),
    FIFTEENTH: (),
}


def printed(*arguments, folder: Path = ROOT) -> str:
    return succeeded(run(sys.executable, *arguments, folder=folder)).stdout.strip()


@pytest.mark.slow
@pytest.mark.parametrize("version", ACCEPTED)
def test_each_module_has_its_names_also_with_import_star_and_takes_the_same_calls(version):
    """A name that is missing goes into HAD, in kit_compat/names.py."""
    file = RELEASED / version / "names.json"
    left_out = *OWN_COMPATIBILITY, *NEVER_OFFERED
    modules = [
        name
        for name in json.loads(file.read_bytes())
        if name not in left_out and not name.startswith(PRIVATE)
    ]
    lines = printed(RELEASED / "names.py", file, *modules).splitlines()
    accepted = ACCEPTED[version]
    assert [line for line in lines if not line.partition(": ")[2].startswith(accepted)] == []


def test_the_comparison_reports_a_missing_name_and_a_changed_call(tmp_path):
    names = {"lost": None, "cut": "words, most=", "now": "", "ERROR_BYTES": None}
    (tmp_path / "names.json").write_text(json.dumps({"common.retry": names}))
    assert printed(RELEASED / "names.py", tmp_path / "names.json", "common.retry").splitlines() == [
        "common.retry: lost is missing",
        "common.retry: cut(words, most=) is now cut(text, most=)",
    ]


def test_a_release_records_the_earlier_names_and_only_those_new_ones_that_a_page_uses():
    names = {
        "common": {"ACK": None, "unused": None},
        "common.retry": dict.fromkeys(["cut", "Step", "Step.shown", "Step.hidden", "ACK"]),
        "common._batch": {"Batch": None},
        "terminal.new": {"shown": None},
    }
    earlier = [{"common.retry": {"cut": None, "Step": None}, "common._batch": {"Batch": None}}]
    assert offered_names(names, earlier, "from common import ACK\nstep.shown()") == {
        "common": {"ACK": None},
        "common.retry": dict.fromkeys(["cut", "Step", "Step.shown"]),
    }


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
    "a module that now begins with an underscore": (
        "import sys, common.waiting, common.pika_patches; from common import copies, message, urls;"
        " print(common.waiting.Inbox.__name__, sys.excepthook is sys.__excepthook__)",
        "Inbox True",
    ),
    "a name of a script, before common/ is imported": (
        "from dead_letter_consumer import trip; from common import dead_letters;"
        " print(trip is dead_letters.trip)",
        "True",
    ),
    "a name of a script, after common/ is imported": (
        "from common import dead_letters; from dead_letter_consumer import *;"
        " print(trip is dead_letters.trip, replay.__name__)",
        "True replay",
    ),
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
        "7 exchange_declare\n5.0 5.0",
    ),
    "the vhost of a class, 80d967d": (
        IN_CLASS.format(package="terminal"),
        "0 exchange_declare\n5.0 5.0",
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("program, expected", PROGRAMS.values(), ids=PROGRAMS)
def test_a_program_prints_what_it_did_with_its_release(program, expected):
    assert printed("-c", program) == expected


# ---------------------------------------------------------------- earlier modules

EARLIER_MODULES = sorted({*MOVED, *RENAMED, *GONE})


def test_no_earlier_module_hides_one_of_todays():
    files = {"/".join(name.split(".")[:2]) + ".py" for name in EARLIER_MODULES}
    assert [file for file in files if (ROOT / file).exists()] == []


@pytest.mark.slow
@pytest.mark.parametrize(
    "statement, today",
    [
        ("from terminal.views import status", "queue_admin.status"),
        ("from terminal.views.tally import Tally", "terminal.tally"),
        ("import common.config", "terminal.config"),
        ("import common; common.terminal.cli", "terminal.cli"),
        ("from common.exchange import CONSUMERS", "ecomarket.CONSUMERS"),
        ("from ecomarket.web import KitError", "terminal.config.KitError"),
        ("from dead_letter_consumer import chosen", "dead_letter_admin.filters.chosen"),
    ],
)
def test_an_earlier_import_warns_once_with_its_line_and_the_new_name(tmp_path, statement, today):
    program = tmp_path / "program.py"
    program.write_text(f"import sys; sys.path[0] = ''\n{statement}\n")
    warning, line = succeeded(run(sys.executable, program, folder=ROOT)).stderr.splitlines()
    assert warning.startswith(f"{program}:2: DeprecationWarning: ")
    assert warning.endswith(f"ahora se llama {today}.") and line.strip() == statement


def test_import_star_from_a_module_of_today_does_not_warn():
    program = "from common.exchange import *; from ecomarket.web import *; print(EXCHANGE)"
    assert printed("-W", "error::DeprecationWarning", "-c", program) == "user_events"


ASK_FOR_EACH = """
import importlib
from kit_compat.names import HAD
for module, sources in HAD.items():
    for name in " ".join(sources.values()).split():
        if not hasattr(importlib.import_module(module), name):
            print(module, name)
"""


@pytest.mark.slow
def test_every_row_of_the_table_leads_to_a_name_of_today():
    assert HAD and printed("-c", ASK_FOR_EACH) == ""


IMPORT_EACH = """
import importlib, sys
for name in sys.argv[1:]:
    try:
        importlib.import_module(name)
    except ModuleNotFoundError as error:
        print(error.name)
"""


def test_no_file_that_an_older_kit_left_behind_is_read(tmp_path):
    copy_packages(tmp_path)
    for name in EARLIER_MODULES:
        file = tmp_path / f"{name.replace('.', '/')}.py"
        file.parent.mkdir(exist_ok=True)
        file.write_text("raise SystemExit(__file__)")
        if name.count(".") == 2:
            shutil.copy(file, file.with_name("__init__.py"))
    assert printed("-c", IMPORT_EACH, *EARLIER_MODULES, folder=tmp_path).split() == sorted(GONE)


# ---------------------------------------------------------------- programs of today

# Runs a program, and prints at its end what it has loaded of kit_compat/ and whether Python still
# looks for modules as before, apart from the one finder of the earlier names.
WATCHED = f"""
import atexit, runpy, sys

before = sys.meta_path[:], sys.path_hooks[:]

@atexit.register
def report():
    loaded = [name for name in sys.modules if name.startswith("kit_compat.")]
    loaded = [name for name in loaded if name.split(".")[1] not in ("finder", "names", "retired")]
    ours, *others = sys.meta_path
    assert type(ours).__name__ == "EarlierNamesFinder"
    print(loaded, (others, sys.path_hooks) == before)

del sys.argv[0]
sys.path[0] = {str(ROOT)!r}
runpy.run_path(sys.argv[0], run_name="__main__")
"""
UNTOUCHED = "[] True"


def test_no_import_of_todays_names_loads_the_earlier_code_or_adds_a_second_finder(tmp_path):
    files = [file.relative_to(ROOT) for name in PACKAGES for file in (ROOT / name).rglob("*.py")]
    lines = [
        f"from {'.'.join(file.parent.parts)} import {file.stem}"
        for file in files
        if file.stem != "__init__" and "kit_compat" not in file.parts
    ]
    (tmp_path / "program.py").write_text("\n".join(["from common import *", *lines]))
    assert (
        printed("-W", "error::DeprecationWarning", "-c", WATCHED, tmp_path / "program.py")
        == UNTOUCHED
    )


@pytest.mark.any_broker
def test_none_of_the_seven_scripts_loads_the_earlier_code_or_adds_a_second_finder(kit, tmp_path):
    (tmp_path / "watched.py").write_text(WATCHED, encoding="utf-8")
    for script, *arguments in (
        ["setup_queues.py"],
        ["events_publisher_levels.py", "--level", "3", "--nombre", "Ana", "--email", "a@eco.com"],
        ["simulate_fail_publisher.py", "--mode", "permanent", "--consumer", "email"],
        ["email_consumer_simple.py", "--limit", "2"],
        ["loyalty_consumer_simple.py", "--limit", "1"],
        ["analytics_consumer.py", "--limit", "1"],
        ["dead_letter_consumer.py", "--replay"],
    ):
        result = kit.run_ok(str(tmp_path / "watched.py"), str(ROOT / script), *arguments)
        assert result.stdout.splitlines()[-1] == UNTOUCHED, script
