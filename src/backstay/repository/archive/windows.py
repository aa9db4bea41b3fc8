"""Defines a window: the restore points from one backup up to the last archived change that follows it.

The records come from the next backup if it includes them, and otherwise from the archive batches. The batch metadata
maps times to revisions by recording the latest revision for each second in which the archiver queried etcd.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import takewhile

from backstay import errors
from backstay.crypto.object_encryption import ObjectClass
from backstay.repository import object_names
from backstay.repository.archive.batches import Batch
from backstay.repository.archive.notes import Notes, Pair
from backstay.repository.lineage.manifest import Manifest, RunReference

_ID_DIGITS = 8


@dataclass(frozen=True, eq=False)
class Window:
    """A range of revisions that can be restored by applying later changes to the backup `point`. The range runs from
    `start`, the backup's own revision, to `end`.

    The changes are stored either in the change archive (`batches`) or in the following backup (`next`).
    """

    point: Manifest
    start: int
    end: int
    notes: tuple[Notes, ...]
    batches: tuple[Batch, ...] = ()
    next: Manifest | None = None
    problem: errors.BackstayError | None = None
    """The error from an unusable archive batch that may prevent restoring past revision `end`, or None."""
    reach: int = 0
    """The highest revision in any readable archive batch after `point`, or 0 if `next` is set. It exceeds `end` if the
    archive has a gap with more changes after it.
    """
    is_branch: bool = False
    """Whether the change archive forks after the backup `point`, so that this window is one of several branches. A
    revision alone may then be ambiguous as a restore point.
    """

    @cached_property
    def seconds(self) -> Mapping[int, int]:
        """The latest revision at each recorded Unix timestamp. If the clock showed the same second twice, the later
        revision is used.
        """
        found: dict[int, int] = {}
        for notes in self.notes:
            for second, revision in notes.seconds:
                if found.get(second, self.start) <= revision <= self.end:
                    found[second] = revision
        return found

    @cached_property
    def is_sampled(self) -> bool:
        """Whether the changes in this period were archived only by periodic timer runs. Such runs do not record the
        revision for every second, so a missing second is not a gap in the archive.
        """
        return bool(self.seconds) and all(notes.is_sampled for notes in self.notes if notes.seconds)

    @cached_property
    def last_noted(self) -> Pair | None:
        """The most recently recorded timestamp and its revision. If the clock was set back, this is not the highest timestamp."""
        # A backup may store these timestamps sorted by time instead of in recording order, so use the revisions to find
        # the last one.
        if self.next is not None:
            return max(self.seconds.items(), key=lambda pair: pair[::-1], default=None)
        return next((notes.seconds[-1] for notes in reversed(self.notes) if notes.seconds), None)

    @cached_property
    def leases(self) -> Mapping[int, int]:
        """The TTL in seconds of each new lease, keyed by lease ID."""
        return {lease: ttl for notes in self.notes for lease, ttl in notes.leases.items()}

    def second_of(self, revision: int) -> int | None:
        """Return the first recorded second at which etcd had reached `revision`, or None if there is none."""
        reached = ((noted, second) for second, noted in self.seconds.items() if noted >= revision)
        return min(reached, default=(0, None))[1]

    def second_before(self, revision: int) -> int | None:
        """Return the last recorded second at which etcd had not yet reached `revision`, or None if there is none."""
        before = ((noted, second) for second, noted in self.seconds.items() if noted < revision)
        return max(before, default=(0, None))[1]

    def file_id(self, revision: int) -> str:
        """Return a short ID for the archive file that contains `revision`. The ID is a prefix of the file's SHA-256. If
        the archive has forked, the ID tells the branches apart.
        """
        if self.next is not None:
            name = self.next.of_kind(ObjectClass.LOG)[0].name
        else:
            name = next(batch.reader.name for batch in self.batches if revision <= batch.notes.end)
        return object_names.run_sha256(name)[:_ID_DIGITS]

    def up_to(self, revision: int) -> Window:
        """Return a copy of this archive window without the batches after `revision`. A restore to `revision` does not
        need those batches, so corruption in them must not make it fail.
        """
        needed = tuple(takewhile(lambda batch: batch.notes.start < revision, self.batches))
        return replace(self, batches=needed, end=needed[-1].notes.end) if needed else self


def new_runs(window: Window) -> tuple[RunReference, ...]:
    """Return the data files that contain the records of `window`: those that the next backup has, but the backup at the
    start of the window does not. The result is empty if the records are stored in archive batches instead.
    """
    if window.next is None:
        return ()
    known = {run.name for run in window.point.runs}
    return tuple(run for run in window.next.of_kind(ObjectClass.STATE, ObjectClass.HISTORY) if run.name not in known)
