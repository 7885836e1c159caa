"""Programs written against a released version of the kit go on working: the names that they import
lead to where the code is now. A name that is gone ends in one sentence.

A program that uses only today's names never imports this. The end of common/__init__.py opens two
ways to it:

- An earlier module. The folder common/ beside this file is first in `common.__path__`. Python needs
  a file for each module that it is to find, so there is one for each, which calls stand_in().
- An earlier name in one of today's modules. The module's __getattr__() calls earlier_value().
"""

import sys
from functools import partial
from importlib import import_module
from types import ModuleType
from typing import Any

MOVED = {  # the modules of 710ba27 and before, and where they are now
    "common.terminal.cli": "terminal.cli",
    "common.terminal.config": "terminal.config",
    "common.terminal.console": "terminal.console",
    "common.terminal.problems": "terminal.problems",
    "common.terminal.stopping": "terminal.stopping",
    "common.terminal.text_files": "terminal.text_files",
    "common.cli": "terminal.cli",
    "common.config": "terminal.config",
    "common.console": "terminal.console",
    "common.problems": "terminal.problems",
    "common.views.dead_letters": "ecomarket.dead_letters",
    "common.views.export": "terminal.views.export",
    "common.views.flow": "terminal.views.flow",
    "common.views.live": "terminal.views.live",
    "common.views.management": "terminal.views.management",
    "common.views.outcomes": "terminal.views.outcomes",
    "common.views.status": "terminal.views.status",
    "common.views.tally": "terminal.views.tally",
    "common.views.topology": "terminal.views.topology",
    "common.events": "ecomarket.events",
    "common.formats.cloudevents": "ecomarket.formats.cloudevents",
    "common.formats.fields": "ecomarket.formats.fields",
    "common.formats.times": "ecomarket.formats.times",
    "common.ledger": "ecomarket.ledger",
    "common.crash_loop": "ecomarket.crash_loop",
    "common.database": "ecomarket.database",
    "common.outbox": "ecomarket.outbox",
    "common.state.crash_loop": "ecomarket.crash_loop",
    "common.state.database": "ecomarket.database",
    "common.state.ledger": "ecomarket.ledger",
    "common.state.unconfirmed": "ecomarket.outbox",
    "common.mail": "ecomarket.mail",
    "common.simulation": "ecomarket.simulation",
    "common.work.mail": "ecomarket.mail",
    "common.work.simulation": "ecomarket.simulation",
    "common.confirms": "common.publishing",
    "common.subscription": "ecomarket.released.consuming",
    "common.consuming": "ecomarket.released.consuming",
    "common.consuming.subscription": "common.subscribing",
    "common.consuming.verbs": "common.subscribing",
    "common.consumer": "ecomarket.released.consumer",
    "common.patches.argparse_spanish": "terminal.argparse_spanish",
    "common.patches.pika_cut_off": "ecomarket.released.pika_cut_off",
    "common.patches.pika_headers": "common._pika_patches",
    "common.patches.smtplib_host": "ecomarket.smtplib_host",
    "common.released.channels": "ecomarket.released.channels",
    "common.released.consumer": "ecomarket.released.consumer",
    "common.released.emails": "ecomarket.maildir",
    "common.released.gone": "terminal.gone",
}
RENAMED = {  # the modules of 80d967d and b942c0e, whose programs need nothing of behaviour.py
    "common.copies": "common._copies",
    "common.message": "common._message",
    "common.pika_patches": "common._pika_patches",
    "common.urls": "common._urls",
    "common.waiting": "common._waiting",
}
GONE = {
    "common.deliveries",
    "common.flow",
    "common.letters",
    "common.publish_calls",
    "common.smtp",
    "common.status",
    "common.watching",
}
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
# The names that a module had in 710ba27 or later and has no longer, by the module that has them
# now. Unlike those that only ELSEWHERE finds, they also come with `import *`.
# tests/released/test_names.py says which ones are missing here.
HAD = {
    "common.connection": {
        "common._waiting": "Inbox",
        "common.errors": "ConfigError",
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
    "common.message": {"common.publishing": "Outbox"},
    "common.publishing": {
        "common._waiting": "Inbox breakable",
        "common.connection": "LOST Connection",
        "common.errors": "ChannelLost require_result",
        "ecomarket.events": "Event properties",
    },
    "common.subscribing": {
        "common._receiver": "DECLARE_S FIRST_DECLARE_S SLOW",
        "common._waiting": "Inbox in_background",
        "common.connection": "Broker Connection",
        "common.errors": "BrokerUnavailable ChannelLost MessageRefused",
        "common.publishing": "ACK NACK TIMEOUT Message",
        "common.retry": "attempt_of cut failed_copy headers_on_arrival next_delay_s now"
        " routing_key_of",
    },
    "ecomarket.ledger": {
        "common.sqlite_ledger": "LOCK_POLL_S",
        "ecomarket.database": "open_database problem wait_longer",
    },
    "ecomarket.mail": {"ecomarket.database": "COMFORT"},
    "ecomarket.mailer": {"ecomarket.database": "COMFORT"},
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
    "terminal.views.inspection": {"common.exchange": "Queue"},
    "terminal.views.policies": {"ecomarket.released.policies": "settings_for"},
    "terminal.views.tally": {"common.errors": "ConfigError"},
    "terminal.views.watching": {
        "ecomarket.dead_letters": "DeadLetters",
        "common.exchange": "DEAD_LETTER_QUEUE",
    },
}
DEAD_LETTER_HAD = ("as_json", "digest", "event", "id")  # now in ecomarket/dead_letters.py


# ---------------------------------------------------------------- earlier modules


def stand_in(name: str) -> None:
    """Let the earlier name that is being imported mean today's module: both are one module. A
    package gets all its modules at once, so that they need no files."""
    if name in RENAMED:
        sys.modules[name] = import_module(RENAMED[name])
        return
    _explain_what_is_missing()
    vars(import_module("terminal.gone"))["earlier_name"] = earlier_name
    if name in GONE:
        raise ModuleNotFoundError(f"No module named {name!r}", name=name)
    for old, new in MOVED.items():
        package, _, child = old.rpartition(".")
        if name in (old, package):
            module = sys.modules[old] = import_module(new)
            vars(module).setdefault("__getattr__", partial(earlier_value, module))
            setattr(sys.modules[package], child, module)
    import_module("ecomarket.released.behaviour")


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


def _explain_what_is_missing() -> None:
    """From now on, a name that is missing ends the program in one sentence."""
    import_module("terminal.cli")


# ---------------------------------------------------------------- earlier names


def earlier_value(owner: object, name: str) -> Any:
    """Return what a module or a DeadLetter once had by this name, or raise AttributeError."""
    if isinstance(owner, ModuleType):
        return _of_module(owner, name)
    return _of_dead_letter(owner, name)


def _of_module(module: ModuleType, name: str) -> Any:
    sources = _sources(module)
    if name == "__all__" and sources:  # `import *` asks for it
        return [own for own in {**vars(module), **sources} if not own.startswith("_")]
    if name in sources:
        return getattr(import_module(sources[name]), name)
    if not name.startswith("_"):
        for other in map(import_module, ELSEWHERE.get(module.__name__, ())):
            if name in vars(other):
                return vars(other)[name]
        _explain_what_is_missing()
    raise AttributeError(
        f"module {module.__name__!r} has no attribute {name!r}", name=name, obj=module
    )


def _sources(module: ModuleType) -> dict[str, str]:
    """Return name -> module from HAD, for each path by which this module has been imported."""
    return {
        name: source
        for path, sources in HAD.items()
        if sys.modules.get(path) is module
        for source, names in sources.items()
        for name in names.split()
    }


def _of_dead_letter(found: Any, name: str) -> Any:
    """Return what the DeadLetter of common/ had when it still knew the shop's events."""
    shops = import_module("ecomarket.dead_letters") if name in DEAD_LETTER_HAD else None
    if shops is None or isinstance(found, shops.DeadLetter):
        return object.__getattribute__(found, name)  # raises the usual AttributeError
    return getattr(shops.DeadLetter(found.properties, found.body, found.tag), name)
