"""Tell which projects of a class have the same script, apart from layout and comments."""

import ast
import warnings
from collections import defaultdict
from pathlib import Path

from tools.judge.checklist.projects import ORIGINALS, SCRIPTS, Project, name_scripts
from tools.judge.hand_in.source_code import read_source

MIN_STATEMENTS = 8  # Two students may well write the same shorter script.


def remark_on_twins(projects: list[Project]) -> None:
    """Add a remark to each project that shares a script which the kit has not given."""
    given = {"", *(_dump_code(folder / name) for folder in ORIGINALS.values() for name in SCRIPTS)}
    codes = [{name: _dump_code(s.file) for name, s in each.scripts.items()} for each in projects]
    for project, own in zip(projects, codes, strict=True):
        twins = defaultdict(list)  # their names, by the scripts that they share with this project
        for other, theirs in zip(projects, codes, strict=True):
            same = [name for name, code in own.items() if code == theirs.get(name)]
            if other is not project and (same := [name for name in same if own[name] not in given]):
                twins[name_scripts(same)].append(other.name)
        for scripts, names in twins.items():
            project.remarks.append(f"igual que en {', '.join(names)}: {scripts}")


def _dump_code(file: Path) -> str:
    """Return the syntax tree without docstrings, or "" if the script is tiny or no Python."""
    try:
        with warnings.catch_warnings(action="ignore"):
            tree = ast.parse(read_source(file))
        for node in ast.walk(tree):
            if isinstance(body := getattr(node, "body", None), list):
                body[:] = [statement for statement in body if not _is_docstring(statement)]
        statements = sum(isinstance(node, ast.stmt) for node in ast.walk(tree))
        return ast.dump(tree) if statements >= MIN_STATEMENTS else ""
    except SyntaxError, ValueError, RecursionError, MemoryError:
        return ""


def _is_docstring(statement: ast.stmt) -> bool:
    return isinstance(statement, ast.Expr) and isinstance(statement.value, ast.Constant)
