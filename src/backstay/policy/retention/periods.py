"""Retention periods such as `15m`, `1h`, `1d`, `1w`, `1mo` and `1y`, and the assignment of times to buckets.

Minutes and hours are counted in UTC, and days and weeks in the local time of the given zone. Weeks start on Monday, and
months and years follow the calendar. Two times are in the same bucket if `bucket` returns the same number for both.
"""

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta, tzinfo

from backstay.text.durations import read_length

_SECONDS = {"m": 60, "h": 3600, "d": 86400, "w": 7 * 86400, "mo": 31 * 86400, "y": 366 * 86400}
_MONDAY = datetime(1970, 1, 5, tzinfo=UTC)
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MONTHS_OF_A_YEAR = 12


@dataclass(frozen=True, slots=True)
class Period:
    """A duration expressed as a count and a unit. For example, `Period(15, "m")` is 15 minutes."""

    count: int
    unit: str

    @classmethod
    def parse(cls, text: str) -> Period:
        """Parse a period using the syntax of `text.durations`. Raises `ValueError` if it is invalid."""
        count, unit = read_length(text)
        if unit == "s":
            if count % _SECONDS["m"]:
                raise ValueError(f"{text!r} is not a whole number of minutes")
            count, unit = count // _SECONDS["m"], "m"
        return cls(count, unit)

    @classmethod
    def of(cls, length: timedelta) -> Period:
        """Convert a duration to a period in the largest unit (days, hours or minutes) that divides it exactly. Seconds
        are ignored.
        """
        seconds = length // timedelta(minutes=1) * _SECONDS["m"]
        return next(cls(seconds // _SECONDS[unit], unit) for unit in ("d", "h", "m") if seconds % _SECONDS[unit] == 0)

    @property
    def length(self) -> timedelta:
        """The maximum length of the period. A month counts as 31 days and a year as 366, so that retention windows do
        not end early.
        """
        return timedelta(seconds=self.count * _SECONDS[self.unit])

    def bucket(self, time: datetime, zone: tzinfo = UTC) -> int:
        """Return the index of the period that contains `time`."""
        civil = time.astimezone(zone)
        if self.unit == "y":
            return civil.year // self.count
        if self.unit == "mo":
            return (civil.year * _MONTHS_OF_A_YEAR + civil.month - 1) // self.count
        # Count minutes and hours in UTC, so that the hour repeated at the end of daylight saving time counts as two
        # hours. The time zone applies only to days and longer units.
        counted = time if self.unit in ("m", "h") else civil.replace(tzinfo=UTC)
        start = _MONDAY if self.unit == "w" else _EPOCH
        return (counted - start) // timedelta(seconds=self.count * _SECONDS[self.unit])

    def start(self, bucket: int, zone: tzinfo = UTC) -> datetime:
        """Return the start time of the period with the index `bucket`."""
        number = bucket * self.count
        if self.unit in ("y", "mo"):
            year, month = (number, 0) if self.unit == "y" else divmod(number, _MONTHS_OF_A_YEAR)
            return datetime(year, month + 1, 1, tzinfo=zone).astimezone(UTC)
        counted = (_MONDAY if self.unit == "w" else _EPOCH) + timedelta(seconds=number * _SECONDS[self.unit])
        return counted if self.unit in ("m", "h") else counted.replace(tzinfo=zone).astimezone(UTC)

    def __str__(self) -> str:
        return f"{self.count}{self.unit}"
