"""The time of an event: RFC 3339, in whatever zone its publisher wrote."""

from datetime import UTC, datetime, timedelta, timezone

from common.history import now
from ecomarket.formats.fields import TIME

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
# A larger timestamp is in milliseconds, as from JavaScript's Date.now(). In seconds, it would be
# after the year 5138.
_MILLISECONDS_THRESHOLD = 10**11
MAX_TIMESTAMP = 1000 * _MILLISECONDS_THRESHOLD


def as_text(moment: datetime) -> str:
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def is_missing(value: object) -> bool:
    """Return whether an event's time is absent, or is before 1970, with or without its zone.

    Go and .NET write a time that nobody has set as the year 1. As a number, it is 0 or less."""
    if isinstance(value, int | float) and not isinstance(value, bool):
        return value <= 0
    if not isinstance(value, str):
        return value is None
    if value >= "1971":  # Nearly every time is, and needs no parsing.
        return False
    time = TIME.fullmatch(value) or TIME.fullmatch(f"{value}Z")
    return time is not None and _parse_without_seconds(time[0]) < _EPOCH


def of_timestamp(timestamp: object) -> str:
    """Return a message's AMQP timestamp in RFC 3339, or the current time if it has no valid one."""
    if not isinstance(timestamp, int) or not 0 < timestamp < MAX_TIMESTAMP:
        return now()
    seconds = timestamp / 1000 if timestamp > _MILLISECONDS_THRESHOLD else timestamp
    return as_text(_EPOCH + timedelta(seconds=seconds))


def of_number(value: object) -> str:
    """Return seconds or milliseconds since 1970 in RFC 3339, and "" for any other value."""
    if isinstance(value, bool) or not isinstance(value, (int, float)):
        return ""
    return of_timestamp(int(value)) if 1 <= value < MAX_TIMESTAMP else ""


def clock_seconds(time: str) -> int:
    """Return the date and time as they are written, without their zone, in seconds since 1970."""
    seconds = int(time[17:19]) if time[16] == ":" else 0
    return int(_parse_without_seconds(time).replace(tzinfo=UTC).timestamp()) + seconds


def local_day(time: str) -> str:
    """Return the date in this computer's zone. In Mexico, `2026-02-01T01:30:00Z` is 2026-01-31."""
    try:
        return _parse_without_seconds(time).astimezone().date().isoformat()
    except OverflowError, OSError, ValueError:  # the year 0 or, on Windows, one before 1970
        return written_day(time)


def local_zone() -> str:
    """Return the name of this computer's zone today, such as UTC-06:00."""
    return str(timezone(datetime.now().astimezone().utcoffset() or timedelta()))


def written_day(time: str) -> str:
    """Return the date as it is written, whatever its zone."""
    return _parse_without_seconds(time).date().isoformat()


def _parse_without_seconds(time: str) -> datetime:
    """Parse a time without its seconds, because datetime knows no leap second.

    An event is not refused for a day that its month lacks: February 31 counts as a day in March."""
    zone = "+00:00" if time[-1] in "zZ" else time[-6:]
    first_of_month = datetime.fromisoformat(f"{time[:7]}-01T{time[11:16]}{zone}")
    return first_of_month + timedelta(days=int(time[8:10]) - 1)
