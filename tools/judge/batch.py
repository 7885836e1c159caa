"""The programs that a class hands in: each is graded, and none of them stops the others."""

import hashlib
import re
import sys
from collections import Counter
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from terminal import cli, console
from tools.brokers.node import Node
from tools.judge import brokers, submission
from tools.judge.grading import grade, ungraded
from tools.judge.rules import VERDICTS
from tools.judge.stage_grading import judge
from tools.judge.table import Table

NO_PYTHON = "no es un programa .py: si es de otro lenguaje, califícalo con --command"
# What comes with a program, and the table of an earlier grading
BESIDE = (
    ".csv",
    ".jar",
    ".class",
    ".pyc",
    ".db",
    ".db-wal",
    ".db-shm",
    "desktop.ini",
    "requirements.txt",
    "package.json",
    "package-lock.json",
)
NO_NUMBER = "su nombre no dice qué reto es: llámalo reto1_… o elige el reto con --challenge"
UNCHANGED = "es el programa de partida, sin cambios"
# The words of retos/reto1_muerte.py to reto7_todo.py, as _digest() has them. The files themselves
# may have been changed there, and have others beside them.
STARTERS = {
    "bd64149970ecef31",
    "446f879d41e57cb6",
    "d1fa57d970c22319",
    "c52da50e82ba66e8",
    "94f29fc5fd8f01ab",
    "6c1c7b1c51ceefa1",
    "db7aa9f70c3dcdfa",  # of earlier versions
    "ad712379f63a5218",
    "740351b8ca3d4c99",
    "aa8ff7667b65a15e",
    "952f1dc4bb88c3d4",
    "f0c7361799f2599d",
    "3b671b15d9e781de",
    "ab0ff1f19b081104",
}


class Entry(NamedTuple):
    """A program and a challenge for it. why_not: the reason not to run it, or ""."""

    file: Path
    number: int  # 0: nobody knows, or it goes by the stages of `kit.py build`
    why_not: str


def grade_folder(
    folder: Path, challenges: list[int] | None, seed: int, yes: bool, path: Path | None
) -> int:
    """A line for each program and challenge, and a row in the table at `path`, if given."""
    found = entries(folder, challenges)
    if not found:
        cli.wrong_usage(f"en la carpeta {folder} no hay ningún programa .py")
    table = Table(path)
    counts: Counter[str] = Counter()
    numbers = {each.number or 1 for each in found if not each.why_not}  # 1 kills no broker
    with brokers.opened(yes, numbers) as judges, table:
        for place, (file, number, why_not) in enumerate(found, start=1):
            name = str(file.relative_to(folder))
            title = f"{place} de {len(found)}: {console.clean(name)}"
            console.print_line("\n" + console.paint(title, "bold"))
            result = (
                ungraded(number, seed, why_not)
                if why_not
                else _grade_any(judges, file, number, seed)
            )
            verdict, colour = VERDICTS[result["verdict"]]
            sentence = _sentence(result)
            counts[verdict] += 1
            table.add(name, result, sentence)
            if console.json_mode:
                console.print_json({"file": name} | result)
            console.print_line(
                f"  {f'Reto {number}: ' * bool(number)}{verdict}"
                + f": {sentence}" * bool(sentence),
                colour,
            )
    summary = ", ".join(f"{verdict}: {count}" for verdict, count in sorted(counts.items()))
    console.print_line(f"\n{summary}." + f" La tabla está en {path}." * bool(path))
    return cli.EXIT_OK


def _grade_any(judges: Node | str, file: Path, number: int, seed: int) -> dict[str, Any]:
    """Whatever the program does to the judge."""
    try:
        if isinstance(judges, Node) and not judges.running:  # an earlier program killed it
            judges.start()
        if not number:
            return _by_stages(judges, file, seed)
        return grade(judges, [sys.executable, str(file.resolve())], number, seed, aloud=False)
    except Exception as error:
        return ungraded(
            number, seed, f"el juez falló con él ({type(error).__name__}: {error})", "unknown"
        )


def _by_stages(judges: Node | str, file: Path, seed: int) -> dict[str, Any]:
    try:
        command = submission.command_for(file)
    except ValueError as why:
        return ungraded(0, seed, str(why))
    result = judge(judges, command, file)
    reached = f"pasa {result['passed']} de {result['of']} etapas"
    if "stage" in result:
        reached += f"; en la {result['stage']}, {result['reason']}"
    return result | ungraded(0, seed, reached, "invalid" if "stage" in result else "valid")


def _sentence(result: dict[str, Any]) -> str:
    """Why it is not valid, with the program's last words if they may tell."""
    [broken, *_] = result["broken"].values() or [{"detail": result["reason"]}]
    last = next((line for line in reversed(result["output"]) if line.strip()), "")
    quoted = f" (lo último que imprimió: «{console.clean(last.strip())}»)" * bool(last)
    return broken["detail"] + quoted


# ---------------------------------------------------------------- what is in the folder


def entries(folder: Path, challenges: list[int] | None) -> list[Entry]:
    """Each file in it and in its folders, but those that a program needs beside it. Of a whole kit,
    only those with a number, and consumers of `kit.py build`."""
    files = [
        file
        for file in sorted(folder.rglob("*"))
        if not _is_not_theirs(file.relative_to(folder)) and file.is_file()
    ]
    texts = {file: submission.text_of(file) for file in files}
    found = []
    for file in files:
        inside, name = file.relative_to(folder), file.name.lower()
        number = challenge_of(str(inside))
        in_kit = next(
            (
                inside.relative_to(above)
                for above in inside.parents
                if (folder / above / "kit.py").exists()
            ),
            None,
        )
        if submission.is_built(file) and not (in_kit and in_kit.parts[0] in ("tools", "tests")):
            found.append(Entry(file, 0, ""))
        elif in_kit and not challenge_of(str(in_kit)):
            continue
        elif name.endswith(submission.PYTHON):
            numbers = challenges or [number or 0]
            why_not = (
                UNCHANGED
                if _is_starter(file)
                else NO_NUMBER
                if numbers == [0]
                else submission.why_not(file)
            )
            found += [Entry(file, each, why_not) for each in numbers]
        elif not name.endswith(BESIDE) and not any(
            file.name in text and other != file and other.parent in file.parents
            for other, text in texts.items()
        ):
            found.append(Entry(file, number or 0, submission.why_not(file) or NO_PYTHON))
    return found


def challenge_of(path: str) -> int | None:
    """reto1_ana.py, «Reto 1 - Ana.py», reto-01/ana.py: 1. The last that the path names."""
    numbers = re.findall(r"(?<![^\W\d_])reto[ _-]*0?([1-7])(?![0-9])", path, re.IGNORECASE)
    return int(numbers[-1]) if numbers else None


def _is_not_theirs(inside: Path) -> bool:
    """What other programs put there: .venv, __pycache__, a Mac's ._reto1.py."""
    return inside.name[0] == "." or any(
        part[0] in "._" or part in submission.NOT_THEIRS for part in inside.parent.parts
    )


def _is_starter(file: Path) -> bool:
    """By any name, and with other spaces."""
    with suppress(OSError):  # Python will say why it cannot read it
        return _digest(file.read_text("utf-8", errors="replace")) in STARTERS
    return False


def _digest(program: str) -> str:
    return hashlib.sha256(" ".join(program.split()).encode()).hexdigest()[:16]
