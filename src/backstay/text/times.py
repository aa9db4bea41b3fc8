"""Formats times and ages for display. All times are in UTC, and `moment_text` uses a format that `--at` can parse."""

from collections.abc import Iterable
from datetime import datetime, timedelta

from backstay.text.values import span_text

MONTHS = ("Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec")


def day_text(time: datetime, now: datetime) -> str:
    """Format a date such as `29 Dec`, adding the year if it differs from the year of `now`."""
    year = "" if time.year == now.year else f" {time.year}"
    return f"{time.day} {MONTHS[time.month - 1]}{year}"


def moment_text(time: datetime, now: datetime, *, seconds: bool = False) -> str:
    """Format a date and time such as `29 Dec 02:00`."""
    return f"{day_text(time, now)} {time:{'%H:%M:%S' if seconds else '%H:%M'}}"


def need_seconds(times: Iterable[datetime]) -> bool:
    """Check whether any two of `times` fall within the same minute. If so, seconds must be displayed, because `--at`
    would otherwise resolve both to the later time.
    """
    distinct = set(times)
    return len({time.replace(second=0, microsecond=0) for time in distinct}) < len(distinct)


def age_text(age: timedelta) -> str:
    """Format a duration in a single unit, rounded down, such as `40 s`, `12 min`, `14 h` or `9 days`."""
    return span_text(age, units=1)
