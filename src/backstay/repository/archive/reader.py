"""Determines which range of archived changes can be restored after each backup in a repository, reading the archive
only when needed. Used by the `timeline` and `garbage` modules.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import datetime, timedelta
from functools import cached_property, partial
from itertools import islice

from backstay import errors
from backstay.blobs.interface import Blob
from backstay.blobs.wrappers.prefetch import ahead
from backstay.crypto.object_encryption import ObjectClass
from backstay.repository import object_names
from backstay.repository.archive.index import UNREADABLE, BatchIndex, batches_in
from backstay.repository.lineage.catalogue import facts_of
from backstay.repository.lineage.manifest import Manifest, PointFacts
from backstay.repository.lineage.point_states import as_stored
from backstay.repository.losses import Losses
from backstay.repository.repository import Repository
from backstay.repository.trust.confirmations import ConfirmedBatches
lazy from backstay.repository.archive.batches import Batch, open_batch
lazy from backstay.repository.archive.chains import checked_batch, read_chains
lazy from backstay.repository.archive.notes import Notes
lazy from backstay.repository.archive.windows import Window

_CHAIN = (ObjectClass.BASE, ObjectClass.STATE, ObjectClass.MERGED)
_LONGEST_CHAIN = timedelta(days=2)
"""The expected maximum time span of a batch chain. The archiver takes a new backup after a day, so chains are rarely longer."""


def has_taken_over(point: Manifest) -> bool:
    """Check whether the backup contains all records since an earlier backup. This does not require a private key."""
    return not point.is_state_only and point.has_kind(ObjectClass.LOG)


class ArchiveReader:
    """Reads the change archive that follows the backups in `points`. `stored` is the list of objects under `runs/`, if
    the caller already has it.

    Storage errors are propagated. Corruption and missing keys only shorten a restorable window and are reported in
    `problems`.
    """

    def __init__(
        self, repository: Repository, points: Sequence[Manifest], stored: Sequence[Blob] | None = None
    ) -> None:
        self._repository, self._points, self._stored = repository, points, stored
        self._confirmed = ConfirmedBatches(repository)
        self._facts: dict[str, PointFacts] = {}
        self._notes: dict[str, Notes | None] = {}
        self._completes: dict[str, Window | None] = {}
        self._chains: dict[str, tuple[Window, ...]] = {}
        self._lasts: dict[str, list[Batch | errors.BackstayError]] = {}
        self._windows: dict[str, tuple[Window, ...]] = {}
        self._indexes: dict[str, BatchIndex] = {}
        self._sizes: dict[str, Mapping[str, int]] = {}
        self._unreadable: dict[str, errors.BackstayError] = {}

    @cached_property
    def exists(self) -> bool:
        """Whether the backups' lineages have any archived changes. This does not require a private key."""
        return bool(self._successors) or not all(self.index(lineage).is_empty for lineage in self._lineages)

    @property
    def problems(self) -> list[errors.BackstayError]:
        """The errors that make parts of the change archive unusable, covering the parts read so far."""
        of_batches = (window.problem for windows in self._windows.values() for window in windows if window.problem)
        return list({str(problem): problem for problem in (*self._unreadable.values(), *of_batches)}.values())

    def problems_within(self, losses: Losses) -> list[errors.BackstayError]:
        """Return the read errors that are caused by files whose loss an operator has already acknowledged (`losses`)."""
        of_notes = [problem for name, problem in self._unreadable.items() if name in losses.files]
        windows = (window for point in losses.archives for window in self._windows.get(point, ()))
        return [*of_notes, *(window.problem for window in windows if window.problem is not None)]

    def has_taken_over(self, point: Manifest) -> bool:
        """Check whether the backup's files, as currently stored, contain all records since an earlier backup."""
        return has_taken_over(self._as_stored(point))

    def is_locked(self, point: Manifest) -> bool:
        """Check whether the key needed to decrypt the archive batches after the backup `point` is unavailable."""
        problems = [*(window.problem for window in self.after(point)), self._unreadable.get(point.id)]
        return any(problem is not None and isinstance(problem, errors.KeyUnavailable) for problem in problems)

    def facts(self, point: Manifest) -> PointFacts:
        """Return a backup's metadata. Raises `KeyUnavailable` or `ObjectDamaged` if it cannot be read."""
        if point.id not in self._facts:
            self._facts[point.id] = facts_of(self._repository, self._as_stored(point))
        return self._facts[point.id]

    def windows(self) -> list[Window]:
        """Return all restorable windows, ordered by the backup that they follow."""
        if not self.exists:
            return []
        calls = (partial(self._notes_of, point) for points in self._successors.values() for point in points)
        for call in ahead(calls, self._repository.store.features().reads_at_once):
            call()
        return [window for point in self._points for window in self.after(point)]

    def after(self, point: Manifest) -> tuple[Window, ...]:
        """Return the ranges of revisions (windows) that can be restored after the backup `point`.

        There is one window if a later backup stores the changes since `point`, and one for each chain of archive
        batches. The batches are left out if all of their restore points are available elsewhere.
        """
        if point.id not in self._windows:
            complete = self._complete(point)
            chains = self._chains_after(point) if complete is None or not self._replaces_batches(complete) else ()
            self._windows[point.id] = chains if complete is None else (complete, *chains)
        return self._windows[point.id]

    def needs_batches(self, point: Manifest) -> bool:
        """Check whether the archive batches that follow the backup `point` are still needed, because they may be the
        only copy of some restore point. Returns True if the key for the last numbered batch is unavailable.
        """
        complete = self._complete(point)
        if complete is None or complete.next is None or not self._replaces_batches(complete):
            return True
        if any(isinstance(batch, errors.KeyUnavailable) for batch in self._last_batches(point)):
            # Keep the batches, because they cannot be checked without the key. The next backup may be missing some of
            # them if its host was reverted to an earlier state.
            return True
        sizes = self.sizes(point.lineage)
        return any(sizes.get(run.name) != run.size for run in as_stored(complete.next, sizes).runs)

    def index(self, lineage: str) -> BatchIndex:
        """Return the index of a backup lineage's archive batches."""
        if lineage not in self._indexes:
            own = self._lineages.get(lineage, ())
            named = frozenset(run.name for point in own for run in point.of_kind(ObjectClass.LOG))
            listed = self._listed(f"{object_names.RUNS}{lineage}/{ObjectClass.LOG.label}/")
            self._indexes[lineage] = BatchIndex(self._repository, batches_in(listed, named))
        return self._indexes[lineage]

    def sizes(self, lineage: str) -> Mapping[str, int]:
        """Return the size of each stored data file in a backup lineage."""
        if lineage not in self._sizes:
            self._sizes[lineage] = {blob.name: blob.size for blob in self._listed(f"{object_names.RUNS}{lineage}/")}
        return self._sizes[lineage]

    def _complete(self, point: Manifest) -> Window | None:
        """Return the range of restorable revisions after the backup `point` if a later backup stores all of its
        records. Otherwise, return None.
        """
        if point.id not in self._completes:
            self._completes[point.id] = None if point.is_state_only else self._find_complete(point)
        return self._completes[point.id]

    def _find_complete(self, point: Manifest) -> Window | None:
        # Use the archive metadata to find the later backup that stores the changes since this one. The signing key
        # cannot identify it, because different hosts take the backups and may share a key.
        successors = self._successors.get(point.lineage, ())
        first = bisect_right(successors, point.sequence, key=lambda later: later.sequence)
        for later in islice(successors, first, None):
            notes = self._notes_of(later)
            if notes is not None and notes.root == point.sequence and self._has_records(point, later):
                return Window(point, notes.start, notes.end, (notes,), next=later)
            if later.writer == point.writer and (notes is None or notes.root > point.sequence):
                break
        return None

    def _has_records(self, point: Manifest, later: Manifest) -> bool:
        """Check whether the backup `later` can still supply every change made since the backup `point`. Maintenance may
        have merged or removed the data files that contained those changes.
        """
        # If maintenance merged data files while `point` was marked for deletion, the changes after `point` may no
        # longer be separable from the older ones.
        last = later.of_kind(*_CHAIN)[-1]
        is_joined = last.kind is ObjectClass.MERGED and last != point.of_kind(*_CHAIN)[-1]
        return not is_joined and self._has_history(point) and self._has_history(later)

    def _has_history(self, point: Manifest) -> bool:
        return not self._as_stored(point).is_state_only

    def _as_stored(self, point: Manifest) -> Manifest:
        """Return a backup's manifest, adjusted to list only the files that are still stored. Files can be missing if
        the backup was marked for deletion and the deletion was undone after its revision history had already been
        pruned.
        """
        return as_stored(point, self.sizes(point.lineage)) if point.may_lack_history else point

    def _replaces_batches(self, complete: Window) -> bool:
        """Check whether the archive batches after a backup are redundant. `complete` is the range of revisions that the
        next backup stores.

        Archiving continues while the next backup is being taken, so the last batches can contain changes that are newer
        than that backup. The archiver normally writes those changes again after the new backup, but it may be killed
        first. If the last batch can be read, each of its restore points must therefore be in `complete` or in the range
        after it.

        Batches that have forked into branches are never redundant, because a backup includes only one branch.
        """
        assert complete.next is not None
        if self.index(complete.point.lineage).is_forked(complete.point):
            return False
        following = self._complete(complete.next) or next(reversed(self._chains_after(complete.next)), None)
        is_continued = following is not None and bool(following.notes)
        batches = self._last_batches(complete.point)
        readable = [batch.notes for batch in batches if not isinstance(batch, errors.BackstayError)]
        # Batches from version 0.2 are named by date and not numbered, so the last one cannot be identified.
        if not readable:
            return is_continued
        windows = [complete, *filter(None, [following])]
        return all(
            notes.end <= windows[-1].end
            and all(any(second in window.seconds for window in windows) for second, _ in notes.seconds)
            for notes in readable
        )

    def _last_batches(self, point: Manifest) -> list[Batch | errors.BackstayError]:
        if point.id not in self._lasts:
            last = self.index(point.lineage).last_of(point)
            self._lasts[point.id] = [checked_batch(self._repository, point, blob) for blob in last]
        return self._lasts[point.id]

    def _chains_after(self, point: Manifest) -> tuple[Window, ...]:
        """Return the range of restorable revisions (`Window`) for each chain of archive batches after the backup
        `point`. The most recently written chain comes last.
        """
        if point.id not in self._chains:
            self._chains[point.id] = self._attempt(point.id, partial(self._read_chains, point)) or ()
        return self._chains[point.id]

    def _read_chains(self, point: Manifest) -> tuple[Window, ...]:
        index = self.index(point.lineage)
        if not index.may_follow(point) or not self._has_history(point):
            return ()
        revision = self.facts(point).revision
        stored = index.following(point, self._replaced_at(point))
        chains = read_chains(self._repository, point, revision, stored, index, self._is_trusted)
        return tuple(
            Window(
                point,
                revision,
                chain.end,
                tuple(batch.notes for batch in chain.batches),
                chain.batches,
                problem=chain.problem,
                reach=chain.reach,
                is_branch=len(chains) > 1,
            )
            for chain in chains
            if chain.batches or chain.problem is not None
        )

    def _replaced_at(self, point: Manifest) -> datetime:
        """Estimate when the host that took the backup `point` took its next backup."""
        if (complete := self._complete(point)) is not None and complete.next is not None:
            return complete.next.time
        own = self._lineages[point.lineage]
        position = bisect_right(own, point.sequence, key=lambda other: other.sequence)
        times = (other.time for other in islice(own, position, None) if other.writer == point.writer)
        return next(times, None) or max([point.time + _LONGEST_CHAIN, *(other.time for other in own[position:][:1])])

    def _is_trusted(self, batch: Batch) -> bool:
        writer = self._repository.trust.writer(batch.notes.writer)
        return writer is not None and (writer.revoked is None or self._confirmed.has(writer, batch.sha256))

    def _notes_of(self, point: Manifest) -> Notes | None:
        """Return the archive metadata for the changes included in the backup `point`, or None if it cannot be read."""
        if point.id not in self._notes:
            (run, *_) = point.of_kind(ObjectClass.LOG)
            batch = self._attempt(run.name, partial(open_batch, self._repository, run.name, run.size, is_named=True))
            self._notes[point.id] = batch.notes if batch is not None and batch.notes.is_complete else None
        return self._notes[point.id]

    def _attempt[T](self, what: str, read: Callable[[], T]) -> T | None:
        """Return the result of `read`. If the data is corrupt or a key is missing, record the error and return None."""
        try:
            return read()
        except UNREADABLE as problem:
            self._unreadable[what] = problem
            return None

    def _listed(self, prefix: str) -> Iterable[Blob]:
        if self._stored is None:
            return self._repository.store.list(prefix)
        return (blob for blob in self._stored if blob.name.startswith(prefix))

    @cached_property
    def _lineages(self) -> Mapping[str, Sequence[Manifest]]:
        return _by_lineage(self._points)

    @cached_property
    def _successors(self) -> Mapping[str, Sequence[Manifest]]:
        """The backups that store all changes since an earlier backup, grouped by lineage (chain of backups)."""
        return _by_lineage(filter(has_taken_over, self._points))


def _by_lineage(points: Iterable[Manifest]) -> dict[str, list[Manifest]]:
    found: dict[str, list[Manifest]] = {}
    for point in sorted(points, key=lambda point: point.sequence):
        found.setdefault(point.lineage, []).append(point)
    return found
