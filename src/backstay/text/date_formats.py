"""Converts common date and time formats to ISO 8601 for `time_syntax.py`.

    Thu Dec 24 21:27:52 UTC 2026       `date` and git logs, optionally with AM or PM
    Thu 2026-12-24 21:27:52 UTC        systemd
    24 Dec 2026, December 24, 2026     optionally followed by a time
    2026/12/24, 24.12.2026, 12/24/2026
    2026-12-24 at 9:05 pm

Ambiguous dates such as 01/10/2026, which could be in January or October, are rejected. Time zone abbreviations other
than UTC and GMT require an offset, because most of them refer to several zones.
"""

import re

_NAMES = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
_MONTH = rf"(?P<month>{'|'.join(_NAMES)})[a-z]*\.?"
_WEEKDAY = re.compile(r"(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*,? (?=\w)", re.IGNORECASE)
_CLOCK = r"\d\d?:\d\d(?::\d\d)?(?: ?[ap]m)?"
_WITH_MONTH = tuple(
    re.compile(pattern, re.IGNORECASE)
    for pattern in (
        rf"{_MONTH} (?P<day>\d\d?) (?P<clock>{_CLOCK})(?P<zone> [a-z]{{3,5}})? (?P<year>\d{{4}})(?P<offset> [+-]\d{{4}})?",
        rf"{_MONTH} (?P<day>\d\d?),? (?P<year>\d{{4}})(?:,? (?P<clock>{_CLOCK}))?(?P<zone> [a-z]{{3,5}})?",
        rf"(?P<day>\d\d?)\.? {_MONTH} (?P<year>\d{{4}})(?:,? (?P<clock>{_CLOCK}))?(?P<zone> [a-z]{{3,5}})?",
    )
)
_YEAR_FIRST = re.compile(r"(\d{4})/(\d\d)/(\d\d)(?!\d)")
_DAY_FIRST = re.compile(r"(\d\d)\.(\d\d)\.(\d{4})(?!\d)")
_SLASHES = re.compile(r"(\d\d?)/(\d\d?)/(\d{4})(?!\d)")
_HALF_DAY = re.compile(r"(?<![\d:-])(\d\d?)(:\d\d)?(:\d\d)? ?([ap])m\b", re.IGNORECASE)
_SHORT_HOUR = re.compile(r"(?<=[ T])(\d)(?=:\d\d)")
_ZONE = re.compile(r"(\d{4}-\d\d-\d\d[T ][\d:.]+ )([A-Z]{3,5})")


def with_iso_date(text: str) -> str:
    """Convert the date and time in `text` to ISO 8601. Unrecognised text is returned unchanged.

    Raises `ValueError` for an ambiguous date, an unsupported time zone or an invalid hour such as 13 pm.
    """
    plain = _WEEKDAY.sub("", " ".join(text.split()), count=1)
    for pattern in _WITH_MONTH:
        if found := pattern.fullmatch(plain):
            plain = _of_parts(found.groupdict(default=""))
            break
    plain = _YEAR_FIRST.sub(r"\1-\2-\3", plain, count=1) if _YEAR_FIRST.match(plain) else plain
    plain = _DAY_FIRST.sub(r"\3-\2-\1", plain, count=1) if _DAY_FIRST.match(plain) else plain
    plain = _SLASHES.sub(_of_slashes, plain, count=1) if _SLASHES.match(plain) else plain
    if not re.match(r"\d{4}-\d\d-\d\d", plain):
        return text
    plain = _SHORT_HOUR.sub(r"0\1", with_24_hours(plain.replace(" at ", " ", 1)))
    if (found := _ZONE.fullmatch(plain)) and found[2] not in ("UTC", "GMT"):
        raise ValueError(f"the time zone {found[2]} is ambiguous; specify an offset, such as {found[1].strip()}+01:00")
    return plain


def with_24_hours(text: str) -> str:
    """Convert 12-hour times in `text` to the 24-hour format, for example `9:05 pm` to `21:05`. Raises `ValueError` if
    the hour is not between 1 and 12.
    """

    def converted(found: re.Match[str]) -> str:
        hour = int(found[1])
        if not 1 <= hour <= 12:
            raise ValueError(f"{found[0]} is not a valid time of day")
        return f"{hour % 12 + 12 * (found[4].lower() == 'p'):02}{found[2] or ':00'}{found[3] or ''}"

    return _HALF_DAY.sub(converted, text)


def _of_parts(parts: dict[str, str]) -> str:
    month = _NAMES.index(parts["month"].lower()) + 1
    clock = f" {parts['clock']}" if parts["clock"] else ""
    zone = parts.get("offset") or parts["zone"].upper()
    return f"{parts['year']}-{month:02}-{int(parts['day']):02}{clock}{zone}"


def _of_slashes(found: re.Match[str]) -> str:
    """Convert a US-style month/day/year date to ISO 8601. Raises `ValueError` if it could also be read as a different
    day/month/year date.
    """
    month, day, year = int(found[1]), int(found[2]), found[3]
    if month > 12:
        raise ValueError(f"{found[0]} is not a month/day/year date; use {year}-{day:02}-{month:02}")
    if day <= 12 and month != day:
        raise ValueError(f"{found[0]} is ambiguous; use {year}-{month:02}-{day:02} or {year}-{day:02}-{month:02}")
    return f"{year}-{month:02}-{day:02}"
