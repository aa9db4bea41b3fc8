"""Parses the durations used in command-line options and backstay.toml.

    15m  15min  900s      15 minutes
    1h30m  1.5h           90 minutes
    30d  4w               30 days, 4 weeks
    1mo  1y               a calendar month, a calendar year

A lowercase `m` means minutes, as in Go and Prometheus. A trailing `M` is rejected because other programs use it for
months.
"""

import re
from fractions import Fraction
from typing import NamedTuple

_UNITS = {"s": "s", "m": "m", "min": "m", "h": "h", "d": "d", "w": "w", "mo": "mo", "y": "y"}
_SECONDS = {"w": 7 * 86400, "d": 86400, "h": 3600, "m": 60, "s": 1}
"""The number of seconds in each fixed-length unit, longest unit first."""
_PART = re.compile(r"\s*(\d{1,9})(?:[.,](\d{1,3}))?\s*([a-z]+)", re.ASCII)
_MOST = 99999
_EXAMPLES = "use a duration such as 15m, 6h, 30d, 4w, 1mo or 1y"


class Length(NamedTuple):
    """A duration, expressed as a number and a unit: `s`, `m`, `h`, `d`, `w`, `mo` or `y`."""

    number: int
    unit: str

    @property
    def seconds(self) -> int | None:
        """The duration in seconds, or None for months and years, which vary in length."""
        return self.number * _SECONDS[self.unit] if self.unit in _SECONDS else None

    def __str__(self) -> str:
        return f"{self.number}{self.unit}"


class InvalidLength(ValueError):
    """Raised when a string is not a valid duration. `hint` gives examples of the correct format."""

    def __init__(self, reason: str, hint: str) -> None:
        super().__init__(reason, hint)
        self.reason, self.hint = reason, hint

    def __str__(self) -> str:
        return f"{self.reason}: {self.hint}"


def read_length(text: str) -> Length:
    """Parse a duration. Raises `InvalidLength` if `text` is invalid."""
    plain = text.strip()
    parts = _parts(plain.lower())
    if parts and re.search(r"\d\s*M$", plain, re.ASCII):
        number = parts[-1][0]
        raise InvalidLength(f"{text!r} could mean minutes or months", f"use {number}min or {number}mo")
    if parts is None:
        what = "is missing a unit" if plain.isdecimal() else "is not a valid duration"
        raise InvalidLength(f"{text!r} {what}", _EXAMPLES)
    found = _in_one_unit(parts)
    if found is None or not 0 < found.number <= _MOST:
        raise InvalidLength(f"{text!r} must be an integer from 1 to {_MOST} followed by a single unit", _EXAMPLES)
    return found


def _parts(text: str) -> list[tuple[Fraction, str]] | None:
    """Split a duration such as `1h30m` into (number, unit) pairs. Return None if the text is malformed."""
    parts, position = [], 0
    while found := _PART.match(text, position):
        unit = _UNITS.get(found[3])
        if unit is None:
            return None
        parts.append((Fraction(f"{found[1]}.{found[2] or 0}"), unit))
        position = found.end()
    return parts if parts and position == len(text) else None


def _in_one_unit(parts: list[tuple[Fraction, str]]) -> Length | None:
    """Add up the parts of a duration, such as `1h` and `30m`, and express the total in the largest unit that gives a
    whole number. Return None if there is no such unit or if a part is in months or years.

    A duration that consists of a single whole number keeps its original unit.
    """
    if len(parts) == 1 and parts[0][0].denominator == 1:
        return Length(int(parts[0][0]), parts[0][1])
    if any(unit not in _SECONDS for _, unit in parts):
        return None
    seconds = sum(count * _SECONDS[unit] for count, unit in parts)
    for unit, size in _SECONDS.items():
        if seconds and seconds % size == 0:
            return Length(int(seconds / size), unit)
    return None
