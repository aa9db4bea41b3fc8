"""The result of comparing a new backup with another backup, as recorded in the new backup (docs/formats/history.md)."""

import hashlib
from enum import Enum
from typing import NamedTuple

_SERIES_DIGITS = 6


class ComparisonResult(Enum):
    """The outcome of comparing two backups. The values are part of the storage format."""

    CONTINUES = "continues"
    """Nothing indicates that etcd has lost data since the other backup, so the other backup may expire."""
    BREAK = "break"
    REVERTED = "reverted"
    """The host took the other backup itself but no longer had a local record of it. This indicates that the host's disk
    was reverted to an earlier state.
    """
    NOT_COMPARED = "not compared"
    REPLACES = "replaces"
    """A repair stored this backup as a replacement for a lost one. The `other` field holds the lost backup's ID, with
    sequence number 0 if the real number is unknown.
    """


class Comparison(NamedTuple):
    """The result of comparing a backup with another backup, whose ID or file name is in `other`.

    The backups taken with the same state directory form a series. `series` identifies this backup's series, and
    `number` is its position in it. `series` is empty if the host did not keep a local record of the backup.
    """

    outcome: ComparisonResult
    other: str = ""
    series: str = ""
    number: int = 0


NOT_COMPARED = Comparison(ComparisonResult.NOT_COMPARED)


def series_of(seed: str) -> str:
    """Derive the ID of a new backup series from `seed`. The result is deterministic."""
    return hashlib.sha256(ascii(seed).encode()).hexdigest()[:_SERIES_DIGITS]
