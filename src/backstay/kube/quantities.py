"""Parse and compare Kubernetes resource quantities such as `500m`, `1Gi` and `1e3`, and identify the fields that
contain them.

    1Gi = 1024Mi = 1073741824          0.5 = 500m          1e3 = 1k

The input is untrusted, so the exponent and the number of digits are limited. Values that are not quantities are
compared as strings.
"""

import re
from fractions import Fraction
from typing import Any

_TEXT = re.compile(r"([+-]?)(\d{1,40})?(?:\.(\d{0,40}))?(?:([numkMGTPE])|([KMGTPE]i)|[eE]([+-]?\d{1,2}))?", re.ASCII)
_DECIMAL = {"n": -9, "u": -6, "m": -3, "k": 3, "M": 6, "G": 9, "T": 12, "P": 15, "E": 18}
_BINARY = {"Ki": 10, "Mi": 20, "Gi": 30, "Ti": 40, "Pi": 50, "Ei": 60}

_MAPS = frozenset(
    (
        "limits", "requests", "capacity", "allocatable", "hard", "used", "min", "max", "default", "defaultRequest",
        "maxLimitRequestRatio", "overhead", "podFixed", "allocatedResources",
    )
)  # fmt: skip
"""Fields that map resource names to quantities."""

_FIELDS = frozenset(
    ("sizeLimit", "averageValue", "divisor", "maximumVolumeSize", "targetAverageValue", "storage", "cpu", "memory")
)
"""Fields whose value is a single quantity."""

_TEXTS = frozenset(
    (
        "data", "stringData", "binaryData", "labels", "annotations", "matchLabels", "selector", "nodeSelector",
        "parameters",
    )
)  # fmt: skip
"""Maps with user-defined keys, whose values are not treated as quantities. For example, `memory` in a ConfigMap can
mean anything.
"""


def quantity(text: str) -> Fraction | None:
    """Parse a Kubernetes quantity, or return None if `text` is not a valid quantity."""
    found = _TEXT.fullmatch(text)
    if found is None:
        return None
    sign, whole, part, decimal, binary, exponent = found.groups()
    if not whole and not part:
        return None
    digits: Fraction = Fraction(int((whole or "") + (part or ""))) / 10 ** len(part or "")
    if decimal:
        digits *= Fraction(10) ** _DECIMAL[decimal]
    elif binary:
        digits *= 1 << _BINARY[binary]
    elif exponent:
        digits *= Fraction(10) ** int(exponent)
    value: Fraction = -digits if sign == "-" else digits
    return value


def is_quantity_field(parent: str, name: str) -> bool:
    """Check whether the field `name` of `parent` holds a quantity in the built-in Kubernetes types."""
    return parent in _MAPS or (name in _FIELDS and parent not in _TEXTS)


def same_quantity(before: Any, after: Any) -> bool:
    """Check whether two values are equal quantities, regardless of notation."""
    mine, other = (quantity(str(value)) if isinstance(value, str | int) else None for value in (before, after))
    return mine is not None and mine == other
