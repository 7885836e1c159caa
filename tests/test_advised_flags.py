"""Each command and flag that a message advises is known to the parser that would get it.

The messages are the texts in the kit's source. A flag without a command is for the program that
prints the message, so each program that imports its module has to know it."""

import argparse
import ast
import importlib
import re
from functools import cache

import pytest

from terminal import cli
from ecomarket.scripts import SCRIPTS
from tests.support.paths import ROOT
from tools.commands.arguments import COMMANDS, build_parser

PACKAGES = "ecomarket", "terminal", "admin", "tools"
PROGRAMS = {script: script for script in SCRIPTS} | {
    f"kit.py {command.name}": f"tools/commands/{command.name}.py"
    for group in COMMANDS.values()
    for command in group
}
FLAG = re.compile(r"(?<![\w-])--[a-z][a-z-]+")
COMMAND = re.compile(rf"\b({'|'.join(SCRIPTS)}|kit\.py)((?: [\w{{}}\"@/-]+(?:\.\w+)*)*)")
OTHER_COMMAND = re.compile(r"(docker|firewall-cmd|socketfilterfw)\b[^\n,;]*|--format=|--require")
# Not each program that imports these modules prints these flags. Each flag is for the one named.
MEANT_FOR = {
    ("admin/dead_letters/_json_objects.py", "--export"): "dead_letter_consumer.py",
    ("terminal/tally.py", "--rebuild"): "events_publisher_levels.py",
    ("admin/dead_letters/export.py", "--export"): "dead_letter_consumer.py",
    ("admin/dead_letters/filters.py", "--summary"): "dead_letter_consumer.py",
    ("ecomarket/dead_letters.py", "--queue"): "dead_letter_consumer.py",
    ("ecomarket/dead_letters.py", "--queue-type"): "dead_letter_consumer.py",
    ("ecomarket/events.py", "--nombre"): "events_publisher_levels.py",
    ("ecomarket/forecast.py", "--ephemeral"): "loyalty_consumer_simple.py",
    ("admin/queues/deletion.py", "--force"): "setup_queues.py",
    ("admin/queues/deletion.py", "--reset"): "setup_queues.py",
    ("terminal/cli.py", "--report"): "loyalty_consumer_simple.py",
    ("terminal/cli.py", "--state-dir"): "loyalty_consumer_simple.py",
    ("terminal/sentences/listening.py", "--prefetch"): "loyalty_consumer_simple.py",
    ("terminal/tally.py", "--resume"): "events_publisher_levels.py",
    ("terminal/usage.py", "--smtp-url"): "email_consumer_simple.py",
    ("terminal/config/url_parts.py", "--vhost"): "loyalty_consumer_simple.py",
    ("tools/classroom/sheet.py", "--vhost"): "loyalty_consumer_simple.py",
    ("tools/commands/grade.py", "--program"): "kit.py build",
    ("tools/environment.py", "--yes"): "kit.py demo",
    ("tools/judge/checklist/columns.py", "--count"): "simulate_fail_publisher.py",
    ("tools/judge/checklist/columns.py", "--level"): "events_publisher_levels.py",
    ("tools/judge/hand_in/run_command.py", "--program"): "kit.py build",
}


def texts_in(file: str):
    """Yield the texts of a file, with {} for each value. Docstrings are not messages."""
    nodes = list(ast.walk(syntax_of(file)))
    skipped = {node.value for node in nodes if isinstance(node, ast.Expr)}
    for node in nodes:
        if isinstance(node, ast.JoinedStr):
            skipped.update(node.values)
            yield "".join(
                part.value if isinstance(part, ast.Constant) else "{}" for part in node.values
            )
        elif isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in skipped:
            yield node.value


@cache
def syntax_of(file: str) -> ast.Module:
    return ast.parse((ROOT / file).read_bytes())


@cache
def imported_by(file: str) -> set[str]:
    names = []
    for node in ast.walk(syntax_of(file)):
        if isinstance(node, ast.ImportFrom):
            names += [node.module, *(f"{node.module}.{alias.name}" for alias in node.names)]
    paths = [name.replace(".", "/") + end for name in names for end in (".py", "/__init__.py")]
    return {path for path in paths if path.startswith(PACKAGES) and (ROOT / path).is_file()}


def modules_of(program: str) -> list[str]:
    files = [PROGRAMS[program]]
    for file in files:
        files += imported_by(file).difference(files)
    return files


class Parsing(Exception):
    """A script has built its parser, which is the argument."""


@cache
def parser_of(script: str) -> argparse.ArgumentParser:
    if script == "kit.py":
        return build_parser()

    def stop(parser, *_):
        raise Parsing(parser)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cli.Parser, "parse_args", stop)
        with pytest.raises(Parsing) as raised:
            importlib.import_module(script.removesuffix(".py")).main([])
    return raised.value.args[0]


def flags_of(parser: argparse.ArgumentParser, words: list[str]) -> set[str]:
    """Return the flags that the parser takes after these words. It knows none after a wrong one."""
    for action in parser._actions:
        if action.choices and not action.option_strings:  # a command, or an action of one
            if words and words[0] not in action.choices and not FLAG.match(words[0]):
                return set()
            if isinstance(action.choices, dict):
                names = [name for name in action.choices if name in words[:1]] or action.choices
                return set().union(*(flags_of(action.choices[name], words[1:]) for name in names))
    return {flag for action in parser._actions for flag in action.option_strings}


def known_to(command: str) -> set[str]:
    script, *words = command.split()
    return flags_of(parser_of(script), words)


def refused_advice(file: str, text: str, programs: list[str]):
    """Yield each command or flag of the text that a parser would refuse."""
    named = set()
    for command in COMMAND.finditer(text):
        known = known_to(command[0])
        named |= known
        is_typed = re.search(r"python3? $", text[: command.start()])
        if (is_typed and not known) or (known and not known >= set(FLAG.findall(command[0]))):
            yield f"{file}: {command[0]}"
    for flag in set(FLAG.findall(OTHER_COMMAND.sub("", text))) - named:
        meant_for = MEANT_FOR.get((file, flag))
        for program in [meant_for] if meant_for else programs:
            if flag not in known_to(program):
                yield f"{file}: {flag} is unknown to {program}"


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    [
        "Di dónde está con --management-url.",
        "Ejecuta python kit.py doctor --json",
        "Ejecuta python kit.py broker restart",
        "Ejecuta python kit.py classroom show --yes",
        "Ejecuta python setup_queues.py --purge",
    ],
)
def test_wrong_advice_is_found(text):
    assert list(refused_advice("a.py", text, ["setup_queues.py", "kit.py doctor"]))


@pytest.mark.slow
def test_each_advised_command_and_flag_is_known_to_its_parser():
    programs_of = {}
    for program in PROGRAMS:
        for file in modules_of(program):
            programs_of.setdefault(file, []).append(program)
    refused = {
        advice
        for file, programs in programs_of.items()
        for text in texts_in(file)
        if " " in text.strip()  # A flag alone is an argument, and no message.
        for advice in refused_advice(file, text, programs)
    }
    assert not refused, "\n".join(sorted(refused))
