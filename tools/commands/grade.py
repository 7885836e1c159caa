"""`kit.py grade`: run a student's program on a private broker, break things, and judge it.

A folder is for the teacher: every program in it, and a table (folder.py).
"""

import os
import random
import shlex
import shutil
import sys
import textwrap
from argparse import Namespace
from pathlib import Path
from typing import Any

from terminal import cli, console
from terminal.config import ROOT
from tools.judge import batch, brokers, submission
from tools.judge.challenges import CHALLENGES
from tools.judge.grading import grade, ungraded
from tools.judge.rules import RULES, VERDICTS

PAGES = ROOT / ".state"  # each challenge has one, of its last grading
WITHOUT_SERVICE = (1, 2, 4, 5)  # ask nothing of a consumer but the kit's own contract
SHOWN_FIRST, SHOWN_LAST = 7, 4  # entries of a history
GAP = "     …"
WIDTH = 78


def run(arguments: Namespace) -> int:
    return main(
        arguments.file,
        arguments.program,
        arguments.challenge,
        arguments.seed,
        arguments.yes,
        arguments.csv,
    )


def main(
    file: Path | None,
    command: str | None,
    challenges: list[int] | None,
    seed: int | None,
    yes: bool,
    table: Path | None = None,
) -> int:
    """Grade the program in each of the challenges, or each program of a folder; one broker serves
    them all. table: the CSV file of --csv."""
    seed = random.randrange(10_000) if seed is None else seed
    if file and file.is_dir():
        return batch.grade_folder(file, challenges, seed, yes, table)
    if table:
        cli.wrong_usage("--csv va con una carpeta de programas")
    words = _command(file, command)
    number = batch.challenge_of(file.name) if file else None
    numbers = challenges or ([number] if number else WITHOUT_SERVICE)
    why_not = submission.why_not(Path(words[-1])) if isinstance(words, list) else ""
    if file and submission.is_built(file):
        why_not = f"este consumidor va por etapas: python kit.py build {file}"
    verdicts = []
    with brokers.opened(yes, () if why_not else numbers) as judges:
        for number in numbers:
            title = f"Reto {number}: {CHALLENGES[number].title} · semilla {seed}"
            console.print_line("\n" + console.paint(title, "bold"))
            result = (
                ungraded(number, seed, why_not)
                if why_not
                else grade(
                    judges,
                    words,
                    number,
                    seed,
                    None if file else Path.cwd(),
                    picture=PAGES / f"reto{number}.html",
                )
            )
            (console.print_json if console.json_mode else show)(result)
            verdicts.append(result["verdict"])
    if "invalid" in verdicts:
        return cli.EXIT_CHECK_FAILED
    return cli.EXIT_OK if set(verdicts) == {"valid"} else cli.EXIT_PARTLY


def _command(file: Path | None, command: str | None) -> list[str] | str:
    if (file is None) == (command is None):
        cli.wrong_usage('di qué programa: un archivo .py o --command "node consumer.js"')
    if file:
        if not file.is_file():
            cli.wrong_usage(f"no existe el archivo {file}")
        return [sys.executable, str(file.resolve())]
    return split(command or "", "--command")


def split(command: str, flag: str) -> list[str] | str:
    """As the shell of this system does it."""
    try:
        words = shlex.split(command, posix=os.name != "nt")
    except ValueError:
        cli.wrong_usage(f"a {flag} le falta cerrar una comilla")
    if not words or not shutil.which(words[0].strip('"')):
        cli.wrong_usage(f"no se encuentra el programa de {flag}: {' '.join(words[:1])}")
    return command if os.name == "nt" else words


def show(result: dict[str, Any]) -> None:
    """For people: the rules, the history of the first event that breaks one, and a hint."""
    console.print_line("")
    for rule, holds in result["rules"].items() if not result["reason"] else ():
        if holds:
            console.print_line(f"  ✔ {RULES[rule]}", "ok")
        elif holds is None:
            console.print_line(f"  · {RULES[rule]}: sin juzgar")
        else:
            text = f"  ✘ {RULES[rule]}: {result['broken'][rule]['detail']}"
            console.print_line(textwrap.fill(text, WIDTH, subsequent_indent="    "), "error")
    [first, *_] = result["broken"].values() or [{"events": []}]
    show_story("".join(first["events"][:1]), result)
    if result["hint"]:
        console.print_line("\n" + textwrap.fill(f"Pista: {result['hint']}", WIDTH))
    words, colour = VERDICTS[result["verdict"]]
    console.print_line(
        f"\nVeredicto del reto {result['challenge']}: {words}"
        + f": {result['reason']}." * bool(result["reason"]),
        colour,
    )


def show_story(event: str, result: dict[str, Any]) -> None:
    if result.get("history"):
        _print_block(
            f"Qué pasó con el evento {console.short(event)}:" if event else "Qué pasó:",
            _shortened(result["history"]),
        )
    if result.get("page"):
        console.print_line(f"\nPara verlo paso a paso, abre en el navegador: {result['page']}")
    if result.get("output"):
        _print_block(
            "Lo último que imprimió el programa (palabras suyas, no del juez):",
            [
                f"│ {part}"
                for line in result["output"]
                for part in textwrap.wrap(console.clean(line), WIDTH - 4) or [""]
            ],
        )


def _print_block(title: str, lines: list[str]) -> None:
    console.print_line(f"\n{title}")
    for line in lines:
        console.print_line(f"  {line[: WIDTH - 2]}")


def _shortened(entries: list[dict]) -> list[str]:
    """A line for each entry; of many, the first and the last ones, and those around an effect."""
    kept = {*range(SHOWN_FIRST), *range(len(entries) - SHOWN_LAST, len(entries))}
    for number, entry in enumerate(entries):
        if entry["kind"] == "effect":
            kept |= {number - 1, number, number + 1, number + 2}
    lines: list[str] = []
    for number, entry in enumerate(entries):
        if number in kept:
            lines.append(f"{entry['at']:6.2f} s  {console.clean(entry['what'])}")
        elif lines[-1] != GAP:
            lines.append(GAP)
    return lines
