"""Reads the time of a backup from the names of its file and folders, in the formats that scripts and people use.

    etcd-backup-20241210-143022.db        date and time, with or without separators, also without seconds
    snapshot_2024-12-10T14:30:22Z.db.gz   `Z`, `UTC` or +02:00 replaces the default time zone
    etcd-snapshot-node1-1733840000        seconds since 1970, as k3s and RKE2 write them
    2024-12-10T14:30:22Z-000007/db.gz     if the name of the file has no time, the names of its folders are read
    etcd-2024-12-10.db                    only a date: the time of the file is used if it is from that day
    backup 03-04-2024.db                  April or March: `order` or the time of the file decides, else `UnclearDate`

Pure. Without a time in the names, the time of the last change of the file counts.
"""

import re
import unicodedata
from collections.abc import Iterator, Sequence
from datetime import UTC, date, datetime, timedelta, timezone, tzinfo
from enum import Enum
from pathlib import PurePath
from typing import NamedTuple

CLOCK_SKEW = timedelta(hours=14)
"""A name may have the local time, and no time zone is further ahead of UTC."""


class TimeSource(Enum):
    """The source of a time."""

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
    """The time, and its source."""

    time: datetime
    source: TimeSource


class UnclearDate(ValueError):
    """A date that may be either of two days."""


_MONTHS = {
    "jan": 1, "ene": 1, "feb": 2, "fev": 2, "mar": 3, "mrz": 3, "apr": 4, "avr": 4, "abr": 4, "may": 5, "mai": 5, "jun": 6,
    "jui": 6,
    "jul": 7, "juil": 7, "aug": 8, "aou": 8, "ago": 8, "sep": 9, "oct": 10, "okt": 10, "nov": 11, "dec": 12, "dez": 12, "dic": 12,
}  # fmt: skip
"""The beginnings of month names in English, German, French and Spanish, without accents."""
_MONTH = rf"(?P<month>{'|'.join(sorted(_MONTHS, key=len, reverse=True))})[a-z]*"
_YEAR = r"(?P<year>(?:19|20)\d\d)"
_CLOCK = (
    r"(?P<hour>\d\d|\d(?=[:.h]|[-_]\d\d[-_]\d\d(?!\d)))[-_:.h]?(?P<minute>\d\d)(?:[-_:.m]?(?P<second>\d\d))?(?:\.\d{1,9})?(?!\d)"
    r"(?:[-_ ]?(?P<half>am|pm)(?![a-z]))?"
    r"(?:[-_ ]?(?P<utc>z(?![a-z])|utc|gmt)|(?P<offset>\+\d\d:?\d\d|-\d\d:\d\d)(?!\d))?"
)
"""An offset has a plus or a colon. So the number after the time in `-143022-0001` is not an offset."""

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
"""`Tue Dec 10 14:30:22 UTC 2024`: what `date` prints."""
_NUMBERS = re.compile(r"(?<![\d.])(?P<first>\d\d)(?P<mark>[-_.])(?P<other>\d\d)(?P=mark)(?P<last>\d\d)(?![.]?\d)")
"""`10.12.24`, which may be a date. With a fourth number it would be an IP address."""
_SHORT = re.compile(rf"(?<!\d)(?P<year>\d\d)(?P<month>\d\d)(?P<day>\d\d)[-_t ]{_CLOCK}")
"""`241210-143022`. Six digits without a time could be any number."""

_TIME_AFTER = re.compile(_BETWEEN + _CLOCK)
_TIME_IN_FILE = re.compile(
    r"/[^/\d]*(?P<hour>\d\d)(?P<mark>[-_:]?)(?P<minute>\d\d)(?P=mark)(?P<second>\d\d)(?!\d)(?P<half>)(?P<utc>)(?P<offset>)"
)
"""The time in the name of a file whose folder has the date."""

_EPOCH = re.compile(r"(?<!\d)(1\d{9})(?:\d{3})?(?!\d)")
_COLONS = dict.fromkeys(map(ord, "\uf03a\ua789\u2236"), ":")
"""Characters that replace a colon on file systems that refuse it."""
_SIGNS = dict(zip(map(ord, "\u5e74\u6708\u65e5\u6642\u65f6\u5206"), "-- :::", strict=True))
"""Year, month, day, hour and minute in Chinese and Japanese."""
_DASHES = dict.fromkeys(map(ord, "\u2010\u2011\u2012\u2013\u2014\u2212"), "-")
_OLDEST = 2013
"""The year of the first etcd."""
_LONGEST_SAVE = timedelta(minutes=15)
_MOST_FOLDERS = 3
"""Enough for one folder each for year, month and day."""


def dated(name: str, changed: datetime, zone: tzinfo = UTC, *, order: DateOrder | None = None) -> DatedName:
    """The time of a backup file with this name, last changed at `changed`.

    `zone` is for names without a time zone. Raises `UnclearDate`.
    """
    return _read(name, changed, zone, order) or DatedName(changed.astimezone(UTC), TimeSource.FILE)


def dated_path(path: PurePath, changed: datetime, zone: tzinfo = UTC, *, order: DateOrder | None = None) -> DatedName:
    """Like `dated`, but if the name of the file has no time, the names of its folders are read too. Raises `UnclearDate`."""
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
    """Return the time in a name as this host's local time, if the modification time `changed` confirms it. Raises `UnclearDate`."""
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
    """Convert to lower case, and restore colons and dashes that file systems, browsers and word processors have replaced."""
    text = unicodedata.normalize("NFKC", text.translate(_COLONS | _SIGNS)).translate(_DASHES).lower()
    text = "".join(char for char in unicodedata.normalize("NFD", text) if not unicodedata.combining(char))
    return text.replace("%3a", ":").replace("%20", " ").replace("%2b", "+")


def _days(found: re.Match[str]) -> list[date]:
    """The possible days of a date: two if it is unclear which number is the month."""
    parts = found.groupdict()
    if "last" in parts:
        first, other, last = int(parts["first"]), int(parts["other"]), int(parts["last"])
        readings = ((2000 + last, first, other), (2000 + last, other, first), (2000 + first, last, other))
        return [day for reading in readings if reading[0] >= _OLDEST for day in _day_of(*reading)]
    year = int(parts["year"]) + (2000 if len(parts["year"]) == 2 else 0)
    if "first" in parts:
        first, other = int(parts["first"]), int(parts["other"])
        pairs: Sequence[tuple[int, int]] = ((first, other), (other, first))  # day and month, day first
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
    """Choose the day: by `order`, else the only candidate, else the day on which the file was written."""
    days = tuple(dict.fromkeys(candidates))
    if len(days) == 1:
        return days[0]
    if order is not None:
        return days[min(tuple(DateOrder).index(order), len(days) - 1)]
    if "." in text:  # nobody writes the month first with dots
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
