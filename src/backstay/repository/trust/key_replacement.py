"""Rotate a repository's private keys: the recovery kit, the identities that decrypt backups, or both.

Each epoch (usually a day) has its own encryption key. A key slot is a file that contains this key, encrypted for one
identity. The steps are:

    1  add a key slot for each new identity to every epoch
    2  verify that the new identities can decrypt the backups
    3  use the new root key to re-sign the notes that the old root key signed
    4  store one trust document that lists the new keys instead of the old keys
    5  repeat 1 and 2 for any epoch started in the meantime, record the new slots' hashes and delete the old slots

The old keys remain in effect until step 4, when the new keys take over. Each step is idempotent, so repeating the call
completes an interrupted rotation.
"""

import os
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime

from backstay import errors
from backstay.blobs.interface import lifecycle_of
from backstay.crypto.key_slots import AgeIdentity, recipient_id
from backstay.crypto.object_encryption import EpochId, decode_header
from backstay.crypto.signatures import SigningKey, read_document, sign_document
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.commit import put_once
from backstay.repository.losses import Losses
from backstay.repository.notes import recipient_proofs
from backstay.repository.notes.note import INVALID
from backstay.repository.notes.write_offs import put_write_off, written_off
from backstay.repository.repository import Repository, sha256_text
from backstay.repository.trust.documents import TrustedRecipient
from backstay.repository.trust.rewrap import RewrapPlan, epochs, plan_rewrap, require_all_trust, rewrap, slot_names
from backstay.repository.trust.update import hosts_with_backups, put_trust, require_root
from backstay.telemetry import Progress

_SIGNED_BY_ROOT = (object_names.CONFIRMATIONS, object_names.WRITE_OFFS, object_names.RELEASES, recipient_proofs.PREFIX)


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyReplacement:
    """A key rotation: the new recipients with their private keys, the public keys that they replace and an optional new
    root key.
    """

    recipients: Mapping[TrustedRecipient, AgeIdentity]
    old: frozenset[str]
    root: SigningKey | None

    def recipients_after(self, repository: Repository) -> tuple[TrustedRecipient, ...]:
        """Return the repository's recipients as they will be after the rotation."""
        staying = (recipient for recipient in repository.trust.recipients if recipient.public not in self.old)
        return tuple(dict.fromkeys((*staying, *self.recipients)))

    def is_stored(self, repository: Repository) -> bool:
        """Check whether the trust document with the new keys has been stored (step 4)."""
        has_root = self.root is None or repository.roots == (self.root.public,)
        return has_root and self.recipients_after(repository) == repository.trust.recipients


@dataclass(frozen=True, slots=True, kw_only=True)
class Replaced:
    """The result of a key rotation.

    Each epoch (usually a day) has its own encryption key, which is stored in a separate key slot for each recipient.
    `unopened` lists the epochs that at least one new private key cannot decrypt. `locked` lists the other epochs in
    which an old recipient's slot could not be deleted.
    """

    is_changed: bool
    unopened: frozenset[EpochId]
    locked: frozenset[EpochId]
    keeps_versions: bool
    """Whether the storage is known to be versioned, so that deleted key slots remain as old versions."""
    hosts: tuple[str, ...]
    """The hosts that take the backups."""


def replace_keys(
    repository: Repository, root: SigningKey, replacement: KeyReplacement, *, now: datetime, progress: Progress
) -> Replaced:
    """Rotate keys using the current `root` key. `repository` must have an identity that can decrypt its backups.

    Raises `KeyUnavailable` before revoking the old keys if the new keys cannot decrypt the newest backup. Errors from
    `put_trust` and the storage are propagated.
    """
    require_root(repository, root)
    catalogue = read_catalogue(repository)
    require_all_trust(catalogue)
    repository.add_identities(replacement.recipients.values())
    is_new = not replacement.is_stored(repository)
    if is_new:
        _require_opened(repository, _add_slots(repository, replacement, progress))
        new_root = None if replacement.root == root else replacement.root
        if new_root is not None:
            _sign_notes_again(repository, new_root)
        put_trust(repository, root, now=now, recipients=replacement.recipients_after(repository), new_root=new_root)
        repository.read_trust()
    # An old key slot may be deleted only after the new keys have been tested on its epoch. List the old slots before
    # that test, so that a slot added in the meantime is not deleted.
    listed = _old_slots(repository, replacement)
    unopened = _add_slots(repository, replacement, progress)
    _note_hashes(repository, replacement, unopened, replacement.root or root, now)
    replaced_slots = tuple(name for name in listed if object_names.slot_epoch(name) not in unopened)
    deleted = rewrap(repository, RewrapPlan(0, (), replaced_slots))
    locked = frozenset(filter(None, map(object_names.slot_epoch, deleted.kept)))
    return Replaced(
        is_changed=is_new or deleted.removed > 0,
        unopened=unopened,
        locked=locked,
        keeps_versions=lifecycle_of(repository.store).is_versioned,
        hosts=tuple(hosts_with_backups(repository, catalogue)),
    )


def _add_slots(repository: Repository, replacement: KeyReplacement, progress: Progress) -> frozenset[EpochId]:
    """Give the new private keys access to the backups and test them (steps 1 and 2). Each epoch, which usually lasts a
    day, has its own encryption key. Return the epochs that at least one of the new private keys cannot decrypt.
    """
    rewrap(repository, plan_rewrap(repository, tuple(replacement.recipients), remove_stale=False), progress)
    catalogue = read_catalogue(repository)
    unopened: set[EpochId] = set()
    for recipient, identity in replacement.recipients.items():
        proofs = recipient_proofs.prove(repository, catalogue, recipient, [identity])
        unopened.update(proof.epoch for proof in proofs if not proof.opened)
    return frozenset(unopened)


def _require_opened(repository: Repository, unopened: frozenset[EpochId]) -> None:
    """Raise `KeyUnavailable` unless the new keys can decrypt the newest backup.

    A failure to decrypt older backups is normally tolerated, because a corrupt backup must not prevent the old keys
    from being revoked. It is not tolerated if the private keys that the user supplied could not decrypt anything at
    all.
    """
    if not repository.is_sealed:
        return
    newest = {decode_header(point.sealed, point.where).epoch for point in read_catalogue(repository).points[-1:]}
    opened = set(epochs(repository)) - unopened
    lacks_identity = bool(unopened) and not repository.has_used_identity
    if lacks_identity or not newest <= opened:
        raise errors.KeyUnavailable(
            "the old keys were not revoked, because the new keys cannot decrypt the backups",
            where=repository.store.location,
            why="none of the specified private keys can decrypt all backups, so backstay cannot give the new keys "
            "access to them",
            next_step="add --identity FILE with a private key that can decrypt the backups",
        )


def _note_hashes(
    repository: Repository, replacement: KeyReplacement, unopened: frozenset[EpochId], root: SigningKey, now: datetime
) -> None:
    """Record the hashes of the new key slots (the encrypted copies of the backup encryption keys) in a signed note.

    The manifests do not contain these hashes, so without the note, `verify` and `repair` could not detect a corrupt
    slot.
    """
    # Discard the cached list of files that were declared lost. These declarations may be signed by the root key, so
    # replacing that key changes which of them are valid.
    repository.losses = None
    proven = [epoch for epoch in epochs(repository) if epoch not in unopened]
    names = {object_names.slot(epoch, new.id, new.type) for epoch in proven for new in replacement.recipients}
    unnoted = names.intersection(slot_names(repository)) - written_off(repository).slots.keys()
    hashes = {name: sha256_text(repository.fetch(name)) for name in unnoted}
    put_write_off(repository, Losses(slots=hashes), root, now=now, entropy=os.urandom)


def _old_slots(repository: Repository, replacement: KeyReplacement) -> list[str]:
    old = set(map(recipient_id, replacement.old))
    return [name for name in slot_names(repository) if object_names.slot_recipient(name) in old]


def _sign_notes_again(repository: Repository, new_root: SigningKey) -> None:
    """Use the new root key to re-sign the metadata that the old root key signed, such as declarations of lost files.
    This is step 3 of the key rotation.

    The old signatures cannot remain valid, because anyone who has the old key could then forge metadata that allows
    backups to expire.
    """
    for prefix in _SIGNED_BY_ROOT:
        for blob in repository.store.list(prefix):
            try:
                note = read_document(repository.fetch(blob.name), blob.name)
            except INVALID:
                continue
            if note.key in repository.roots:
                signed = sign_document(note.fields, new_root)
                folder = blob.name.rpartition("/")[0]
                put_once(repository.store, f"{folder}/{sha256_text(signed)[:16]}", signed)
