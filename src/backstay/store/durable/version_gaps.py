"""Closes the version gaps that backstay up to 0.5.0 left in the database of a data directory (`formats.record_scan`).

These releases appended only the records that a compaction had kept, to a file that still had older records of the same keys. So
the gaps end below the compact revision, and a file without its compacted records has none. The log is not touched, and no client
can read the records that are removed.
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
    """`KeyspaceTotals.last_version_gap` of a database. Raises `FormatError`."""
    compacted = stored_compact_revision(database)
    if compacted == NO_COMPACTION:
        return 0
    if native.absent is None and survey_natively(database, compacted, Revision(mvcc.MAX_REVISION)) is not None:
        return 0  # the extension gives up at the first gap
    survey = KeyspaceSurvey(compacted)
    survey.feed_pages(Base(database).pages())
    return survey.totals.last_version_gap


def is_miscounted(database: Database, last_gap: int) -> bool:
    """Whether real etcd has stored a wrong version above the compact revision. Closing that gap would delete history."""
    return last_gap > max(stored_compact_revision(database), 0)


def close_version_gaps(database: Database, path: Path, locks: DirectoryLocks, disk: StoreDisk) -> None:
    """Replace `database`, the file at `path`, by a file without its compacted records. `locks` must have the file and the log.

    Raises `FormatError`, and errors of writing. After an error or a crash, `path` is the whole old file or the whole new one.
    """
    try:
        write_database(path, compacted_buckets(database), disk, replaces=True)
    finally:
        locks.release(path)  # meanwhile, the locks of the log keep other servers out
        locks.take(path)


def compacted_buckets(database: Database) -> Iterator[tuple[bytes, Iterable[Item]]]:
    """The buckets of `database` without its compacted records."""
    base = Base(database)
    for name in sorted(database.buckets()):
        yield name, surviving(base, stored_compact_revision(database)) if name == schema.KEY else base.items(name)
