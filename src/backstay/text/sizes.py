"""Parses the byte sizes used in command-line options, such as `1048576`, `512MiB`, `512Mi` or `16 GB`."""

import re
from fractions import Fraction

_SIZE = re.compile(r"(\d{1,15})(?:\.(\d{1,3}))?\s*([KMGTP]?)(I?)B?", re.ASCII)
_POWERS = ("", "K", "M", "G", "T", "P")


def read_size(text: str) -> int:
    """Parse a size and return it in bytes. Raises `ValueError` if `text` is invalid.

    `K`, `M` and `G` are powers of 1000, and `Ki`, `Mi` and `Gi` are powers of 1024.
    """
    if re.fullmatch(r"\d+m", text.strip(), re.ASCII):  # In Kubernetes, the suffix `m` means thousandths.
        raise ValueError(f"{text!r} means thousandths of a byte; use {text.strip()[:-1]}Mi")
    found = _SIZE.fullmatch(text.strip().upper())
    if found is None or (found[4] and not found[3]):
        raise ValueError(f"{text!r} is not a valid size; use a value such as 512MiB or 16GiB")
    base = 1024 if found[4] else 1000
    size = Fraction(f"{found[1]}.{found[2] or 0}") * base ** _POWERS.index(found[3])
    if size.denominator != 1:
        raise ValueError(f"{text!r} is not a whole number of bytes")
    return int(size)


def kubernetes_quantity(text: str) -> str:
    """Convert a size to a Kubernetes quantity, for example `1GiB` to `1Gi`. Raises `ValueError` if `text` is invalid."""
    size = read_size(text)
    units = [
        (1, ""),
        *((1024**power, f"{_POWERS[power]}i") for power in range(1, 6)),
        (1000, "k"),  # Kubernetes rejects `K`.
        *((1000**power, _POWERS[power]) for power in range(2, 6)),
    ]
    return min((f"{size // unit}{suffix}" for unit, suffix in units if size % unit == 0), key=len) if size else "0"
