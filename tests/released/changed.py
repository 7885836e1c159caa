"""Which tests of a release differ from today's. Only those can show what today's tests do not.

A test is the same if today's kit still has each statement of the test, of the rest of its file, and
of the support code that the file uses. An addition does not count if it only defines a new name.
"""

import ast
import re
from functools import cache
from pathlib import Path

FIXTURES = "tests/conftest.py"  # Only its fixtures are compared: its hooks choose and order tests.
BEHIND_THE_FIXTURES = "tests/support/kit.py"
# A new name with one of these words acts on tests that do not mention it.
ACTS_UNASKED = re.compile(r"'(autouse|heavy|skip|skipif|xfail)'")
PYTHON_FILE = re.compile(r"\w+\.py\b")


def changed_tests(release: Path, today: Path, file: str) -> list[str]:
    """Return the ids of the test functions in a file of the release that have changed or gone."""
    tests = tests_in(release / file)
    of_its_folder = file.rpartition("/")[0] + "/conftest.py"
    used = {FIXTURES, *files_used_by(release, file, of_its_folder, BEHIND_THE_FIXTURES)}
    has_same_support = all(has_kept(release, today, name) for name in used)
    todays = tests_in(today / file) if has_same_support else {}
    return [f"{file}::{name}" for name, code in tests.items() if todays.get(name) != code]


def tests_in(file: Path) -> dict[str, str]:
    return {node.name: ast.dump(node) for node in parse(file).body if is_test(node)}


def is_test(node: ast.stmt) -> bool:
    return getattr(node, "name", "").lower().startswith("test")


@cache
def has_kept(release: Path, today: Path, file: str) -> bool:
    before, now = statements_of(release, file), statements_of(today, file)
    taken = set(re.findall(r"\b(?:id|arg|attr|name)='(\w+)'", ast.dump(parse(release / file))))
    additions = {code: name for code, name in now.items() if code not in before}
    return before.keys() <= now.keys() and all(
        name and name not in taken and not ACTS_UNASKED.search(code)
        for code, name in additions.items()
    )


def statements_of(root: Path, file: str) -> dict[str, str]:
    """Map the code of each statement, other than a test, to the name that it defines, if any.

    Each imported name is a statement, and so is each member of a class that has no base."""
    statements = {}
    for node in parse(root / file).body:
        code = ast.dump(node)
        if (is_test(node) and "/test_" in file) or (file == FIXTURES and "'fixture'" not in code):
            continue
        if isinstance(node, ast.Import | ast.ImportFrom):
            owner, parts = getattr(node, "module", ""), node.names
        elif isinstance(node, ast.ClassDef) and not node.bases:
            owner, parts = node.name, [*node.decorator_list, *node.body]
        else:
            owner, parts = "", [node]
        statements |= {f"{owner} {ast.dump(part)}": name_defined_by(part) for part in parts}
    return statements


def name_defined_by(node: ast.AST) -> str:
    if isinstance(node, ast.Assign):
        return getattr(node.targets[0], "id", "")
    return getattr(node, "asname", None) or getattr(node, "name", "")


def files_used_by(root: Path, *files: str) -> set[str]:
    """Return these files, and those in tests/ that they import or name, also through others."""
    used = set(files)
    while new := {name for file in used for name in files_named_in(root, file)} - used:
        used |= new
    return used


@cache
def files_named_in(root: Path, file: str) -> set[str]:
    modules = set()
    for node in ast.walk(parse(root / file)):
        if isinstance(node, ast.ImportFrom):
            modules |= {node.module, *(f"{node.module}.{alias.name}" for alias in node.names)}
        elif isinstance(node, ast.Import):
            modules |= {alias.name for alias in node.names}
    programs = PYTHON_FILE.findall(ast.dump(parse(root / file)))
    return {
        name
        for name in support_files(root)
        if name.removesuffix(".py").replace("/", ".") in modules or Path(name).name in programs
    }


@cache
def support_files(root: Path) -> list[str]:
    files = [path for path in root.glob("tests/**/*.py") if not path.name.startswith("test_")]
    unused = "conftest.py", "__init__.py"
    return [path.relative_to(root).as_posix() for path in files if path.name not in unused]


@cache
def parse(file: Path) -> ast.Module:
    """A file that is gone has no statements."""
    return ast.parse(file.read_bytes() if file.exists() else b"")
