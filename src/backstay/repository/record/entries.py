"""Audit log entries. They contain timestamps, host and repository names, IDs and codes, but no etcd keys or values."""

from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import Enum
from typing import Any, NamedTuple

from backstay.crypto.object_encryption import damaged
from backstay.repository.document_fields import LONGEST_DURATION, Fields
from backstay.repository.typed_fields import decode_fields, encode_fields

OK = "ok"
"""The result code for a successful operation."""
JOINED, ROLLED_BACK = "joined", "rolled-back"
"""The result codes for a recovery that added a member to a running cluster, and for a recovery that was rolled back."""
WRITTEN_OFF = "written-off"
"""The result code for the deletion of a backup that was corrupt and could not be repaired."""
STALE = "snapshot-stale"
"""The result code for a backup that exists but is stale, and therefore does not count towards the RPO."""
RETIRED = "retired"
"""The result code of the audit log entry which records that a cluster has been retired. Its RPO and RTO no longer apply
from then on. If the cluster was renamed, the entry's `subject` field contains the new name.
"""


class Kind(Enum):
    """The type of event that an audit log entry records."""

    BACKUP = "backup"
    DRILL = "drill"
    BREAK = "break"
    RECOVERY = "recovery"
    DELETION = "deletion"
    VERDICT = "verdict"
    DEFRAGMENTATION = "defragmentation"
    MOVE = "move"
    OBJECT_RESTORE = "object-restore"
    KEY_RESTORE = "key-restore"
    SILENCE = "silence"


class RepositoryRpo(NamedTuple):
    """The RPO configured in backstay.toml for the named repository."""

    name: str
    rpo: timedelta


@dataclass(frozen=True, slots=True, kw_only=True)
class Promise:
    """The recovery objectives configured in backstay.toml. `retention` is a human-readable description."""

    rpo: timedelta
    rto: timedelta
    retention: str
    repositories: tuple[RepositoryRpo, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordedProblem:
    """A problem recorded in a health assessment. If only the affected host could observe the underlying error or
    finding, `cause` contains its code.
    """

    code: str
    repository: str = ""
    cause: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Entry:
    """One audit log event. `result` is `OK` or a code that describes the outcome. `subject` is usually the ID of a
    backup or recovery.

    `repository` is a name from backstay.toml, or empty if the entry refers to the repository in which it is stored.
    Each attribute is a stored field. To add a field, add an attribute with a default; format 1 will not store it.
    """

    kind: Kind
    time: datetime
    host: str = ""
    result: str = OK
    repository: str = ""
    subject: str = ""
    milliseconds: int | None = None
    level: str = ""
    """For a drill (restore test), the verification level that it reached."""
    previous: datetime | None = None
    """For a backup, the time of its lineage's previous backup, ignoring backups of stale data. This makes it possible
    to detect that the previous backup's entry is missing from the audit log.
    """
    keys: int | None = None
    """For a backup, the key count that is used to detect data loss (see the `max_key_loss` setting)."""
    revision: int | None = None
    """For a backup, its etcd revision. With this value, a host can detect that etcd's revision has gone backwards even
    if it has no private key or local state.
    """
    extra: bool = False
    """For a backup, whether it is an extra (unscheduled) backup."""
    made: datetime | None = None
    """For a deletion, the time at which the deleted backup was taken."""
    restored: datetime | None = None
    """For a recovery, the timestamp of the restored data. It is set only if later writes were, or may have been, discarded."""
    last_discarded: datetime | None = None
    """For a recovery, the time of the last discarded write, if known."""
    promise: Promise | None = None
    troubles: tuple[RecordedProblem, ...] = ()
    outage: bool = False
    """For a health assessment, whether etcd is down, meaning that several scheduled runs did not find a healthy member."""
    auth_changed: datetime | None = None
    """In a health assessment entry, the time at which a change to etcd's users or roles was detected. None unless there
    is such a change that has not been backed up yet.
    """
    auth_saved: datetime | None = None
    """The last time at which etcd's users and roles still matched the backup, if known. Set only in a health assessment
    that reports a change to them (`auth_changed`).
    """
    user: str = ""
    """The login name of the operator who performed the action, or an empty string if none was recorded."""
    count: int | None = None
    """For a restore, the number of objects or etcd keys written. For a defragmentation, the number of members."""
    until: datetime | None = None
    """For an alert silence, its end time. An entry without an end time cancels a silence."""
    reason: str = ""
    """For an alert silence, the reason given by the operator."""
    origin: str = ""
    """For a repository move, the old location."""
    destination: str = ""
    """For a repository move, the new location."""


def retirement(time: datetime, new_name: str = "") -> Entry:
    """Return the audit log entry that retires a cluster, after which its recovery objectives no longer apply."""
    return Entry(kind=Kind.VERDICT, time=time, result=RETIRED, subject=new_name)


def encode_entry(entry: Entry) -> dict[str, Any]:
    """Encode an audit log entry, omitting empty fields."""
    return encode_fields(entry)


def decode_entry(fields: Fields) -> Entry:
    """Decode an entry written by `encode_entry`. Raises `ObjectDamaged` or `RepositoryNewer`."""
    entry = decode_fields(Entry, fields)
    if (entry.milliseconds or 0) > LONGEST_DURATION:
        raise damaged(fields.where, "the `milliseconds` field has an invalid value")
    return entry
