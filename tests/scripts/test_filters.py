"""A filter of dead letters is stated once, and each check of the script knows it."""

from dataclasses import dataclass, fields
from types import SimpleNamespace

import pytest

import dead_letter_consumer
from terminal import cli
from admin.dead_letters import checks, filters, safe_reading
from admin.dead_letters.filters import Filter
from terminal.config import ConfigError

TAKE_ALL = ["--replay", "--force"], ["--discard", "--yes"]
# These options choose no dead letter, apart from `file`, which the guard knows by its name.
NO_FILTERS = {
    *("summary", "export", "replay", "discard", "live", "queue", "file"),
    *("idle_timeout", "full", "rate", "max_replays", "force", "dry_run", "yes"),
}


@dataclass(frozen=True)
class WithUntil(Filter):
    until: str | None

    def accepts(self, found):
        return super().accepts(found) and (not self.until or found.failed_at <= self.until)


@pytest.fixture
def parse(monkeypatch):
    """Return the script's parsed(), after a contributor has added --until."""

    class Parser(cli.Parser):
        def __init__(self, *arguments):
            super().__init__(*arguments)
            self.add_argument("--until")

    monkeypatch.setattr(cli, "Parser", Parser)
    monkeypatch.setattr(filters, "Filter", WithUntil)
    return dead_letter_consumer.parsed


def test_each_flag_of_the_script_is_a_field_of_the_filter_or_known_to_choose_nothing():
    of_every_script = vars(cli.Parser("").parse_args([])).keys()
    own = vars(dead_letter_consumer.parsed([])).keys() - of_every_script
    assert own - NO_FILTERS == {field.name for field in fields(Filter)}


def test_an_added_filter_chooses_dead_letters(parse):
    old, new = (
        SimpleNamespace(failed_at=year, error_type="OSError", error_message="sin red")
        for year in ("2025", "2027")
    )
    wanted = filters.filter_of(parse(["--until", "2026"]))
    assert list(filters.matching([old, new], wanted)) == [old]


@pytest.mark.parametrize("action", TAKE_ALL, ids=" ".join)
@pytest.mark.parametrize(
    "flag", ["--consumer=email", "--id=7", "--error=red", "--since=1d", "--limit=1", "--until=2026"]
)
def test_any_filter_is_refused_under_a_policy_that_deletes_what_is_left(
    parse, monkeypatch, action, flag
):
    def refuse(_):
        raise ConfigError("delivery-limit")

    monkeypatch.setattr(checks, "refuse_in_class", lambda _: None)
    monkeypatch.setattr(safe_reading, "refuse_under_delivery_limit", refuse)
    checks.refuse_if_unsafe(parse(action))
    with pytest.raises(ConfigError, match="delivery-limit"):
        checks.refuse_if_unsafe(parse([*action, flag]))


@pytest.mark.parametrize(
    "flags, words",
    [
        ("--replay --from a.jsonl --until 2026 --id 7", "no va con --id ni --until"),
        ("--discard --yes --until=", "--until no puede estar vacío"),
    ],
)
def test_an_added_filter_may_not_be_empty_or_go_with_a_file(parse, capsys, flags, words):
    with pytest.raises(SystemExit, match="2"):
        parse(flags.split())
    assert words in capsys.readouterr().err


def test_a_switch_that_is_off_is_not_given_and_a_zero_is():
    wanted = Filter(consumer=None, id=None, error=False, since=None, limit=0)
    assert wanted.given() == {"--limit": 0}
