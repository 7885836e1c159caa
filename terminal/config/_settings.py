"""The settings that a script has: those of common/, and its own."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any

from common import settings
from common.errors import ConfigError
from terminal.config import _topology, sources
from terminal.config._topology import CONSUMERS
from terminal.urls import BrokerUrl

CLASS_VHOST = "clase"
TEACHER = "profe"  # the teacher's user in a class, and its own vhost
_PROPERTIES = "state_dir", "smtp_url", "smtp_from", "management_url", "event_format"


@dataclass(frozen=True)
class InvalidSetting:
    """It stands for the value of a setting that is wrong."""

    sentence: str


@dataclass(frozen=True, init=False)
class ScriptSettings(settings.Settings):
    """The settings of common/, with what only the scripts have. load() makes them.

    A property raises ConfigError if its setting is wrong, so that only a script that uses the
    setting stops. Read it at the start of the script."""

    # The queues that have their own retry delays in CONSUMERS
    own_delays: Mapping[str, tuple[float, ...]] = field(hash=False, kw_only=True)
    # The values of the properties. They are no fields of their own, because replace() reads every
    # field, and a wrong one would raise.
    on_use: Mapping[str, Any] = field(hash=False, kw_only=True, repr=False)

    def __init__(
        self, *, own_delays: Mapping[str, tuple[float, ...]], on_use: Mapping[str, Any], **rest: Any
    ) -> None:
        """Take the name of a property as well as that of a field, so that replace() does too."""
        given = {name: rest.pop(name) for name in _PROPERTIES if name in rest}
        object.__setattr__(self, "own_delays", own_delays)
        object.__setattr__(self, "on_use", {**on_use, **given})
        super().__init__(**rest)

    def __post_init__(self) -> None:
        """Take the queues from CONSUMERS, and then make the checks of common/."""
        # In the shared vhost of a class, declare no queues: events would pile up in them.
        named = () if any(map(is_of_class, self.urls)) else dict.fromkeys(CONSUMERS.values())
        # If --queue names a consumer's queue, dead_letter_consumer.py says so itself, in Spanish.
        queues = tuple(queue for queue in named if queue != self.dead_letter_queue)
        object.__setattr__(self, "queues", queues)
        super().__post_init__()
        settings.check_delays(self.retry_delays)  # That is left to a class with its own delays_of.

    @property
    def state_dir(self) -> Path:
        return require_valid(self.on_use["state_dir"])

    @property
    def smtp_url(self) -> str:
        """If it is empty, no e-mail is sent."""
        return require_valid(self.on_use["smtp_url"])

    @property
    def smtp_from(self) -> str:
        """An address, or `Name <address>`. If it is empty, mail.sender() gives the sender."""
        return require_valid(self.on_use["smtp_from"])

    if TYPE_CHECKING:  # mypy lets replace() take only fields.
        management_url: str = ""
    else:

        @property
        def management_url(self) -> str:
            """It has no final slash or /api. If it is empty, each broker's usual one is used."""
            return require_valid(self.on_use["management_url"])

    @property
    def event_format(self) -> str:
        return require_valid(self.on_use["event_format"])

    @property
    def has_url_flag(self) -> bool:
        """Whether the URLs come from --url, and not from the environment, `.env` or the default."""
        return self.on_use.get("has_url_flag", False)

    def require(self, *properties: str) -> None:
        """Raise ConfigError now for a wrong setting that the program would read only later."""
        for name in properties:
            require_valid(self.on_use[name])

    def problems(self) -> list[str]:
        """Return a sentence for each wrong setting that load() has let pass."""
        return [
            value.sentence for value in self.on_use.values() if isinstance(value, InvalidSetting)
        ]

    def delays_of(self, queue: str) -> tuple[float, ...]:
        return self.own_delays.get(queue, self.retry_delays)

    def key_of(self, queue: str) -> str:
        first, *others = _topology.queue_binding_keys(queue) or ("",)
        if others:
            _warn_of_unused_keys(queue)
        return first

    def keys_of(self, queue: str) -> tuple[str, ...]:
        keys = _topology.queue_binding_keys(queue)
        return keys if len(keys) > 1 else super().keys_of(queue)

    def with_more_delays(self, *delays: float) -> ScriptSettings:
        """Return settings in which every queue also has these delays, and those of RETRY_DELAYS."""
        common = (*self.retry_delays, *delays)
        own = {queue: (*its_own, *common) for queue, its_own in self.own_delays.items()}
        return replace(self, retry_delays=common, own_delays=own)


def require_valid(value: Any) -> Any:
    if isinstance(value, InvalidSetting):
        raise ConfigError(value.sentence)
    return value


def is_of_class(url: str) -> bool:
    """Return whether the URL leads to the vhost that a class shares.

    No class has the user guest, so with that user a vhost of the same name is somebody's own."""
    broker = BrokerUrl(url)
    return broker.vhost == CLASS_VHOST and broker.user != "guest"


@cache  # A consumer declares its queue every few seconds.
def _warn_of_unused_keys(queue: str) -> None:
    sources.warn(
        f"{queue} tiene varias claves en CONSUMERS, y key_of() solo da la primera. Para enlazarlas"
        " todas, pon queue_bind en un bucle: for key in settings.keys_of(QUEUE)."
    )
