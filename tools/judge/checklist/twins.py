"""Tell which projects of a class have the same script, apart from layout and comments."""

import ast
import warnings
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from tools.judge.checklist.originals import ORIGINALS, is_copy
from tools.judge.checklist.projects import SCRIPTS, Project, name_scripts
from tools.judge.hand_in.source_code import read_source

MIN_STATEMENTS = 8  # Two students may well write the same shorter script.


def remark_on_twins(projects: list[Project]) -> None:
    """Add a remark to each project that shares a script which the kit has not given."""
    given = {"", *(_dump_code(folder / name) for folder in ORIGINALS.values() for name in SCRIPTS)}
    codes = [dict(_list_own_code(project, given)) for project in projects]
    for project, own in zip(projects, codes, strict=True):
        twins = defaultdict(list)  # their names, by the scripts that they share with this project
        for other, theirs in zip(projects, codes, strict=True):
            same = [name for name, code in own.items() if code == theirs.get(name)]
            if same and other is not project:
                twins[name_scripts(same)].append(other.name)
        for scripts, names in twins.items():
            project.remarks.append(f"igual que en {', '.join(names)}: {scripts}")


def _list_own_code(project: Project, given: set[str]) -> Iterator[tuple[str, str]]:
    for name, (file, _) in project.scripts.items():
        code = _dump_code(file)
        if code not in given and not any(is_copy(file, folder) for folder in ORIGINALS.values()):
            yield name, code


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
