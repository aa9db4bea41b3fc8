"""Reads the windows after the backups of a repository, each when it is first needed. `timeline` and `garbage` use this module."""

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
"""A follower makes a backup after a day, so its batches rarely follow the same backup for longer."""


def has_taken_over(point: Manifest) -> bool:
    """Whether the backup has all records since an earlier backup. Needs no identity."""
    return not point.is_state_only and point.has_kind(ObjectClass.LOG)


class ArchiveReader:
    """The archive after the backups `points`. `stored` are the objects below `runs/`, if the caller has listed them.

    The methods raise the errors of the storage. Damage and missing keys only shorten a window, and are in `problems`.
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
        """Whether changes between these backups were ever archived. Needs no identity."""
        return bool(self._successors) or not all(self.index(lineage).is_empty for lineage in self._lineages)

    @property
    def problems(self) -> list[errors.BackstayError]:
        """Why parts of the archive cannot be used, as far as it was read."""
        of_batches = (window.problem for windows in self._windows.values() for window in windows if window.problem)
        return list({str(problem): problem for problem in (*self._unreadable.values(), *of_batches)}.values())

    def problems_within(self, losses: Losses) -> list[errors.BackstayError]:
        """Those of the `problems` that `losses` explain."""
        of_notes = [problem for name, problem in self._unreadable.items() if name in losses.files]
        windows = (window for point in losses.archives for window in self._windows.get(point, ()))
        return [*of_notes, *(window.problem for window in windows if window.problem is not None)]

    def has_taken_over(self, point: Manifest) -> bool:
        """Whether the backup, as it is stored, has all records since an earlier backup."""
        return has_taken_over(self._as_stored(point))

    def is_locked(self, point: Manifest) -> bool:
        """Whether a key is missing to read the batches after `point`."""
        problems = [*(window.problem for window in self.after(point)), self._unreadable.get(point.id)]
        return any(problem is not None and isinstance(problem, errors.KeyUnavailable) for problem in problems)

    def facts(self, point: Manifest) -> PointFacts:
        """The facts of a backup. Raises `KeyUnavailable`, `ObjectDamaged`."""
        if point.id not in self._facts:
            self._facts[point.id] = facts_of(self._repository, self._as_stored(point))
        return self._facts[point.id]

    def windows(self) -> list[Window]:
        """All windows, in the order of their backups."""
        if not self.exists:
            return []
        calls = (partial(self._notes_of, point) for points in self._successors.values() for point in points)
        for call in ahead(calls, self._repository.store.features().reads_at_once):
            call()
        return [window for point in self._points for window in self.after(point)]

    def after(self, point: Manifest) -> tuple[Window, ...]:
        """The windows that begin at `point`: the one that a later backup has taken over, and one for each chain of batches.

        The batches are left out if other windows have all their moments.
        """
        if point.id not in self._windows:
            complete = self._complete(point)
            chains = self._chains_after(point) if complete is None or not self._replaces_batches(complete) else ()
            self._windows[point.id] = chains if complete is None else (complete, *chains)
        return self._windows[point.id]

    def needs_batches(self, point: Manifest) -> bool:
        """Whether the batches after `point` may hold a state that nothing else holds. In doubt, and without a key, they do."""
        complete = self._complete(point)
        if complete is None or complete.next is None or not self._replaces_batches(complete):
            return True
        if any(isinstance(batch, errors.KeyUnavailable) for batch in self._last_batches(point)):
            return True  # a reverted host may have taken over only the batches that it remembered
        sizes = self.sizes(point.lineage)
        return any(sizes.get(run.name) != run.size for run in as_stored(complete.next, sizes).runs)

    def index(self, lineage: str) -> BatchIndex:
        """The stored batches of a lineage."""
        if lineage not in self._indexes:
            own = self._lineages.get(lineage, ())
            named = frozenset(run.name for point in own for run in point.of_kind(ObjectClass.LOG))
            listed = self._listed(f"{object_names.RUNS}{lineage}/{ObjectClass.LOG.label}/")
            self._indexes[lineage] = BatchIndex(self._repository, batches_in(listed, named))
        return self._indexes[lineage]

    def sizes(self, lineage: str) -> Mapping[str, int]:
        """The size of each stored run of a lineage."""
        if lineage not in self._sizes:
            self._sizes[lineage] = {blob.name: blob.size for blob in self._listed(f"{object_names.RUNS}{lineage}/")}
        return self._sizes[lineage]

    def _complete(self, point: Manifest) -> Window | None:
        """The window after `point` that a later backup has taken over."""
        if point.id not in self._completes:
            self._completes[point.id] = None if point.is_state_only else self._find_complete(point)
        return self._completes[point.id]

    def _find_complete(self, point: Manifest) -> Window | None:
        # The notes tell which backup was continued. The signing key does not: hosts change keys, and may share them.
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
        """Whether maintenance has left the runs in which `later` keeps the records since `point`."""
        # A merge may have joined the changes since `point` with older ones while `point` was marked for deletion.
        last = later.of_kind(*_CHAIN)[-1]
        is_joined = last.kind is ObjectClass.MERGED and last != point.of_kind(*_CHAIN)[-1]
        return not is_joined and self._has_history(point) and self._has_history(later)

    def _has_history(self, point: Manifest) -> bool:
        return not self._as_stored(point).is_state_only

    def _as_stored(self, point: Manifest) -> Manifest:
        """A recall cannot bring back the history that a sweep has deleted."""
        return as_stored(point, self.sizes(point.lineage)) if point.may_lack_history else point

    def _replaces_batches(self, complete: Window) -> bool:
        """Whether `complete` and the window after it have every moment of the batches after `complete.point`.

        Batches go on while the next backup is made. The follower writes these last moments again after the new backup, unless it is
        killed first. A backup takes over only one branch of a fork, so it never replaces the batches of a fork.
        """
        assert complete.next is not None
        if self.index(complete.point.lineage).is_forked(complete.point):
            return False
        following = self._complete(complete.next) or next(reversed(self._chains_after(complete.next)), None)
        is_continued = following is not None and bool(following.notes)
        batches = self._last_batches(complete.point)
        readable = [batch.notes for batch in batches if not isinstance(batch, errors.BackstayError)]
        if not readable:  # dated batches have no number, so the last one is not known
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
        """Return a window for each chain of batches after `point`, with the most recently written one last."""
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
        """When the host that made `point` presumably made its next backup."""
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
        """The notes of the changes that `point` has taken over; None if they cannot be read."""
        if point.id not in self._notes:
            (run, *_) = point.of_kind(ObjectClass.LOG)
            batch = self._attempt(run.name, partial(open_batch, self._repository, run.name, run.size, is_named=True))
            self._notes[point.id] = batch.notes if batch is not None and batch.notes.is_complete else None
        return self._notes[point.id]

    def _attempt[T](self, what: str, read: Callable[[], T]) -> T | None:
        """The result of `read`; None after damage or for a missing key, which is then remembered."""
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
        """The backups of each lineage that have taken over batches."""
        return _by_lineage(filter(has_taken_over, self._points))


def _by_lineage(points: Iterable[Manifest]) -> dict[str, list[Manifest]]:
    found: dict[str, list[Manifest]] = {}
    for point in sorted(points, key=lambda point: point.sequence):
        found.setdefault(point.lineage, []).append(point)
    return found
