"""Programs for the judge: the starters of retos/, and the solutions of soluciones/README.md.

A solution is a starter with parts of its text replaced, as a student would edit it.
"""

import re
from pathlib import Path

import pytest

from tests.support.paths import ROOT, is_withheld
from tools.judge.stages import catalog
from tools.judge.stages.skeleton import SKELETONS

NUMBERS = range(1, 8)
Changes = tuple[tuple[str, str], ...]


def starter(number: int) -> Path:
    [path] = (ROOT / "retos").glob(f"reto{number}_*.py")
    return path


def changed(text: str, changes: Changes) -> str:
    for old, new in changes:
        assert text.count(old) == 1, f"{old!r} stands {text.count(old)} times in the starter"
        text = text.replace(old, new)
    return text


def page_of_solutions() -> str:
    """Return the page, or skip the test in a kit that was handed out without it."""
    page = ROOT / "soluciones" / "README.md"
    if is_withheld(page):
        pytest.skip("this kit has no folder soluciones", allow_module_level=True)
    return page.read_text("utf-8")


def solution(number: int) -> str:
    """Return the starter with its diff from soluciones/README.md applied."""
    page = page_of_solutions()
    [section] = re.findall(rf"^## Reto {number}: (.*?)(?=^## |\Z)", page, re.DOTALL | re.MULTILINE)
    [diff] = re.findall(r"```diff\n(.*?)```", section, re.DOTALL)
    return changed(
        starter(number).read_text(encoding="utf-8"),
        tuple((_without("+", part), _without("-", part)) for part in diff.split("…\n")),
    )


def skeleton_with(body: str, suffix: str = ".py") -> str:
    """Return the skeleton of `kit.py build` with this body in its start()."""
    skeleton = (SKELETONS / f"consumer{suffix}.txt").read_text("utf-8")
    return re.sub(r".*Aquí va lo tuyo\.", lambda _: body, skeleton)


def stage_solution(stage: int) -> str:
    return skeleton_with(catalog.code_for_stage(stage))


def _without(sign: str, part: str) -> str:
    """Return the text before the change (without "+" lines) or after it (without "-" lines)."""
    return "".join(line[1:] for line in part.splitlines(keepends=True) if line[0] != sign)
