"""Finds the changes lost in a recovery by comparing the old data directory, which was moved aside, with the restored
snapshot.

The comparison uses the latest version of each key, so it works even if the old database was compacted after the
snapshot. Revisions and keys are comparable only within the same revision history. Matching cluster IDs do not establish
that, because an etcd that starts on a wiped disk derives the same ID from the same flags. The data itself must
therefore show that one database continues the other.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from backstay.errors import BackstayError
from backstay.history.fingerprint import Fingerprint, fingerprint_of
from backstay.history.relation import Relation, compare
from backstay.snapshot import restore as snapshot_restore
from backstay.snapshot.opened import Unpacking, open_directory
from backstay.sources import Entry, Selection
from backstay.sources.stored import StoredSource

LISTED = 20
"""The maximum number of keys to list in each category. The counts include all keys."""
_ANOTHER_CLUSTER = "it may come from another cluster, or from an etcd that was started on a wiped disk"


@dataclass(frozen=True, slots=True)
class Keys:
    """A count of keys, and the names of the first `LISTED` keys."""

    count: int
    listed: tuple[str, ...]


_NO_KEYS = Keys(0, ())


@dataclass(frozen=True, slots=True)
class Loss:
    """The changes that were lost in a recovery.

    `created` keys exist only in the old data, `changed` keys have reverted to an older value and `deleted` keys exist
    again. If the databases could not be compared, `why_unknown` contains the reason and the other fields are not
    meaningful.
    """

    why_unknown: str
    old_directory: str
    old_revision: int
    snapshot_revision: int
    created: Keys
    changed: Keys
    deleted: Keys
    skipped_revisions: int = 0
    """The number of revisions after the snapshot that earlier recoveries skipped when they bumped the revision. No
    writes were made at these revisions.
    """

    @property
    def revisions(self) -> int:
        """The number of revisions that were written after the snapshot."""
        return max(0, self.old_revision - self.snapshot_revision - self.skipped_revisions)


def find_loss(
    snapshot: Path,
    snapshot_log: Path | None,
    old_directory: Path,
    old_log: Path | None,
    *,
    skip_hash_check: bool,
    unpacking: Unpacking | None = None,
) -> Loss:
    """Compare the snapshot with the old data directory. If either cannot be read, the reason is returned in the result
    instead of being raised.
    """
    try:
        with (
            snapshot_restore.open_source(
                snapshot, skip_hash_check=skip_hash_check, wal_directory=snapshot_log, unpacking=unpacking
            ) as then,
            open_directory(old_directory, wal_directory=old_log, database_alone=True) as now,
        ):
            if now.revision < then.revision:  # Return early to avoid reading every record in both databases.
                why = (
                    f"the old data ends at revision {now.revision}, which is older than the snapshot, so either the "
                    "member was lagging or its disk was wiped"
                )
                return unknown(why, old_directory)
            old, restored = fingerprint_of(now), fingerprint_of(then)
            if why := _why_not_later(old, restored):
                return unknown(why, old_directory)
            skipped = sum(one.raised_to - one.source_revision for one in old.recoveries_since(restored))
            return replace(_compare(StoredSource(then), StoredSource(now), old_directory), skipped_revisions=skipped)
    except (BackstayError, OSError) as problem:
        return unknown(str(problem), old_directory)


def unknown(why: str, old_directory: Path | None) -> Loss:
    """Return a `Loss` that says the lost changes are unknown, with the reason why the databases could not be compared."""
    return Loss(why, str(old_directory or ""), 0, 0, _NO_KEYS, _NO_KEYS, _NO_KEYS)


def nothing(old_directory: Path) -> Loss:
    """Return an empty `Loss`, for the case in which the old directory itself was the recovery source."""
    return unknown("", old_directory)


def _why_not_later(old: Fingerprint, snapshot: Fingerprint) -> str:
    """Return the reason why the old data is not a continuation of the snapshot, or an empty string if it is."""
    match compare(old, snapshot):
        case Relation.SAME | Relation.AHEAD:
            return ""
        case Relation.UNKNOWN:
            return f"the old data has no records in common with the snapshot: {_ANOTHER_CLUSTER}"
        case _:
            return f"the history of the old data differs from the snapshot: {_ANOTHER_CLUSTER}"


def _compare(then: StoredSource, now: StoredSource, old_directory: Path) -> Loss:
    created, changed, deleted = _Collected(), _Collected(), _Collected()
    for before, after in _pairs(_keys(then), _keys(now)):
        if before is None and after is not None:
            created.add(after.key)
        elif after is None and before is not None:
            deleted.add(before.key)
        elif before is not None and after is not None and before.mod_revision != after.mod_revision:
            changed.add(after.key)
    return Loss("", str(old_directory), now.revision, then.revision, created.keys, changed.keys, deleted.keys)


def _keys(source: StoredSource) -> Iterator[Entry]:
    return (entry for entry in source.keys(Selection(), sizes=False) if entry.key)


def _pairs(first: Iterator[Entry], second: Iterator[Entry]) -> Iterator[tuple[Entry | None, Entry | None]]:
    """Merge two sorted iterators into pairs of entries with the same key. If a key appears in only one iterator, the
    other element of the pair is None.
    """
    one, two = next(first, None), next(second, None)
    while one is not None or two is not None:
        if two is None or (one is not None and one.key < two.key):
            yield one, None
            one = next(first, None)
        elif one is None or two.key < one.key:
            yield None, two
            two = next(second, None)
        else:
            yield one, two
            one, two = next(first, None), next(second, None)


class _Collected:
    """Counts keys and stores the first `LISTED` of them."""

    def __init__(self) -> None:
        self._count = 0
        self._listed: list[str] = []

    def add(self, key: bytes) -> None:
        self._count += 1
        if len(self._listed) < LISTED:
            self._listed.append(key.decode("utf-8", "backslashreplace"))

    @property
    def keys(self) -> Keys:
        return Keys(self._count, tuple(self._listed))
