"""The description of the state that was read from a repository, for messages, the console and the library."""

from dataclasses import dataclass
from datetime import datetime
from typing import NamedTuple

from backstay.repository.archive.timeline import State


class Omission(NamedTuple):
    """A reason why a state may not be the newest saved one."""

    reason: str
    is_known: bool = True
    """Whether newer changes are known to exist. False if a repository could not be checked."""
    code: str = ""
    """The code of the error or finding behind the reason, if it has one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedState:
    """A backup, a revision in its history, or a revision in the change archive after it."""

    at: str
    """The value of --at that selects this state again, even after later backups."""
    revision: int
    time: datetime | None
    """When etcd was in this state. None for a revision in the history of a backup, which records no times."""
    backup: str
    """The ID of the backup that the state is based on."""
    backup_time: datetime
    is_archived: bool
    """Whether the state includes archived changes that are newer than the backup."""
    omissions: tuple[Omission, ...] = ()

    @classmethod
    def of(cls, state: State, backup_revision: int, omissions: tuple[Omission, ...] = ()) -> SavedState:
        """Describe `state`, whose backup has the revision `backup_revision`."""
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
