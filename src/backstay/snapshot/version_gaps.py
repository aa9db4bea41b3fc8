"""Removes gaps in key version numbers from database files that etcd may be started from. etcd derives a key's version
by counting its records, so a gap makes it store wrong versions (see `formats.record_scan`).

The gaps are removed by compacting up to the last one. Usually the database has already been compacted that far, so only
records that clients can no longer read are dropped. If etcd has already stored a wrong version, the compact revision is
raised to the revision of that put. The current keys and values are not affected.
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
    """Return the revision to which a database must be compacted so that no key has a gap in its version numbers.
    `last_gap` is the revision of the last such gap (`KeyspaceTotals.last_version_gap`), or 0 if there is none.
    """
    return Revision(max(compact_revision, last_gap)) if last_gap else compact_revision


def records_without_gaps(store: OpenedStore, last_gap: int) -> Iterable[Element]:
    """Return the records of the `key` bucket without any gaps in a key's version numbers. Gaps are removed by
    compacting up to the last one, at revision `last_gap`. Raises `FormatError` if the database is corrupt.
    """
    if not last_gap:
        return store.all_elements()
    at = compact_revision_without_gaps(store.compact_revision, last_gap)
    return surviving(Base(store.database), at, store.tail.frozen_rows() if store.tail is not None else ())


def entry_without_gaps(store: OpenedStore, last_gap: int, bucket: bytes, key: bytes, value: bytes) -> Element:
    """Return the entry to write to a bucket other than `key` when version gaps are removed. Only the stored compact
    revision can change: it is raised if removing the gaps compacts the database further than etcd had.
    """
    if (bucket, key) == (schema.META, schema.SCHEDULED_COMPACT) and last_gap > max(store.compact_revision, 0):
        return key, mvcc.encode_revision(mvcc.RevisionKey(last_gap, 0))
    return key, value


def write_without_gaps(
    store: OpenedStore, last_gap: int, file: DurableFile, where: Path
) -> tuple[CanonicalFile, bytes]:
    """Write a snapshot of `store` without version gaps to the empty `file` and read it back. Return a description of
    the new database and the file's SHA-256.
    """
    page_size = store.database.page_size
    snapshot = SnapshotFile(file, page_size)
    entries = ((name, *entry_without_gaps(store, last_gap, name, key, value)) for name, key, value in store.entries())
    built = build_canonical(entries, records_without_gaps(store, last_gap), page_size=page_size, sink=snapshot.add)
    return built, snapshot.finish(built, where)


def describe_closed_gaps(compact_revision: Revision, last_gap: int) -> str:
    """Return a message that tells the user which records were omitted from the snapshot. Records are omitted if they
    would leave gaps in the version numbers of keys.
    """
    if last_gap <= compact_revision:
        return (
            "the compacted records were omitted because they contain gaps in the version numbers of some keys. These "
            "gaps would cause etcd to assign incorrect versions to those keys"
        )
    return (
        f"the history before revision {last_gap} was omitted because it contains a key with an incorrect version "
        "number. If that history were kept, etcd would continue to assign incorrect versions"
    )
