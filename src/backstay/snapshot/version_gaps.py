"""The content of a store without its version gaps (`formats.record_scan`), for every file that etcd may start on.

A compaction at the last gap leaves no older record of that key, and so closes all gaps. Usually the store is already compacted that
far, and only records that nobody can read are left out. But if real etcd has already stored a wrong version, the compact revision
rises to that put. No key or value changes in either case.
"""

from collections.abc import Iterable
from pathlib import Path

from backstay.durable import DurableFile
from backstay.snapshot.opened import OpenedStore
from backstay.text.values import Revision
lazy from backstay.formats import mvcc, schema
lazy from backstay.snapshot.canonical import CanonicalFile, Element, SnapshotFile, build_canonical
lazy from backstay.store.base import Base
lazy from backstay.store.compaction import surviving


def compact_revision_without_gaps(compact_revision: Revision, last_gap: int) -> Revision:
    """The compact revision of a store after its gaps are closed. `last_gap` is `KeyspaceTotals.last_version_gap`."""
    return Revision(max(compact_revision, last_gap)) if last_gap else compact_revision


def records_without_gaps(store: OpenedStore, last_gap: int) -> Iterable[Element]:
    """The elements of bucket `key`. Raises `FormatError`."""
    if not last_gap:
        return store.all_elements()
    at = compact_revision_without_gaps(store.compact_revision, last_gap)
    return surviving(Base(store.database), at, store.tail.frozen_rows() if store.tail is not None else ())


def entry_without_gaps(store: OpenedStore, last_gap: int, bucket: bytes, key: bytes, value: bytes) -> Element:
    """An element of a bucket other than `key`, as it goes with `records_without_gaps`."""
    if (bucket, key) == (schema.META, schema.SCHEDULED_COMPACT) and last_gap > max(store.compact_revision, 0):
        return key, mvcc.encode_revision(mvcc.RevisionKey(last_gap, 0))
    return key, value


def write_without_gaps(
    store: OpenedStore, last_gap: int, file: DurableFile, where: Path
) -> tuple[CanonicalFile, bytes]:
    """Write a snapshot of `store` into the empty `file`, and read it back. Also returns the SHA-256 of the file."""
    page_size = store.database.page_size
    snapshot = SnapshotFile(file, page_size)
    entries = ((name, *entry_without_gaps(store, last_gap, name, key, value)) for name, key, value in store.entries())
    built = build_canonical(entries, records_without_gaps(store, last_gap), page_size=page_size, sink=snapshot.add)
    return built, snapshot.finish(built, where)


def describe_closed_gaps(compact_revision: Revision, last_gap: int) -> str:
    """What users must know about a file in which gaps were closed."""
    if last_gap <= compact_revision:
        return (
            "the compacted records were omitted because they contain gaps in the version numbers of some keys. These "
            "gaps would cause etcd to assign incorrect versions to those keys"
        )
    return (
        f"the history before revision {last_gap} was omitted because it contains a key with an incorrect version "
        "number. If that history were kept, etcd would continue to assign incorrect versions"
    )
