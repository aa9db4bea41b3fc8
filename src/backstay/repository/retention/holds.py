"""Retention holds: signed documents that prevent the deletion of backups until a given date or until the hold is
released.

    holds/5d1c9f3a77e2b014                      the hold: backups, reason and expiry time
    holds/5d1c9f3a77e2b014-released-0c5be1f2    its release: time and reason

Holds and releases are never modified or deleted, so the repository records who held and released each backup. Failures
favour keeping backups: an unreadable hold is an error, and a release that cannot be verified is ignored. Release names
are random so that an attacker cannot block a release by taking its name.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import partial

from backstay import errors
from backstay.crypto.signatures import SigningKey, read_document, sign_document
from backstay.errors.suggest import advice
from backstay.formats.break_kind import BreakKind
from backstay.repository import format_1, object_names
from backstay.repository.document_fields import FORMAT_1, Fields, open_document, time_text
from backstay.repository.lineage.commit import put_once
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.repository import Entropy, Repository
lazy from backstay.repository.notes.write_offs import written_off

PREFIX = "holds/"
LONGEST_REASON = 500
_DAMAGED = (errors.ObjectDamaged, errors.SignatureWrong)
_BREAK_KINDS = {kind.code: kind for kind in BreakKind if kind is not BreakKind.CHANGES_LOST}
_ID = re.compile(r"[0-9a-f]{16}")
_RELEASE = re.compile(r"([0-9a-f]{16})-released-[0-9a-f]{8}")


@dataclass(frozen=True, slots=True)
class HoldRelease:
    """A record of who lifted a retention hold, when and why. `stored` is the time at which the storage received the record."""

    time: datetime
    reason: str
    by: str
    stored: datetime
    recovery: str = ""
    """The ID (`RecoveryRecord.member`) of the recovery that ended the retention hold, or an empty string if the hold
    was ended in another way.
    """


@dataclass(frozen=True, slots=True)
class Hold:
    """A retention hold on the backups whose IDs are in `points`.

    If `until` is None, the hold lasts until it is released. `by` is the label of the writer that signed it.
    """

    id: str
    time: datetime
    reason: str
    until: datetime | None
    points: tuple[str, ...]
    by: str = ""
    release: HoldRelease | None = None
    break_kind: BreakKind | None = None
    """The kind of history break (evidence of data loss) that was detected after the first backup in this hold. None if
    the hold was placed for another reason.
    """
    repeats: str = ""
    """The ID of the original hold, if this hold is a copy that a repair created. Repository format 1 does not store
    this field, so call `is_repetition_of` instead of reading it.
    """

    @property
    def is_for_deletion(self) -> bool:
        """Whether the hold was placed because etcd keys were deleted. Restoring the keys resolves this kind of data loss."""
        return self.break_kind is not None and self.break_kind.is_deletion

    @property
    def is_suspicion(self) -> bool:
        """Whether the hold was set for data loss that is only suspected, because normal cluster activity could also
        explain the evidence.
        """
        return self.break_kind is not None and self.break_kind.is_suspicion

    def is_repetition_of(self, original: Hold) -> bool:
        """Check whether this retention hold is a copy of `original`. A repair makes such a copy to protect the backup
        that replaces a lost one.
        """
        if self.repeats:
            return self.repeats == original.id
        return any(self.id == format_1.repeated_hold_id(original.id, point) for point in self.points[:1])

    def is_active(self, now: datetime) -> bool:
        """Check whether the hold is in effect at `now`, meaning that it has neither been released nor expired."""
        return self.release is None and (self.until is None or now < self.until)

    def forbids_deletion(self, now: datetime, grace: timedelta) -> bool:
        """Check whether the hold prevents its backups from being deleted.

        A hold continues to protect its backups for the `grace` period after it is released, in case an attacker
        released it. An expired hold has no grace period.
        """
        if self.release is not None and now - max(self.release.time, self.release.stored) >= grace:
            return False
        return self.until is None or now < self.until


def held_backups(holds: Iterable[Hold], now: datetime) -> set[str]:
    """Return the IDs of the backups that have an active retention hold."""
    return {backup for hold in holds if hold.is_active(now) for backup in hold.points}


def put_hold(
    repository: Repository,
    points: Sequence[Manifest],
    reason: str,
    until: datetime | None,
    key: SigningKey,
    *,
    now: datetime,
    entropy: Entropy,
    break_kind: BreakKind | None = None,
    repeats: str = "",
) -> Hold:
    """Store a retention hold on the given backups.

    Raises `SigningKeyInvalid` if the repository does not trust the signing key.
    """
    by = _require_trusted(repository, key)
    document = repository.head_of("hold")
    name = entropy(8).hex()
    if break_kind is not None:
        document["break"] = break_kind.code
    if break_kind is BreakKind.CHANGES_LOST:
        document["in_archive"] = True
    if repeats:
        document["repeats"] = repeats
    hold = Hold(
        name, now, reason, until, tuple(point.id for point in points), by, break_kind=break_kind, repeats=repeats
    )
    document |= {
        "id": hold.id,
        "time": time_text(now),
        "reason": reason,
        "until": None if until is None else time_text(until),
        "points": [{"lineage": point.lineage, "sequence": point.sequence} for point in points],
    }
    put_once(repository.store, f"{PREFIX}{hold.id}", sign_document(document, key))
    return hold


def release_hold(
    repository: Repository,
    hold: Hold,
    reason: str,
    key: SigningKey,
    *,
    now: datetime,
    entropy: Entropy,
    recovery: str = "",
) -> Hold:
    """Lift a retention hold. If the hold was already lifted, the time and reason recorded then remain in effect. May
    raise `SigningKeyInvalid`.
    """
    by = _require_trusted(repository, key, maintains=True)
    document = repository.head_of("hold-release") | {"id": hold.id, "time": time_text(now), "reason": reason}
    if recovery:
        document["recovery"] = recovery
    put_once(repository.store, f"{PREFIX}{hold.id}-released-{entropy(4).hex()}", sign_document(document, key))
    return replace(hold, release=hold.release or HoldRelease(now, reason, by, now, recovery))


def read_holds(
    repository: Repository, *, only_breaks: bool = False, damage: list[errors.BackstayError] | None = None
) -> tuple[Hold, ...]:
    """Return the retention holds, oldest first. If `only_breaks` is true, return only the holds placed after a
    suspected data loss in etcd (a history break).

    A corrupt hold raises `ObjectDamaged` or `SignatureWrong`, unless an operator has acknowledged the corruption. If a
    `damage` list is given, these errors are appended to it instead, but they are still raised for history break holds.
    A hold in a newer format raises `RepositoryNewer`.
    """
    listed = {blob.name.removeprefix(PREFIX): blob.modified for blob in repository.store.list(PREFIX)}
    named: dict[str, list[str]] = {}
    for name in listed:
        named.setdefault(_released(name), []).append(name)
    ids = sorted(filter(_ID.fullmatch, listed))
    documents = repository.read_documents([PREFIX + name for name in ids], partial(_decode_hold, repository))
    found = []
    for name, decoded in zip(ids, documents, strict=True):
        try:
            hold = decoded()
        except _DAMAGED as problem:
            if PREFIX + name in written_off(repository).files:
                continue
            if damage is None or format_1.is_break_hold(name):
                raise
            damage.append(problem)
            continue
        if only_breaks and hold.break_kind is None:
            continue
        releases = (
            _release(repository, name, release_name, listed[release_name]) for release_name in named.get(name, ())
        )
        valid = [release for release in releases if release is not None]
        found.append(replace(hold, release=min(valid, key=lambda release: release.time, default=None)))
    return tuple(sorted(found, key=lambda hold: (hold.time, hold.id)))


def unreadable_holds(repository: Repository) -> list[str]:
    """Return the object names of the retention holds that are corrupt."""
    names = []
    for blob in repository.store.list(PREFIX):
        try:
            if _ID.fullmatch(blob.name.removeprefix(PREFIX)):
                _decode_hold(repository, blob.name, repository.fetch(blob.name))
        except _DAMAGED:
            names.append(blob.name)
    return names


def _decode_hold(repository: Repository, where: str, data: bytes) -> Hold:
    # A retention hold remains in effect after the key that signed it is revoked. This is safe even if an attacker wrote
    # the hold with a stolen key, because a hold can only prevent deletions.
    fields, by = _open(repository, where, data, "hold", is_hold=True)
    hold = Hold(
        _own_id(fields, where.removeprefix(PREFIX)),
        fields.time("time"),
        fields.text("reason", longest=LONGEST_REASON),
        _optional_time(fields, "until"),
        tuple(_point(point) for point in fields.objects("points")),
        by,
    )
    if fields.format == FORMAT_1:
        fields.finish()
        return replace(hold, break_kind=format_1.break_kind(hold.id, hold.reason))
    return replace(
        hold,
        break_kind=_break_kind(fields),
        repeats=fields.text("repeats", _ID.pattern) if fields.has("repeats") else "",
    )


def _break_kind(fields: Fields) -> BreakKind | None:
    if not fields.has("break"):
        return None
    kind = fields.choice("break", _BREAK_KINDS)
    is_in_archive = fields.has("in_archive") and fields.flag("in_archive")
    return BreakKind.CHANGES_LOST if is_in_archive else kind


def _released(name: str) -> str:
    """If the repository object `name` records the removal of a retention hold, return the ID of that hold. Otherwise,
    return an empty string.
    """
    found = _RELEASE.fullmatch(name)
    return found[1] if found else ""


def _release(repository: Repository, name: str, release_name: str, stored: datetime) -> HoldRelease | None:
    """Read the signed document that lifts the retention hold `name`. Return None if the document cannot be verified."""
    where = PREFIX + release_name
    try:
        fields, by = _open(repository, where, repository.fetch(where), "hold-release", is_hold=False)
        _own_id(fields, name)
        release = HoldRelease(fields.time("time"), fields.text("reason", longest=LONGEST_REASON), by, stored)
        if fields.format == FORMAT_1:
            release = replace(release, recovery=format_1.decode_recovery(release.reason))
        elif fields.has("recovery"):
            release = replace(release, recovery=fields.text("recovery"))
        fields.finish()
    except _INVALID:
        return None
    return release


_INVALID = (errors.ObjectDamaged, errors.ObjectMissing, errors.SignatureWrong)


def _open(repository: Repository, where: str, data: bytes, kind: str, *, is_hold: bool) -> tuple[Fields, str]:
    document = read_document(data, where)
    writer = repository.trust.writer(document.key)
    if writer is None or not (writer.maintains or is_hold):
        raise errors.SignatureWrong(
            f"`{where}` is not signed by a host that is authorised to write this file", where=where
        )
    return open_document(document.fields, kind, where, repository.id), writer.label


def _own_id(fields: Fields, name: str) -> str:
    """Return the hold ID from a signed document, after checking that it matches the document's file name. Without this
    check, the document that releases one retention hold could be copied to release another.
    """
    if fields.text("id") != name:
        raise errors.SignatureWrong(
            f"the signed contents of `{fields.where}` specify a different file name, which means that the file was "
            "copied or renamed",
            where=fields.where,
        )
    return name


def _optional_time(fields: Fields, name: str) -> datetime | None:
    value = fields.take(name)
    return None if value is None else Fields({name: value}, fields.where).time(name)


def _point(fields: Fields) -> str:
    point = f"{fields.text('lineage', object_names.LINEAGE)}-{fields.number('sequence', 1)}"
    fields.finish()
    return point


def _require_trusted(repository: Repository, key: SigningKey, *, maintains: bool = False) -> str:
    writer = repository.trust.writer(key.public)
    if writer is None or writer.revoked is not None or (maintains and not writer.maintains):
        raise errors.SigningKeyInvalid(
            "this host is not authorised to add or remove deletion protection for backups",
            where=repository.store.location,
            why=f"this host's key is {key.public}",
            next_step=advice(
                "run the command on a host that is authorised to delete backups; these hosts are marked `maintains` "
                "in the output of `backstay maintainers REPO`"
            ),
        )
    return writer.label
