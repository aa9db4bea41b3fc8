"""Periods such as `15m`, `1h`, `1d`, `1w`, `1mo` and `1y`, and the bucket that a time is in.

Minutes and hours are counted in UTC, days and weeks in the civil time of the zone; weeks begin on Monday. Months and years are
those of the calendar. Two times are in the same bucket if `bucket` returns the same number for both.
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
    """A number of units of time: `Period(15, "m")` is 15 minutes."""

    count: int
    unit: str

    @classmethod
    def parse(cls, text: str) -> Period:
        """The period that `text` names, as `text.durations` reads it; raises `ValueError`."""
        count, unit = read_length(text)
        if unit == "s":
            if count % _SECONDS["m"]:
                raise ValueError(f"{text!r} is not a whole number of minutes")
            count, unit = count // _SECONDS["m"], "m"
        return cls(count, unit)

    @classmethod
    def of(cls, length: timedelta) -> Period:
        """`length` in the largest unit up to days that divides it. Seconds are ignored."""
        seconds = length // timedelta(minutes=1) * _SECONDS["m"]
        return next(cls(seconds // _SECONDS[unit], unit) for unit in ("d", "h", "m") if seconds % _SECONDS[unit] == 0)

    @property
    def length(self) -> timedelta:
        """The greatest length of the period: a month has 31 days and a year 366, so that no window ends early."""
        return timedelta(seconds=self.count * _SECONDS[self.unit])

    def bucket(self, time: datetime, zone: tzinfo = UTC) -> int:
        """The number of the period that `time` is in."""
        civil = time.astimezone(zone)
        if self.unit == "y":
            return civil.year // self.count
        if self.unit == "mo":
            return (civil.year * _MONTHS_OF_A_YEAR + civil.month - 1) // self.count
        # The hour that is repeated when clocks go back counts as two hours. So the zone matters only for days and longer units.
        counted = time if self.unit in ("m", "h") else civil.replace(tzinfo=UTC)
        start = _MONDAY if self.unit == "w" else _EPOCH
        return (counted - start) // timedelta(seconds=self.count * _SECONDS[self.unit])

    def start(self, bucket: int, zone: tzinfo = UTC) -> datetime:
        """When the period with the number `bucket` begins."""
        number = bucket * self.count
        if self.unit in ("y", "mo"):
            year, month = (number, 0) if self.unit == "y" else divmod(number, _MONTHS_OF_A_YEAR)
            return datetime(year, month + 1, 1, tzinfo=zone).astimezone(UTC)
        counted = (_MONDAY if self.unit == "w" else _EPOCH) + timedelta(seconds=number * _SECONDS[self.unit])
        return counted if self.unit in ("m", "h") else counted.replace(tzinfo=zone).astimezone(UTC)

    def __str__(self) -> str:
        return f"{self.count}{self.unit}"
