"""Repairs gaps in key version numbers that backstay 0.5.0 and earlier left in a data directory's database (see
`formats.record_scan`).

After a compaction, those releases appended only the surviving records to the database file, but left older records of
the same keys in it. A key could then have records for version 1 and version 6, for example, but none in between.

All such gaps lie below the compact revision, so the repair removes the compacted records, which clients could no longer
read anyway. The WAL is not modified.
"""

from collections.abc import Iterable, Iterator
from pathlib import Path

from backstay.formats import mvcc, schema
from backstay.formats.bbolt import Database
from backstay.formats.bbolt.layout import Item
from backstay.formats.record_scan import KeyspaceSurvey, stored_compact_revision
from backstay.runtime import native
from backstay.store.base import Base
from backstay.store.compaction import surviving
from backstay.store.durable.create import write_database
from backstay.store.durable.disk import StoreDisk
from backstay.store.durable.file_locks import DirectoryLocks
from backstay.store.hashkv import survey_natively
from backstay.text.values import NO_COMPACTION, Revision


def last_version_gap(database: Database) -> int:
    """Return the revision of the last version gap in the database (see `KeyspaceTotals.last_version_gap`), or 0 if
    there is none or the database has never been compacted. Raises `FormatError` if the database is corrupt.
    """
    compacted = stored_compact_revision(database)
    if compacted == NO_COMPACTION:
        return 0
    if native.absent is None and survey_natively(database, compacted, Revision(mvcc.MAX_REVISION)) is not None:
        return 0  # The native scan aborts at the first gap, so a successful scan means that there are no gaps.
    survey = KeyspaceSurvey(compacted)
    survey.feed_pages(Base(database).pages())
    return survey.totals.last_version_gap


def is_miscounted(database: Database, last_gap: int) -> bool:
    """Check whether etcd has already stored a wrong version number for a key. This is the case if the last gap in the
    version numbers is above the compact revision. Repairing such a gap would delete history that clients can still
    read.
    """
    return last_gap > max(stored_compact_revision(database), 0)


def close_version_gaps(database: Database, path: Path, locks: DirectoryLocks, disk: StoreDisk) -> None:
    """Rewrite `database`, the file at `path`, without its compacted records. `locks` must hold the locks on the file
    and the WAL.

    Raises `FormatError` or a write error. The replacement is atomic: after an error or crash, `path` is either the
    complete old file or the complete new one.
    """
    try:
        write_database(path, compacted_buckets(database), disk, replaces=True)
    finally:
        locks.release(path)  # While the database is unlocked, the WAL locks prevent other servers from starting.
        locks.take(path)


def compacted_buckets(database: Database) -> Iterator[tuple[bytes, Iterable[Item]]]:
    """Yield the buckets of `database`, omitting compacted records."""
    base = Base(database)
    for name in sorted(database.buckets()):
        yield name, surviving(base, stored_compact_revision(database)) if name == schema.KEY else base.items(name)
