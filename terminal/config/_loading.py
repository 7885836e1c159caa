"""Choose each setting, from a flag, the environment, `.env` or its default, and check it."""

import os
import re
import ssl
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from terminal import windows
from common.errors import ConfigError
from terminal.config import _dotenv, _topology, _values, class_login, sources, url_parts
from terminal.config._settings import (
    CLASS_VHOST,
    TEACHER,
    InvalidSetting,
    ScriptSettings,
    require_valid,
)
from terminal.config._topology import EXCHANGE, EXCHANGE_TYPE
from terminal.config._values import ADVICE, CHECKED_ON_USE, DEFAULTS
from terminal.text_files import MAX_BYTES
from terminal.urls import BrokerUrl

ROOT = Path(__file__).resolve().parents[2]
CLASS_FOLDER = ROOT / ".state" / "classroom"
_URL = re.compile(r"\w\w://")  # It is no path, and may hold a password. C:// is a drive.


def load(flags: dict[str, str | None] | None = None) -> ScriptSettings:
    """Return the validated settings. Raises ConfigError.

    `flags` holds the values from the command line, by the name of their setting. Other names are
    ignored. A wrong setting of CHECKED_ON_USE raises here only if it is one of them."""
    from_flags = {name: value for name, value in (flags or {}).items() if value is not None}
    for name in ("STATE_DIR", "RABBITMQ_CA_FILE"):
        path = from_flags.get(name, "")
        if path[:1] not in ("", "~") and not _URL.search(path):  # relative to the shell's folder
            from_flags[name] = str(Path(path).absolute())
    _drop_stale_key_log()
    _topology.check_exchange()
    file = _dotenv.read(ROOT)
    in_file = file.values
    exported = {name: _unquoted(os.environ.get(name, "")) for name in DEFAULTS}
    chosen = _set(in_file) | _set(exported) | from_flags
    _dotenv.warn_of_unused_lines(ROOT, file, has_smtp_url="SMTP_URL" in chosen)
    parts = url_parts.parts_in(in_file) | url_parts.parts_in(_exported_parts())
    if url_parts.VHOST in from_flags:  # It takes precedence, also over the vhost of a URL.
        parts.pop(url_parts.VHOST, None)
    values = DEFAULTS | chosen
    sources.record_sources(from_flags, _set(exported), _set(in_file))
    if "RABBITMQ_URL" not in chosen and parts:
        _warn_of_two_passwords(in_file)
        sources.record_url_part_sources(
            url_parts.parts_in(_exported_parts()), url_parts.parts_in(in_file)
        )
        values["RABBITMQ_URL"] = url_parts.url_of(parts)

    def read(name: str, parse: Callable) -> Any:
        if name in file.problems and not exported[name] and name not in from_flags:
            return InvalidSetting(file.problems[name])
        value = _parse(name, values[name], parse)
        return value if name in CHECKED_ON_USE and name not in from_flags else require_valid(value)

    urls = read("RABBITMQ_URL", _values.parse_urls)
    if values["RABBITMQ_URL"] == in_file.get("RABBITMQ_URL"):
        for name in url_parts.contradicting(parts, urls[0]):
            sources.warn(f"{name} no se usa, porque RABBITMQ_URL, en .env, tiene prioridad.")
    management_url = read("RABBITMQ_MANAGEMENT_URL", _values.parse_management_url)
    ca_file = read("RABBITMQ_CA_FILE", parse_ca_file)
    uses_tls = any(
        str(url).lower().startswith(("amqps:", "https:")) for url in (*urls, management_url)
    )
    is_ca_file_ignored = isinstance(ca_file, InvalidSetting) and not uses_tls
    loaded = ScriptSettings(
        urls=urls,
        retry_delays=read("RETRY_DELAYS", _values.parse_delays),
        queue_type=read("QUEUE_TYPE", _values.parse_queue_type),
        ca_file=None if is_ca_file_ignored else require_valid(ca_file),
        exchange=EXCHANGE,
        exchange_type=EXCHANGE_TYPE,
        on_use={
            "state_dir": read("STATE_DIR", lambda text: _path("STATE_DIR", text)),
            "smtp_url": read("SMTP_URL", _values.parse_smtp_url),
            "smtp_from": read("SMTP_FROM", _values.parse_sender),
            "management_url": management_url,
            "event_format": read("EVENT_FORMAT", _values.parse_event_format),
            "ca_file": ca_file,  # It is here for problems(), in case it is wrong and ignored.
            "has_url_flag": "RABBITMQ_URL" in from_flags,
        },
        own_delays=_topology.load_per_queue_retry_delays(),
    )
    if sources.is_from_environment("RABBITMQ_URL"):
        for name in url_parts.contradicting(url_parts.parts_in(in_file), urls[0]):
            sources.record_dotenv_override(name, by="RABBITMQ_URL")
    for warning in sources.take_override_warnings():
        sources.warn(warning)
    if url_parts.VHOST in from_flags:
        return replace(loaded, urls=_in_vhost_of_flag(urls, from_flags))
    return loaded


def _in_vhost_of_flag(urls: tuple[str, ...], flags: Mapping[str, str]) -> tuple[str, ...]:
    """Return the URLs for the vhost of --vhost. Raises ConfigError.

    A broker's administrator has no access to the vhosts of a class. So the folder that created the
    class enters the teacher's two with the teacher's account, unless --url gives a login."""
    vhost = url_parts.parse_vhost(flags[url_parts.VHOST])
    if vhost in (CLASS_VHOST, TEACHER) and "RABBITMQ_URL" not in flags:
        urls = class_login.as_teacher(urls, CLASS_FOLDER)
    return tuple(BrokerUrl(url).with_vhost(vhost) for url in urls)


def _parse(name: str, text: str, parse: Callable[[str], object]) -> object:
    """Return the value of a setting, or an InvalidSetting."""
    try:
        return parse(text)
    except ConfigError as error:
        return InvalidSetting(str(error))
    # An SSLError is an OSError, and an unknown ~user raises RuntimeError.
    except ValueError, OSError, RuntimeError:
        # The value may be a URL given by mistake, with a password in it.
        can_be_shown = name in ("RETRY_DELAYS", "QUEUE_TYPE") and "@" not in text
        shown = f"={text[:60]!r}" * can_be_shown
        return InvalidSetting(f"{name}{shown} no vale: {ADVICE[name]}.")


def _exported_parts() -> dict[str, str]:
    """Return the parts of the URL in the environment. The login is taken literally, as docker
    compose takes it: a password may begin and end with a quote or a space."""
    exported = {name: os.environ.get(name, "") for name in url_parts.NAMES}
    return {
        name: value if name in url_parts.LOGIN else _unquoted(value)
        for name, value in exported.items()
    }


def _warn_of_two_passwords(in_file: Mapping[str, str]) -> None:
    password = in_file.get(url_parts.PASSWORD)
    other = in_file.get(url_parts.PASS)
    if password and other and password != other:
        sources.warn(
            f"{url_parts.PASS} no se usa, porque {url_parts.PASSWORD}, en .env, tiene prioridad."
        )


def _drop_stale_key_log() -> None:
    """Unset SSLKEYLOGFILE if the file cannot be written, because every TLS connection would fail.

    A lesson with Wireshark often leaves the variable behind."""
    file = os.environ.get("SSLKEYLOGFILE")
    if file and not os.access(file if os.path.exists(file) else Path(file).parent, os.W_OK):
        del os.environ["SSLKEYLOGFILE"]


def _set(values: Mapping[str, str]) -> dict[str, str]:
    """Return the settings that have a value. An empty one counts as unset."""
    return {name: values[name] for name in DEFAULTS if values.get(name)}


def _unquoted(value: str) -> str:
    """Remove the quotes and spaces around the value of an environment variable.

    cmd leaves them there after `set NAME="value" && …`, and so does `docker run --env-file`."""
    value = value.strip()
    return value[1:-1] if re.fullmatch(r"""(["']).*\1""", value, re.DOTALL) else value


def dotenv() -> dict[str, str]:
    """Return all that the kit's `.env` sets. Raises ConfigError."""
    return _dotenv.read(ROOT).values


def _path(name: str, text: str) -> Path:
    if not text or "\0" in text or _URL.search(text):
        raise ValueError(text)
    if windows.is_bad_name(Path(text)):
        raise ConfigError(f"{name} no vale: {windows.BAD_NAME}.")
    return ROOT / Path(text).expanduser()


def parse_ca_file(text: str) -> Path | None:
    """Return the path of a file of certificates, or None for "".

    Raises ValueError, OSError, RuntimeError or ConfigError for any other file."""
    if not text:
        return None
    file = _path("RABBITMQ_CA_FILE", text)
    if not file.is_file() or file.stat().st_size > MAX_BYTES:  # OpenSSL would read it to its end.
        raise ValueError(text)
    ssl.create_default_context(cafile=file)
    return file
