"""Open a backup as read-only server state, at its latest or an earlier revision, without copying or restoring it.

    opened backup --> index of its records up to a revision, including the WAL --> read-only StoreState

Leases, users and alarms have no history, so a view always shows their latest values. The requested revision must not be
older than the last compaction.
"""

from collections.abc import Iterable, Iterator
from itertools import takewhile
from typing import BinaryIO, cast

from backstay import errors
from backstay.durable import scratch_place
from backstay.durable.nameless_file import NamelessFile
from backstay.errors import FormatError
from backstay.formats import bbolt, schema
from backstay.formats.bbolt import layout
from backstay.snapshot.inspect import inspect
from backstay.snapshot.opened import OpenedStore
from backstay.snapshot.opened.downloads import shown
from backstay.snapshot.version_gaps import entry_without_gaps, records_without_gaps
from backstay.store.base import Base
from backstay.store.key_index import KeyIndex
from backstay.store.leases import LeaseTable
from backstay.store.loader import load_state
from backstay.store.state import StoreState
from backstay.text.values import Revision, compaction_text

Item = tuple[bytes, bytes]

_PIECE_BYTES = 1 << 20


def view_state(store: OpenedStore, at: Revision | None = None) -> StoreState:
    """Load `store` as of revision `at`, or the latest revision if `at` is None. `store` must stay open because the
    result reads from its files.

    Raises `RevisionFuture` or `RevisionCompacted` if the revision is unavailable, and `FormatError` if the data is
    corrupt.
    """
    check_revision(store, at)
    try:
        state = load_state(store.database)
    except FormatError as problem:
        where = f"{shown(store.path)}, offset {problem.offset}"
        raise FormatError(problem.what, offset=problem.offset, where=where, why=problem.why) from problem
    tail = store.tail
    if tail is not None:
        state.leases.granted |= tail.leases.granted
        for lease in state.leases.granted.keys() - tail.leases.granted.keys():
            state.leases.remove(lease)
        for record in store.tail_records():
            state.append([record])
        state.revision = tail.revision
        state.access, state.alarms, state.cluster = tail.access, tail.alarms, tail.cluster
        state.scheduled_compaction, state.finished_compaction = tail.scheduled_compaction, tail.finished_compaction
        state.consistent_index, state.term = tail.consistent_index, tail.term
    if at is not None and at < state.revision:
        _go_back(state, store, at)
    return state


def check_revision(store: OpenedStore, at: Revision | None) -> None:
    """Raise `RevisionFuture` or `RevisionCompacted` unless revision `at` is available in `store`."""
    if at is None:
        return
    what, where = f"revision {at} is not in `{shown(store.path)}`", shown(store.path)
    if at > store.revision:
        raise errors.RevisionFuture(what, where=where, why=f"the latest revision is {store.revision}")
    if at < store.compact_revision:
        raise errors.RevisionCompacted(what, where=where, why=compaction_text(store.compact_revision))


def _go_back(state: StoreState, store: OpenedStore, at: Revision) -> None:
    """Rebuild the index without the records after revision `at`, which hides them from reads."""
    granted = state.leases.granted
    state.index, state.leases = KeyIndex(), LeaseTable()
    state.leases.granted = granted
    for revision, key, lease in Base(store.database).heads():
        if revision.main > at:
            break
        state.index.add(key, revision)
        state.leases.attach(key, lease)
    for record in store.tail_records():
        if record.revision.main > at:
            break
        state.index.add(record.item.key, record.revision)
        state.leases.attach(record.item.key, 0 if record.revision.tombstone else record.item.lease)
    state.revision = at


def view_file(store: OpenedStore, state: StoreState) -> tuple[int, Iterator[bytes]]:
    """Serve the Snapshot RPC for a read-only view of a backup. Return the size of the database file in bytes and an
    iterator over its content.

    The backup file is streamed directly if the view shows all of it and no key's version numbers have a gap. Otherwise,
    a new file is built in the temporary directory.
    """
    gap = min(inspect(store, with_trailer=False, with_hash=False).records.last_version_gap, state.revision)
    if store.tail is None and state.revision == store.revision and not gap:
        return store.content_size, _content(store)
    # The temporary file is deleted when it is closed.
    file = NamelessFile(scratch_place())  # Closed by `_pieces`.
    try:
        file.write(bytes(2 * layout.DEFAULT_PAGE_SIZE))
        built = bbolt.build(_buckets(store, state, gap), lambda pages: file.writelines(pages))
        size = file.tell()
        file.seek(0)
        file.write(built.meta_pages)
        file.seek(0)
        store.require_unchanged()
    except BaseException:
        file.close()
        raise
    return size, _pieces(cast(BinaryIO, file))


def _content(store: OpenedStore) -> Iterator[bytes]:
    buffer, size = store.database.buffer, store.content_size
    for start in range(0, size, _PIECE_BYTES):
        piece = bytes(buffer[start : min(start + _PIECE_BYTES, size)])
        store.require_unchanged()
        yield piece


def _pieces(file: BinaryIO) -> Iterator[bytes]:
    with file:
        while piece := file.read(_PIECE_BYTES):
            yield piece


def _buckets(store: OpenedStore, state: StoreState, gap: int) -> Iterator[tuple[bytes, Iterable[Item]]]:
    end = (state.revision + 1).to_bytes(8, "big")
    for name in sorted({*schema.BUCKETS, *store.bucket_names()}):
        if name == schema.KEY:
            yield name, takewhile(lambda element: element[0] < end, records_without_gaps(store, gap))
        else:
            yield name, (entry_without_gaps(store, gap, name, *item) for item in state.bucket_items(name))
