"""Find the modules that a student's program imports, without running it.

They decide how a program is judged and which files get a row, but not what is copied.
"""

import ast
import os
import re
import threading
import warnings
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from terminal.namesakes import LIBRARIES, PACKAGES
from terminal.text_files import read_text
from tools.judge.hand_in.launches import has_kit, list_folders

MAX_MODULES = 50
NODEJS_SUFFIXES = ".js", ".mjs", ".cjs"
QUOTED_PATH = re.compile(r"""["'`]([\w./@-]{1,255})["'`]""")
JAVA_TEXT_OR_COMMENT = re.compile(r'"(?:\\.|[^"\\\n])*"|//.*|/\*[\s\S]*?(?:\*/|\Z)')
_parse_lock = threading.Lock()  # catch_warnings() changes the filters of all threads


class ParsedModule(NamedTuple):
    file: Path
    text: str
    tree: ast.Module


def parse_module(file: Path) -> ParsedModule | None:
    """Parse the file. Return None if it cannot be read as Python."""
    try:
        text = read_text(file)
        # Python warns about invalid escape sequences.
        with _parse_lock, warnings.catch_warnings():
            warnings.simplefilter("ignore")
            return ParsedModule(file, text, ast.parse(text))
    except OSError, ValueError, SyntaxError, RecursionError, MemoryError:
        return None


def parse_with_local_imports(file: Path) -> list[ParsedModule]:
    """Return the parsed program, followed by all that it imports from its folder.

    Return an empty list if it imports the kit, because these modules then do not show
    what it does.
    """
    folder = file.parent
    files = [file]
    modules = []
    for module in filter(None, map(parse_module, files)):
        modules.append(module)
        for name in set(_imported_module_paths(module.tree)).intersection(PACKAGES):
            if has_kit(folder) or not any(
                map(os.path.exists, (folder / name, folder / f"{name}.py"))
            ):
                return []
        found = dict.fromkeys(_find_python_imports(module, folder))
        files += [other for other in found if other not in files]
        del files[MAX_MODULES:]
    return modules


def find_imports(file: Path, text: str, root: Path) -> set[Path]:
    """Return the files below `root` that this source, in Python, Node or Java, may import."""
    if file.name.endswith(NODEJS_SUFFIXES):
        found = {
            Path(os.path.normpath(file.parent / f"{name}{index}{ending}"))
            for name in QUOTED_PATH.findall(text)
            if name.startswith(("./", "../"))
            for index in ("", "/index")
            for ending in ("", *NODEJS_SUFFIXES)
        }
    elif file.suffix == ".java":  # A class of the same package needs no import.
        code = JAVA_TEXT_OR_COMMENT.sub(" ", text)
        names = set(re.findall(r"\b[A-Z]\w*", code)) - set(re.findall(r"\bclass (\w+)", code))
        found = {file.with_name(f"{name}.java") for name in names}
    else:
        module = parse_module(file) if text else None
        found = set(_find_python_imports(module, root) if module else ())
    return {path for path in found - {file} if os.path.isfile(path) and path.is_relative_to(root)}


def _find_python_imports(module: ParsedModule, root: Path) -> Iterator[Path]:
    bases = list_folders(module.file, root)
    if "sys.path" in module.text:  # Any folder that it names may be there.
        names = [name for name in QUOTED_PATH.findall(module.text) if name[0] not in "./"]
        bases += filter(os.path.isdir, [base / name for base in bases for name in names])
    for name in dict.fromkeys(_imported_module_paths(module.tree)):
        package = name.partition("/")[0]
        for base in bases:
            is_standard = base == root and package in LIBRARIES
            if not (is_standard or (package in PACKAGES and has_kit(base))):
                yield from filter(
                    os.path.isfile, (base / f"{name}.py", base / name / "__init__.py")
                )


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
