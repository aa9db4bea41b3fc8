"""Find the compact revision of a running etcd without making it compute a hash of all its data."""

from collections.abc import Callable

from backstay import errors
from backstay.text.values import NO_COMPACTION, Revision

ReadAt = Callable[[int], object]
"""A function that performs a small serializable read at the given revision and raises any error from that request."""


def is_compacted(read_at: ReadAt, revision: int) -> bool:
    """Check whether `revision` is below the compact revision."""
    try:
        read_at(revision)
    except errors.RevisionCompacted:
        return True
    return False


def find_compact_revision(read_at: ReadAt, newest: int) -> Revision:
    """Find the compact revision by binary search, which takes up to about 30 reads."""
    lowest = 1
    highest = newest
    while lowest < highest:
        middle = (lowest + highest) // 2
        if is_compacted(read_at, middle):
            lowest = middle + 1
        else:
            highest = middle
    return Revision(lowest) if lowest > 1 else NO_COMPACTION
