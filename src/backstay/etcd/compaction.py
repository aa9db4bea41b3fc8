"""Finds out how far a running etcd is compacted. etcd returns its compact revision only with a hash of all data."""

from collections.abc import Callable

from backstay import errors
from backstay.text.values import NO_COMPACTION, Revision

ReadAt = Callable[[int], object]
"""Makes a small, serializable read at a revision. Raises the errors of that call."""


def is_compacted(read_at: ReadAt, revision: int) -> bool:
    """Whether `revision` is below the compact revision."""
    try:
        read_at(revision)
    except errors.RevisionCompacted:
        return True
    return False


def find_compact_revision(read_at: ReadAt, newest: int) -> Revision:
    """The compact revision, by a binary search with about thirty reads."""
    lowest = 1
    highest = newest
    while lowest < highest:
        middle = (lowest + highest) // 2
        if is_compacted(read_at, middle):
            lowest = middle + 1
        else:
            highest = middle
    return Revision(lowest) if lowest > 1 else NO_COMPACTION
