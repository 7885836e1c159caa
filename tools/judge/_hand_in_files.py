"""Work out which files belong to a hand-in, in a folder that may hold those of a whole class."""

import ast
import os
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from terminal.config import ROOT
from terminal.namesakes import PACKAGES
from tools.judge import submission
from tools.judge._modules import find_imported_files, find_module_files, is_library, parse_module

NEVER_COPIED = {*submission.DEPENDENCY_FOLDERS, ".state", ".git", ".venv", "__pycache__"}
QUOTED = re.compile(r"""(["'`])([^"'`\n]{1,255})\1""")
NODEJS_ENDINGS = "", *submission.NODEJS_SUFFIXES, ".json"
JAVA_LITERAL = r'"{3}[\s\S]*?"{3}|"(?:\\.|[^"\\\n])*"' + r"|'(?:\\.|[^'\\\n])*'"
JAVA_COMMENT = re.compile(rf"({JAVA_LITERAL})|//.*|/\*[\s\S]*?\*/")  # «amqp://» starts none.
# What a program has if it runs another source file, or loads it by its path
RUNS_A_FILE = re.compile(
    r"subprocess|runpy|spec_from_file_location|child_process|worker_threads|__dirname"
    r"|\b(system|popen|exec[lvpe]*)\("
)
CHALLENGE_IN_NAME = re.compile(r"(?<![^\W\d_])reto[ _-]*0?([1-7])(?![0-9])", re.IGNORECASE)


def find_own_files(file: Path, has_own_folder: bool = False) -> list[Path]:
    """Return the program, the modules that it imports, the files that they name, and lib/.

    A name brings no other program, and no folder that holds one: that is a classmate's hand-in.
    With `has_own_folder`, the rest of the folder follows. The kit's packages are left out, because
    they are copied whole.
    """
    folder = file.parent
    found = dict.fromkeys(find_own_modules(file))
    named = [
        path
        for path in dict.fromkeys(
            path for module in found for path in _find_named_paths(module, folder)
        )
        if all(other in found for other in _list_files(path, folder) if _is_source(other))
    ]
    named += sorted({module.parent for module in found if module.name == "__init__.py"} - {folder})
    named.append(folder / "lib")
    if file.name.endswith(submission.NODEJS_SUFFIXES):
        named.append(folder / "package.json")  # It says whether a .js file is an ES module.
    if has_own_folder or any("dotenv" in submission.read_source(module) for module in found):
        named.append(folder / ".env")
    for path in [*sorted(named, key=os.path.isdir), *[folder] * has_own_folder]:
        for other in _list_files(path, folder):
            if len(found) >= submission.MAX_FILES:
                return [*found]
            found[other] = None
    return [*found]


def find_own_modules(file: Path, with_started: bool = True) -> list[Path]:
    """Return the program and the sources that it imports or, `with_started`, runs."""
    modules = [file]
    search_path: list[Path] = []
    for module in modules:
        text = submission.read_source(module)
        if re.search(r"sys\.path|addsitedir|from sys import .*path", text):
            search_path += _find_named_folders(module, file.parent)
        used = [*_find_imports(module, text, file.parent, search_path)]
        if with_started and RUNS_A_FILE.search(text):
            used += [
                path
                for path in _find_named_paths(module, file.parent)
                if _is_source(path)
                and not CHALLENGE_IN_NAME.search(str(path.relative_to(file.parent)))
            ]
        modules += [
            other
            for other in dict.fromkeys(used)
            if other not in modules and _may_be_copied(other, file.parent)
        ]
        del modules[submission.MAX_FILES :]
    return modules


def read_java_code(file: Path) -> str:
    """Return the source without its comments."""
    return JAVA_COMMENT.sub(lambda match: match[1] or " ", submission.read_source(file))


def _is_source(file: Path) -> bool:
    return file.name.lower().endswith(submission.SOURCE_SUFFIXES)


def _find_named_folders(module: Path, folder: Path) -> list[Path]:
    """Return the folders that the module names, also in two strings: "ana" / "src"."""
    outer = dict.fromkeys(filter(os.path.isdir, _find_named_paths(module, folder)))
    inner = (path for base in outer for path in _find_named_paths(module, base))
    return [*outer | dict.fromkeys(filter(os.path.isdir, inner))]


def _find_imports(module: Path, text: str, folder: Path, search_path: list[Path]) -> Iterator[Path]:
    if module.name.endswith(submission.NODEJS_SUFFIXES):
        for name in _list_strings(module):
            if name.startswith(("./", "../")):
                paths = (
                    Path(os.path.normpath(module.parent / f"{name}{index}{ending}"))
                    for index in ("", "/index")
                    for ending in NODEJS_ENDINGS
                )
                yield from filter(os.path.isfile, paths)
    elif module.suffix == ".java":  # A class of the same package needs no import.
        code = re.sub(JAVA_LITERAL, " ", read_java_code(module))
        names = set(re.findall(r"\b[A-Z]\w*", code)) - set(re.findall(r"\bclass (\w+)", code))
        yield from filter(os.path.isfile, (module.with_name(f"{name}.java") for name in names))
    elif parsed := text and parse_module(module):
        yield from find_imported_files(parsed, folder, search_path)
        if "import_module" in parsed.text or "__import__" in parsed.text:
            for name in _list_strings(module):
                if re.fullmatch(r"\w+(\.\w+)*", name):
                    for base in folder, *search_path:
                        yield from find_module_files(name.replace(".", "/"), base)


def _find_named_paths(module: Path, folder: Path) -> Iterator[Path]:
    """Yield the files and folders that a string of the module names.

    «datos/{n}.json» names the folder datos, and «python tarea.py» the file tarea.py.
    """
    for text in _list_strings(module):
        for name in text, *(word for word in text.split() if "." in word):
            # Without its colon, a drive of Windows cannot stand for the whole folder.
            parts = [part for part in re.split(r"[/\\:]", name) if part.strip(". ")]
            for base in dict.fromkeys((folder, module.parent)):
                paths = (base.joinpath(*parts[:end]) for end in range(len(parts), 0, -1))
                if path := next(filter(os.path.exists, paths), None):
                    yield path


def _list_strings(module: Path) -> list[str]:
    """Return the module's string literals. A Python comment or docstring names nothing."""
    text = submission.read_source(module)
    if not module.name.lower().endswith(submission.PYTHON_SUFFIXES):
        return [match[2] for match in QUOTED.finditer(text)]
    nodes = [*ast.walk(parsed.tree)] if (parsed := text and parse_module(module)) else []
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    return [
        node.value
        for node in nodes
        if isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in docstrings
    ]


def _list_files(path: Path, folder: Path) -> Iterator[Path]:
    """Yield the file, or the files below the folder. A link to a folder may lead anywhere."""
    if path != folder and not _may_be_copied(path, folder):
        return
    if os.path.isfile(path):
        yield path
    elif not os.path.islink(path):
        with suppress(OSError):
            for child in sorted(path.iterdir(), key=os.path.isdir):
                if not child.name.startswith("."):
                    yield from _list_files(child, folder)


def _may_be_copied(path: Path, folder: Path) -> bool:
    if not path.is_relative_to(folder) or not (parts := path.relative_to(folder).parts):
        return False
    is_package = os.path.isfile(folder / parts[0] / "__init__.py")
    return not (
        NEVER_COPIED.intersection(parts)
        or os.path.realpath(path) == os.path.realpath(ROOT / ".env")
        or ((is_package or parts[0].endswith(".py")) and is_library(parts[0].removesuffix(".py")))
        or is_kit_package(folder / parts[0])
    )


def is_kit_package(path: Path) -> bool:
    """Return whether this is one of the kit's packages, or a copy. Scripts need terminal/ too."""
    return (
        path.name in PACKAGES
        and os.path.isfile(path / "__init__.py")
        and os.path.isfile(path.with_name("terminal") / "cli.py")
    )
