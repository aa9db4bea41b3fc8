"""Reads the records of a point: merges its runs, applies the compaction, and compares each stream with its digest.

The digest is compared at the end of an iteration. If the iteration raises an error, the records that it returned may be wrong. So
callers write files under temporary names, and delete these files after an error.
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
"""The classes of the runs that a restore reads."""


class PointReader:
    """An opened point. A merged run is read only if the runs that it replaced are gone.

    Raises `KeyUnavailable`, `ObjectMissing`, `ObjectDamaged`.
    """

    has_digest = True
    """Whether the backup has a digest of all records. Otherwise the SHA-256 in the name of each run proves them."""

    def __init__(self, repository: Repository, manifest: Manifest, stored: Mapping[str, int] | None = None) -> None:
        """`stored` are the sizes of all runs in the storage. Pass them if many points are read, to list the runs only once."""
        if manifest.replaced or manifest.may_lack_history or manifest.fallback is not None:
            if stored is None:
                listed = repository.store.list(f"{object_names.RUNS}{manifest.lineage}/")
                stored = {blob.name: blob.size for blob in listed}
            manifest = as_stored(manifest, stored)
        self.manifest = manifest
        self.facts = facts_of(repository, manifest)
        self.granted: Mapping[int, int] = {}
        """The TTLs of leases that were granted after the backup, by lease id. Always empty, except in a `MomentReader`."""
        self._repository = repository
        self._store: BlobStore = repository.store
        self._window = max(_SMALLEST_WINDOW, min(WINDOW_BYTES, _ALL_WINDOWS // max(1, len(manifest.runs))))

    @property
    def seconds(self) -> Mapping[int, int]:
        """The revision of each second that the archive has noted after the backup; empty for a backup alone."""
        return {}

    @property
    def newest_revision(self) -> int:
        """The newest revision that can be read."""
        return self.facts.revision

    def require_revision(self, revision: int | None) -> None:
        """Raise `PointNotFound` unless the records make up the whole state at `revision`. None is the backup itself."""
        oldest = max(1, self.facts.compact_revision)
        if revision is not None and not oldest <= revision <= self.newest_revision:
            raise errors.PointNotFound(
                f"backup {self.manifest.id} does not contain revision {revision}",
                why=f"it contains revisions {oldest} to {self.newest_revision}",
            )

    def to_restore(self, revision: int) -> PointReader:
        """The reader whose records belong into a restored `revision`. A backup has only history that its source still had."""
        return self

    def for_state(self, revision: int, *, may_read: bool) -> PointReader:
        """A reader that has the state at `revision` in fewer runs, or else this one. Making one `may_read` a whole archive."""
        return self

    def known_deletions(self, revision: int) -> tuple[Sequence[tuple[bytes, int]], Collection[str]]:
        """The keys that some runs up to `revision` delete, each with its last deletion; and the names of these runs."""
        return (), ()

    @contextmanager
    def watched(self, report: Callable[[int], None]) -> Iterator[None]:
        """In this block, `report` gets the size of everything that arrives from the storage."""
        unwatched = self._store
        self._store = WatchedStore(unwatched, report)
        try:
            yield
        finally:
            self._store = unwatched

    def run(self, reference: RunReference) -> RunReader:
        """Open a run of the point. Raises `ChainBroken` for a run of another lineage."""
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
        """All records of the source, in the order of keys. Raises `PointUnproven` at the end if their digest is wrong.

        A state-only point has only the records of its state.
        """
        if self.manifest.is_state_only:
            yield from self.state()
            return
        readers = [*self.chain(), *self.histories()]
        merged = merge.merged(reader.records() for reader in readers)
        records = merge.everything(merged, self.facts.rule, vanished_records(readers))
        yield from self._proven(records, self.facts.records_digest, "records")

    def state(self) -> Iterator[StoredRecord]:
        """The newest record of every key that existed, and the records of the point's revision, in the order of keys."""
        readers = self.chain()
        merged = merge.merged(reader.records() for reader in readers)
        records = merge.state(merged, self.facts.revision, vanished_records(readers))
        return self._proven(records, self.facts.state_digest, "state", with_tombstones=False)

    def proven_revisions(self) -> int:
        """Read all records, and count the revisions above the compact revision. Raises `PointUnproven`."""
        floor = max(self.facts.compact_revision, 1)
        return len({record.main for record in self.everything() if record.main > floor})

    def newest(self, key: bytes) -> StoredRecord | None:
        """The newest record of one key; None if the key does not exist at the point. Reads at most one frame of each run.

        The seals are checked, but no digest is compared.
        """
        readers = self.chain()
        vanished = vanished_records(readers)
        for reader in reversed(readers):
            record = reader.newest(key)
            if record is not None:
                return None if record.tombstone or record[1:3] in vanished else record
        return None

    def entries(self) -> Iterator[BucketElement]:
        """The elements of all buckets except `key`. Raises `PointUnproven` before the first element if their digest is wrong."""
        for reference in self.manifest.of_kind(ObjectClass.ENTRIES):
            reader = self.run(reference)
            if reader.plain_sha256() != self.facts.entries_digest:
                raise self._unproven(
                    "the checksum of the users, leases and other metadata does not match the stored checksum"
                )
            yield from reader.entries()

    def chain(self) -> list[RunReader]:
        """The base and the state runs that continue it. Raises `PointUnproven` if they do not fit together."""
        readers = [self.run(run) for run in self.manifest.of_kind(*_CHAIN)]
        self._check_chain(readers)
        for reader in readers:
            reader.is_linked = True
        return readers

    def histories(self) -> list[RunReader]:
        """The runs with the older records, which the chain does not contain."""
        return [self.run(run) for run in self.manifest.of_kind(ObjectClass.HISTORY)]

    def _check_chain(self, readers: list[RunReader]) -> None:
        """Check that each run continues the state of the previous run, and that the last run ends with the state of the point.

        Revisions may be missing between two runs, if all their records were compacted before the next backup.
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
        """Raise `PointUnproven` unless each revision above the compact revision has a record. `found` of them have one."""
        floor = max(self.facts.compact_revision, 1)
        if (missing := self.facts.revision - floor - found) > 0:
            raise self._unproven(f"revisions missing after revision {floor}: {missing}")

    def require_digest(self, found: str, *, is_state: bool = False) -> None:
        """Raise `PointUnproven` unless `found` is the digest of `everything`, or with `is_state` that of `state`."""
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
    """A reader whose one pass over all records also proves the SHA-256 of each run, and the state without the history."""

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
        """All records of `chain`. Raises `PointUnproven` at the end if the digest of their state is wrong."""
        total, vanished = DigestSum(), vanished_records(chain)
        for _, versions in groupby(merge.merged(reader.records() for reader in chain), attrgetter("key")):
            for newest in versions:
                yield newest
            if not newest.tombstone and (newest.main, newest.sub) not in vanished:
                total.add(record_digest(newest))
        self.require_digest(total.text, is_state=True)


def vanished_records(readers: Iterable[RunReader]) -> frozenset[tuple[int, int]]:
    """The records that a run lists as removed by compaction."""
    return frozenset(span for reader in readers for span in reader.footer.vanished)
