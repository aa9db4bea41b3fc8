"""Reads a point in time between two backups, using the same interface as for an older revision of a backup.

The key-value data is the preceding backup plus the changes archived up to that time. It keeps the backup's compact
revision, because HashKV depends on it. The other bbolt buckets come from the backup.

No digest is stored for the combined data, so its parts are verified separately. A signed manifest contains the SHA-256
of each data file, and each archive batch has signed metadata.

A restore compacts the data further (`to_restore`), because the archive also contains changes that etcd had long since
compacted. Keeping them all could make the database many times larger than the original and exceed its quota.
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
    """Return a reader for the restore point selected with `--at`, which may exist only in the change archive."""
    if chosen.window is not None:
        return MomentReader(repository, chosen.window)
    return PointReader(repository, chosen.point)


class Changes(NamedTuple):
    """Verified data files that contain the last record of each key changed since a backup."""

    runs: Sequence[RunReader]

    @property
    def size(self) -> int:
        """An upper bound on the size of the records in bytes."""
        return sum(frame.unpacked for run in self.runs for frame in run.footer.frames)

    def last_records(self) -> Iterator[StoredRecord]:
        """Yield the last record of each changed key, in key order."""
        merged = merge.merged(run.records() for run in self.runs)
        for _, records in groupby(merged, key=attrgetter("key")):
            yield deque(records, maxlen=1).pop()


class MomentReader(PointReader):
    """Reads a backup together with the archived changes that follow it. `window` is the range to read, from the backup
    to the last archived record.

    Raises the same errors as `PointReader`, or `PointNotFound` if the backup's revision history has been pruned.
    """

    has_digest = False

    def __init__(self, repository: Repository, window: Window, stored: Mapping[str, int] | None = None) -> None:
        super().__init__(repository, window.point, stored)
        if self.manifest.is_state_only:  # The revision history was pruned after `window` was read.
            raise errors.PointNotFound(
                f"the changes after backup {window.point.id} can no longer be restored",
                why="the archived changes that follow this backup have just been deleted",
            )
        self._archived, self._stored = window, stored
        self._later: list[RunReader] | None = None
        self.granted = window.leases
        self._is_compacted = False
        self._only_revision: int | None = None
        """If set, the reader may omit records that are not part of the data at this revision."""

    @property
    def seconds(self) -> Mapping[int, int]:
        return self._archived.seconds

    @property
    def newest_revision(self) -> int:
        return self._archived.end

    def to_restore(self, revision: int) -> PointReader:
        """Return a reader for restoring `revision`, without the history that etcd may already have compacted by then.

        Watches do not report compactions, so the archive does not record the compact revision at that time. The next
        backup's compact revision is used as an upper bound, because the value never decreases. If there is no next
        backup, everything up to `revision` is treated as compacted.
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
        """Return the changes that the archive batches contain, up to the last restorable revision.

        Return None if there are no changes, if they are stored in a later backup instead, or if computing them would
        take as long as a restore.
        """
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
        """Verify and return the data files that contain the window's records."""
        if self._later is None:
            window = self._archived
            # Read the last changes first. Doing so also hashes the archive batches that are read, so they need not be
            # verified again below.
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
        """Open the data files in which the next backup stores the changes of `window`. These are the files that start
        at the window's first revision.

        Raises `PointUnproven` if their record count does not match the signed metadata.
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
            # `vanished` lists the records that etcd compacted before the next backup. Clear it, because those records
            # still existed at the earlier time that is being restored.
            reader.footer = replace(reader.footer, vanished=())
        return found
