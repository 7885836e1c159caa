"""The import finder that serves the names of names.py.

When a program imports an earlier module, the finder returns today's module (MOVED, RENAMED). When
one of today's modules is loaded that has lost names, it gives that module a __getattr__() that
looks them up (HAD). Either way, the program gets a DeprecationWarning with the new name.

Source: https://docs.python.org/3/reference/import.html#the-meta-path
"""

import inspect
import os
import sys
import traceback
import warnings
from collections.abc import Callable, Sequence
from functools import partial
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType
from typing import Any

from kit_compat.names import DEAD_LETTER_HAD, GONE, HAD, LACKED, MOVED, RENAMED, RETIRED

_TODAYS_NAME = MOVED | RENAMED
# Packages such as common.terminal, which held the earlier modules
_EARLIER_PACKAGES = {name.rpartition(".")[0] for name in _TODAYS_NAME if name.count(".") == 2}
EARLIER_MODULES = {*_TODAYS_NAME, *_EARLIER_PACKAGES, *GONE}
_MODULES_WITH_EARLIER_NAMES = {*(_TODAYS_NAME.get(name, name) for name in HAD), *RETIRED, *LACKED}
# `import *` fetches every earlier name, whether the program uses it or not, so it gets no warning.
_imported_with_star: set[ModuleType] = set()


def install(package: ModuleType) -> None:
    """Serve the earlier names from now on, unless the package was copied out of the kit by hand."""
    kit = os.path.dirname(package.__path__[0])
    if package.__name__ != "common" or not os.path.isdir(f"{kit}/kit_compat"):
        return
    # The finder comes first, because an older kit may have left files with these names.
    sys.meta_path.insert(0, EarlierNamesFinder())
    _add_earlier_modules(package, package.__getattr__)
    for name in _MODULES_WITH_EARLIER_NAMES & sys.modules.keys():  # the one that imports us
        _add_earlier_names(sys.modules[name])


class EarlierNamesFinder:
    """A finder for sys.meta_path. It leaves every module that is not in the tables to Python."""

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if name in EARLIER_MODULES:
            return ModuleSpec(name, _EarlierModuleLoader())  # type: ignore[arg-type]
        if name not in _MODULES_WITH_EARLIER_NAMES:
            return None
        spec = PathFinder.find_spec(name, path, target)
        if spec and isinstance(spec.loader, SourceFileLoader):
            spec.loader = _TodaysModuleLoader(name, spec.loader.path)
        return spec


def _warn(earlier: str, today: str) -> None:
    """Issue a DeprecationWarning for the line of the program that has asked for the name.

    The text is ASCII, because the script has not yet chosen the encoding of its output."""
    for frame, line in traceback.walk_stack(inspect.currentframe()):
        module_name = frame.f_globals.get("__name__", "")
        if module_name != __name__ and module_name.partition(".")[0] != "importlib":
            return warnings.warn_explicit(
                f"{earlier} es un nombre obsoleto: ahora se llama {today}.",
                DeprecationWarning,
                frame.f_code.co_filename,
                line,
                module_name,
                frame.f_globals.setdefault("__warningregistry__", {}),
            )


# ---------------------------------------------------------------- earlier modules


class _EarlierModuleLoader:
    """Puts today's module into sys.modules under the earlier name, so both names are one module."""

    def create_module(self, spec: ModuleSpec) -> None:
        return None  # Python makes an empty module. An earlier package keeps it.

    def exec_module(self, module: ModuleType) -> None:
        name = module.__name__
        needs_earlier_behaviour = name.startswith("common.") and name not in RENAMED
        if needs_earlier_behaviour:
            _explain_missing_names()
        if name in GONE:
            raise ModuleNotFoundError(f"No module named {name!r}", name=name)
        if name in _TODAYS_NAME:
            _warn(name, _TODAYS_NAME[name])
            # common.consuming was first a module and later a package, and has to be both.
            for earlier in name, *_modules_of(name):
                sys.modules[earlier] = import_module(_TODAYS_NAME[earlier])
        else:
            module.__path__ = []
            vars(module)["__all__"] = [child.rpartition(".")[2] for child in _modules_of(name)]
            _add_earlier_modules(module, partial(_module_attribute, module))
        if needs_earlier_behaviour:
            import_module("kit_compat.behaviour")


def _modules_of(package: str) -> list[str]:
    return [name for name in _TODAYS_NAME if name.startswith(f"{package}.")]


def _add_earlier_modules(package: ModuleType, other_attribute: Callable[[str], Any]) -> None:
    """Serve `common.terminal.cli` after a plain `import common`, which once imported it."""

    def attribute(name: str) -> Any:
        module_name = f"{package.__name__}.{name}"
        if module_name in EARLIER_MODULES and module_name not in GONE:
            return import_module(module_name)
        return other_attribute(name)

    vars(package)["__getattr__"] = attribute


def retired_name(module_name: str, name: str) -> str:
    """Return a name as the program wrote it if a release had it, and otherwise ""."""
    if f"{module_name}.{name}" in GONE:
        return f"{module_name}.{name}"
    for earlier, names in RETIRED.items():
        is_this_module = module_name in (earlier, _TODAYS_NAME.get(earlier))
        if is_this_module and earlier in sys.modules and name in names.split():
            return f"{earlier}.{name}"
    return ""


def _explain_missing_names() -> None:
    """Install the kit's sys.excepthook, which every version that had the name also installed.

    It ends the program with one sentence that says what to use instead (retired.py)."""
    import_module("terminal.cli")


# ---------------------------------------------------------------- earlier names in today's modules


class _TodaysModuleLoader(SourceFileLoader):
    """Loads a module from its file as usual, and then adds the names that it has lost."""

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        _add_earlier_names(module)


def _add_earlier_names(module: ModuleType) -> None:
    vars(module)["__getattr__"] = partial(_module_attribute, module)
    if module.__name__ == "common.dead_letters":
        module.DeadLetter.__getattr__ = _dead_letter_attribute
    if module.__name__ == "terminal.cli":  # It has just installed its own hook.
        explain = import_module("kit_compat.retired").explain
        sys.excepthook = partial(explain, otherwise=sys.excepthook)


def _module_attribute(module: ModuleType, name: str) -> Any:
    """Return what the module once had under this name, or raise AttributeError."""
    sources = _sources(module)
    if name in sources:
        if module not in _imported_with_star:
            _warn(f"{module.__name__}.{name}", f"{sources[name]}.{name}")
        return getattr(import_module(sources[name]), name)
    if name in LACKED.get(module.__name__, "").split():
        return getattr(import_module("kit_compat.edited_files"), name)
    if name == "__all__" and sources:  # `import *` asks for it
        _imported_with_star.add(module)
        return [public for public in vars(module) | sources if not public.startswith("_")]
    if name in RETIRED.get(module.__name__, "").split():
        _explain_missing_names()
    raise AttributeError(
        f"module {module.__name__!r} has no attribute {name!r}", name=name, obj=module
    )


def _sources(module: ModuleType) -> dict[str, str]:
    """Return where each lost name is now, for every name under which the module was imported."""
    return {
        name: source
        for imported_as, sources in HAD.items()
        if sys.modules.get(imported_as) is module
        for source, names in sources.items()
        for name in names.split()
    }


def _dead_letter_attribute(dead_letter: Any, name: str) -> Any:
    """Return what a DeadLetter had when it still knew the shop's events."""
    if name in DEAD_LETTER_HAD:
        subclass = import_module("ecomarket.dead_letters").DeadLetter
        if not isinstance(dead_letter, subclass):
            converted = subclass(dead_letter.properties, dead_letter.body, dead_letter.tag)
            return getattr(converted, name)
    return object.__getattribute__(dead_letter, name)  # raises the usual AttributeError
