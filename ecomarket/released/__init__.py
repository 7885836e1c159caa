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
from importlib.util import find_spec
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
    "common.pika_patches": "common._pika_patches",
    "common.waiting": "common._waiting",
    "common.subscription": "ecomarket.released.consuming",
    "common.consuming.subscription": "common.subscribing",
    "common.consuming.verbs": "common.subscribing",
    "common.consuming": "ecomarket.released.consuming",
    "common.consumer": "ecomarket.released.consumer",
    "common.patches.argparse_spanish": "terminal.argparse_spanish",
    "common.patches.pika_headers": "common._pika_patches",
    "common.patches.pika_cut_off": "ecomarket.released.pika_cut_off",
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
        "common._waiting",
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
    "terminal.stopping": ("common._waiting",),
    "terminal.views.live": ("terminal.views.dead_letters", "terminal.views.watching"),
}
# The names that a module had in 710ba27 or 80d967d and has no longer, by the module that has them
# now. Unlike those that only ELSEWHERE finds, they also come with `import *`.
# tests/released/test_names.py says which ones are missing here.
HAD = {
    "common.connection": {
        "common._waiting": "Inbox",
        "terminal.problems": "advice describe",
        "ecomarket.released.pika_cut_off": "tell_who_is_cut_off",
        "ecomarket.released.problems": "lost no_broker",
    },
    "common.consuming.subscription": {
        "common._waiting": "breakable",
        "terminal.config": "endpoints",
        "ecomarket.released.subscription": "CANCEL_TIMEOUT_S Subscription",
    },
    "common.consuming.verbs": {
        "common.publishing": "RETURN",
        "terminal.cli": "state_dir stop_on_signals",
        "terminal.config": "KitError",
        "ecomarket.consumer": "FORGET_S SUMMARY_S",
        "ecomarket.database": "problem",
        "ecomarket.events": "USER_CREATED decode id_of",
        "ecomarket.released.consuming": "Consumer",
        "ecomarket.released.problems": "no_broker",
        "ecomarket.released.subscription": "Subscription",
    },
    "common.dead_letters": {
        "common.connection": "Connection",
        "common.retry": "journey_of",
        "ecomarket": "CONSUMERS",
        "ecomarket.dead_letters": "REASONS",
        "ecomarket.events": "Event MalformedEvent decode id_of",
    },
    "common.exchange": {
        "common.errors": "ConfigError",
        "terminal.class_vhost": "at_home ephemeral_queue in_class is_students_own refuse_in_class",
        "terminal.config": "CLASS_VHOST",
        "ecomarket": "CONSUMERS",
        "ecomarket.consumer": "announcement",
    },
    "common.publishing": {"ecomarket.events": "Event properties"},
    "common.subscribing": {"common.publishing": "ACK NACK TIMEOUT Message"},
    "ecomarket.ledger": {"common.sqlite_ledger": "LOCK_POLL_S"},
    "terminal.problems": {
        "common.connection": "refusal",
        "common.errors": "ConfigError",
        "ecomarket.released.problems": "lost no_broker",
    },
    "terminal.stopping": {
        "common._waiting": "POLL_S Result breakable never",
        "terminal.config": "KitError",
    },
    "terminal.views.status": {"terminal.problems": "difference"},
    "terminal.views.live": {
        "common.exchange": "DEAD_LETTER_QUEUE",
        "common.retry": "EDITED journey_of kept_headers",
        "ecomarket.dead_letters": "DeadLetter DeadLetters",
        "terminal.views.dead_letters": "HEADING SHOWN lines one_line show",
        "terminal.views.watching": "LOOK_AGAIN_S Watcher depth",
    },
    "terminal.views.management": {
        "terminal.management": "TIMEOUT_S default_address",
        "terminal.urls": "AMQP_PORTS",
        "ecomarket.released.management": "ask",
    },
    "terminal.views.tally": {"common.errors": "ConfigError"},
    "terminal.views.watching": {
        "ecomarket.dead_letters": "DeadLetters",
        "common.exchange": "DEAD_LETTER_QUEUE",
    },
}
DEAD_LETTER_HAD = ("as_json", "digest", "event", "id")  # now in ecomarket/dead_letters.py


class EarlierNames(MetaPathFinder, Loader):
    """Finds the modules of MOVED by their earlier name: both names are one module."""

    def find_spec(self, name: str, path: Any = None, target: object = None) -> ModuleSpec | None:
        if _moved(name):
            return ModuleSpec(name, self, is_package=name in FOLDERS)
        if not _had_other_names(name):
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
            _add_earlier_names(module)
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


def _had_other_names(module_name: str) -> bool:
    return module_name.partition(".")[0] == "common" or module_name in HAD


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
    """Run one of today's modules, and add the names that it had."""
    try:
        exec_module(module)
    except BaseException:
        _explain_what_is_missing()
        raise
    _add_earlier_names(module)
    if module.__name__ == "common.dead_letters":
        module.DeadLetter.__getattr__ = _dead_letter_member


def _explain_what_is_missing() -> None:
    """From now on, an import that fails ends in one sentence."""
    importlib.import_module("terminal.cli")
    vars(importlib.import_module("terminal.gone"))["earlier_name"] = earlier_name


def _add_earlier_names(module: ModuleType) -> None:
    """Python asks a module's __getattr__() for a name that it does not have (PEP 562)."""
    if module.__name__ == "common":
        own = module.__getattr__
        vars(module)["__getattr__"] = lambda name: (
            own(name) if name in module.__all__ else _submodule(module, name)
        )
        return
    is_folder = module.__name__ in FOLDERS
    vars(module)["__getattr__"] = partial(_submodule if is_folder else _earlier_value, module)


def _submodule(folder: ModuleType, name: str) -> ModuleType:
    """Return `common.terminal` or `common.terminal.cli` to a program that has not imported it. In
    710ba27, `import common` did that."""
    full_name = f"{folder.__name__}.{name}"
    if not name.startswith("_") and _moved(full_name) and find_spec(_moved(full_name)):
        return importlib.import_module(full_name)
    raise _no_attribute(folder, name)


def _earlier_value(module: ModuleType, name: str) -> Any:
    sources = _sources(module)
    if name == "__all__" and sources:  # `import *` asks for it
        return [own for own in {**vars(module), **sources} if not own.startswith("_")]
    if name in sources:
        return getattr(importlib.import_module(sources[name]), name)
    if not name.startswith("_"):
        for other in map(importlib.import_module, ELSEWHERE.get(module.__name__, ())):
            if name in vars(other):
                return vars(other)[name]
        _explain_what_is_missing()
    raise _no_attribute(module, name)


def _sources(module: ModuleType) -> dict[str, str]:
    """Return name -> module from HAD, for each path by which this module has been imported."""
    return {
        name: source
        for path, sources in HAD.items()
        if sys.modules.get(path) is module
        for source, names in sources.items()
        for name in names.split()
    }


def _no_attribute(module: ModuleType, name: str) -> AttributeError:
    return AttributeError(
        f"module {module.__name__!r} has no attribute {name!r}", name=name, obj=module
    )


def _dead_letter_member(found: Any, name: str) -> Any:
    """Return what the DeadLetter of common/ had when it still knew the shop's events."""
    shops = importlib.import_module("ecomarket.dead_letters") if name in DEAD_LETTER_HAD else None
    if shops is None or isinstance(found, shops.DeadLetter):
        return object.__getattribute__(found, name)  # raises the usual AttributeError
    return getattr(shops.DeadLetter(found.properties, found.body, found.tag), name)


def _install() -> None:
    # Before the other finders: a kit that is unpacked over an older one still has the old files.
    sys.meta_path.insert(0, EarlierNames())
    for name in filter(_had_other_names, list(sys.modules)):  # their import has led here
        _add_earlier_names(sys.modules[name])


_install()
