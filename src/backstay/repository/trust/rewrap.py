"""Update the key slots after the recipients change. A key slot is a copy of one epoch's encryption key, encrypted to
one recipient. Every trusted recipient should have a slot for every epoch, and no other slots should remain.

    add        decrypt the epoch key with an available identity and re-wrap it; no backup data is read or written
    remove     delete the slots of recipients that are no longer trusted

Slots are immutable. A slot is deleted only if its epoch has another slot that is kept. A slot that is locked in storage
remains until the lock expires, which is reported but is not an error.

Removed recipients can still decrypt earlier copies of the repository. They cannot decrypt backups from the next epoch,
which starts when the trust document changes.
"""

import os
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime

from backstay import errors
from backstay.blobs.interface import Answer
from backstay.crypto.object_encryption import EpochId
from backstay.crypto.signatures import SigningKey
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import Catalogue, read_catalogue
from backstay.repository.lineage.commit import put_once
from backstay.repository.losses import Losses
from backstay.repository.notes.write_offs import put_write_off
from backstay.repository.repository import Repository, sha256_text
from backstay.repository.trust.documents import TrustedRecipient
from backstay.telemetry import Progress, SilentProgress
from backstay.text.plural import counted

_NOT_WRAPPED = (errors.KeyServiceFailed, errors.KeyServiceDenied, errors.KeyUnavailable)
_NOT_DELETED = (errors.BlobLocked, errors.StorageDenied)


@dataclass(frozen=True, slots=True)
class MissingSlot:
    """A key slot that is missing for a recipient and epoch."""

    epoch: EpochId
    recipient: TrustedRecipient

    @property
    def name(self) -> str:
        """The name under which the slot will be stored."""
        return object_names.slot(self.epoch, self.recipient.id, self.recipient.type)


@dataclass(frozen=True, slots=True)
class RewrapPlan:
    """The key slots to add, and the names of the key slots to delete."""

    epochs: int
    missing: tuple[MissingSlot, ...]
    stale: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Rewrapped:
    """The result of updating the key slots. `failures` lists the slots that could not be added, with their errors, and
    `kept` lists the slots that could not be deleted.
    """

    added: int
    removed: int
    kept: tuple[str, ...]
    failures: tuple[tuple[MissingSlot, errors.BackstayError], ...]


def epochs(repository: Repository) -> Iterator[EpochId]:
    """Yield every key epoch that has key slots, oldest first."""
    found = {epoch for name in slot_names(repository) if (epoch := object_names.slot_epoch(name)) is not None}
    yield from sorted(found)


def slot_names(repository: Repository) -> list[str]:
    """Return the object names of all key slots."""
    return [
        blob.name for blob in repository.store.list(object_names.KEYS) if object_names.slot_epoch(blob.name) is not None
    ]


def require_all_trust(catalogue: Catalogue) -> None:
    """Raise `RepositoryRolledBack` if a backup refers to a missing trust document."""
    for problem in catalogue.damage:
        if isinstance(problem, errors.RepositoryRolledBack):
            raise problem


def plan_rewrap(
    repository: Repository, recipients: Sequence[TrustedRecipient], *, remove_stale: bool = True
) -> RewrapPlan:
    """Find the key slots (data keys encrypted for one recipient) that are missing for `recipients`. If `remove_stale`
    is set, also find the slots of all other recipients so that they can be removed.

    Removal needs the current list of recipients, because an older trust document may omit a valid recipient, which
    would then lose its slots. With `remove_stale`, `RepositoryRolledBack` is raised if a backup's trust document is
    missing.
    """
    if remove_stale:
        require_all_trust(read_catalogue(repository))
    there = slot_names(repository)
    present = set(there)
    trusted = {recipient.id for recipient in recipients}
    known = sorted({epoch for name in there if (epoch := object_names.slot_epoch(name)) is not None})
    wanted = (MissingSlot(epoch, recipient) for epoch in known for recipient in recipients)
    return RewrapPlan(
        len(known),
        tuple(slot for slot in wanted if slot.name not in present),
        tuple(name for name in there if remove_stale and object_names.slot_recipient(name) not in trusted),
    )


def rewrap(repository: Repository, plan: RewrapPlan, progress: Progress | None = None) -> Rewrapped:
    """Apply `plan`, adding and deleting as many key slots as possible.

    Slots that cannot be encrypted, or whose deletion is refused, are listed in the result. Other storage errors are
    propagated, and the call can then be retried.
    """
    watch = progress if progress is not None else SilentProgress()
    added, failures = 0, []
    watch.begin(f"wrapping {counted(len(plan.missing), 'key')}", None)
    for slot in plan.missing:
        try:
            key = repository.key_of(slot.epoch, slot.name)
            if key is not None:
                put_once(repository.store, slot.name, repository.wrap(key, slot.recipient))
                added += 1
                _lock_like_others(repository, slot)
        except _NOT_WRAPPED as problem:
            failures.append((slot, problem))
    removed, kept = _remove(repository, plan.stale)
    return Rewrapped(added, removed, tuple(kept), tuple(failures))


def note_slot_hashes(repository: Repository, recipient: TrustedRecipient, root: SigningKey, now: datetime) -> None:
    """Record and sign the hashes of a recipient's current key slots (the copies of the encryption keys that are
    encrypted to that recipient). These hashes then take precedence over those in the manifests.
    """
    names = (name for name in slot_names(repository) if object_names.slot_recipient(name) == recipient.id)
    hashes = {name: sha256_text(repository.fetch(name)) for name in names}
    put_write_off(repository, Losses(slots=hashes), root, now=now, entropy=os.urandom)


def _lock_like_others(repository: Repository, slot: MissingSlot) -> None:
    """Apply an object lock to a new key slot (an encryption key encrypted to one recipient), for as long as the other
    slots for that key are locked.

    Otherwise, deleting the new slot could make a locked backup impossible to decrypt.
    """
    store = repository.store
    if store.features().locks is Answer.NO:
        return
    # Ignore these errors: if the credentials cannot set object locks, they did not lock the other key slots either.
    with suppress(errors.LockUnsupported, errors.StorageDenied):
        others = store.list(f"{object_names.KEYS}{slot.epoch}/")
        until = max(filter(None, (store.locked_until(blob.name) for blob in others)), default=None)
        if until is not None and until > store.stat(slot.name).modified:
            store.lock(slot.name, until)


def _remove(repository: Repository, stale: Sequence[str]) -> tuple[int, list[str]]:
    """Delete key slots. Return the number deleted and the names of the slots that had to be kept."""
    removed: int = 0
    kept: list[str] = []
    going = set(stale)
    held = {object_names.slot_epoch(name) for name in slot_names(repository) if name not in going}
    for name in stale:
        if object_names.slot_epoch(name) not in held:
            kept.append(name)
            continue
        try:
            repository.store.delete(name)
            removed += 1
        except _NOT_DELETED:
            kept.append(name)
    return removed, kept
