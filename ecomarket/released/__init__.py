"""Programs written against a released version of the kit go on working: the names that they import
from common/ lead to where the code is now. A name that is gone ends in one sentence.

Only the standard library is imported here, and nothing changes for a program that uses today's
names: common/__init__.py imports this in the kit, and not in a copy.
"""

import importlib
import sys
from collections.abc import Callable
from functools import partial
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType
from typing import Any

MOVED = {  # a module, and all that is below it
    "common.terminal": "terminal",
    "common.cli": "terminal.cli",
    "common.config": "terminal.config",
    "common.console": "terminal.console",
    "common.problems": "terminal.problems",
    "common.views.dead_letters": "ecomarket.dead_letters",
    "common.views": "terminal.views",
    "common.events": "ecomarket.events",
    "common.formats": "ecomarket.formats",
    "common.ledger": "ecomarket.ledger",
    "common.crash_loop": "ecomarket.crash_loop",
    "common.database": "ecomarket.database",
    "common.outbox": "ecomarket.outbox",
    "common.state.unconfirmed": "ecomarket.outbox",
    "common.state": "ecomarket",
    "common.mail": "ecomarket.mail",
    "common.simulation": "ecomarket.simulation",
    "common.work": "ecomarket",
    "common.confirms": "common.publishing",
    "common.subscription": "ecomarket.released.consuming",
    "common.consuming.subscription": "common.subscribing",
    "common.consuming.verbs": "common.subscribing",
    "common.consuming": "ecomarket.released.consuming",
    "common.consumer": "ecomarket.released.consumer",
    "common.patches.argparse_spanish": "terminal.argparse_spanish",
    "common.patches.pika_headers": "common.pika_patches",
    "common.patches.smtplib_host": "ecomarket.smtplib_host",
    "common.patches": "ecomarket.released",
    "common.released.gone": "terminal.gone",
    "common.released": "ecomarket.released",
}
FOLDERS = {
    "common.terminal",
    "common.views",
    "common.formats",
    "common.state",
    "common.work",
    "common.patches",
    "common.released",
}  # of MOVED: they had modules, and no names
ELSEWHERE = {  # module -> where else to look for a name that it does not have
    "common.connection": (
        "common.errors",
        "common.waiting",
        "terminal.problems",
        "ecomarket.released.problems",
    ),
    "common.dead_letters": ("ecomarket.dead_letters",),
    "common.exchange": ("ecomarket", "terminal.class_vhost", "ecomarket.consumer"),
    "common.publishing": ("ecomarket.events",),
    "common.subscribing": ("ecomarket.released.consuming", "ecomarket.consumer"),
    "terminal.cli": ("terminal.stopping",),
    "ecomarket.dead_letters": ("common.dead_letters",),
    "ecomarket.released.consuming": ("common.subscribing", "ecomarket.consumer"),
    "terminal.problems": ("common.connection", "ecomarket.released.problems"),
    "terminal.stopping": ("common.waiting",),
    "terminal.views.live": ("terminal.views.dead_letters", "terminal.views.watching"),
}


class EarlierNames(MetaPathFinder, Loader):
    """Finds the modules of MOVED by their earlier name: both names are one module."""

    def find_spec(self, name: str, path: Any = None, target: object = None) -> ModuleSpec | None:
        if _moved(name):
            return ModuleSpec(name, self, is_package=name in FOLDERS)
        if not name.startswith("common."):
            return None
        spec = PathFinder.find_spec(name, path)
        if spec and spec.loader:
            spec.loader.exec_module = partial(  # type: ignore[method-assign]
                _load, spec.loader.exec_module
            )
        else:
            _explain_what_is_missing()
        return spec

    def exec_module(self, module: ModuleType) -> None:
        """The program was written for an earlier version."""
        _explain_what_is_missing()
        if module.__name__ in FOLDERS:
            return
        found = importlib.import_module(_moved(module.__name__))
        vars(found).setdefault("__path__", [])  # the earlier one may have been a package
        sys.modules[module.__name__] = found
        _add_earlier_names(found)
        importlib.import_module("ecomarket.released.behaviour")


def _moved(name: str) -> str:
    """Where a module is now; "" if it has the name that it had."""
    return next(
        (
            new + name[len(old) :]
            for old, new in MOVED.items()
            if name == old or name.startswith(f"{old}.")
        ),
        "",
    )


def is_early_program() -> bool:
    """Whether it was written for cb83851 or ba267de. Later ones import common.terminal."""
    return "common.terminal" not in sys.modules


def earlier_name(name: str) -> str:
    """`terminal.cli.parser` -> `common.terminal.cli.parser`."""
    return next(
        (
            old + name[len(new) :]
            for old, new in MOVED.items()
            if name.startswith(f"{new}.") and not name.startswith("common.")
        ),
        name,
    )


def _load(exec_module: Callable[[ModuleType], None], module: ModuleType) -> None:
    """A module of today's common/."""
    try:
        exec_module(module)
    except BaseException:
        _explain_what_is_missing()
        raise
    _add_earlier_names(module)


def _explain_what_is_missing() -> None:
    """From now on, an import that fails ends in one sentence."""
    importlib.import_module("terminal.cli")


def _add_earlier_names(module: ModuleType) -> None:
    """Python asks a module's __getattr__() for a name that it does not have (PEP 562)."""

    def earlier(name: str) -> Any:
        if not name.startswith("_"):
            for other in map(importlib.import_module, ELSEWHERE.get(module.__name__, ())):
                if name in vars(other):
                    return vars(other)[name]
            _explain_what_is_missing()
        raise AttributeError(
            f"module {module.__name__!r} has no attribute {name!r}", name=name, obj=module
        )

    module.__getattr__ = earlier  # type: ignore[method-assign]


# Before the other finders: a kit that is unpacked over an older one still has the old files.
sys.meta_path.insert(0, EarlierNames())
