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
    """The host's disk appears to have been rolled back to an earlier state: the host took the other backup, but no
    longer had a local record of it.
    """
    NOT_COMPARED = "not compared"
    REPLACES = "replaces"
    """This backup replaces a lost backup and was stored by a repair. The `other` field contains the lost backup's ID.
    If that backup's sequence number is unknown, the ID contains 0 in its place.
    """


class Comparison(NamedTuple):
    """The result of comparing a backup with another backup. `other` is the other backup's ID or file name.

    Backups that are taken with the same state directory are numbered as a series. `series` is the ID of that series,
    and `number` is this backup's position in it. `series` is empty if the host did not keep a local record of the
    backup.
    """

    outcome: ComparisonResult
    other: str = ""
    series: str = ""
    number: int = 0


NOT_COMPARED = Comparison(ComparisonResult.NOT_COMPARED)


def series_of(seed: str) -> str:
    """Derive the ID of a new backup series from `seed`. The result is deterministic."""
    return hashlib.sha256(ascii(seed).encode()).hexdigest()[:_SERIES_DIGITS]
