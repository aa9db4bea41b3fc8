"""The result of comparing a new backup with another backup, as recorded in the new backup (docs/formats/history.md)."""

import hashlib
from enum import Enum
from typing import NamedTuple

_SERIES_DIGITS = 6


class ComparisonResult(Enum):
    """The outcome of comparing two backups. The values are part of the storage format."""

    CONTINUES = "continues"
    """No history break (evidence of data loss) was found since the other backup, which is therefore allowed to expire."""
    BREAK = "break"
    REVERTED = "reverted"
    """The host took the other backup but no longer had a local record of it, which indicates that the host was rolled back."""
    NOT_COMPARED = "not compared"
    REPLACES = "replaces"
    """A repair stored this backup to replace the other backup, which was lost. If the lost backup's sequence number is
    unknown, the ID in `other` has sequence number 0.
    """


class Comparison(NamedTuple):
    """The result of comparing a backup with `other`, which is the other backup's ID or file name.

    `series` identifies the backups taken with the same state directory, and `number` is this backup's position among
    them. `series` is empty if the writer did not record the backup locally.
    """

    outcome: ComparisonResult
    other: str = ""
    series: str = ""
    number: int = 0


NOT_COMPARED = Comparison(ComparisonResult.NOT_COMPARED)


def series_of(seed: str) -> str:
    """Derive the ID of a new backup series from `seed`. The result is deterministic."""
    return hashlib.sha256(ascii(seed).encode()).hexdigest()[:_SERIES_DIGITS]
