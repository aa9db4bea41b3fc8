"""Times and ages as people say them. All times are in UTC; `--at` accepts the form of `moment_text`."""

from collections.abc import Iterable
from datetime import datetime, timedelta

from backstay.text.values import span_text

MONTHS = ("Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec")


def day_text(time: datetime, now: datetime) -> str:
    """A date such as `29 Dec`, with the year if `now` is in another year."""
    year = "" if time.year == now.year else f" {time.year}"
    return f"{time.day} {MONTHS[time.month - 1]}{year}"


def moment_text(time: datetime, now: datetime, *, seconds: bool = False) -> str:
    """A time such as `29 Dec 02:00`."""
    return f"{day_text(time, now)} {time:{'%H:%M:%S' if seconds else '%H:%M'}}"


def need_seconds(times: Iterable[datetime]) -> bool:
    """Whether two of `times` share a minute. Without seconds, `--at` would take both for the later one."""
    distinct = set(times)
    return len({time.replace(second=0, microsecond=0) for time in distinct}) < len(distinct)


def age_text(age: timedelta) -> str:
    """A duration in its largest unit, rounded down: `40 s`, `12 min`, `14 h`, `9 days`."""
    return span_text(age, units=1)
