"""Reads a moment between two backups as if it were an older revision of a backup.

The records are those of the last backup before the moment, and all later records in the archive up to the moment. They are
compacted at the same revision as that backup, because HashKV depends on it. The other buckets are those of the backup. No
digest of all these records is stored. Instead, signed manifests contain the SHA-256 of runs, and each batch has signed notes.

A restore compacts further (`to_restore`). The archive has every change, also those that etcd had compacted long before the moment.
With all of them, the database could be many times as large as the source ever was, and exceed its quota.
"""

import copy
from collections import deque
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple

from backstay import errors
from backstay.errors.suggest import advice
from backstay.repository.archive.batches import require_chain_content
from backstay.repository.archive.timeline import State
from backstay.repository.archive.windows import Window, new_runs
from backstay.repository.lineage.catalogue import facts_of
from backstay.repository.lineage.manifest import RunReference
from backstay.repository.points.reader import PointReader, vanished_records
from backstay.repository.records import BucketElement, StoredRecord
from backstay.repository.repository import Repository
from backstay.repository.run.reader import RunReader
lazy from backstay.repository.archive.last_changes import LastChanges, are_few, known_changes, last_changes
lazy from backstay.repository.points import merge


def open_chosen(repository: Repository, chosen: State) -> PointReader:
    """The reader for a choice of `--at`, which may be a moment that only the archive has."""
    if chosen.window is not None:
        return MomentReader(repository, chosen.window)
    return PointReader(repository, chosen.point)


class Changes(NamedTuple):
    """Proven `runs` that have the last record of each key which has changed since a backup."""

    runs: Sequence[RunReader]

    @property
    def size(self) -> int:
        """At least the bytes of these records."""
        return sum(frame.unpacked for run in self.runs for frame in run.footer.frames)

    def last_records(self) -> Iterator[StoredRecord]:
        """These records, in the order of keys."""
        merged = merge.merged(run.records() for run in self.runs)
        for _, records in groupby(merged, key=attrgetter("key")):
            yield deque(records, maxlen=1).pop()


class MomentReader(PointReader):
    """The backup at the beginning of `window`, with every record up to the end of it.

    Raises what `PointReader` raises, and `PointNotFound` if the backup has lost its history.
    """

    has_digest = False

    def __init__(self, repository: Repository, window: Window, stored: Mapping[str, int] | None = None) -> None:
        super().__init__(repository, window.point, stored)
        if self.manifest.is_state_only:  # the history was deleted after `window` had been read
            raise errors.PointNotFound(
                f"the changes after backup {window.point.id} can no longer be restored",
                why="the archived changes that follow this backup have just been deleted",
            )
        self._archived, self._stored = window, stored
        self._later: list[RunReader] | None = None
        self.granted = window.leases
        self._is_compacted = False
        self._only_revision: int | None = None
        """If it is set, this reader may lack any record that the state at this revision does not have."""

    @property
    def seconds(self) -> Mapping[int, int]:
        return self._archived.seconds

    @property
    def newest_revision(self) -> int:
        return self._archived.end

    def to_restore(self, revision: int) -> PointReader:
        """A reader with only the history that etcd certainly had at `revision`.

        A watch does not report compactions. But the compact revision never falls, so that of the next backup is an upper bound.
        Without a next backup, the only bound is `revision` itself.
        """
        rule = merge.CompactionRule(revision, keeps_tombstones=True)
        if self._archived.next is not None:
            later = facts_of(self._repository, self._archived.next).rule
            rule = later if later.compact_revision < revision else rule
        if revision <= self.facts.revision or rule.compact_revision <= self.facts.compact_revision:
            return self
        reader = copy.copy(self)
        reader.facts = replace(
            self.facts, compact_revision=rule.compact_revision, keeps_tombstones=rule.keeps_tombstones
        )
        reader._is_compacted = True
        if rule.compact_revision == revision:
            reader._only_revision = revision
            reader._later = None
        return reader

    def for_state(self, revision: int, *, may_read: bool) -> PointReader:
        changes = self._last_changes(revision) if may_read else known_changes(self._archived, revision)
        if changes is None:
            return self
        reader = copy.copy(self)
        reader._only_revision = revision
        reader._later = None
        return reader

    def known_deletions(self, revision: int) -> tuple[Sequence[tuple[bytes, int]], Collection[str]]:
        changes = self._last_changes(revision)
        return ((), ()) if changes is None else (changes.deleted, frozenset(changes.batches))

    def changes_at_end(self) -> Changes | None:
        """What the batches have changed up to the end of the window. None if finding that out takes as long as a restore."""
        window = self._archived
        if window.next is not None or window.end <= window.start:
            return None
        if not are_few(window.batches) and self._last_changes(window.end) is None:
            return None
        reader = self.to_restore(window.end)
        assert isinstance(reader, MomentReader)
        return Changes(reader._after())

    def entries(self) -> Iterator[BucketElement]:
        stored = super().entries()
        return merge.compacted_entries(stored, self.facts.compact_revision) if self._is_compacted else stored

    def run(self, reference: RunReference) -> RunReader:
        reader = super().run(reference)
        reader.checks_name = True
        return reader

    def chain(self) -> list[RunReader]:
        return [*super().chain(), *self._after()]

    def everything(self) -> Iterator[StoredRecord]:
        readers = [*self.chain(), *self.histories()]
        merged = merge.merged(reader.records() for reader in readers)
        yield from merge.everything(merged, self.facts.rule, vanished_records(readers))

    def _after(self) -> list[RunReader]:
        """The runs with the records of the window, after their content was proven."""
        if self._later is None:
            window = self._archived
            # This comes first, because it hashes the batches while it reads them.
            changes = None if self._only_revision is None else self._last_changes(self._only_revision)
            proven = frozenset(() if changes is None else changes.batches)
            unproven = [batch for batch in window.batches[:-1] if batch.reader.name not in proven]
            require_chain_content([*unproven, *window.batches[-1:]], self._repository.store.features().reads_at_once)
            later = [batch.reader for batch in window.batches] if window.next is None else self._of_next(window)
            self._later = later if changes is None else [changes.run, *later[len(changes.batches) :]]
        return self._later

    def _last_changes(self, revision: int) -> LastChanges | None:
        return last_changes(self._repository, self._archived, revision)

    def _of_next(self, window: Window) -> list[RunReader]:
        """The runs of the next backup that begin where the window does.

        Raises `PointUnproven` if they do not have as many records as the notes say.
        """
        found = [
            run_reader for run_reader in map(self.run, new_runs(window)) if run_reader.footer.start == window.start
        ]
        count = sum(run_reader.footer.count for run_reader in found)
        if count != window.notes[0].records:
            raise errors.PointUnproven(
                f"some changes after backup {window.point.id} are missing, so point-in-time recovery is not possible "
                "between this backup and the next",
                where=window.point.where,
                why=f"only {count} of {window.notes[0].records} changes remain",
                next_step=advice("restore backup {} or the next backup shown by `backstay list REPO`", window.point.id),
            )
        for reader in found:
            # `vanished` lists records that compaction removed before the next backup. They still existed at this moment.
            reader.footer = replace(reader.footer, vanished=())
        return found
