"""List the public names of the kit in the current folder, or check that it has recorded ones.

  python names.py                 print the names of all its modules as JSON
  python names.py FILE MODULE…    print what each module lacks of the names in that JSON file

A name is public if it has no leading underscore and is not taken from another library. Each has
its parameters as `a, b=, *, c=`, where `=` marks a default, or null if it cannot be called.
"""

import ast
import importlib
import inspect
import json
import multiprocessing
import sys
from enum import Enum
from functools import partial
from pathlib import Path

PACKAGES = ("common", "dead_letter_admin", "ecomarket", "kit_compat", "queue_admin", "terminal")
# Since version 5.0 these modules have no file of their name, but they can be imported.
ALIASES = [f"common.{name}" for name in ("copies", "message", "pika_patches", "urls", "waiting")]
STARS = {inspect.Parameter.VAR_POSITIONAL: "*", inspect.Parameter.VAR_KEYWORD: "**"}


def is_of_kit(module_name):
    return str(module_name).partition(".")[0] in PACKAGES


# ---------------------------------------------------------------- recording


def all_names():
    files = sorted(file for package in PACKAGES for file in Path(package).rglob("*.py"))
    files += sorted(set(Path().glob("*.py")) - {Path("kit.py")})  # Programs import the scripts too.
    modules = [*map(module_of, files), *ALIASES]
    return in_new_processes(names_in, modules)


def in_new_processes(function, modules):
    """Return the result for each module. Each gets a process, because importing one module may
    change another. Where Python can fork, pika and dotenv are imported only once."""
    if "forkserver" in multiprocessing.get_all_start_methods():
        context = multiprocessing.get_context("forkserver")
        context.set_forkserver_preload(["__main__", "dotenv", "pika"])
    else:
        context = multiprocessing.get_context("spawn")
    with context.Pool(2, maxtasksperchild=1) as pool:
        return dict(zip(modules, pool.map(function, modules, chunksize=1)))


def module_of(file):
    return ".".join(file.with_suffix("").parts).removesuffix(".__init__")


def names_in(module_name):
    """Return its public names, and the members of the classes it defines as `Class.member`."""
    module, found = importlib.import_module(module_name), {}
    foreign = foreign_names(Path(module.__file__))
    for name, value in vars(module).items():
        is_public = name in vars(module).get("__all__", vars(module).keys() - foreign)
        if name.startswith("_") or inspect.ismodule(value) or not is_public:
            continue
        found[name] = parameters(value)
        if inspect.isclass(value) and value.__module__ == module.__name__:
            for member in members(value):
                found[f"{name}.{member}"] = parameters(getattr(value, member))
            for member in value if issubclass(value, Enum) else ():
                public = [attribute for attribute in vars(member) if attribute[0] != "_"]
                found |= {f"{name}.{member.name}.{attribute}": None for attribute in public}
    return found


def foreign_names(file):
    """Return the names that the file imports from other libraries."""
    return {
        alias.asname or alias.name
        for node in ast.walk(ast.parse(file.read_bytes()))
        if isinstance(node, (ast.Import, ast.ImportFrom))
        for alias in node.names
        if not (isinstance(node, ast.ImportFrom) and (node.level or is_of_kit(node.module)))
    }


def members(kind):
    own = [base for base in kind.__mro__ if is_of_kit(base.__module__)]
    return sorted({name for base in own for name in vars(base) if not name.startswith("_")})


def parameters(value):
    try:
        signature = inspect.signature(value)
    except (TypeError, ValueError):
        return None
    words = []
    for one in signature.parameters.values():
        if one.kind is one.KEYWORD_ONLY and not any(word.startswith("*") for word in words):
            words.append("*")
        default = "" if one.default is one.empty else "="
        words.append(STARS.get(one.kind, "") + one.name + default)
    return ", ".join(words)


# ---------------------------------------------------------------- checking


def list_problems(module_name, file):
    try:
        return list(problems(module_name, json.loads(Path(file).read_bytes())))
    except SystemExit as end:  # The pool would wait for ever for a process that has ended.
        return [f"the import exits with {end.code}"]


def problems(module_name, release):
    """Yield what would fail in a program that imports this module before any other."""
    starred = {}
    exec(f"from {module_name} import *", starred)
    exec(f"import {module_name}", scope := {})
    module = eval(module_name, scope)  # as `common.terminal.cli`, through the attributes
    if "common.terminal.config" in release:  # that is where its programs get their settings
        importlib.import_module("common.terminal.config")
    for name, before in release[module_name].items():
        try:
            value = eval(f"module.{name}", {"module": module})
        except AttributeError:
            yield f"{name} is missing"
            continue
        if "." not in name and name not in starred:
            yield f"{name} does not come with import *"
        # Python writes the signature of an enum, and its versions differ.
        is_enum = inspect.isclass(value) and issubclass(value, Enum)
        if before is not None and not is_enum and not accepts(value, before):
            yield f"{name}({before}) is now {name}({parameters(value)})"


def accepts(function, before):
    """Return whether the shortest and the longest earlier calls fit, by position and by name."""
    words = [word for word in before.split(", ") if word]
    end = next((at for at, word in enumerate(words) if word.startswith("*")), len(words))
    positional, keywords = words[:end], [word for word in words[end:] if word[0] != "*"]
    for wanted in (lambda word: not word.endswith("="), lambda word: True):
        first, last = (
            [word.rstrip("=") for word in part if wanted(word)] for part in (positional, keywords)
        )
        try:
            signature = inspect.signature(function)
            signature.bind(*first, **dict.fromkeys(last))
            own = first[:1] if first[:1] == ["self"] else []
            signature.bind(*own, **dict.fromkeys(first[len(own) :] + last))
        except (TypeError, ValueError):
            return False
    return True


if __name__ == "__main__":
    sys.path[0] = str(Path.cwd())
    if sys.argv[1:]:
        file, *modules = sys.argv[1:]
        for module, found in in_new_processes(partial(list_problems, file=file), modules).items():
            for problem in found:
                print(f"{module}: {problem}")
    else:
        print(json.dumps(all_names(), indent=1, sort_keys=True))
