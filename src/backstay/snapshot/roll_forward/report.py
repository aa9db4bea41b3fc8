"""What rolling forward adds to a backup, and where and why it ends."""

from dataclasses import dataclass
from enum import Enum

from backstay.text.plural import counted
from backstay.text.values import Revision


class Ending(Enum):
    """Why no more entries were applied."""

    END = "end"
    """The log has no more."""
    TORN = "torn"
    """The last record is incomplete. A crash or a full disk causes this, and no client got an answer for that write."""
    UNCOMMITTED = "uncommitted"
    """The member is one of several, and does not know whether the cluster accepted the last entries."""
    DAMAGED = "damaged"
    """The log is damaged, or has a gap."""
    ENDS_EARLY = "ends-early"
    """The log looks whole, but other files show that it has lost its end."""
    UNUSABLE = "unusable"
    """The effect of the next entry is unknown."""


@dataclass(frozen=True, slots=True)
class RollForward:
    """A backup at `backup_revision` and entry `backup_index`, rolled forward to `revision` and entry `last_index`."""

    backup_revision: Revision
    backup_index: int
    revision: Revision
    last_index: int
    last_term: int
    writes: int
    """How many revisions were added."""
    records: int
    ending: Ending
    is_complete: bool
    """Whether the result has every write that the member had."""
    why: str
    """Why later writes may be missing; empty if `is_complete`."""
    left_out: int
    """How many entries after `last_index` are known to have existed."""
    notes: tuple[str, ...]

    @property
    def summary(self) -> str:
        """One line for a plan or a report."""
        added = f"{counted(self.writes, 'write')} from the WAL, up to revision {self.revision}"
        added = added if self.writes else "no writes from the WAL"
        return (
            f"{added}; the WAL was read to the end"
            if self.is_complete
            else f"{added}; later writes may be missing: {self.why}"
        )
