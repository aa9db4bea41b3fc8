"""Track changes to etcd's users, roles and passwords on this host.

etcd does not report these changes to watchers, so they are missing from the change archive and are saved only by a
backup.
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
"""The auth state of an etcd cluster that has never had a user or role."""


class AuthChange(NamedTuple):
    """A change to etcd's users or roles.

    `noticed` is when the change was detected, so any backup taken from then on contains it. `saved_until` is the last
    time at which the backups were known to have up-to-date users and roles.
    """

    noticed: datetime
    saved_until: datetime | None

    def is_saved_by(self, backup: datetime | None) -> bool:
        """Check whether a backup taken at the given time contains the change."""
        return backup is not None and backup >= self.noticed


@dataclass(frozen=True, slots=True, kw_only=True)
class AuthMemory:
    """This host's record of etcd's users and roles.

    `state` is the auth state that etcd reported at the time `checked`. `saved_until` is the last time at which the
    backups were known to have up-to-date users and roles.
    """

    state: str
    checked: datetime
    noticed: datetime | None = None
    """When a change to etcd's users, roles or passwords was detected, or None if their current state has been backed up."""
    saved_until: datetime | None = None
    claimed: datetime | None = None
    """When this host last claimed responsibility for backing up a change to etcd's users, roles or passwords."""

    @property
    def change(self) -> AuthChange | None:
        """The change to etcd's auth configuration that may not be in a backup yet, or None."""
        return None if self.noticed is None else AuthChange(self.noticed, self.saved_until)

    def after_backup(self, newest: datetime | None) -> AuthMemory:
        """Return this record with the pending change to users or roles cleared if the latest backup, taken at `newest`,
        contains the change.
        """
        return (
            replace(self, noticed=None, saved_until=None) if self.change and self.change.is_saved_by(newest) else self
        )


def observed(before: AuthMemory | None, state: str, now: datetime) -> AuthMemory:
    """Update the record of changes to etcd's users and roles with the latest observation (`state`), and return the new
    record. On the first check, any existing users and roles are treated as not backed up.
    """
    if before is None:
        return AuthMemory(state=state, checked=now, noticed=None if state == NEVER_USED else now)
    if state == before.state:
        return replace(before, checked=now, noticed=before.noticed and min(before.noticed, now))
    saved_until = before.checked if before.noticed is None else before.saved_until
    return replace(before, state=state, checked=now, noticed=now, saved_until=saved_until)


def unsaved_change(own: AuthChange | None, entries: Sequence[Entry], newest: datetime | None) -> AuthChange | None:
    """Return a change to etcd's users or roles that is missing from the latest backup, taken at `newest`. The change
    may have been detected by this host or logged by another host.

    Returns None if there is no such change, or if there is no backup yet.
    """
    recorded = (AuthChange(entry.auth_changed, entry.auth_saved) for entry in entries if entry.auth_changed is not None)
    changes = (change for change in (own, *recorded) if change is not None)
    return next((change for change in changes if newest is not None and not change.is_saved_by(newest)), None)


def auth_findings(cluster: str, change: AuthChange | None, now: datetime) -> list[Finding]:
    """Return a finding for an auth change that has not been backed up, or an empty list if `change` is None."""
    if change is None:
        return []
    noticed = moment_text(change.noticed, now)
    return [AUTH_UNSAVED.at(cluster, f"a change to etcd users or roles (detected {noticed} UTC) is not backed up yet")]


def read_auth_memory(state: Path, cluster: str) -> AuthMemory | None:
    """Read the saved auth tracking state. Returns None if the file is missing or corrupt."""
    try:
        stored = json.loads(read_note(StateDirectory(state).cluster(cluster).auth))
        return from_json(AuthMemory, stored, ignores_unknown=True)
    except OSError, ValueError:
        return None


def store_auth_memory(state: Path, cluster: str, memory: AuthMemory) -> None:
    """Save the auth tracking state. Write errors are ignored because the next run detects the same change again."""
    with suppress(errors.BackstayError):
        write_note(LocalDisk(), StateDirectory(state).cluster(cluster).auth, json.dumps(to_json(memory)).encode())
