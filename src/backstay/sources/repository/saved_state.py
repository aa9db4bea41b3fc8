"""Describes the restore point that was read from a repository, for use in messages, the console and the library API."""

from dataclasses import dataclass
from datetime import datetime
from typing import NamedTuple

from backstay.repository.archive.timeline import State


class Omission(NamedTuple):
    """A reason why the selected restore point may not contain the most recent backed-up data."""

    reason: str
    is_known: bool = True
    """Whether newer changes are assumed to exist. False if a repository could not be checked."""
    code: str = ""
    """The code of the underlying error or finding, if there is one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedState:
    """A restore point: a backup, a revision in the backup's history or a later revision from the change archive."""

    at: str
    """The `--at` value that selects this restore point again, even after newer backups have been taken."""
    revision: int
    time: datetime | None
    """The time that this restore point corresponds to. None for a revision in a backup's history, unless the change
    archive provides a time for it.
    """
    backup: str
    """The ID of the backup on which the restore point is based."""
    backup_time: datetime
    is_archived: bool
    """Whether the restore point includes archived changes that are newer than the backup."""
    omissions: tuple[Omission, ...] = ()

    @classmethod
    def of(cls, state: State, backup_revision: int, omissions: tuple[Omission, ...] = ()) -> SavedState:
        """Create a description of the restore point `state`. `backup_revision` is the revision of the backup on which
        it is based.
        """
        point = state.point
        revision = backup_revision if state.revision is None else state.revision
        is_in_history = revision < backup_revision
        return cls(
            at=point.id if revision == backup_revision else state.address(),
            revision=revision,
            time=state.time or state.since or (None if is_in_history else point.time),
            backup=point.id,
            backup_time=point.time,
            is_archived=revision > backup_revision,
            omissions=omissions,
        )
