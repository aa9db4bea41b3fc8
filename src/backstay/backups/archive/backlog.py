"""Read a long backlog of revisions from a snapshot when that puts less load on etcd than watches would. Both contain
the same history.

etcd blocks all writes while it reads a backlog for a watch. A snapshot does not block writes, but transfers the whole
database.
"""

import logging
import threading
import time
from collections.abc import Generator, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from backstay import errors
from backstay.backups.archive.watch import Portion
from backstay.durable import DurableFile, Held, LocalDisk, translated
from backstay.etcd.change_stream import FIRST_KEY, PART_REVISIONS
from backstay.etcd.client import Client
from backstay.repository.records import StoredRecord
from backstay.telemetry import SilentProgress
from backstay.telemetry.log import describe_failure
from backstay.text.values import Revision
lazy from backstay.durable.nameless_file import NamelessFile
lazy from backstay.formats import mvcc
lazy from backstay.snapshot.opened import OpenedStore
lazy from backstay.snapshot.opened.open import open_nameless
lazy from backstay.snapshot.save.stream import receive

_log = logging.getLogger(__name__)

_REVISION_COST = 2048
"""The approximate load on etcd of sending one revision to a watch. It is measured as the number of snapshot bytes that
cause the same load.
"""
_COMPARISON_COST = 128
"""The load on etcd of matching one revision against one watch. It is measured as the number of snapshot bytes that
cause the same load. etcd matches every revision against every watch, and blocks writes while it does so.
"""
_AVOIDED_SECONDS = 600.0
"""How long to use watches instead of snapshots after a snapshot has failed or was too slow."""
_PORTION_BYTES = 256 << 10


def is_snapshot_cheaper(revisions: int, database_bytes: int, readers: int) -> bool:
    """Check whether one snapshot puts less load on etcd than watches would. `readers` is the number of readers, and
    `revisions` is how far behind each of them is.
    """
    parts = revisions // PART_REVISIONS
    return parts > 0 and database_bytes < readers * revisions * (_REVISION_COST + parts * _COMPARISON_COST)


class SharedSnapshot:
    """A snapshot shared by the change archives of all of a cluster's repositories, which are usually missing the same
    revisions.

    It is stored in an anonymous file, in memory or on the file system of `scratch`, and is deleted when the last user
    releases it.
    """

    def __init__(self, scratch: Path, readers: int = 1) -> None:
        self._scratch = scratch
        self._readers = readers
        self._file: NamelessFile | None = None
        self._revision = 0
        self._holders = 0
        self._avoided_until = 0.0
        self._counting = threading.Lock()
        self._saving = threading.Lock()

    @contextmanager
    def held(self) -> Iterator[None]:
        """Keep any downloaded snapshot available for the duration of the `with` block so that later readers can reuse it."""
        with self._counting:
            self._holders += 1
        try:
            yield
        finally:
            with self._counting:
                self._holders -= 1
                if not self._holders and self._file is not None:
                    self._file.close()
                    self._file = None
                    self._revision = 0

    def suits(self, client: Client, start: int, newest: int) -> bool:
        """Check whether the revisions from `start` onwards should be read from a snapshot instead of watches. Returns
        False if etcd cannot be queried.
        """
        if time.monotonic() < self._avoided_until or not is_snapshot_cheaper(newest - start, 0, self._readers):
            return False
        try:
            # Raises an error if the revision has been compacted.
            client.kv.range(FIRST_KEY, revision=Revision(start), count_only=True)
            return is_snapshot_cheaper(newest - start, client.maintenance.status().database_size_bytes, self._readers)
        except errors.BackstayError:
            return False

    def portions(self, client: Client, start: int, newest: int) -> Generator[Portion]:
        """Yield the key-value records from revision `start` onwards. On failure, stop without raising, because a watch
        can read the rest or report the error.
        """
        try:
            with self.held(), self._opened(client, start, newest) as store:
                if store.compact_revision <= start:
                    yield from _portions_of(store, start)
        except errors.BackstayError as problem:
            self._avoided_until = time.monotonic() + _AVOIDED_SECONDS
            _log.info("the backlog was not read from a snapshot: %s", describe_failure(problem))

    def _opened(self, client: Client, start: int, newest: int) -> OpenedStore:
        with self._saving:
            if self._file is not None and self._revision > start:
                return open_nameless(self._file.fileno())
            _log.info("reading the revisions %d to %d from a snapshot", start, newest)
            with ExitStack() as on_failure:
                file = on_failure.enter_context(_saved(client, self._scratch))
                store = on_failure.enter_context(open_nameless(file.fileno()))
                # The snapshot can be older than expected if a load balancer picked a different member or the database
                # file was replaced.
                if store.revision < newest:
                    raise errors.SnapshotInvalid("etcd sent a snapshot that is missing its latest writes")
                on_failure.pop_all()
            if self._file is not None:
                self._file.close()
            self._file = file
            self._revision = store.revision
            return store


def _saved(client: Client, scratch: Path) -> NamelessFile:
    """Download a snapshot and verify its SHA-256 checksum.

    The snapshot is not compared with etcd's HashKV, because a HashKV request would block writes. Changes that are
    archived from a watch are not compared with HashKV either.
    """
    with translated(scratch), ExitStack() as on_failure:
        nameless = on_failure.enter_context(NamelessFile(scratch))
        with client.maintenance.snapshot() as chunks:
            receive(
                chunks,
                DurableFile(LocalDisk(), Held(nameless.path, nameless.fileno())),
                SilentProgress(),
                where=str(client.options.endpoints[0]),
                size_known=lambda size: nameless.require(size, "the snapshot", can_wait=True),
            )
        on_failure.pop_all()
    return nameless


def _portions_of(store: OpenedStore, start: int) -> Iterator[Portion]:
    records: list[StoredRecord] = []
    size = 0
    for element, value in store.elements(start):
        if size >= _PORTION_BYTES:
            yield Portion(records, is_fragment=True)
            records = []
            size = 0
            store.release()  # Release the mapped pages, which would otherwise accumulate for each reader.
        # Skip records without a key. They exist only to bump the revision, and etcd does not send them to watchers.
        if key := mvcc.decode_key_value(value).key:
            main, sub, is_deletion = mvcc.decode_revision(element)
            records.append(StoredRecord(key, main, sub, is_deletion, value))
            size += len(value)
    yield Portion(records, is_fragment=False)
