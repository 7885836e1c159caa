"""Find the modules of a student's Python program, without running it."""

import ast
import os
import threading
import warnings
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from terminal._packages import PACKAGES
from terminal.namesakes import LIBRARIES
from terminal.text_files import read_text

MAX_MODULES = 50
_parse_lock = threading.Lock()  # in Python 3.11, ast.parse() fails if two threads run it at once


class ParsedModule(NamedTuple):
    file: Path
    text: str
    tree: ast.Module


def parse_module(file: Path) -> ParsedModule | None:
    """Parse the file. Return None if it cannot be read as Python."""
    try:
        text = read_text(file)
        # Newer Pythons warn about invalid escape sequences.
        with _parse_lock, warnings.catch_warnings():
            warnings.simplefilter("ignore")
            return ParsedModule(file, text, ast.parse(text))
    except (OSError, ValueError, SyntaxError, RecursionError, MemoryError):
        return None


def parse_with_local_imports(file: Path) -> list[ParsedModule]:
    """Return the parsed program, followed by all that it imports from its folder.

    Return an empty list if it imports the kit, because these modules then do not show
    what it does.
    """
    files = [file]
    modules = []
    for module in filter(None, map(parse_module, files)):
        modules.append(module)
        for name in _imported_module_paths(module.tree):
            if name in PACKAGES and not _is_student_package(name, file.parent):
                return []
        found = dict.fromkeys(find_imported_files(module, file.parent))
        files += [other for other in found if other not in files]
        del files[MAX_MODULES:]
    return modules


def find_imported_files(module: ParsedModule, folder: Path) -> Iterator[Path]:
    """Yield the files that the module may import, from the program's `folder` or from its own."""
    bases = [base for base in module.file.parents if base.is_relative_to(folder)]
    for name in _imported_module_paths(module.tree):
        for base in bases:
            if base != folder or not is_library(name.partition("/")[0]):
                yield from find_module_files(name, base)


def is_library(name: str) -> bool:
    """Return whether the name always means Python's module, or one of the kit's requirements."""
    return name in LIBRARIES


def _is_student_package(name: str, folder: Path) -> bool:
    exists = (folder / name).is_dir() or (folder / f"{name}.py").is_file()
    return exists and not (folder / "kit.py").exists()


def _imported_module_paths(tree: ast.Module) -> Iterator[str]:
    """Yield the relative path of each module that the tree may import.

    For `from a.b import c`, these are "a", "a/b" and "a/b/c".
    """
    for node in ast.walk(tree):
        if isinstance(node, (ast.Import, ast.ImportFrom)):
            package = getattr(node, "module", None) or ""
            for alias in node.names:
                parts = f"{package}.{alias.name}".strip(".*").split(".")
                yield from ("/".join(parts[: end + 1]) for end in range(len(parts)))


def find_module_files(name: str, folder: Path) -> Iterator[Path]:
    return filter(os.path.isfile, (folder / f"{name}.py", folder / name / "__init__.py"))
