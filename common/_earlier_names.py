"""The names that earlier versions of the kit had, and the import finder that serves them.

Only the kit has this file: `kit.py take` does not copy it, and no other module here uses it.

The finder does two things. When a program imports an earlier module, it returns today's module
(MOVED, RENAMED). When one of today's modules is loaded that has lost names, it gives that module a
__getattr__() that looks them up (HAD). Nothing is imported until a program asks for a name that is
in these tables. The code that only earlier programs need is in ecomarket/released/.
"""

import os
import sys
from collections.abc import Callable, Sequence
from functools import partial
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType
from typing import Any

# The modules of 710ba27 and before, and where they are now.
MOVED = {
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
# The modules of later versions, whose programs need nothing of ecomarket/released/behaviour.py.
RENAMED = {
    "common.copies": "common._copies",
    "common.message": "common._message",
    "common.pika_patches": "common._pika_patches",
    "common.urls": "common._urls",
    "common.waiting": "common._waiting",
}
# The modules that nothing replaces.
GONE = {
    "common.deliveries",
    "common.flow",
    "common.letters",
    "common.publish_calls",
    "common.smtp",
    "common.status",
    "common.watching",
}
# The names that a module has lost: the module as a program imports it -> the module that has them
# now -> the names. tests/released/test_names.py says which ones are missing here.
HAD = {
    "common.cli": {"terminal.stopping": "SLOW_STOP_S"},
    "common.connection": {
        "common._waiting": "Inbox",
        "common.errors": "ConfigError",
        "terminal.config": "KitError",
        "terminal.problems": "NO_BROKER_ADVICE advice console describe masked",
        "ecomarket.released.pika_cut_off": "tell_who_is_cut_off",
        "ecomarket.released.problems": "lost no_broker",
    },
    "common.consuming": {
        "common._waiting": "POLL_S",
        "common.errors": "ConfigError PermanentError Stopped",
        "common.publishing": "ConfirmedChannel",
        "common.subscribing": "BATCH_S Ledger STOP_TIMEOUT_S stop_on_signals",
        "terminal.cli": "console state_dir",
        "ecomarket.consumer": "FORGET_S SUMMARY_S crash_loop simulation",
        "ecomarket.database": "problem",
        "ecomarket.events": "USER_CREATED decode",
    },
    "common.consuming.subscription": {
        "terminal.cli": "console",
        "common._waiting": "breakable",
        "terminal.config": "endpoints",
        "ecomarket.released.subscription": "CANCEL_TIMEOUT_S Subscription",
    },
    "common.consuming.verbs": {
        "common.publishing": "RETURN",
        "terminal.cli": "console state_dir stop_on_signals",
        "terminal.config": "KitError",
        "ecomarket.consumer": "FORGET_S SUMMARY_S crash_loop simulation",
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
    "common.message": {
        "common._confirms": "AGAIN_S CONFIRM_TIMEOUT_S ConfirmLoop NOT_FOUND log",
        "common._waiting": "POLL_S breakable",
        "common.connection": "LOST Broker Channel Connection",
        "common.errors": "BrokerRefuses ChannelLost require_result",
        "common.publishing": "Outbox",
        "common.settings": "Settings",
    },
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
    "common.subscription": {"common._waiting": "POLL_S", "terminal.config": "endpoints"},
    "common.views.dead_letters": {
        "common.dead_letters": "ALONE_PATIENCE_S PATIENCE_S POLL_S TURN WINDOW",
        "common.exchange": "dead_letter_arguments",
        "common.retry": "attempt_of now replays_of",
    },
    "analytics_consumer": {"common.exchange": "declare_retries work_arguments"},
    "email_consumer_simple": {"common.exchange": "declare_retries work_arguments"},
    "loyalty_consumer_simple": {"common.exchange": "declare_retries work_arguments"},
    "setup_queues": {"ecomarket.released.declarations": "check_declarations"},
    "simulate_fail_publisher": {"common.exchange": "EXCHANGE"},
    "ecomarket.consumer": {"ecomarket.released.declarations": "check_declarations"},
    "dead_letter_consumer": {
        "common.dead_letters": "trip",
        "ecomarket.released.constants": "GIVE_UP_S",
    },
    "ecomarket.ledger": {
        "common.sqlite_ledger": "LOCK_POLL_S",
        "ecomarket.database": "open_database problem wait_longer",
    },
    "ecomarket.mail": {"ecomarket.database": "COMFORT"},
    "ecomarket.mailer": {"ecomarket.database": "COMFORT"},
    "terminal.cli": {
        "ecomarket.released.options": "dead_letter_options publisher_options service_options",
    },
    "terminal.ownership": {"ecomarket.released.declarations": "check_declarations"},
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
# The names of the first three versions that nothing replaces, in the modules that still exist.
RETIRED = {
    "common.cli": "PATIENCE_S parser settings",
    "common.config": "PATHS",
    "common.confirms": "IoThread Link Publisher one_write",
    "common.connection": "IoThread Link OlderVerbs places places_of refused",
    "common.consumer": "Ledger Options",
    "common.consuming": "BrokerUnavailable CLOSE_TIMEOUT_S COLOURS CrashLoop DEAD DONE DUPLICATE"
    " Deliveries EXIT_OK Event IoThread KitError LAST_COPIES_S MAX_STARTS Message NACK Options"
    " Outcome RETRY RETURN SKIPPED SUMMARY StateError Subscription TICK_S TIMEOUT WHY_INDENT"
    " attempt_of consume copied_properties cut failed_copy failed_headers next_delay_s next_step"
    " no_broker now places",
    "common.events": "CONTENT_TYPE MAX_EMAIL MAX_NAME PermanentError moment",
    "common.exchange": "bind difference explain_refusal",
    "common.ledger": "COMFORT FORGET_AT_ONCE key_of",
    "common.mail": "smtp_host",
    "common.outbox": "COMFORT PAGE StateFile",
    "common.patches": "argparse_in_spanish one_write short_waits smtp_host tolerant_decoder",
    "common.publishing": "CLOSE_TIMEOUT_S CONFIRMED ConfirmedConnection IoThread Link Pending"
    " Publisher RETURNED TICK_S UNCONFIRMED backoff_s declare describe",
    "common.released": "MOVED MovedModules RENAMED install",
    "common.released.channels": "Arrived OlderVerbs",
    "common.retry": "BROKERS_OWN DECIDING FOREIGN_BYTES MalformedEvent OWN_BYTES Step TOLD TRACING"
    " failed_headers next_step own_headers",
    "common.state": "KitError LOCK_TIMEOUT_S StateError StateFile key_of unwritable",
    "common.subscription": "BIND_AGAIN_S IoThread Link Subscription attempt_of",
    "common.views.dead_letters": "one_write",
}
# The attributes that DeadLetter has lost to its subclass in ecomarket/dead_letters.py.
DEAD_LETTER_HAD = ("as_json", "digest", "event", "id")

# `common.terminal` stands for `common.terminal.cli` and the other modules of that package.
EARLIER_MODULES = {".".join(name.split(".")[:2]) for name in (*MOVED, *RENAMED, *GONE)}
_TODAYS_NAME = MOVED | RENAMED
_MODULES_WITH_EARLIER_NAMES = {_TODAYS_NAME.get(name, name) for name in HAD} | RETIRED.keys()


def install(package: ModuleType) -> None:
    """Serve the earlier names from now on, unless the package was copied out of the kit by hand."""
    kit = os.path.dirname(package.__path__[0])
    if package.__name__ != "common" or not os.path.isdir(f"{kit}/ecomarket/released"):
        return
    # The finder comes first, because an older kit may have left files with these names.
    sys.meta_path.insert(0, EarlierNamesFinder())
    vars(package)["__getattr__"] = partial(_package_attribute, package.__getattr__)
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


# ---------------------------------------------------------------- earlier modules


class _EarlierModuleLoader:
    """Puts today's module into sys.modules under the earlier name, so both names are one module."""

    def create_module(self, spec: ModuleSpec) -> None:
        return None  # Python makes an empty module. An earlier package keeps it.

    def exec_module(self, module: ModuleType) -> None:
        name = module.__name__
        if name in RENAMED:
            sys.modules[name] = import_module(RENAMED[name])
            return
        _explain_missing_names()
        if name in GONE:
            raise ModuleNotFoundError(f"No module named {name!r}", name=name)
        for earlier, today in MOVED.items():
            package, _, child = earlier.rpartition(".")
            if name in (earlier, package):  # a package gets all its modules at once
                sys.modules[earlier] = import_module(today)
                setattr(sys.modules[package], child, sys.modules[earlier])
        import_module("ecomarket.released.behaviour")


def _package_attribute(todays_attribute: Callable[[str], Any], name: str) -> Any:
    """Serve `common.terminal` after a plain `import common`, which once imported it."""
    module_name = f"common.{name}"
    if module_name in EARLIER_MODULES and module_name not in GONE:
        return import_module(module_name)
    return todays_attribute(name)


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

    It ends the program with one sentence that says what to use instead (terminal/gone.py)."""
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


def _module_attribute(module: ModuleType, name: str) -> Any:
    """Return what the module once had under this name, or raise AttributeError."""
    sources = _sources(module)
    if name in sources:
        return getattr(import_module(sources[name]), name)
    if name == "__all__" and sources:  # `import *` asks for it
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
