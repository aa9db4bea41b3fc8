"""Calculates backup start times from a cron schedule and a time zone.

Daylight saving time transitions do not skip or duplicate a scheduled backup:

* If 02:30 does not exist, the backup starts at 03:30, which is 02:30 at the previous UTC offset.
* If 02:30 occurs twice, the backup starts at the first occurrence. An hourly schedule starts at both.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta, tzinfo
from functools import cached_property
from itertools import count, pairwise

from backstay.text.cron import Cron, parse_cron

_DAY = timedelta(days=1)
_HOURS_OF_A_DAY = 24
_YEARS = range(2024, 2033)
"""The years over which the intervals between backups are measured. The range is fixed so that a schedule's RPO does not
depend on the current date.
"""
_DAYS = range(date(_YEARS[0], 1, 1).toordinal(), date(_YEARS[-1], 12, 31).toordinal())
_LEAST_MARGIN, _MOST_MARGIN = timedelta(minutes=2), timedelta(hours=1)


@dataclass(frozen=True)
class CronSchedule:
    """A cron schedule that is evaluated in the time zone `zone`."""

    cron: Cron
    zone: tzinfo = UTC

    @classmethod
    def parse(cls, text: str, zone: tzinfo = UTC) -> CronSchedule:
        """Parse a cron expression. Raises `ValueError` if it is invalid or specifies a date that never occurs."""
        schedule = cls(parse_cron(text), zone)
        if not schedule._pauses:
            raise ValueError("the specified day of the month does not occur in any of the specified months")
        return schedule

    def after(self, time: datetime) -> datetime:
        """Return the first scheduled time after `time`, in UTC."""
        # Start the search a day early. If daylight saving time changes at midnight, one of the previous day's scheduled
        # times can move into this day.
        first = time.astimezone(self.zone).date() - _DAY
        days = (first + number * _DAY for number in count())
        starts = (min((start for start in self._starts(day) if start > time), default=None) for day in days)
        return next(filter(None, starts))

    @cached_property
    def starts_a_day(self) -> float:
        """The average number of scheduled backups per day."""
        return len(self.cron.times) * len(self._days) / len(_DAYS)

    @property
    def is_every_day(self) -> bool:
        """Whether the schedule runs at the same times every day."""
        return len(self._days) == len(_DAYS)

    @property
    def shortest_pause(self) -> timedelta:
        """The shortest interval between two scheduled backups, ignoring daylight saving time transitions."""
        return min(self._pauses)

    @cached_property
    def longest_pause(self) -> timedelta:
        """The longest interval between two scheduled backups, including the extra hour when daylight saving time ends."""
        if self._is_hourly and max(self._pauses) <= timedelta(hours=1):
            return max(self._pauses)
        offsets = [
            datetime(_YEARS[-1], month, 1, tzinfo=self.zone).utcoffset() or timedelta(0) for month in range(1, 13)
        ]
        return max(self._pauses) + max(offsets) - min(offsets)

    @property
    def rpo(self) -> timedelta:
        """The RPO that the schedule achieves if no backup fails: the longest interval between backups plus a margin for
        taking the backup.
        """
        margin = min(max(self.longest_pause / 10, _LEAST_MARGIN), _MOST_MARGIN)
        return self.longest_pause + timedelta(minutes=margin // timedelta(minutes=1))

    def __str__(self) -> str:
        cron = self.cron
        if len(cron.times) == 1 and self._pauses == {_DAY}:
            return f"every day at {min(cron.hours):02}:{min(cron.minutes):02} ({self.zone})"
        return f"at {cron.text} ({self.zone})"

    @property
    def _is_hourly(self) -> bool:
        return len(self.cron.hours) == _HOURS_OF_A_DAY

    def _starts(self, day: date) -> Iterator[datetime]:
        for since_midnight in self.cron.times if self.cron.matches(day) else ():
            civil = datetime(day.year, day.month, day.day, tzinfo=self.zone) + since_midnight
            yield civil.astimezone(UTC)
            if self._is_hourly:
                yield max(civil.astimezone(UTC), civil.replace(fold=1).astimezone(UTC))

    @cached_property
    def _days(self) -> list[int]:
        return [number for number in _DAYS if self.cron.matches(date.fromordinal(number))]

    @cached_property
    def _pauses(self) -> frozenset[timedelta]:
        times, days = self.cron.times, self._days
        nights = {later - earlier for earlier, later in pairwise(days)}
        within_a_day = [later - earlier for earlier, later in pairwise(times)] if days else []
        return frozenset((*within_a_day, *(number * _DAY + times[0] - times[-1] for number in nights)))
