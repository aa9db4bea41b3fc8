"""Parses cron schedules, given either as five fields or as a keyword such as `@hourly`."""

import re
from collections import Counter
from collections.abc import Iterator
from datetime import date, timedelta
from itertools import islice, pairwise
from typing import NamedTuple

_WORDS = ("@yearly", "@annually", "@monthly", "@weekly", "@daily", "@midnight", "@hourly")
_FIELDS = (("minute", 0, 59), ("hour", 0, 23), ("day", 1, 31), ("month", 1, 12), ("weekday", 0, 7))
_PART = re.compile(r"(\*|\?|([0-9]+|[a-z]+)(-([0-9]+|[a-z]+))?)(/[1-9][0-9]{0,3})?", re.IGNORECASE)
_EVERY = re.compile(r"@every (?=[0-9]*[1-9])(?:([0-9]{1,4})h)?(?:([0-9]{1,4})m)?")
_CLOCK = re.compile(r"(\*-\*-\* )?[0-9]{1,2}:[0-9]{2}(:[0-9]{2})?")
"""Matches a daily time of day in the format used by systemd and many other programs."""
_HOUR_AND_MINUTE = re.compile(r"([0-9]{1,2}):([0-9]{2})")
_HALF_DAY = re.compile(r"[0-9]{1,2}(:[0-9]{2})? ?[ap]m", re.IGNORECASE)
_SHOWN = 4


_SPELT = {
    "@hourly": "0 * * * *", "@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@weekly": "0 0 * * 0", "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *",
}  # fmt: skip
_MONTHS = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
_DAYS = ("sun", "mon", "tue", "wed", "thu", "fri", "sat")
_NAMES = {
    "month": {name: at + 1 for at, name in enumerate(_MONTHS)},
    "weekday": {name: at for at, name in enumerate(_DAYS)},
}
_MAX_SCANNED = 200
"""The number of scheduled runs to sample when determining a schedule's typical interval."""


class Cron(NamedTuple):
    """A parsed cron schedule, with the set of values for each of the five fields. Sunday is 0. `text` is the normalised
    schedule returned by `read_schedule`.
    """

    text: str
    minutes: frozenset[int]
    hours: frozenset[int]
    days: frozenset[int]
    months: frozenset[int]
    weekdays: frozenset[int]
    is_either: bool
    """Whether neither the day of the month nor the weekday field starts with `*` or `?`, in which case cron runs on
    days that match either field.
    """

    @property
    def times(self) -> list[timedelta]:
        """The scheduled times of day, as sorted offsets from midnight."""
        return [timedelta(hours=hour, minutes=minute) for hour in sorted(self.hours) for minute in sorted(self.minutes)]

    def matches(self, day: date) -> bool:
        """Check whether the schedule runs on `day`."""
        by_day, by_weekday = day.day in self.days, day.isoweekday() % 7 in self.weekdays
        return day.month in self.months and ((by_day or by_weekday) if self.is_either else (by_day and by_weekday))


def parse_cron(text: str) -> Cron:
    """Parse a cron schedule or a daily time such as `02:00`. Raises `ValueError` with the reason if `text` is invalid."""
    if found := _HOUR_AND_MINUTE.fullmatch(text.strip()):
        text = f"{int(found[2])} {int(found[1])} * * *"
    plain = read_schedule(text)
    if _EVERY.fullmatch(plain):
        raise ValueError("the schedule does not run at fixed times")
    fields = _SPELT.get(plain, plain).split()
    minutes, hours, days, months, weekdays = (
        frozenset(_numbers(field, *spec)) for field, spec in zip(fields, _FIELDS, strict=True)
    )
    is_either = fields[2][0] not in "*?" and fields[4][0] not in "*?"
    return Cron(plain, minutes, hours, days, months, frozenset(weekday % 7 for weekday in weekdays), is_either)


def read_schedule(text: str) -> str:
    """Normalise a cron schedule to the form that Kubernetes accepts. Raises `ValueError` with the reason if that is not
    possible.
    """
    plain = text.strip().strip("\"'").strip()
    fields = plain.split()
    if _EVERY.fullmatch(plain):
        return plain
    if plain.lower() in _WORDS:
        return plain.lower()
    if f"@{plain.lower()}" in _WORDS:
        return f"@{plain.lower()}"
    if fields and "=" in fields[0]:
        raise ValueError("a CronJob schedule cannot include a time zone; set `spec.timeZone` in the manifest instead")
    if len(fields) == len(_FIELDS) + 1 and fields[4] == "?":
        raise ValueError(
            f"it has six fields, but Kubernetes does not support a year field; use `{' '.join(fields[:5])}`"
        )
    if len(fields) == len(_FIELDS) + 1:
        raise ValueError(
            f"it has six fields, but Kubernetes does not support a seconds field; use `{' '.join(fields[1:])}`"
        )
    if len(fields) != len(_FIELDS):
        raise ValueError("expected five fields (minute, hour, day, month and weekday), such as `0 * * * *`")
    for field, (name, least, most) in zip(fields, _FIELDS, strict=True):
        for part in field.split(","):
            if not _PART.fullmatch(part) or not _is_span(part, name, least, most):
                raise ValueError(f"`{part}` is not a valid {name}; expected a number from {least} to {most}")
    if "7" in fields[4]:  # cron accepts both 0 and 7 for Sunday, but Kubernetes only accepts 0.
        return " ".join((*fields[:4], _with_sunday_as_zero(fields[4])))
    return plain


def _with_sunday_as_zero(field: str) -> str:
    """Rewrite a cron weekday field so that Sunday is 0 instead of 7.

    A leading `*` is preserved because it changes the meaning. With it, both the day of the month and the weekday must
    match; without it, either one may be enough.
    """
    parts = field.split(",")
    leading = [parts.pop(0)] if field[0] in "*?" else []
    weekdays = {number % 7 for part in parts for number in _numbers(part, *_FIELDS[4])}
    return ",".join((*leading, *map(str, sorted(weekdays))))


def interval_of(text: str) -> str:
    """Return the most common interval between scheduled runs, such as `1d` for `0 2 * * *`, or an empty string if the
    interval cannot be determined.

    `text` can be a cron schedule or a simple systemd timer expression, such as `daily` or `*-*-* 02:00`.
    """
    plain = text.strip()
    if is_time_of_day(plain):
        return "1d"
    if plain.startswith("@every "):
        plain = plain.removeprefix("@every ").strip()
        return plain if re.fullmatch(r"[1-9][0-9]{0,3}[mh]", plain) else ""
    try:
        starts = list(islice(_starts(read_schedule(plain)), _MAX_SCANNED))
    except ValueError:
        return ""
    pauses = Counter(later - earlier for earlier, later in pairwise(starts))
    if not pauses:
        return ""
    minutes = pauses.most_common(1)[0][0] // timedelta(minutes=1)
    return next(f"{minutes // size}{unit}" for unit, size in (("d", 1440), ("h", 60), ("m", 1)) if minutes % size == 0)


def longest_pause(schedule: str, interval: timedelta = timedelta(0)) -> timedelta:
    """Return the longest time between two consecutive backups. `schedule` must have been normalised by `read_schedule`.

    A scheduled run takes a backup only if the previous backup is at least `interval` old.
    """
    if every := _EVERY.fullmatch(schedule):
        step = timedelta(hours=int(every[1] or 0), minutes=int(every[2] or 0))
        return step * max(1, -(-interval // step))
    backups: list[timedelta] = []
    for start in _starts(schedule):
        if not backups or start - backups[-1] >= interval:
            backups.append(start)
    year = timedelta(days=366)
    if backups and backups[-1] < backups[0] + year:  # The schedule skips some months and resumes in the next year.
        backups.append(backups[0] + year)
    return max((later - earlier for earlier, later in pairwise(backups)), default=year)


def first_times(schedule: str) -> str:
    """Format the first few scheduled times of a day, such as `00:00, 00:35, 01:00, ...`. Return an empty string if the
    schedule has no fixed times.
    """
    if _EVERY.fullmatch(schedule):
        return ""
    cron = parse_cron(schedule)
    times = [f"{hour:02}:{minute:02}" for hour in sorted(cron.hours) for minute in sorted(cron.minutes)]
    return ", ".join(times if len(times) <= _SHOWN else (*times[:_SHOWN], "..."))


def is_time_of_day(text: str) -> bool:
    """Check whether `text` is a time of day or a range of times, such as `03:00`, `3am` or `03:00-05:00`."""
    return all(_CLOCK.fullmatch(part) or _HALF_DAY.fullmatch(part) for part in re.split(r"(?<=\w) ?- ?", text.strip()))


def _starts(schedule: str) -> Iterator[timedelta]:
    """Yield the scheduled run times over 13 months, so that a year boundary is included. Each time is an offset from
    the start of the first day.
    """
    cron = parse_cron(schedule)
    times = cron.times
    for number in range(397):
        if cron.matches(date(2024, 1, 1) + timedelta(days=number)):
            yield from (timedelta(days=number) + time_of_day for time_of_day in times)


def _is_span(part: str, name: str, least: int, most: int) -> bool:
    """Check whether the numbers or names in `part` are valid for the field and, if they form a range, are in ascending order."""
    names = _NAMES.get(name, {})
    ends = [names.get(end, end) for end in part.lower().partition("/")[0].split("-") if end not in ("*", "?")]
    numbers = [int(end) for end in ends if str(end).isdecimal()]
    return (
        len(numbers) == len(ends) and numbers == sorted(numbers) and all(least <= number <= most for number in numbers)
    )


def _numbers(text: str, name: str, least: int, most: int) -> set[int]:
    """Expand a cron field into the set of numbers that it matches."""
    found, names = set[int](), _NAMES.get(name, {})
    for part in text.lower().split(","):
        span, _, step = part.partition("/")
        ends = [names[end] if end in names else int(end) for end in span.split("-") if end not in ("*", "?")]
        first, last = (least, most) if not ends else (ends[0], ends[-1] if len(ends) > 1 or not step else most)
        found |= set(range(first, last + 1, int(step or 1)))
    return found
