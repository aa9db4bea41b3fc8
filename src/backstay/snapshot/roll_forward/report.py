"""The result of rolling a backup forward: what was added, and where and why the replay stopped."""

from dataclasses import dataclass
from enum import Enum

from backstay.text.plural import counted
from backstay.text.values import Revision


class Ending(Enum):
    """The reason the WAL replay stopped."""

    END = "end"
    """The end of the WAL was reached."""
    TORN = "torn"
    """The last WAL record is incomplete because of a crash or a full disk. This member did not acknowledge that write."""
    UNCOMMITTED = "uncommitted"
    """The member belongs to a multi-member cluster and does not know whether the last entries were committed."""
    DAMAGED = "damaged"
    """The WAL is corrupt or has a gap."""
    ENDS_EARLY = "ends-early"
    """The WAL appears intact, but other files show that its last entries are missing."""
    UNUSABLE = "unusable"
    """The effect of the next WAL entry cannot be determined."""


@dataclass(frozen=True, slots=True)
class RollForward:
    """The result of rolling a backup forward from `backup_revision` (WAL entry `backup_index`) to `revision` (WAL entry
    `last_index`).
    """

    backup_revision: Revision
    backup_index: int
    revision: Revision
    last_index: int
    last_term: int
    writes: int
    """The number of revisions added from the WAL."""
    records: int
    ending: Ending
    is_complete: bool
    """Whether the result contains every write that the member had."""
    why: str
    """The reason why the result may be missing the member's later writes, or an empty string if `is_complete` is true."""
    left_out: int
    """The number of WAL entries after `last_index` that are known to have existed."""
    notes: tuple[str, ...]

    @property
    def summary(self) -> str:
        """A one-line summary for a plan or report."""
        added = f"{counted(self.writes, 'write')} from the WAL, up to revision {self.revision}"
        added = added if self.writes else "no writes from the WAL"
        return (
            f"{added}; the WAL was read to the end"
            if self.is_complete
            else f"{added}; later writes may be missing: {self.why}"
        )
