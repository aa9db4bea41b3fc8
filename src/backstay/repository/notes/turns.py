"""The notes with which the hosts of one cluster take turns. They only save work: no backup depends on them.

turns/<cluster>/hosts/<key>-20261125020003          a heartbeat of one host
turns/<cluster>/claims/20261124020001-<lineage>-0   the first claim of the backup that follows the one of this time
turns/<cluster>/claims/20261124140731-extra-0       the same for an extra backup
turns/<cluster>/notices/4711                        the claim of the notice about what etcd had created at this revision
turns/<cluster>/notices/archived-<backup>-120-4800  the claim that the archive after this backup has these revisions
turns/<cluster>/notices/auth-state-on-7             when a host first saw this revision of etcd's users and roles
turns/<cluster>/notices/auth-backup-2026112514      the claim of this hour's backup for a change to users or roles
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
    """A host has run at `time`. `saved` is the time of its own last backup. `alerts` has those that it has sent, and not ended."""

    time: datetime
    saved: datetime | None
    alerts: tuple[str, ...]
    host: str = ""
    rpo: timedelta | None = None
    """That of its backstay.toml, by which the next heartbeat is due. Older heartbeats do not contain it."""


@dataclass(frozen=True, slots=True)
class Claim:
    """A host has begun a backup at `time`."""

    time: datetime
    host: str


@dataclass(frozen=True, slots=True)
class ArchivedRange:
    """The archive after `backup` has every revision from `first` to `last`. `host` has stored it, if that is another one."""

    backup: str
    first: int
    last: int
    host: str = ""

    def has_change_after(self, revision: int) -> bool:
        """Whether it has the state at `revision`, and the change that has ended it."""
        return self.first <= revision < self.last


class TurnNotes:
    """The notes about one cluster. The methods raise the errors of the storage."""

    def __init__(self, repository: Repository, cluster: str) -> None:
        self._repository = repository
        self._hosts = f"{PREFIX}{_short_hash(cluster)}/hosts/"
        self._claims = f"{PREFIX}{_short_hash(cluster)}/claims/"
        self._notices = f"{PREFIX}{_short_hash(cluster)}/notices/"

    def read_heartbeats(self) -> Mapping[str, Heartbeat]:
        """The newest heartbeat of each trusted host, by its label."""
        newest = _newest_of_each_key(self._names(self._hosts))
        if not newest:
            return {}
        notes = read_notes(self._repository, self._hosts, _one_of(newest), "heartbeat", _decode_heartbeat)
        return {heartbeat.host: heartbeat for _, heartbeat in notes}

    def put_heartbeat(self, heartbeat: Heartbeat, key: SigningKey) -> None:
        """Store a heartbeat, and delete the others of this key: a wrong clock may have given one of them a later time."""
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
        """Claim the backup that follows the one of the time `after`. Returns the valid claim of a host that was faster, if any."""
        return self._claim(f"{self._claims}{_stamp(after)}-{lineage}-{number}", now, key)

    def claim_notice(self, create_revision: int, noticed: datetime, key: SigningKey) -> Claim | None:
        """Claim the notice about a deleted namespace, whose name the storage must not learn. Returns as `claim` does."""
        return self._claim(f"{self._notices}{create_revision}", noticed, key)

    def claim_archived(self, archived: ArchivedRange, now: datetime, key: SigningKey) -> None:
        """Tell the hosts that cannot decrypt the batches of this one how far they reach."""
        self._claim(f"{self._notices}archived-{archived.backup}-{archived.first}-{archived.last}", now, key)

    def claim_auth_state(self, state: str, now: datetime, key: SigningKey) -> Claim | None:
        """Record that etcd's users and roles have this `state`. Returns the claim of a host that saw it earlier, if any."""
        return self._claim(f"{self._notices}auth-state-{state}", now, key)

    def claim_auth_backup(self, now: datetime, key: SigningKey) -> Claim | None:
        """Claim a backup for a change to users or roles. Returns the claim of such a backup within the last hour, if any."""
        hour = timedelta(hours=1)
        previous, current = (
            f"{self._notices}auth-backup-{time.astimezone(UTC):%Y%m%d%H}" for time in (now - hour, now)
        )
        notes = read_notes(self._repository, previous, _one_of([previous]), "claim", _decode_claim)
        recent = next((claim for _, claim in notes if abs(now - claim.time) < hour), None)
        return recent or self._claim(current, now, key)

    def read_archived(self, lineage: str, revisions: Collection[int]) -> Iterator[ArchivedRange]:
        """The valid claims of archives that have the change after one of `revisions`."""
        for name in self._names(f"{self._notices}archived-{lineage}-"):
            if (parts := _ARCHIVED.search(name)) is None:
                continue
            archived = ArchivedRange(parts[1], int(parts[2]), int(parts[3]))
            if any(map(archived.has_change_after, revisions)):
                notes = read_notes(self._repository, name, _one_of([name]), "claim", _decode_claim)
                yield from (replace(archived, host=claim.host) for _, claim in notes)

    def prune_notices(self, now: datetime) -> None:
        """Delete the claims of old notices."""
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
        """Delete the notes that no host reads any more."""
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
