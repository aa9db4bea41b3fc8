"""A faster version of `walk` that uses the Rust extension and handles only well-formed databases.

The extension does not diagnose corruption. If it encounters anything unexpected, the functions in this module return
None and the caller falls back to Python.
"""

from collections.abc import Callable

from backstay.errors.findings import Severity
from backstay.formats import mvcc, schema
from backstay.formats.bbolt import Buffer, Database, StructureCheck
from backstay.formats.hashkv import CURRENT_RULE, HashKV, HashRule
from backstay.formats.record_scan import KeyspaceTotals
from backstay.runtime import native
from backstay.snapshot.contents import Contents, contents_with_log, readable_compact_revision
from backstay.snapshot.inspection import Inspection, Trailer
from backstay.snapshot.opened import OpenedStore
from backstay.telemetry import Progress, SilentProgress
from backstay.text.values import Revision
lazy from backstay.repository.points.native_records import classification_of
lazy from backstay.repository.points.source import Classification
lazy from backstay.snapshot.walk import release

_STEP_BYTES = 32 << 20
"""The number of bytes to read before returning to Python to report progress and handle interrupts."""
_RELEASE_BYTES = 16 << 30
"""The number of bytes to read before releasing the mapped pages. The value is high because remapping pages is slow."""


def read(
    store: OpenedStore, rule: HashRule | None, progress: Progress, *, with_hash: bool, classifies: bool = False
) -> Inspection | None:
    """Inspect the database of `store` and then its WAL. Return None if the Rust extension encounters anything
    unexpected in either.

    HashKV is computed only if a hashing `rule` is given. In that case, setting `classifies` also computes the hash of
    each record, for use in a backup.
    """
    database, compact = store.database, readable_compact_revision(store)
    check = StructureCheck(database)
    check.check_metas()
    progress.begin("checking", database.data_size)
    kernel = _surveyed(store, compact, Revision(mvcc.MAX_REVISION), progress, with_hash=with_hash)
    if kernel is None:
        return None
    check.adopt(*kernel.pages)
    check.check_free_pages()
    totals = KeyspaceTotals(*kernel.totals)
    hash_kv = None
    if rule is not None and not any(finding.severity is Severity.ERROR for finding in check.findings):
        progress.begin("hashing", database.data_size)
        at = Revision(max(totals.last_revision, compact, 1))
        hash_kv = _hashed(kernel, database, at, compact, rule, progress, classifies=classifies)
        if hash_kv is None:
            return None
    buckets = dict(kernel.buckets)
    contents = Contents()
    for name in buckets:
        bucket = database.bucket(name) if name != schema.KEY else None
        for key, value in bucket.items() if bucket is not None else ():
            contents.take(name, key, value)
    return Inspection(
        file_size=len(database.buffer),
        content_size=len(database.buffer),
        data_size=database.data_size,
        page_size=database.page_size,
        page_count=database.meta.high_water,
        reachable_pages=check.reachable_pages,
        hash=kernel.hash or 0,
        element_count=sum(buckets.values()),
        element_bytes=kernel.size,
        buckets=buckets,
        root_strays=(),
        nested_buckets=(),
        records=totals,
        contents=contents if store.tail is None else contents_with_log(store, contents),
        attached_leases=frozenset(kernel.leases),
        trailer=Trailer.NOT_COMPARED,
        hash_kv=hash_kv,
        structure_findings=tuple(check.findings),
        record_findings=(),
        classification=_classification(kernel),
    )


def classified(store: OpenedStore) -> Classification | None:
    """Determine which records of `store` a backup retains, and compute their digests. Return None if the database
    contains anything unexpected.
    """
    progress, compact = SilentProgress(), store.compact_revision
    kernel = _surveyed(store, compact, Revision(mvcc.MAX_REVISION), progress, with_hash=False)
    if kernel is None:
        return None
    hashed = _hashed(kernel, store.database, store.revision, compact, CURRENT_RULE, progress, classifies=True)
    return _classification(kernel) if hashed is not None else None


def _classification(kernel: native.extension.StorePass) -> Classification | None:
    found = kernel.classification()
    if found is None:
        return None
    return classification_of(found)


def hash_kv(store: OpenedStore, at: Revision, compact_revision: Revision, rule: HashRule) -> HashKV | None:
    """Compute the HashKV of `store` at revision `at`, as if it had been compacted at `compact_revision`. Return None if
    the database contains anything unexpected.
    """
    progress = SilentProgress()
    kernel = _surveyed(store, compact_revision, at, progress, with_hash=True)
    return _hashed(kernel, store.database, at, compact_revision, rule, progress) if kernel is not None else None


def _surveyed(
    store: OpenedStore, compact: Revision, until: Revision, progress: Progress, *, with_hash: bool
) -> native.extension.StorePass | None:
    """Read all pages once, or return None if the database contains anything unexpected."""
    database = store.database
    buffer, meta = database.buffer, database.meta
    kernel = native.extension.StorePass.begin(
        buffer, database.page_size, meta.high_water, meta.root, compact, until, with_hash
    )
    if kernel is None or not _finished(kernel.read, database, progress):
        return None
    if not all(kernel.add(buffer, *page) for page in store.tail_pages()):
        return None
    return kernel


def _hashed(
    kernel: native.extension.StorePass,
    database: Database,
    at: Revision,
    compact: Revision,
    rule: HashRule,
    progress: Progress,
    *,
    classifies: bool = False,
) -> HashKV | None:
    is_begun = kernel.begin_hash(database.buffer, at, compact, rule.skips_tombstone_at_compaction, classifies)
    if not is_begun or not _finished(kernel.read_hash, database, progress) or kernel.hash_kv is None:
        return None
    return HashKV(kernel.hash_kv, at, compact)


def _finished(step: Callable[[Buffer, int], int | None], database: Database, progress: Progress) -> bool:
    """Call `step` until the whole database has been read. Return False if it encounters anything unexpected."""
    walked = 0
    while size := step(database.buffer, _STEP_BYTES):
        progress.advance(size)
        walked += size
        if walked >= _RELEASE_BYTES:
            release(database)
            walked = 0
    return size is not None
