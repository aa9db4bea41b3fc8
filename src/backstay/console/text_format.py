"""Formats numbers, times and durations for console pages. All times are in UTC."""

import re
from datetime import UTC, datetime, timedelta
from typing import Any

from markupsafe import Markup

from backstay.text.plural import plural
from backstay.text.times import moment_text

_LOST_SPACE = re.compile("^ | $| (?= )")
_HIDDEN = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u200b-\u200f\u2028-\u202e\u2060-\u2069\ufeff\ud800-\udfff]")


def visible(value: Any) -> Any:
    r"""Replace most control and bidirectional formatting characters in a string with escapes such as `\x1b`."""
    if not isinstance(value, str) or isinstance(value, Markup):
        return value
    return _HIDDEN.sub(lambda found: found[0].encode("unicode_escape", "surrogatepass").decode(), value)


def exact(key: str) -> str:
    r"""Replace leading, trailing and repeated spaces in a key with `\x20`, because a browser would not display them.
    Commands also accept this form.
    """
    return _LOST_SPACE.sub(r"\\x20", key)


def number(value: int) -> str:
    """Format a number with thousands separators, such as `1,159`."""
    return f"{value:,}"


def counted(count: int, one: str, several: str = "") -> str:
    """Format a count with a singular or plural noun, such as `1 backup` or `1,159 keys`."""
    return f"{count:,} {plural(count, one, several)}"


def moment(time: datetime, now: datetime | None = None, beside: datetime | None = None) -> str:
    """Format a time like `24 Dec 02:00`. The year is included if `now` is in a different year, and seconds are included
    if they are needed to distinguish the time from `beside`.
    """
    return moment_text(time, now or time, seconds=_needs_seconds(time, beside))


def _needs_seconds(time: datetime, beside: datetime | None) -> bool:
    return beside is not None and beside != time and moment(beside) == moment(time)


def _clock(time: datetime, beside: datetime | None) -> str:
    return f"{time:%H:%M:%S}" if _needs_seconds(time, beside) else f"{time:%H:%M}"


def estimate(after: str, before: str) -> str:
    """Describe a time that is only known to lie between `after` and `before`. Both are Kubernetes timestamps, and
    either may be empty.
    """
    first, last = read_stamp(after), read_stamp(before)
    if first is None or last is None:
        known = first or last
        return "" if known is None else f"{'after' if last is None else 'before'} {moment(known)}"
    if first == last:
        return f"on {moment(first)}"
    both = (
        f"{first:%H:%M:%S} and {last:%H:%M:%S}"
        if first.date() == last.date()
        else f"{moment(first)} and {moment(last)}"
    )
    return f"on {first.day} {first:%b} between {both}" if first.date() == last.date() else f"between {both}"


def ago(time: datetime, now: datetime) -> str:
    """Format a time relative to `now`, such as `35 min ago`, `8 h ago` or `3 days ago`."""
    age = now - time
    if age < -timedelta(minutes=1):
        return f"{span(-age)} in the future"
    return f"{span(age if age < timedelta(hours=1) else timedelta(hours=age // timedelta(hours=1)))} ago"


def short_moment(time: datetime, beside: datetime) -> str:
    """Format a time like `14:00`, adding the date if `beside` is on a different day."""
    return _clock(time, beside) if time.date() == beside.date() else moment(time, beside)


def full_moment(time: datetime, beside: datetime | None = None) -> str:
    """Format a time like `Wed 23 Dec 2026, 12:00 UTC`, adding seconds if they are needed to distinguish it from `beside`."""
    return f"{time:%a} {time.day} {time:%b %Y}, {_clock(time, beside)} UTC"


def day(time: datetime) -> str:
    """Format a date like `23 December`."""
    return f"{time.day} {time:%B}"


def stamp(time: datetime) -> str:
    """Format a time as the RFC 3339 timestamp used in URLs and for `--at`."""
    return f"{time.astimezone(UTC):%Y-%m-%dT%H:%M:%S}Z"


def read_stamp(text: str) -> datetime | None:
    """Parse a Kubernetes timestamp. Return None if the text is not a valid timestamp."""
    try:
        return datetime.fromisoformat(text).astimezone(UTC) if text else None
    except ValueError:
        return None


def span(length: timedelta) -> str:
    """Format a duration, such as `0.3 s`, `12 min`, `2 h 11 min`, `36 h` or `9 days`."""
    seconds = max(0.0, length.total_seconds())
    if seconds < 10:
        return f"{max(0.1, seconds):.1f} s"
    if seconds < 60:
        return f"{seconds:.0f} s"
    minutes = round(seconds / 60)
    if minutes < 60:
        return f"{minutes} min"
    hours, rest = divmod(minutes, 60)
    if hours < 10 and rest:
        return f"{hours} h {rest} min"
    return f"{hours} h" if hours < 72 else f"{round(hours / 24)} days"
