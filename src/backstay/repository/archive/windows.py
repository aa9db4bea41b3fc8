"""A window contains the moments from one backup to the last change that the archive has after this backup.

The records come from the next backup if it has taken them over, otherwise from the batches after the first backup. The notes turn
a second into a revision: they have the newest revision of each second in which the follower asked etcd.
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
    """Every revision after the backup `point` up to `end`. `start` is the revision of `point`.

    The records are in `batches`, or in runs of the `next` backup.
    """

    point: Manifest
    start: int
    end: int
    notes: tuple[Notes, ...]
    batches: tuple[Batch, ...] = ()
    next: Manifest | None = None
    problem: errors.BackstayError | None = None
    """The error of a batch that cannot be used, so that the window ends at `end`; None if there is no such batch."""
    reach: int = 0
    """The newest revision in any readable batch after `point`. It is above `end` if changes lie behind a gap."""
    is_branch: bool = False
    """Whether another chain of batches follows `point` too, so that a revision alone may not identify a state."""

    @cached_property
    def seconds(self) -> Mapping[int, int]:
        """The newest revision of each noted second since 1970. A second that a clock has shown twice has its later revision."""
        found: dict[int, int] = {}
        for notes in self.notes:
            for second, revision in notes.seconds:
                if found.get(second, self.start) <= revision <= self.end:
                    found[second] = revision
        return found

    @cached_property
    def is_sampled(self) -> bool:
        """Whether only the runs of a timer have written it. Then a time without a noted second is no gap."""
        return bool(self.seconds) and all(notes.is_sampled for notes in self.notes if notes.seconds)

    @cached_property
    def last_noted(self) -> Pair | None:
        """The second that was noted last, and its revision. After a clock was set back, it is not the highest second."""
        if self.next is not None:  # a backup sorts the seconds, so only their revisions tell the order
            return max(self.seconds.items(), key=lambda pair: pair[::-1], default=None)
        return next((notes.seconds[-1] for notes in reversed(self.notes) if notes.seconds), None)

    @cached_property
    def leases(self) -> Mapping[int, int]:
        """The TTL in seconds of each new lease, by the id of the lease."""
        return {lease: ttl for notes in self.notes for lease, ttl in notes.leases.items()}

    def second_of(self, revision: int) -> int | None:
        """The first noted second in which etcd had reached `revision`; None if there is none."""
        reached = ((noted, second) for second, noted in self.seconds.items() if noted >= revision)
        return min(reached, default=(0, None))[1]

    def second_before(self, revision: int) -> int | None:
        """The last noted second in which etcd had not reached `revision` yet; None if there is none."""
        before = ((noted, second) for second, noted in self.seconds.items() if noted < revision)
        return max(before, default=(0, None))[1]

    def file_id(self, revision: int) -> str:
        """Return the start of the SHA-256 of the file that describes `revision`. It tells the branches of a fork apart."""
        if self.next is not None:
            name = self.next.of_kind(ObjectClass.LOG)[0].name
        else:
            name = next(batch.reader.name for batch in self.batches if revision <= batch.notes.end)
        return object_names.run_sha256(name)[:_ID_DIGITS]

    def up_to(self, revision: int) -> Window:
        """This window without the batches after `revision`, so that their damage does not prevent a restore."""
        needed = tuple(takewhile(lambda batch: batch.notes.start < revision, self.batches))
        return replace(self, batches=needed, end=needed[-1].notes.end) if needed else self


def new_runs(window: Window) -> tuple[RunReference, ...]:
    """The runs of the next backup that the backup at the beginning of the window does not have."""
    if window.next is None:
        return ()
    known = {run.name for run in window.point.runs}
    return tuple(run for run in window.next.of_kind(ObjectClass.STATE, ObjectClass.HISTORY) if run.name not in known)
