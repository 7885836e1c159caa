"""Find the modules of a student's Python program, without running it."""

import ast
import os
import threading
import warnings
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from terminal.namesakes import LIBRARIES, PACKAGES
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
            if name in PACKAGES and not _is_student_package(name, module, file.parent):
                return []
        found = dict.fromkeys(find_imported_files(module, file.parent))
        files += [other for other in found if other not in files]
        del files[MAX_MODULES:]
    return modules


def find_imported_files(
    module: ParsedModule, folder: Path, search_path: Iterable[Path] = ()
) -> Iterator[Path]:
    """Yield the files that the module may import, from the program's `folder` or from its own.

    `search_path` has the folders that the program adds to sys.path.
    """
    bases = [base for base in module.file.parents if base.is_relative_to(folder)]
    for name in _imported_module_paths(module.tree):
        is_standard = is_library(name.partition("/")[0])
        for base in bases if is_standard else [*bases, *search_path]:
            if base != folder or not is_standard:
                for file in find_module_files(name, base):
                    if name not in PACKAGES or file.stem != name or _is_helper_of(module, file):
                        yield file


def is_library(name: str) -> bool:
    """Return whether the name always means Python's module, or one of the kit's requirements."""
    return name in LIBRARIES


def _is_student_package(name: str, module: ParsedModule, folder: Path) -> bool:
    exists = (folder / name).is_dir() or _is_helper_of(module, folder / f"{name}.py")
    return exists and not (folder / "kit.py").exists()


def _is_helper_of(module: ParsedModule, file: Path) -> bool:
    """Return whether a file that is named like a package of the kit has what the module asks for.

    If it has not, the module means the kit's package, and the file is a classmate's.
    """
    name = file.stem
    nodes = [*ast.walk(module.tree)]
    prefixes = {name} | {
        node.asname for node in nodes if isinstance(node, ast.alias) and node.name == name
    }
    wanted = {
        path.split("/")[1]
        for path in _imported_module_paths(module.tree)
        if path.startswith(f"{name}/")
    } | {
        node.attr
        for node in nodes
        if isinstance(node, ast.Attribute)
        and isinstance(node.ctx, ast.Load)
        and isinstance(node.value, ast.Name)
        and node.value.id in prefixes
        and not node.attr.startswith("__")
    }
    if not (helper := parse_module(file)):
        return False
    defined = set(_global_names(helper.tree, name))
    return "*" in defined or wanted <= defined


def _global_names(node: ast.AST, module_name: str) -> Iterator[str]:
    """Yield the names that a module defines, except those that it takes from its own namesake."""
    if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)):
        yield node.name
        for inner in ast.walk(node):
            yield from inner.names if isinstance(inner, ast.Global) else ()
    elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
        yield node.id
    elif isinstance(node, ast.alias):
        yield node.asname or node.name.partition(".")[0]
    elif not (isinstance(node, ast.ImportFrom) and f"{node.module}.".startswith(f"{module_name}.")):
        for child in ast.iter_child_nodes(node):
            yield from _global_names(child, module_name)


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
