"""Computes the fingerprint (revisions and record hashes) of a restore point after a backup, without restoring it. The
inputs are the backup's fingerprint and the last change to each key since the backup.

Except for the order of the keys, the result is the same as the fingerprint of the restored data. A recovery can
therefore be planned without reading the backup's records. This module does no I/O.
"""

from array import array
from bisect import bisect_left
from collections import Counter
from collections.abc import Container, Iterable, Sequence
from dataclasses import replace
from itertools import compress

from backstay.formats.kubernetes_storage import has_controller, is_of_pod
from backstay.formats.mvcc import decode_key_value
from backstay.history.fingerprint import (
    LASTING,
    MOST_RESOURCES,
    Fingerprint,
    KeyKind,
    KeyTable,
    is_workload,
    key_hash,
    resource_of,
)
from backstay.repository.points.source import RecordIndex
from backstay.repository.records import StoredRecord, record_digest
from backstay.sources.source import EntryFields

_IndexRow = tuple[int, int, int, int]
"""One row of a `RecordIndex`: main revision, sub-revision with tombstone flag, record digest and key hash."""


def fingerprint_after(backup: Fingerprint, changes: Iterable[StoredRecord], revision: int) -> Fingerprint | None:
    """Apply `changes` to a backup's fingerprint (its revisions and record hashes). Return the fingerprint that etcd's
    data would have at `revision` after a compaction at that revision.

    `changes` must contain the last record of each changed key, in key order. Return None if the fingerprint `backup`
    does not have enough information. Raises `FormatError` if a record is malformed.
    """
    old = backup.keys
    if backup.records is None or old is None or old.resources is None or old.of_pods is None or not old.folders:
        return None
    changed = _Changes(revision)
    for record in changes:
        changed.add(record)
    new = KeyTable.of(changed.entries, changed.managed.__contains__, changed.of_pods)
    if len(old.resources) + len(new.resources or ()) >= MOST_RESOURCES:
        return None  # A table that reaches this limit may have combined several resources into one count.
    if new.count(*LASTING) and not new.folders:
        return None  # The key counts per resource and namespace were not recorded, because there were too many groups.
    return replace(
        backup,
        revision=revision,
        compact_revision=revision,
        raft_index=None,
        records=_compacted(backup.records, changed.names, changed.rows),
        keys=_joined(_without(old, changed.names), new),
    )


class _Changes:
    """The metadata of the changed keys that is needed to update a fingerprint. Values are not retained."""

    def __init__(self, revision: int) -> None:
        self._revision = revision
        self.names: dict[int, bytes] = {}
        """All changed keys, indexed by hash."""
        self.rows: list[_IndexRow] = []
        self.entries: list[EntryFields] = []
        self.managed: set[bytes] = set()
        self.of_pods: set[bytes] = set()

    def add(self, record: StoredRecord) -> None:
        hashed = key_hash(record.key)
        self.names[hashed] = record.key
        if record.tombstone and record.main < self._revision:
            return  # Compaction keeps only the tombstones at the compact revision itself.
        digest = int.from_bytes(record_digest(record)[:8], "big")
        self.rows.append((record.main, record.sub << 1 | record.tombstone, digest, hashed))
        if record.tombstone:
            return
        item = decode_key_value(record.value)
        self.entries.append((item.key, item.create_revision, item.mod_revision, item.version, item.lease, None))
        if has_controller(item.value):
            self.managed.add(item.key)
        if not item.lease and is_of_pod(item.value):
            self.of_pods.add(item.key)


def _compacted(old: RecordIndex, changed: Container[int], later: Iterable[_IndexRow]) -> RecordIndex:
    """Return the record index as it would be after a compaction.

    From `old`, only the last put of each key is kept, and keys that were deleted or are in `changed` are dropped. The
    `later` records are then appended.
    """
    last = dict(zip(old.keys, range(len(old.keys)), strict=True))
    is_kept = bytearray(len(old.keys))
    for key, at in last.items():
        is_kept[at] = key not in changed and not old.marks[at] & 1
    index = RecordIndex(
        mains=_kept(old.mains, is_kept),
        marks=_kept(old.marks, is_kept),
        digests=_kept(old.digests, is_kept),
        keys=_kept(old.keys, is_kept),
    )
    for main, mark, digest, key in sorted(later):
        index.mains.append(main)
        index.marks.append(mark)
        index.digests.append(digest)
        index.keys.append(key)
    return index


def _without(table: KeyTable, names: dict[int, bytes]) -> KeyTable:
    """Return a copy of `table` without the keys in `names`, which maps hashes to keys."""
    is_kept = bytes(key not in names for key in table.hashes)
    removed = [at for at, stays in enumerate(is_kept) if not stays]
    resources = Counter(table.resources)
    for at in removed:
        resource = resource_of(names[table.hashes[at]]).decode()
        if table.kinds[at] == KeyKind.USER and not is_workload(resource):
            resources[resource] -= 1

    def moved(at: int) -> int:
        return at - bisect_left(removed, at)

    def remaining(positions: Iterable[int]) -> list[int]:
        return [moved(at) for at in positions if is_kept[at]]

    return KeyTable(
        hashes=_kept(table.hashes, is_kept),
        create_revisions=_kept(table.create_revisions, is_kept),
        mod_revisions=_kept(table.mod_revisions, is_kept),
        versions=_kept(table.versions, is_kept),
        kinds=bytearray(compress(table.kinds, is_kept)),
        resources=resources,
        folders=tuple(folder._replace(start=moved(folder.start)) for folder in table.folders),
        unmanaged=remaining(table.unmanaged),
        of_pods={resource: remaining(positions) for resource, positions in (table.of_pods or {}).items()},
    )


def _joined(first: KeyTable, second: KeyTable) -> KeyTable:
    """Concatenate two key tables."""
    offset = len(first.hashes)
    of_pods = {resource: list(positions) for resource, positions in (first.of_pods or {}).items() if positions}
    for resource, positions in (second.of_pods or {}).items():
        of_pods.setdefault(resource, []).extend(at + offset for at in positions)
    return KeyTable(
        hashes=first.hashes + second.hashes,
        create_revisions=first.create_revisions + second.create_revisions,
        mod_revisions=first.mod_revisions + second.mod_revisions,
        versions=first.versions + second.versions,
        kinds=first.kinds + second.kinds,
        resources=dict(Counter(first.resources) + Counter(second.resources)),
        folders=(*first.folders, *(folder._replace(start=folder.start + offset) for folder in second.folders)),
        unmanaged=[*first.unmanaged, *(at + offset for at in second.unmanaged)],
        of_pods=of_pods,
        is_sorted=False,
    )


def _kept(numbers: Sequence[int], is_kept: Iterable[int]) -> array[int]:
    return array("Q", compress(numbers, is_kept))
