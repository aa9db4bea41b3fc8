"""Supply a new backup with all key-value records since the previous backup. The records are read from the spool, the
local directory of archive batches.

While the archiver (the follower) is running, it writes a batch every few seconds, so the backup waits briefly for the
batches to reach the revision of its snapshot. If they do not, the backup is taken without these records and the batches
remain in the repository.
"""

import os
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from backstay import errors
from backstay.backups.archive.spool import Entry, Spool
from backstay.backups.create.state_files import lock_file
from backstay.repository.archive.batches import Batch
from backstay.repository.archive.history import Archived
from backstay.repository.points.writer_state import WriterMemory
from backstay.repository.repository import Repository
from backstay.runtime import file_status
from backstay.runtime.clock import Clock
from backstay.runtime.wait import poll

WAIT_SECONDS = 20.0
_POLL_SECONDS = 0.5


@dataclass(frozen=True, slots=True)
class SpooledHistory:
    """A reader for the archive spool in `directory`, which does not have to exist."""

    directory: Path
    repository: Repository
    clock: Clock
    wait_seconds: float = WAIT_SECONDS
    needs_follower: bool = False
    """Whether to include archived changes in the backup only while the archive service is running. Batches that are
    archived from a timer stay in the repository anyway, so including them would only make the backup larger.
    """

    def __call__(self, memory: WriterMemory, revision: int) -> Archived | None:
        """Return all archived records from the last backup up to `revision`, or None if any are missing. `memory` is
        this host's record of the last backup.
        """
        if not file_status.is_dir(self.directory) or (self.needs_follower and not _is_followed(self.directory)):
            return None
        spool = Spool(self.directory, self.repository)
        for elapsed in poll(self.clock, timeout=self.wait_seconds, interval=_POLL_SECONDS):
            if elapsed:
                spool.refresh()
            chain = spool.chain(memory.lineage, memory.sequence, memory.revision)
            end = chain[-1].end if chain else memory.revision
            if end >= revision:
                return Archived(_Opened(spool, chain))
            if not _is_followed(self.directory):
                break
        return None


@dataclass(frozen=True, slots=True)
class _Opened:
    """A reusable iterable that opens the batches of a chain one at a time."""

    spool: Spool
    chain: Sequence[Entry]

    def __iter__(self) -> Iterator[Batch]:
        return map(self.spool.open, self.chain)


def _is_followed(directory: Path) -> bool:
    """Check whether an archive follower is running, by testing its lock file."""
    try:
        descriptor = lock_file(directory / "lock")
    except errors.BackstayError:
        return True
    if descriptor is not None:
        os.close(descriptor)
    return False
