"""Where the value of each setting came from: a flag, the environment or `.env`.

config.load() notes it. A terminal may keep an earlier value of `.env` in its environment, as those
of VS Code do, and then a correction of `.env` has no effect.
"""

import os
import re
import sys
from collections.abc import Mapping
from contextlib import suppress

# The kit's tools set this for the scripts that they start with settings of their own.
OVERRIDDEN_ON_PURPOSE = "KIT_OVERRIDES_DOTENV"
_FLAG = "la línea de comandos"
_ENVIRONMENT = "el entorno de esta terminal"
_FILE = ".env"

_source_by_setting: dict[str, str] = {}  # by setting; one with its default has none
_url_part_settings: list[str] = []  # the settings of which RABBITMQ_URL was made
_overridden: dict[str, str] = {}  # a name in `.env` -> the variable that takes precedence
_warned: set[str] = set()


def record_sources(
    flags: Mapping[str, str], exported: Mapping[str, str], in_file: Mapping[str, str]
) -> None:
    """Record where each setting came from, and forget the earlier records.

    A value of `flags` that is not on the command line was set by a tool, and gets no
    source.
    """
    _source_by_setting.clear()
    _url_part_settings.clear()
    _overridden.clear()
    _record_env_and_file_sources(_without_keys(exported, flags), _without_keys(in_file, flags))
    options = [word.partition("=")[0] for word in sys.argv]
    _source_by_setting.update({name: _FLAG for name in flags if _setting_to_flag(name) in options})


def record_url_part_sources(exported: Mapping[str, str], in_file: Mapping[str, str]) -> None:
    """Record the sources of the settings from which an unset RABBITMQ_URL is built."""
    flags = {name: source for name, source in _source_by_setting.items() if source == _FLAG}
    exported, in_file = _without_keys(exported, flags), _without_keys(in_file, flags)
    _record_env_and_file_sources(exported, in_file)
    _url_part_settings.extend({**in_file, **exported})


def record_dotenv_override(name: str, by: str) -> None:
    _overridden.setdefault(name, by)


def is_from_environment(name: str) -> bool:
    return _source_by_setting.get(name) == _ENVIRONMENT


def take_override_warnings() -> list[str]:
    """Return a sentence for each variable that hides a value of `.env`, once in a process.

    It shows no value, because that may be a password."""
    if os.environ.get(OVERRIDDEN_ON_PURPOSE):
        return []
    warnings = []
    overridden = _overridden.copy()  # Another thread may be loading the settings.
    for variable in dict.fromkeys(overridden.values()):
        hidden = ", ".join(name for name in overridden if overridden[name] == variable)
        what = "el valor" if hidden == variable else hidden
        if variable not in _warned:
            _warned.add(variable)
            warnings.append(
                f"se usa {variable} del entorno de esta terminal, y no {what} de .env. Para usar"
                f" .env, quita esa variable: unset {variable} (en PowerShell,"
                f" $env:{variable} = $null)."
            )
    return warnings


def source_of(name: str) -> str:
    """Return a clause such as "SMTP_URL viene de .env", or "" if the setting has its default."""
    names = _url_part_settings if name == "RABBITMQ_URL" and _url_part_settings else [name]
    if name == "RABBITMQ_URL" and _source_by_setting.get("RABBITMQ_VHOST") == _FLAG:
        names = [*names, "RABBITMQ_VHOST"]
    clauses = []
    for source in _FLAG, _ENVIRONMENT, _FILE:
        if of_source := [each for each in names if _source_by_setting.get(each) == source]:
            verb = "vienen" if len(of_source) > 1 else "viene"
            clauses.append(f"{', '.join(of_source)} {verb} de {source}".replace("de el ", "del "))
    return "; ".join(clauses)


def append_setting_sources(sentence: str) -> str:
    """Return the sentence, followed by the source of each setting that it names."""
    names = dict.fromkeys(re.findall(r"\b[A-Z]+(?:_[A-Z]+)+\b", sentence))
    sources = "; ".join(dict.fromkeys(filter(None, map(source_of, names))))
    if not sources:
        return sentence
    return f"{sentence.removesuffix('.')}. Ahora, {sources}."


def _record_env_and_file_sources(exported: Mapping[str, str], in_file: Mapping[str, str]) -> None:
    _source_by_setting.update(dict.fromkeys(in_file, _FILE) | dict.fromkeys(exported, _ENVIRONMENT))
    for name, value in exported.items():
        if in_file.get(name, value) != value:
            record_dotenv_override(name, by=name)


def _without_keys(values: Mapping[str, str], names: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in values.items() if name not in names}


def _setting_to_flag(name: str) -> str:
    return "--" + name.removeprefix("RABBITMQ_").lower().replace("_", "-")


def warn(sentence: str) -> None:
    with suppress(OSError):  # stderr may be closed.
        print(f"Aviso: {sentence}", file=sys.stderr)
