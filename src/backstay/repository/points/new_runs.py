"""Write the data files of a new backup by sorting, compressing, encrypting and uploading its records.

The files are unreferenced until the manifest is committed. The main operations are:

* `base` writes all records of the source: the current data to one file and all other records to a history file.
* `delta` writes the records since this writer's previous backup.
* `entries` writes the contents of all buckets except `key`, which holds the records.
"""

import contextlib
from collections.abc import Iterator
from datetime import datetime
from typing import NamedTuple

from backstay import errors
from backstay.blobs.interface import StagingStore
from backstay.crypto.object_encryption import SALT_SIZE, ObjectClass
from backstay.repository import object_names
from backstay.repository.archive.batches import Sealing, write_batch
from backstay.repository.archive.history import Archived, is_same_history, without_state
from backstay.repository.archive.notes import Notes
from backstay.repository.external_sort import RecordSorter, by_key
from backstay.repository.lineage.commit import put_run, put_slots
from backstay.repository.lineage.manifest import RunReference, SlotReference
from backstay.repository.points.companions import CompanionsDraft
from backstay.repository.points.draft import Writer
from backstay.repository.points.native_records import BaseRows, base_rows
from backstay.repository.points.source import NEWEST, PUT, Classification, RecordSource
from backstay.repository.points.writer_state import RangedRun, WriterMemory
from backstay.repository.records import BucketElement, StoredRecord, digest_of, record_of
from backstay.repository.repository import Repository
from backstay.repository.run.writer import RunFacts, WrittenRun, write_entries, write_records, write_rows
from backstay.runtime import native
lazy from backstay.repository.points.merge import CompactionRule

_ADVANCE_BYTES = 1 << 20


class RecordRuns(NamedTuple):
    """The data files that contain a backup's key-value records."""

    base: RunReference
    based_at: datetime
    chain: tuple[RunReference, ...]
    histories: tuple[RangedRun, ...]


class NewRuns:
    """Creates and uploads the data files of one backup. Use it as a context manager because it holds temporary files."""

    def __init__(
        self,
        repository: Repository,
        source: RecordSource,
        classification: Classification,
        lineage: str,
        writer: Writer,
        archived: Archived | None = None,
    ) -> None:
        self._repository, self._source, self._classification = repository, source, classification
        self._lineage, self._writer = lineage, writer
        self._archived = archived
        self._stack = contextlib.ExitStack()
        self.sizes: dict[str, int] = {}
        """The size in bytes of each uploaded data file, indexed by name."""
        self.slots: tuple[SlotReference, ...] = ()
        """The key slots of the data files' encryption key. Each slot is a copy of that key, encrypted to one recipient."""
        self.complete: RunReference | None = None
        """The data file with the values that were overwritten or deleted since the previous backup. With this file, the
        backup has the complete revision history for that period. None if no such file was stored.
        """
        self._notes: Notes | None = None

    def __enter__(self) -> NewRuns:
        return self

    def __exit__(self, *problem: object) -> None:
        self._stack.close()

    def base(self, memory: WriterMemory | None) -> RecordRuns:
        """Store all records of the source, plus the archived records since the previous backup if the change archive is
        complete.
        """
        revision = self._source.revision
        self._writer.progress.begin("sorting", None)
        state, others = self._rows() or self._sorted_base()
        self._put_slots()
        facts = RunFacts(ObjectClass.BASE, self._lineage, 0, revision, "", self._classification.state_digest)
        base, histories = self._run(state, facts), self._history(others, 0)
        if memory is not None and self._archived is not None:
            since = self._sorter()
            for _, record in self._records(memory.revision + 1):
                since.add(record)
            if (archived := self._compared(memory, since)) is not None:
                histories += self._complete_history(archived, memory.revision)
        return RecordRuns(base, self._writer.now, (), histories)

    def delta(self, memory: WriterMemory, vanished: tuple[tuple[int, int], ...]) -> RecordRuns:
        """Store an incremental backup, which contains the records written since the previous backup. `vanished`
        identifies the backed-up records whose keys have since been deleted and compacted away.
        """
        before, revision = memory.revision, self._source.revision
        newest, others = self._sorter(), self._sorter()
        for flags, record in self._records(before + 1):
            (newest if flags & NEWEST else others).add(record)
        self._put_slots()
        chain = memory.chain
        if newest.count or vanished:
            after = self._classification.state_digest
            facts = RunFacts(ObjectClass.STATE, self._lineage, before, revision, memory.state_digest, after, vanished)
            chain += (self._run(newest, facts),)
        archived = self._compared(memory, newest, others)
        if archived is None:
            return RecordRuns(memory.base, memory.based_at, chain, memory.histories + self._history(others, before))
        rest = self._sorter()
        for record in without_state(archived, self._rule):
            rest.add(record)
        return RecordRuns(memory.base, memory.based_at, chain, memory.histories + self._complete_history(rest, before))

    def archive_notes(self) -> tuple[RunReference, ...]:
        """Store the change archive's metadata with this backup, and return a reference to the new file. Return an empty
        tuple instead if the backup does not contain all changes archived since the previous backup.
        """
        writer, notes = self._writer, self._notes
        if notes is None or self.complete is None:
            return ()
        sealing = Sealing(self._repository.id, writer.epoch, writer.key)
        written = write_batch((), notes, sealing, salt=writer.entropy(SALT_SIZE), spill=writer.spill)
        return (self._put(ObjectClass.LOG, written),)

    def entries(self) -> tuple[RunReference, str]:
        """Store the entries of all buckets except `key`, and return the data file and its digest."""
        written = self._written_entries(
            ObjectClass.ENTRIES, (BucketElement(*entry) for entry in self._source.entries())
        )
        return self._put(ObjectClass.ENTRIES, written), written.plain_sha256

    def companions(self, draft: CompanionsDraft | None, base: str) -> tuple[RunReference, ...]:
        """Store the control-plane files in a data file, or return an empty tuple if `draft` is None.

        The previous data file is reused if it is still usable, the control-plane files are unchanged and the new backup
        is based on the same full backup.
        """
        if draft is None:
            return ()
        old = draft.reusable(base)
        if old is not None and self._is_usable(old):
            return (old,)
        written = self._written_entries(ObjectClass.COMPANIONS, draft.wanted.entries())
        return (self._put(ObjectClass.COMPANIONS, written),)

    def _is_usable(self, run: RunReference) -> bool:
        is_stored = any(blob.size == run.size for blob in self._repository.store.list(run.name))
        return is_stored and run.name not in self._repository.damage_reports.read()

    def _put_slots(self) -> None:
        # Store the key slots first, because the data files cannot be decrypted without them.
        if self._writer.epoch is not None:
            self.slots = put_slots(self._repository, self._writer.epoch)

    def _rows(self) -> tuple[BaseRows, BaseRows] | None:
        """Sort the current records and the history records using the Rust extension, or return None if it cannot be used."""
        if native.absent is not None:
            return None
        return base_rows(self._source, self._classification, self._writer.spill, self._writer.entropy, self._stack)

    def _sorted_base(self) -> tuple[RecordSorter, RecordSorter]:
        state, others = self._sorter(), self._sorter()
        for flags, record in self._records():
            is_state = flags & NEWEST and (flags & PUT or record.main == self._source.revision)
            (state if is_state else others).add(record)
        return state, others

    def _sorter(self) -> RecordSorter:
        return self._stack.enter_context(RecordSorter(by_key, self._writer.spill, self._writer.entropy))

    def _records(self, start: int = 0) -> Iterator[tuple[int, StoredRecord]]:
        """Yield (flags, record) for each retained record from revision `start` onwards."""
        pending = 0
        self._writer.progress.begin("sorting", None)
        for flags, element in self._classification.kept(self._source, start):
            pending += len(element[1])
            if pending > _ADVANCE_BYTES:
                self._writer.progress.advance(pending)
                pending = 0
            yield flags, record_of(*element)

    @property
    def _rule(self) -> CompactionRule:
        return CompactionRule(self._source.compact_revision, self._classification.keeps_tombstones)

    def _compared(self, memory: WriterMemory, *source: RecordSorter) -> RecordSorter | None:
        """Return the records archived since the previous backup, provided that they agree with the database being
        backed up. They agree if compacting them produces exactly the records in `source`. Otherwise, return None.
        """
        if self._archived is None:
            return None
        archived, root, start = self._sorter(), memory.sequence, memory.revision
        try:
            for record in self._archived.records(start, self._source.revision):
                archived.add(record)
            self._notes = self._archived.notes(self._lineage, root, start, self._source.revision, archived.count)
        except errors.ObjectMissing, errors.ObjectDamaged, errors.KeyUnavailable:
            return None  # A corrupt archive spool must not prevent the backup.
        wanted = digest_of(record for records in source for record in records)
        return archived if is_same_history(archived, self._rule, wanted) else None

    def _complete_history(self, records: RecordSorter, start: int) -> tuple[RangedRun, ...]:
        """Store `records` as a history file, even if there are no records."""
        revision = self._source.revision
        self.complete = self._run(records, RunFacts(ObjectClass.HISTORY, self._lineage, start, revision))
        return (RangedRun(self.complete, start, revision),)

    def _history(self, records: RecordSorter | BaseRows, start: int) -> tuple[RangedRun, ...]:
        if not records.count:
            return ()
        revision = self._source.revision
        run = self._run(records, RunFacts(ObjectClass.HISTORY, self._lineage, start, revision))
        return (RangedRun(run, start, revision),)

    def _run(self, records: RecordSorter | BaseRows, facts: RunFacts) -> RunReference:
        salt, epoch, spill = self._writer.entropy(SALT_SIZE), self._writer.epoch, self._writer.spill
        repository, store = self._repository.id, self._repository.store
        staged = store.stage() if facts.kind is ObjectClass.BASE and isinstance(store, StagingStore) else None
        if isinstance(records, BaseRows):
            written = write_rows(
                records, facts, repository=repository, epoch=epoch, salt=salt, spill=spill, staged=staged
            )
        else:
            written = write_records(
                records, facts, repository=repository, epoch=epoch, salt=salt, spill=spill, staged=staged
            )
        return self._put(facts.kind, written)

    def _written_entries(self, kind: ObjectClass, entries: Iterator[BucketElement]) -> WrittenRun:
        writer = self._writer
        return write_entries(
            entries,
            RunFacts(kind, self._lineage, 0, self._source.revision),
            repository=self._repository.id,
            epoch=writer.epoch,
            salt=writer.entropy(SALT_SIZE),
            spill=writer.spill,
        )

    def _put(self, kind: ObjectClass, written: WrittenRun) -> RunReference:
        progress = self._writer.progress
        with written:
            name = object_names.run(self._lineage, kind, self._writer.now, written.salt, written.sha256)
            progress.begin(f"storing {kind.label}", written.size)
            if written.staged is not None:
                written.staged.publish(name)
            else:
                put_run(self._repository.store, name, written.content, written.size)
            progress.advance(written.size)
            self.sizes[name] = written.size
            return RunReference(kind, name, written.size)
