"""Read a backup's key-value records by merging its data files, applying compaction and verifying the result against its
digest.

The digest is checked at the end of iteration. If iteration raises an error, the records already yielded may be wrong,
so callers write to temporary files and delete them on error.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import groupby
from operator import attrgetter

from backstay import errors
from backstay.blobs import BlobStore
from backstay.blobs.wrappers.progress import WatchedStore
from backstay.crypto.object_encryption import ObjectClass
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import facts_of
from backstay.repository.lineage.manifest import Manifest, RunReference
from backstay.repository.lineage.point_states import as_stored
from backstay.repository.records import BucketElement, DigestSum, StoredRecord, record_digest
from backstay.repository.repository import Repository
from backstay.repository.run.reader import WINDOW_BYTES, RunReader
lazy from backstay.repository.points import merge

_ALL_WINDOWS = 48 << 20
_SMALLEST_WINDOW = 256 << 10
_CHAIN = (ObjectClass.BASE, ObjectClass.STATE, ObjectClass.MERGED)
RESTORED_CLASSES = (*_CHAIN, ObjectClass.HISTORY, ObjectClass.ENTRIES)
"""The classes of data files that a restore reads."""


class PointReader:
    """A reader for one backup.

    Maintenance may have merged several of the backup's data files into one. The reader prefers the original files, and
    uses the merged file only if one of them no longer exists.

    Raises `KeyUnavailable`, `ObjectMissing` or `ObjectDamaged`.
    """

    has_digest = True
    """Whether the backup has a digest of all its records. If not, the records are verified using the SHA-256 in each
    data file's name.
    """

    def __init__(self, repository: Repository, manifest: Manifest, stored: Mapping[str, int] | None = None) -> None:
        """Open a backup. When opening many backups, pass the sizes of all stored data files as `stored` to avoid
        listing them repeatedly.
        """
        if manifest.replaced or manifest.may_lack_history or manifest.fallback is not None:
            if stored is None:
                listed = repository.store.list(f"{object_names.RUNS}{manifest.lineage}/")
                stored = {blob.name: blob.size for blob in listed}
            manifest = as_stored(manifest, stored)
        self.manifest = manifest
        self.facts = facts_of(repository, manifest)
        self.granted: Mapping[int, int] = {}
        """The TTLs of leases granted after the backup, indexed by lease ID. Only a `MomentReader`, which also reads the
        changes archived after the backup, fills this in.
        """
        self._repository = repository
        self._store: BlobStore = repository.store
        self._window = max(_SMALLEST_WINDOW, min(WINDOW_BYTES, _ALL_WINDOWS // max(1, len(manifest.runs))))

    @property
    def seconds(self) -> Mapping[int, int]:
        """A mapping from timestamps, in seconds, to the revision that etcd had at that time. It comes from the changes
        archived after the backup, so it is empty if only the backup is read.
        """
        return {}

    @property
    def newest_revision(self) -> int:
        """The newest revision that can be read."""
        return self.facts.revision

    def require_revision(self, revision: int | None) -> None:
        """Raise `PointNotFound` unless the backup contains the complete data at `revision`. None means the backup's own
        revision.
        """
        oldest = max(1, self.facts.compact_revision)
        if revision is not None and not oldest <= revision <= self.newest_revision:
            raise errors.PointNotFound(
                f"backup {self.manifest.id} does not contain revision {revision}",
                why=f"it contains revisions {oldest} to {self.newest_revision}",
            )

    def to_restore(self, revision: int) -> PointReader:
        """Return a reader without the history that etcd may already have compacted at `revision`. A backup contains
        only history that etcd still had when the backup was taken, so this implementation returns `self`.
        """
        return self

    def for_state(self, revision: int, *, may_read: bool) -> PointReader:
        """Return a reader that needs fewer data files because it reads only the data at `revision`, or `self` if no
        such reader is available.

        Set `may_read` to allow the whole change archive to be read to build the reader.
        """
        return self

    def known_deletions(self, revision: int) -> tuple[Sequence[tuple[bytes, int]], Collection[str]]:
        """Return the key deletions up to `revision` that are already known from the change archive, and the names of
        the archive files that contain them. Each deletion is a pair of a key and the revision at which it was last
        deleted.
        """
        return (), ()

    @contextmanager
    def watched(self, report: Callable[[int], None]) -> Iterator[None]:
        """Call `report` with the size of each chunk read from data files opened within the context."""
        unwatched = self._store
        self._store = WatchedStore(unwatched, report)
        try:
            yield
        finally:
            self._store = unwatched

    def run(self, reference: RunReference) -> RunReader:
        """Open one of the backup's data files. Raises `ChainBroken` if it belongs to another lineage."""
        reader = RunReader(
            self._store,
            reference.name,
            reference.size,
            reference.kind,
            repository=self._repository.id,
            keys=self._repository.key_of,
            window=self._window,
            on_damage=self._repository.damage_reports.add,
        )
        if reader.footer.lineage != self.manifest.lineage:
            raise errors.ChainBroken(
                f"backup {self.manifest.id} is corrupt: its file `{reference.name}` belongs to a different backup chain",
                where=self.manifest.where,
            )
        return reader

    def everything(self) -> Iterator[StoredRecord]:
        """Yield all records in the backup, including its revision history, in key order. Raises `PointUnproven` at the
        end if their digest does not match.

        If the backup's revision history has been removed, only the current data is yielded (see `state`).
        """
        if self.manifest.is_state_only:
            yield from self.state()
            return
        readers = [*self.chain(), *self.histories()]
        merged = merge.merged(reader.records() for reader in readers)
        records = merge.everything(merged, self.facts.rule, vanished_records(readers))
        yield from self._proven(records, self.facts.records_digest, "records")

    def state(self) -> Iterator[StoredRecord]:
        """Yield the backup's current data in key order. This is the newest record of each existing key, plus any
        tombstones written at the backup's own revision.
        """
        readers = self.chain()
        merged = merge.merged(reader.records() for reader in readers)
        records = merge.state(merged, self.facts.revision, vanished_records(readers))
        return self._proven(records, self.facts.state_digest, "state", with_tombstones=False)

    def proven_revisions(self) -> int:
        """Read all records and count the revisions above the compact revision. Raises `PointUnproven` if the digest
        does not match.
        """
        floor = max(self.facts.compact_revision, 1)
        return len({record.main for record in self.everything() if record.main > floor})

    def newest(self, key: bytes) -> StoredRecord | None:
        """Return the newest record of one key, or None if the key does not exist in the backup.

        At most one frame is read from each data file. The frames are authenticated, but the backup's digest is not
        checked.
        """
        readers = self.chain()
        vanished = vanished_records(readers)
        for reader in reversed(readers):
            record = reader.newest(key)
            if record is not None:
                return None if record.tombstone or record[1:3] in vanished else record
        return None

    def entries(self) -> Iterator[BucketElement]:
        """Yield the entries of all buckets except `key`. Raises `PointUnproven` before the first entry if their digest
        does not match.
        """
        for reference in self.manifest.of_kind(ObjectClass.ENTRIES):
            reader = self.run(reference)
            if reader.plain_sha256() != self.facts.entries_digest:
                raise self._unproven(
                    "the checksum of the users, leases and other metadata does not match the stored checksum"
                )
            yield from reader.entries()

    def chain(self) -> list[RunReader]:
        """Open the full backup file and the incremental files that follow it. Raises `PointUnproven` if they do not
        form a valid chain.
        """
        readers = [self.run(run) for run in self.manifest.of_kind(*_CHAIN)]
        self._check_chain(readers)
        for reader in readers:
            reader.is_linked = True
        return readers

    def histories(self) -> list[RunReader]:
        """Open the backup's history files. They contain the older records that are not in the data files returned by `chain`."""
        return [self.run(run) for run in self.manifest.of_kind(ObjectClass.HISTORY)]

    def _check_chain(self, readers: list[RunReader]) -> None:
        """Check that each data file continues from the previous one and that the last file matches the backup's state
        digest.

        Revisions may be missing between two files if all of their records were compacted before the next backup.
        """
        at, state = 0, ""
        for number, reader in enumerate(readers):
            footer = reader.footer
            is_base = number == 0
            if footer.start < at or (is_base and footer.start) or is_base != (footer.kind is ObjectClass.BASE):
                raise self._unproven(f"`{reader.name}` begins at revision {footer.start}, not {at}")
            if footer.before != state:
                raise self._unproven(f"`{reader.name}` does not continue from the previous file")
            at, state = footer.end, footer.after
        if at > self.facts.revision or state != self.facts.state_digest:
            raise self._unproven(f"the backup's data files end at revision {at} and do not match the stored checksum")

    def _proven(
        self, records: Iterable[StoredRecord], wanted: str, what: str, *, with_tombstones: bool = True
    ) -> Iterator[StoredRecord]:
        total = DigestSum()
        for record in records:
            if with_tombstones or not record.tombstone:
                total.add(record_digest(record))
            yield record
        self._require(total.text, wanted, what)

    def require_revisions(self, found: int) -> None:
        """Raise `PointUnproven` if the revision history after the last compaction has gaps. `found` is the number of
        distinct revisions that were read from that part of the history.
        """
        floor = max(self.facts.compact_revision, 1)
        if (missing := self.facts.revision - floor - found) > 0:
            raise self._unproven(f"revisions missing after revision {floor}: {missing}")

    def require_digest(self, found: str, *, is_state: bool = False) -> None:
        """Compare the computed digest `found` with the backup's stored digest, and raise `PointUnproven` if they
        differ. The digest covers all records or, if `is_state` is set, only the current data.
        """
        if is_state or self.manifest.is_state_only:
            self._require(found, self.facts.state_digest, "state")
        else:
            self._require(found, self.facts.records_digest, "records")

    def _require(self, found: str, wanted: str, what: str) -> None:
        if found != wanted:
            raise self._unproven(f"the checksum of the {what} does not match the checksum stored with the backup")

    def _unproven(self, why: str) -> errors.BackstayError:
        return errors.PointUnproven(
            f"backup {self.manifest.id} cannot be read in full", where=self.manifest.where, why=why
        )


class VerifyingReader(PointReader):
    """A backup reader that also verifies each data file's SHA-256 and the digest of the current data in the same pass."""

    def run(self, reference: RunReference) -> RunReader:
        reader = super().run(reference)
        reader.checks_name = True
        return reader

    def everything(self) -> Iterator[StoredRecord]:
        if self.manifest.is_state_only:
            yield from self.state()
            return
        chain, histories = self.chain(), self.histories()
        merged = merge.merged([self._proving_state(chain), *(reader.records() for reader in histories)])
        records = merge.everything(merged, self.facts.rule, vanished_records([*chain, *histories]))
        yield from self._proven(records, self.facts.records_digest, "records")

    def _proving_state(self, chain: list[RunReader]) -> Iterator[StoredRecord]:
        """Yield all records in `chain`. Raises `PointUnproven` at the end if the digest of the current data does not match."""
        total, vanished = DigestSum(), vanished_records(chain)
        for _, versions in groupby(merge.merged(reader.records() for reader in chain), attrgetter("key")):
            for newest in versions:
                yield newest
            if not newest.tombstone and (newest.main, newest.sub) not in vanished:
                total.add(record_digest(newest))
        self.require_digest(total.text, is_state=True)


def vanished_records(readers: Iterable[RunReader]) -> frozenset[tuple[int, int]]:
    """Return the positions of the records that the data files list as removed by compaction."""
    return frozenset(span for reader in readers for span in reader.footer.vanished)
