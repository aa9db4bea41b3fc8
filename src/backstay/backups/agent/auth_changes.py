"""What this host knows about changes to etcd's users, roles and passwords.

etcd does not send them to watchers, so the change archive does not contain them and only a backup saves them.
"""

import json
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.durable.notes import read_note, write_note
from backstay.durable.state_directory import StateDirectory
from backstay.errors.findings import Finding
from backstay.findings.backups import AUTH_UNSAVED
from backstay.repository.record.entries import Entry
from backstay.text.times import moment_text
from backstay.text.typed_json import from_json, to_json
lazy from backstay.durable import LocalDisk

BETWEEN_BACKUPS = timedelta(hours=1)
NEVER_USED = "off-1"
"""The state of an etcd that has never had a user or a role."""


class AuthChange(NamedTuple):
    """A change that every backup from `noticed` on contains. etcd still had the saved users and roles at `saved_until`."""

    noticed: datetime
    saved_until: datetime | None

    def is_saved_by(self, backup: datetime | None) -> bool:
        """Check whether a backup taken at this time contains the change."""
        return backup is not None and backup >= self.noticed


@dataclass(frozen=True, slots=True, kw_only=True)
class AuthMemory:
    """The `state` of the users and roles when this host last `checked` it. `noticed` and `saved_until` are as in `AuthChange`."""

    state: str
    checked: datetime
    noticed: datetime | None = None
    """None if a backup contains `state`."""
    saved_until: datetime | None = None
    claimed: datetime | None = None
    """When this host last undertook to take a backup for a change."""

    @property
    def change(self) -> AuthChange | None:
        """The change that is not known to be saved."""
        return None if self.noticed is None else AuthChange(self.noticed, self.saved_until)

    def after_backup(self, newest: datetime | None) -> AuthMemory:
        """Forget the change if the `newest` backup contains it."""
        return (
            replace(self, noticed=None, saved_until=None) if self.change and self.change.is_saved_by(newest) else self
        )


def observed(before: AuthMemory | None, state: str, now: datetime) -> AuthMemory:
    """Return the memory after etcd has reported `state`. Without a memory, any user or role may be unsaved."""
    if before is None:
        return AuthMemory(state=state, checked=now, noticed=None if state == NEVER_USED else now)
    if state == before.state:
        return replace(before, checked=now, noticed=before.noticed and min(before.noticed, now))
    saved_until = before.checked if before.noticed is None else before.saved_until
    return replace(before, state=state, checked=now, noticed=now, saved_until=saved_until)


def unsaved_change(own: AuthChange | None, entries: Sequence[Entry], newest: datetime | None) -> AuthChange | None:
    """Return a change that the `newest` backup does not contain, as noticed by this host or recorded by another."""
    recorded = (AuthChange(entry.auth_changed, entry.auth_saved) for entry in entries if entry.auth_changed is not None)
    changes = (change for change in (own, *recorded) if change is not None)
    return next((change for change in changes if newest is not None and not change.is_saved_by(newest)), None)


def auth_findings(cluster: str, change: AuthChange | None, now: datetime) -> list[Finding]:
    """Return the note about an unsaved `change`, if there is one."""
    if change is None:
        return []
    noticed = moment_text(change.noticed, now)
    return [AUTH_UNSAVED.at(cluster, f"a change to etcd users or roles (detected {noticed} UTC) is not backed up yet")]


def read_auth_memory(state: Path, cluster: str) -> AuthMemory | None:
    """Return the stored memory, or None if it is missing or corrupt."""
    try:
        stored = json.loads(read_note(StateDirectory(state).cluster(cluster).auth))
        return from_json(AuthMemory, stored, ignores_unknown=True)
    except OSError, ValueError:
        return None


def store_auth_memory(state: Path, cluster: str, memory: AuthMemory) -> None:
    """Replace the stored memory. If that fails, the next run notices the same change again."""
    with suppress(errors.BackstayError):
        write_note(LocalDisk(), StateDirectory(state).cluster(cluster).auth, json.dumps(to_json(memory)).encode())
