"""Parses timestamps in common formats and preserves their precision, such as a whole day, minute or second.

    2026-10-01                            the whole day
    2026/10/01, 1 Oct 2026                the whole day; see `date_formats.py` for more formats
    2026-10-01T17                         the whole hour
    2026-10-01T17:00, 2026-10-01 17:00    the whole minute
    2026-10-01T19:00:00+02:00             `date -Is`; also +0200, and +02 as in PostgreSQL
    2026-10-01T17:00:00.123456789Z        Alertmanager, Kubernetes and Go
    2026-10-01 19:00:00 +0200 CEST        Go logs; the offset is used and the zone name is ignored
    Thu, 01 Oct 2026 19:00:00 +0200       `date -R`, email and HTTP

A time without an offset is interpreted as UTC. `resolve/time_zones.py` rejects such times if the host uses a different
zone.

`read_relative` parses relative times:

    now, 2h, 3d ago
    yesterday, friday                     the whole day; use `last friday` if today is a Friday
    yesterday 07:05, friday at 6 pm       that instant, or the backup taken during that minute
    18:00, 18:00:06 UTC                   that time today, which must be in the past
    18:00+02:00, yesterday 6 pm -0500     a time in another zone, which also determines the day
    29 Dec, 29 Dec 02:00 UTC              backstay's output format; the most recent such date is used
    before 2026-10-01, before friday      the instant just before that day
"""

import re
from contextlib import suppress
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from typing import NamedTuple
lazy from email.utils import parsedate_to_datetime

lazy from backstay.text.date_formats import with_24_hours, with_iso_date
lazy from backstay.text.durations import read_length

_DAYS = {"today": 0, "yesterday": 1}
_WEEKDAYS = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
_CLOCK = re.compile(r"(?:at )?(\d{1,2}):(\d\d)(?::(\d\d))?")
_WITHOUT_YEAR = re.compile(r"(\d\d? [a-z]{3,9})((?: \d\d?:\d\d(?::\d\d)?)?)")
_SAME = re.compile(r"(?:as of|at|on|from) ")
"""Matches optional leading words that do not change the meaning of a time."""
_BEFORE_CLOCK = re.compile(r"^\D*")
_INSTANT = timedelta(microseconds=1)
_ISO = re.compile(
    r"(\d{4}-\d\d-\d\d)"
    r"(?:[Tt ](\d\d)(?:(:\d\d)(?:(:\d\d)(?:[.,](\d{1,9}))?)?)?"
    r"(?: ?(?:([Zz]|UTC|GMT)|([+-])(\d\d):?(\d\d)?)(?: [A-Z]{3,5})?)?)?[Zz]?"
)
_MAIL = re.compile(r"(?:[A-Z][a-z]{2}, )?\d{1,2} [A-Z][a-z]{2} \d{4} \d\d:\d\d(?::\d\d)? (?:[+-]\d{4}|GMT|UTC)")
_TIME_OF_DAY = re.compile(r"\d:\d\d|\d ?[ap]m\b|\d{4}[-/]\d\d[-/]\d\d[T ]\d\d", re.IGNORECASE)
_ZONE = re.compile(r"utc|gmt|z$|[+-]\d\d", re.IGNORECASE)
_ENDS_WITH_ZONE = re.compile(r"(.+?) ?(?:z|utc|gmt|([+-])(\d\d):?(\d\d)?)", re.IGNORECASE)


class NotYetToday(ValueError):
    """Raised when a time of day without a date is still in the future. `clock` is the time as the user entered it,
    including any zone.
    """

    def __init__(self, clock: str) -> None:
        super().__init__(
            f"that time has not occurred yet today; if you meant the previous day, use `yesterday {clock}`"
        )
        self.clock = clock


class Span(NamedTuple):
    """A parsed time interval in UTC. For example, `17:00` can denote the whole minute. An instant has a length of 0."""

    begin: datetime
    length: timedelta
    precision: timedelta = timedelta(0)
    """How precisely the user specified an instant: one minute for `18:00`, or one second for `18:00:06`. This applies
    only to times of day.
    """

    @property
    def is_day(self) -> bool:
        """Whether the interval is a whole day, such as `yesterday`."""
        return self.length >= timedelta(days=1)

    def names(self, time: datetime) -> bool:
        """Check whether `time` falls within the day, hour, minute or second that the user specified. For example,
        `02:00` matches a backup taken at 02:00:06, but not the previous night's backup.
        """
        return timedelta(0) <= time - self.begin < (self.length or self.precision)

    def admits(self, time: datetime) -> bool:
        """Check whether a backup taken at `time` matches the time that the user specified. For an interval, the backup
        must lie within it. For an instant, any earlier backup also matches.
        """
        return self.names(time) or (not self.length and time <= self.begin)


def read_time(text: str) -> Span | None:
    """Parse an absolute time. Return None if `text` is not in a recognised format. Raises `ValueError` if the date or
    time does not exist or is ambiguous.
    """
    if _MAIL.fullmatch(text):
        has_seconds = text.count(":") == 2
        return Span(parsedate_to_datetime(text).astimezone(UTC), timedelta(seconds=1 if has_seconds else 60))
    found = _ISO.fullmatch(with_iso_date(text))
    if found is None:
        plain, offset = _without_zone(text)
        span = None if plain == text else read_time(plain)
        return None if span is None else span._replace(begin=span.begin - offset)
    day, hour, minute, second, fraction, _, sign, hours, minutes = found.groups()
    begin = datetime.fromisoformat(f"{day}T{hour or '00'}{minute or ':00'}{second or ''}")
    begin = begin.replace(microsecond=int((fraction or "0")[:6].ljust(6, "0")), tzinfo=_zone(sign, hours, minutes))
    if fraction:
        length = timedelta(microseconds=10 ** (6 - min(6, len(fraction))))
    elif second:
        length = timedelta(seconds=1)
    else:
        length = timedelta(minutes=1) if minute else timedelta(hours=1) if hour else timedelta(days=1)
    try:
        return Span(begin.astimezone(UTC), length)
    except OverflowError as problem:
        raise ValueError("the year must be between 1 and 9999") from problem


def lacks_zone(text: str) -> bool:
    """Check whether `text` contains a time of day without a time zone. `text` does not have to be a valid time."""
    with suppress(ValueError):
        text = with_iso_date(text)
    clock = _TIME_OF_DAY.search(text)
    return clock is not None and not _ZONE.search(text[clock.end() :].rstrip())


def _without_zone(text: str) -> tuple[str, timedelta]:
    """Split a trailing time zone from a time of day and return the remaining text and the UTC offset. Other text is
    returned unchanged with a zero offset.
    """
    found = _ENDS_WITH_ZONE.fullmatch(text.strip())
    if found is None or not lacks_zone(found[1]):
        return text, timedelta()
    return found[1], _zone(*found.groups()[1:]).utcoffset(None) or timedelta()


def read_relative(text: str, now: datetime) -> Span | None:
    """Parse a day or time relative to `now`. Return None if `text` is not recognised. May raise `ValueError` if it is
    invalid or ambiguous.
    """
    plain, offset = _without_zone(text)
    try:
        span = _read_relative(plain, now + offset)
    except NotYetToday:
        raise NotYetToday(_BEFORE_CLOCK.sub("", text.strip())) from None
    return None if span is None else span._replace(begin=span.begin - offset)


def _read_relative(text: str, now: datetime) -> Span | None:
    plain = with_24_hours(" ".join(text.lower().split()))
    if plain.startswith("before "):
        rest = plain.removeprefix("before ")
        span = read_time(rest.upper()) or read_relative(rest, now)
        return None if span is None else Span(span.begin - (_INSTANT if span.length else timedelta(0)), timedelta(0))
    if found := _SAME.match(plain):
        return read_time(plain[found.end() :].upper()) or read_relative(plain[found.end() :], now)
    if plain == "now":
        return Span(now, timedelta(0))
    if clock := _CLOCK.fullmatch(plain):
        today = _at_clock(_midnight(now), clock)
        if today.begin > now:
            raise NotYetToday(plain)
        return today
    if (date := _WITHOUT_YEAR.fullmatch(plain)) and (span := read_time(f"{date[1]} {now.year}{date[2]}")):
        return span if span.begin.date() <= now.date() else read_time(f"{date[1]} {now.year - 1}{date[2]}")
    word, _, rest = plain.removeprefix("last ").partition(" ")
    if (days := _days_ago(word, now, is_last=plain.startswith("last "))) is not None:
        midnight = _midnight(now) - timedelta(days=days)
        if not rest:
            return Span(midnight, timedelta(days=1))
        clock = _CLOCK.fullmatch(rest)
        return None if clock is None else _at_clock(midnight, clock)
    try:
        ago = read_length(text.strip().removesuffix("ago")).seconds
    except ValueError:
        return None
    return None if ago is None else Span(now - timedelta(seconds=ago), timedelta(0))


def _midnight(now: datetime) -> datetime:
    return now.astimezone(UTC).replace(hour=0, minute=0, second=0, microsecond=0)


def _at_clock(midnight: datetime, clock: re.Match[str]) -> Span:
    moment = midnight.replace(hour=int(clock[1]), minute=int(clock[2]), second=int(clock[3] or 0))
    return Span(moment, timedelta(0), precision=timedelta(seconds=1 if clock[3] else 60))


def _days_ago(word: str, now: datetime, *, is_last: bool) -> int | None:
    """Return how many days ago the day named by `word` was, or None if `word` does not name a day. Raises `ValueError`
    if it is today's weekday and `is_last` is false.
    """
    if word in _DAYS:
        return _DAYS[word]
    number = next((at for at, name in enumerate(_WEEKDAYS) if word in (name, name[:3])), None)
    if number is None:
        return None
    days = (now.astimezone(UTC).weekday() - number) % 7
    if days == 0 and not is_last:
        raise ValueError(
            f"the day is ambiguous because today is {_WEEKDAYS[number].title()} (UTC); use `today` or `last {word}`"
        )
    return days or 7


def _zone(sign: str | None, hours: str | None, minutes: str | None) -> tzinfo:
    distance = timedelta(hours=int(hours or 0), minutes=int(minutes or 0))
    return timezone(-distance if sign == "-" else distance)
