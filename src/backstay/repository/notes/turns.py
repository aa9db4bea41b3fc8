"""Notes that coordinate the hosts of a cluster to avoid duplicate work. They are only an optimisation, and no backup
depends on them.

The following objects are stored under `turns/<cluster>/`:

    hosts/<key>-20261125020003           a host's heartbeat
    claims/20261124020001-<lineage>-0    the first claim on the backup that follows the backup taken at this time
    claims/20261124140731-extra-0        the same for an extra backup
    notices/4711                         a claim on the notification about the object created at this revision
    notices/archived-<backup>-120-4800   the revision range of the change archive after this backup
    notices/auth-state-on-7              when a host first saw this revision of etcd's users and roles
    notices/auth-backup-2026112514       a claim on this hour's backup for a change to users or roles
"""

import contextlib
import hashlib
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta

from backstay import errors
from backstay.crypto.signatures import SigningKey, sign_document
from backstay.repository.document_fields import Fields, time_text
from backstay.repository.repository import Repository
lazy from backstay.repository.notes.note import read_notes

PREFIX = "turns/"
_KEPT_CLAIMS = 8
_ARCHIVED = re.compile(r"/archived-([0-9a-f]{16}-[0-9]+)-([0-9]{1,19})-([0-9]{1,19})$")
_NOTICES_KEPT = timedelta(days=30)


@dataclass(frozen=True, slots=True)
class Heartbeat:
    """A heartbeat, which shows that a host was running at `time`.

    The `saved` field is the time of the host's last backup. `alerts` lists the alerts that the host has sent and not
    yet resolved.
    """

    time: datetime
    saved: datetime | None
    alerts: tuple[str, ...]
    host: str = ""
    rpo: timedelta | None = None
    """The RPO from the host's backstay.toml, which determines when the next heartbeat is due. Older heartbeats do not
    include it.
    """


@dataclass(frozen=True, slots=True)
class Claim:
    """A record that a host claimed a task, such as a backup, at `time`."""

    time: datetime
    host: str


@dataclass(frozen=True, slots=True)
class ArchivedRange:
    """A contiguous range of revisions, from `first` to `last`, that has been archived since `backup`. If another host
    archived the range, `host` is its name.
    """

    backup: str
    first: int
    last: int
    host: str = ""

    def has_change_after(self, revision: int) -> bool:
        """Check whether the range includes both `revision` and the next revision."""
        return self.first <= revision < self.last


class TurnNotes:
    """The coordination notes (heartbeats and claims) of one cluster. The methods propagate storage errors."""

    def __init__(self, repository: Repository, cluster: str) -> None:
        self._repository = repository
        self._hosts = f"{PREFIX}{_short_hash(cluster)}/hosts/"
        self._claims = f"{PREFIX}{_short_hash(cluster)}/claims/"
        self._notices = f"{PREFIX}{_short_hash(cluster)}/notices/"

    def read_heartbeats(self) -> Mapping[str, Heartbeat]:
        """Return the newest heartbeat of each trusted host, indexed by host label."""
        newest = _newest_of_each_key(self._names(self._hosts))
        if not newest:
            return {}
        notes = read_notes(self._repository, self._hosts, _one_of(newest), "heartbeat", _decode_heartbeat)
        return {heartbeat.host: heartbeat for _, heartbeat in notes}

    def put_heartbeat(self, heartbeat: Heartbeat, key: SigningKey) -> None:
        """Store a heartbeat and delete all other heartbeats signed with the same key. Even heartbeats with a later
        timestamp are deleted, because they may have been written while the clock was wrong.
        """
        own = f"{self._hosts}{_short_hash(key.public)}-"
        name = own + _stamp(heartbeat.time)
        fields: dict[str, object] = {"time": time_text(heartbeat.time), "alerts": list(heartbeat.alerts)}
        if heartbeat.saved is not None:
            fields["saved"] = time_text(heartbeat.saved)
        if heartbeat.rpo is not None:
            fields["rpo"] = round(heartbeat.rpo.total_seconds())
        self._repository.store.put(name, self._signed("heartbeat", fields, key), create_only=False)
        self._delete(other for other in self._names(own) if other != name)

    def claim(self, lineage: str, after: datetime, number: int, now: datetime, key: SigningKey) -> Claim | None:
        """Claim the next backup for this host, so that the other hosts do not also take it. `after` is the time of the
        previous backup. If another host already has a valid claim, return that claim.
        """
        return self._claim(f"{self._claims}{_stamp(after)}-{lineage}-{number}", now, key)

    def claim_notice(self, create_revision: int, noticed: datetime, key: SigningKey) -> Claim | None:
        """Claim the task of sending the notification about a deleted namespace. If another host has already claimed the
        task, return that host's claim.

        The namespace is identified by its creation revision so that its name is not exposed in storage.
        """
        return self._claim(f"{self._notices}{create_revision}", noticed, key)

    def claim_archived(self, archived: ArchivedRange, now: datetime, key: SigningKey) -> None:
        """Publish the revision range of this host's archive batches for other hosts, which cannot decrypt them."""
        self._claim(f"{self._notices}archived-{archived.backup}-{archived.first}-{archived.last}", now, key)

    def claim_auth_state(self, state: str, now: datetime, key: SigningKey) -> Claim | None:
        """Record that this host has seen the given `state` of etcd's users and roles. If another host recorded the same
        state first, return that host's record.
        """
        return self._claim(f"{self._notices}auth-state-{state}", now, key)

    def claim_auth_backup(self, now: datetime, key: SigningKey) -> Claim | None:
        """Claim the task of taking a backup after a change to etcd's users or roles, so that only one host takes it. If
        a host has already claimed the task within the last hour, return that claim.
        """
        hour = timedelta(hours=1)
        previous, current = (
            f"{self._notices}auth-backup-{time.astimezone(UTC):%Y%m%d%H}" for time in (now - hour, now)
        )
        notes = read_notes(self._repository, previous, _one_of([previous]), "claim", _decode_claim)
        recent = next((claim for _, claim in notes if abs(now - claim.time) < hour), None)
        return recent or self._claim(current, now, key)

    def read_archived(self, lineage: str, revisions: Collection[int]) -> Iterator[ArchivedRange]:
        """Yield the revision ranges that hosts have reported as archived and that contain both one of `revisions` and
        the revision after it.
        """
        for name in self._names(f"{self._notices}archived-{lineage}-"):
            if (parts := _ARCHIVED.search(name)) is None:
                continue
            archived = ArchivedRange(parts[1], int(parts[2]), int(parts[3]))
            if any(map(archived.has_change_after, revisions)):
                notes = read_notes(self._repository, name, _one_of([name]), "claim", _decode_claim)
                yield from (replace(archived, host=claim.host) for _, claim in notes)

    def prune_notices(self, now: datetime) -> None:
        """Delete the objects under `notices/` that are more than 30 days old."""
        stored = self._repository.store.list(self._notices)
        self._delete(blob.name for blob in stored if now - blob.modified > _NOTICES_KEPT)

    def _claim(self, name: str, now: datetime, key: SigningKey) -> Claim | None:
        try:
            self._repository.store.put(name, self._signed("claim", {"time": time_text(now)}, key))
        except errors.BlobExists:
            notes = read_notes(self._repository, name, _one_of([name]), "claim", _decode_claim)
            return notes[0][1] if notes else None
        return None

    def prune(self) -> None:
        """Delete superseded heartbeats and old backup claims."""
        heartbeats = self._names(self._hosts)
        self._delete(sorted({*heartbeats} - {*_newest_of_each_key(heartbeats)}))
        self._delete(self._names(self._claims)[:-_KEPT_CLAIMS])

    def _signed(self, kind: str, fields: dict[str, object], key: SigningKey) -> bytes:
        return sign_document(self._repository.head_of(kind) | fields, key)

    def _names(self, prefix: str) -> list[str]:
        return [blob.name for blob in self._repository.store.list(prefix)]

    def _delete(self, names: Iterable[str]) -> None:
        with contextlib.suppress(errors.StorageDenied, errors.BlobLocked):
            for name in names:
                self._repository.store.delete(name)


def _newest_of_each_key(sorted_names: Iterable[str]) -> list[str]:
    return list({name.rpartition("-")[0]: name for name in sorted_names}.values())


def _one_of(names: Iterable[str]) -> re.Pattern[str]:
    return re.compile("|".join(map(re.escape, names)))


def _short_hash(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def _stamp(time: datetime) -> str:
    return f"{time.astimezone(UTC):%Y%m%d%H%M%S}"


def _decode_heartbeat(fields: Fields, host: str) -> Heartbeat:
    saved = fields.time("saved") if fields.has("saved") else None
    rpo = fields.duration("rpo") if fields.has("rpo") else None
    return Heartbeat(time=fields.time("time"), saved=saved, alerts=fields.texts("alerts"), host=host, rpo=rpo)


def _decode_claim(fields: Fields, host: str) -> Claim:
    return Claim(time=fields.time("time"), host=host)
