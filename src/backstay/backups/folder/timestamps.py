"""Parse the time of a backup from its file and directory names, in commonly used formats.

    etcd-backup-20241210-143022.db        date and time; separators and seconds are optional
    snapshot_2024-12-10T14:30:22Z.db.gz   `Z`, `UTC` or +02:00 overrides the default time zone
    etcd-snapshot-node1-1733840000        Unix timestamp, as written by k3s and RKE2
    2024-12-10T14:30:22Z-000007/db.gz     directory names are used if the file name has no time
    etcd-2024-12-10.db                    date only; the modification time is used if it is on that day
    backup 03-04-2024.db                  resolved by `order` or the modification time, else `UnclearDate`

If the names do not contain a time, the modification time is used. This module performs no I/O.
"""

import re
import unicodedata
from collections.abc import Iterator, Sequence
from datetime import UTC, date, datetime, timedelta, timezone, tzinfo
from enum import Enum
from pathlib import PurePath
from typing import NamedTuple

CLOCK_SKEW = timedelta(hours=14)
"""How far in the future the time in a file name may be. Names may use local time, and no time zone is more than 14
hours ahead of UTC.
"""


class TimeSource(Enum):
    """Where a backup's timestamp was taken from."""

    NAME = "name"
    FOLDER = "name of its folder"
    DATE = "date in the name"
    FILE = "time of the file"


class DateOrder(Enum):
    """The meaning of the first number in a date such as 03-04-2024."""

    DAY = "day"
    MONTH = "month"
    YEAR = "year"


class DatedName(NamedTuple):
    """A backup's timestamp and where it was taken from."""

    time: datetime
    source: TimeSource


class UnclearDate(ValueError):
    """Raised when a date is ambiguous, such as 03-04-2024."""


_MONTHS = {
    "jan": 1, "ene": 1, "feb": 2, "fev": 2, "mar": 3, "mrz": 3, "apr": 4, "avr": 4, "abr": 4, "may": 5, "mai": 5, "jun": 6,
    "jui": 6,
    "jul": 7, "juil": 7, "aug": 8, "aou": 8, "ago": 8, "sep": 9, "oct": 10, "okt": 10, "nov": 11, "dec": 12, "dez": 12, "dic": 12,
}  # fmt: skip
"""The month number for each month name prefix in English, German, French and Spanish, without accents."""
_MONTH = rf"(?P<month>{'|'.join(sorted(_MONTHS, key=len, reverse=True))})[a-z]*"
_YEAR = r"(?P<year>(?:19|20)\d\d)"
_CLOCK = (
    r"(?P<hour>\d\d|\d(?=[:.h]|[-_]\d\d[-_]\d\d(?!\d)))[-_:.h]?(?P<minute>\d\d)(?:[-_:.m]?(?P<second>\d\d))?(?:\.\d{1,9})?(?!\d)"
    r"(?:[-_ ]?(?P<half>am|pm)(?![a-z]))?"
    r"(?:[-_ ]?(?P<utc>z(?![a-z])|utc|gmt)|(?P<offset>\+\d\d:?\d\d|-\d\d:\d\d)(?!\d))?"
)
"""Matches a time of day. A UTC offset must contain a plus sign or a colon, so the trailing number in `-143022-0001` is
not parsed as an offset.
"""

_BETWEEN = r"[-_t., /]*(?:at[-_ ]?)?"
_DATES = tuple(
    re.compile(rf"(?<!\d){pattern}")
    for pattern in (
        rf"{_YEAR}[-_./]?(?P<month>\d\d)[-_./]?(?P<day>\d\d)",
        rf"{_YEAR}[-_./](?P<month>\d\d?)[-_./](?P<day>\d\d?)(?!\d)",
        rf"{_YEAR}[-_. ]?{_MONTH}[-_. ]?(?P<day>\d\d?)(?!\d)",
        rf"(?P<day>\d\d?)[-_. ]*{_MONTH}[-_., ]*{_YEAR}",
        rf"{_MONTH}[-_. ]*(?P<day>\d\d?)(?:st|nd|rd|th)?[-_., ]+{_YEAR}",
        rf"(?P<first>\d\d?)(?P<mark>[-_.])(?P<other>\d\d?)(?P=mark){_YEAR}",
        r"(?P<first>\d\d)(?P<other>\d\d)(?P<year>20\d\d)",
    )
)
_PRINTED = re.compile(rf"{_MONTH}[-_ ]+(?P<day>\d\d?)[-_ ]+{_CLOCK}[-_ ]+(?:[a-z]{{3,4}}[-_ ]+)?{_YEAR}(?!\d)")
"""Matches the default output of `date`, such as `Tue Dec 10 14:30:22 UTC 2024`."""
_NUMBERS = re.compile(r"(?<![\d.])(?P<first>\d\d)(?P<mark>[-_.])(?P<other>\d\d)(?P=mark)(?P<last>\d\d)(?![.]?\d)")
"""Matches a possible date such as `10.12.24`. A fourth number is rejected because that would be an IP address."""
_SHORT = re.compile(rf"(?<!\d)(?P<year>\d\d)(?P<month>\d\d)(?P<day>\d\d)[-_t ]{_CLOCK}")
"""Matches a six-digit date followed by a time, such as `241210-143022`. The time is required because six digits alone
could be any number.
"""

_TIME_AFTER = re.compile(_BETWEEN + _CLOCK)
_TIME_IN_FILE = re.compile(
    r"/[^/\d]*(?P<hour>\d\d)(?P<mark>[-_:]?)(?P<minute>\d\d)(?P=mark)(?P<second>\d\d)(?!\d)(?P<half>)(?P<utc>)(?P<offset>)"
)
"""Matches the time of day in a file name when the date is in the directory name."""

_EPOCH = re.compile(r"(?<!\d)(1\d{9})(?:\d{3})?(?!\d)")
_COLONS = dict.fromkeys(map(ord, "\uf03a\ua789\u2236"), ":")
"""Characters that are substituted for a colon on file systems that do not allow colons."""
_SIGNS = dict(zip(map(ord, "\u5e74\u6708\u65e5\u6642\u65f6\u5206"), "-- :::", strict=True))
"""Maps the Chinese and Japanese characters for year, month, day, hour and minute to ASCII separators."""
_DASHES = dict.fromkeys(map(ord, "\u2010\u2011\u2012\u2013\u2014\u2212"), "-")
_OLDEST = 2013
"""The year of etcd's first release."""
_LONGEST_SAVE = timedelta(minutes=15)
_MOST_FOLDERS = 3
"""The number of parent directories to search for a date, which allows for a year/month/day layout."""


def dated(name: str, changed: datetime, zone: tzinfo = UTC, *, order: DateOrder | None = None) -> DatedName:
    """Return the time of a backup from its file name, falling back to the modification time `changed`.

    `zone` applies to names without a time zone. Raise `UnclearDate` if the date is ambiguous.
    """
    return _read(name, changed, zone, order) or DatedName(changed.astimezone(UTC), TimeSource.FILE)


def dated_path(path: PurePath, changed: datetime, zone: tzinfo = UTC, *, order: DateOrder | None = None) -> DatedName:
    """Return the time of a backup like `dated`, but also search the directory names if the file name has no time. Raise
    `UnclearDate` if the date is ambiguous.
    """
    own = _read(path.name, changed, zone, order)
    if own is not None and own.source is TimeSource.NAME:
        return own
    parts = path.parts[-_MOST_FOLDERS - 1 :]
    for count in range(2, len(parts) + 1):
        found = _read("/".join(parts[-count:]), changed, zone, order)
        if found is not None and (
            own is None or (found.source is TimeSource.NAME and _day(found, zone) == _day(own, zone))
        ):
            return DatedName(found.time, TimeSource.FOLDER)
    return own or DatedName(changed.astimezone(UTC), TimeSource.FILE)


def dated_locally(path: PurePath, changed: datetime, *, order: DateOrder | None = None) -> DatedName | None:
    """Parse the time of a backup from its path (see `dated_path`), assuming this host's time zone if the path does not
    specify one.

    Return the time only if the file's modification time (`changed`) confirms it by being at most 15 minutes later.
    Otherwise, return None. Raise `UnclearDate` if the date is ambiguous.
    """
    dated_name = dated_path(path, changed, changed.astimezone().tzinfo or UTC, order=order)
    return dated_name if timedelta(0) <= changed - dated_name.time <= _LONGEST_SAVE else None


def _read(text: str, changed: datetime, zone: tzinfo, order: DateOrder | None) -> DatedName | None:
    text = _plain(text)
    days: list[date] = []
    latest = changed.astimezone(zone).date() + timedelta(days=1)
    for found in (*_PRINTED.finditer(text), *_SHORT.finditer(text)):
        for day in _days(found):
            if (time := _moment(day, found, zone)) is not None:
                return DatedName(time, TimeSource.NAME)
    for pattern in (*_DATES, _NUMBERS):
        for found in pattern.finditer(text):
            candidates = [candidate for candidate in _days(found) if pattern is not _NUMBERS or candidate <= latest]
            if not candidates:
                continue
            day = _chosen(candidates, found[0], changed.astimezone(zone).date(), order)
            for clock in (_TIME_AFTER.match(text, found.end()), _TIME_IN_FILE.search(text, found.end())):
                if clock is not None and (time := _moment(day, clock, zone)) is not None:
                    return DatedName(time, TimeSource.NAME)
            if not text[found.end() : found.end() + 1].isdigit():
                days.append(day)
    for found in _EPOCH.finditer(text):
        return DatedName(datetime.fromtimestamp(int(found[1]), UTC), TimeSource.NAME)
    for day in days:
        time = (
            changed if changed.astimezone(zone).date() == day else datetime(day.year, day.month, day.day, tzinfo=zone)
        )
        return DatedName(time.astimezone(UTC), TimeSource.DATE)
    return None


def _plain(text: str) -> str:
    """Convert `text` to lower case and restore colons and dashes that were replaced by file systems, browsers or word
    processors.
    """
    text = unicodedata.normalize("NFKC", text.translate(_COLONS | _SIGNS)).translate(_DASHES).lower()
    text = "".join(char for char in unicodedata.normalize("NFD", text) if not unicodedata.combining(char))
    return text.replace("%3a", ":").replace("%20", " ").replace("%2b", "+")


def _days(found: re.Match[str]) -> list[date]:
    """Return the dates that a match could represent. There are several if the order of the numbers is ambiguous."""
    parts = found.groupdict()
    if "last" in parts:
        first, other, last = int(parts["first"]), int(parts["other"]), int(parts["last"])
        readings = ((2000 + last, first, other), (2000 + last, other, first), (2000 + first, last, other))
        return [day for reading in readings if reading[0] >= _OLDEST for day in _day_of(*reading)]
    year = int(parts["year"]) + (2000 if len(parts["year"]) == 2 else 0)
    if "first" in parts:
        first, other = int(parts["first"]), int(parts["other"])
        # (day, month) pairs, with the day-first reading first.
        pairs: Sequence[tuple[int, int]] = ((first, other), (other, first))
    else:
        month = parts["month"]
        pairs = ((int(parts["day"]), int(month) if month.isdigit() else _MONTHS[month]),)
    return [day for pair in pairs for day in _day_of(year, *pair)]


def _day_of(year: int, day: int, month: int) -> Iterator[date]:
    try:
        yield date(year, month, day)
    except ValueError:
        return


def _chosen(candidates: Sequence[date], text: str, changed: date, order: DateOrder | None) -> date:
    """Choose between the possible readings of an ambiguous date, using the first rule that applies:

    * If `order` is given, it decides.
    * If the date is written with dots, the day comes first.
    * Otherwise, use the reading that is within a day of the file's modification date.

    Raise `UnclearDate` if the date is still ambiguous.
    """
    days = tuple(dict.fromkeys(candidates))
    if len(days) == 1:
        return days[0]
    if order is not None:
        return days[min(tuple(DateOrder).index(order), len(days) - 1)]
    if "." in text:  # A date written with dots, such as 03.04.2026, does not use the month-first order.
        return days[0]
    near = [day for day in days if abs(day - changed) <= timedelta(days=1)]
    if len(near) == 1:
        return near[0]
    raise UnclearDate(f"`{text}` could mean {' or '.join(day.isoformat() for day in days)}")


def _moment(day: date, clock: re.Match[str], zone: tzinfo) -> datetime | None:
    parts = clock.groupdict()
    hour, offset = int(parts["hour"]), parts["offset"]
    if parts["half"]:
        if not 1 <= hour <= 12:
            return None
        hour = hour % 12 + (12 if parts["half"] == "pm" else 0)
    where = _zone(offset) if offset else UTC if parts["utc"] else zone
    try:
        time = datetime(
            day.year, day.month, day.day, hour, int(parts["minute"]), int(parts["second"] or 0), tzinfo=where
        )
        return time.astimezone(UTC)
    except ValueError, OverflowError:
        return None


def _zone(offset: str) -> tzinfo:
    digits = offset[1:].replace(":", "")
    distance = timedelta(hours=int(digits[:2]), minutes=int(digits[2:]))
    return timezone(-distance if offset[0] == "-" else distance)


def _day(found: DatedName, zone: tzinfo) -> date:
    return found.time.astimezone(zone).date()
