"""The entries of the record. They have times, names of hosts and repositories, ids and codes, but no key or value of etcd."""

from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import Enum
from typing import Any, NamedTuple

from backstay.crypto.object_encryption import damaged
from backstay.repository.document_fields import LONGEST_DURATION, Fields
from backstay.repository.typed_fields import decode_fields, encode_fields

OK = "ok"
"""The result of anything that has succeeded."""
JOINED, ROLLED_BACK = "joined", "rolled-back"
"""The results of a recovery that has added a member to a running cluster, and of one that was undone."""
WRITTEN_OFF = "written-off"
"""The result of the deletion of a backup that was damaged beyond repair."""
STALE = "snapshot-stale"
"""The result of a backup that exists, but counts for no RPO."""
RETIRED = "retired"
"""The result of the verdict with which the promise to a cluster ends. For a renamed cluster, `subject` is its new name."""


class Kind(Enum):
    """What an entry is about."""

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
    """The RPO of the repository with this name in backstay.toml."""

    name: str
    rpo: timedelta


@dataclass(frozen=True, slots=True, kw_only=True)
class Promise:
    """What backstay.toml has promised. `retention` is for people."""

    rpo: timedelta
    rto: timedelta
    retention: str
    repositories: tuple[RepositoryRpo, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordedProblem:
    """A trouble in a verdict. `cause` is the code of the error or finding behind it, if only the host could see that."""

    code: str
    repository: str = ""
    cause: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Entry:
    """One event. `result` is `OK`, or says what went wrong. `subject` is the id of a backup or of a recovery.

    `repository` is a name from backstay.toml; it is empty if the entry is about the repository that holds it.
    The attributes are the stored fields. For a new one, add an attribute with a default; format 1 will not store it.
    """

    kind: Kind
    time: datetime
    host: str = ""
    result: str = OK
    repository: str = ""
    subject: str = ""
    milliseconds: int | None = None
    level: str = ""
    """Of a drill: the level of verification that it has reached."""
    previous: datetime | None = None
    """Of a backup: the time of the backup before it in its lineage. It shows whether the record lacks that one."""
    keys: int | None = None
    """Of a backup: how many of its keys count for `max_key_loss`."""
    revision: int | None = None
    """Of a backup: etcd's revision. It shows a host without a key or a memory that etcd has gone back."""
    extra: bool = False
    """Of a backup: whether it is an extra one."""
    made: datetime | None = None
    """Of a deletion: the time of the deleted backup."""
    restored: datetime | None = None
    """Of a recovery: the time of the restored data, if later writes were discarded or may have been."""
    last_discarded: datetime | None = None
    """Of a recovery: the time of the last discarded write, if it is known."""
    promise: Promise | None = None
    troubles: tuple[RecordedProblem, ...] = ()
    outage: bool = False
    """Of a verdict: whether its host has found no member of etcd serving, in several runs."""
    auth_changed: datetime | None = None
    """Of a verdict: when a change to etcd's users or roles was noticed, if no backup contains it yet."""
    auth_saved: datetime | None = None
    """Of such a verdict: the last time at which etcd still had the saved users and roles, if it is known."""
    user: str = ""
    """Of an operator's action: the login name of the operator. It is empty for a scheduled action."""
    count: int | None = None
    """Of a restore: the number of objects or etcd keys that were written. Of a defragmentation: the number of members."""
    until: datetime | None = None
    """Of a silence: its end. An entry without it ends a silence early."""
    reason: str = ""
    """Of a silence: the reason that the operator gave."""
    origin: str = ""
    """Of a move: the old location."""
    destination: str = ""
    """Of a move: the new location."""


def retirement(time: datetime, new_name: str = "") -> Entry:
    """The entry that ends the promise to a cluster."""
    return Entry(kind=Kind.VERDICT, time=time, result=RETIRED, subject=new_name)


def encode_entry(entry: Entry) -> dict[str, Any]:
    """The fields of an entry. Empty ones are left out."""
    return encode_fields(entry)


def decode_entry(fields: Fields) -> Entry:
    """The reverse of `encode_entry`. Raises `ObjectDamaged`, `RepositoryNewer`."""
    entry = decode_fields(Entry, fields)
    if (entry.milliseconds or 0) > LONGEST_DURATION:
        raise damaged(fields.where, "the `milliseconds` field has an invalid value")
    return entry
