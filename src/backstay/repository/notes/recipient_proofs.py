"""Dated proofs that a recipient's identity opens the backups. `backstay recipient test` tests an identity and stores the proof.

    proofs/20261125/5d1c9f3a77e2b014     signed by a writer the repository trusts, or by its root key

The test opens the slot of every epoch. With the key in the slot, it opens the private part of a manifest of that epoch, so it also
detects a slot with a wrong key. The proof records how many epochs could be opened. "Last proven" is the time of the newest test
that opened all epochs.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime

from backstay import errors
from backstay.crypto.key_slots import SlotIdentity, open_epoch
from backstay.crypto.object_encryption import EpochId, EpochKey, decode_header
from backstay.crypto.signatures import SigningKey, sign_document
from backstay.repository import object_names
from backstay.repository.document_fields import Fields, time_text
from backstay.repository.lineage.catalogue import Catalogue
from backstay.repository.lineage.commit import put_once
from backstay.repository.lineage.manifest import Manifest, open_facts
from backstay.repository.notes.note import read_notes, writer
from backstay.repository.repository import Entropy, Repository
from backstay.repository.trust.documents import TrustedRecipient
lazy from backstay.repository.run.reader import Keys
lazy from backstay.repository.trust.rewrap import epochs

PREFIX = "proofs/"
_NAME = re.compile(r"proofs/[0-9]{8}/[0-9a-f]{16}")
_RECIPIENT = "[0-9a-f]{16}"


@dataclass(frozen=True, slots=True)
class EpochProof:
    """Whether a recipient's identity opened one epoch. If it did not, `why` is the reason."""

    epoch: EpochId
    opened: bool
    why: str = ""


@dataclass(frozen=True, slots=True)
class RecipientProof:
    """How many of all `epochs` the identity of a recipient opened."""

    recipient: str
    opened: int
    epochs: int

    @property
    def is_whole(self) -> bool:
        """Whether there were epochs, and all of them opened."""
        return self.epochs > 0 and self.opened == self.epochs


@dataclass(frozen=True, slots=True)
class KeyProof:
    """The results of one test of keys. `by` is the label of the signer."""

    time: datetime
    recipients: tuple[RecipientProof, ...]
    by: str = ""


def prove(
    repository: Repository, catalogue: Catalogue, recipient: TrustedRecipient, identities: Sequence[SlotIdentity]
) -> list[EpochProof]:
    """Try to open every epoch through the recipient's own slot. Raises only the storage's own errors."""
    samples: dict[EpochId, Manifest] = {}
    for manifest in catalogue.points:
        samples.setdefault(decode_header(manifest.sealed, manifest.where).epoch, manifest)
    return [_prove(repository, epoch, samples.get(epoch), recipient, identities) for epoch in epochs(repository)]


def _prove(
    repository: Repository,
    epoch: EpochId,
    sample: Manifest | None,
    recipient: TrustedRecipient,
    identities: Sequence[SlotIdentity],
) -> EpochProof:
    name = object_names.slot(epoch, recipient.id, recipient.type)
    try:
        key = open_epoch(epoch, [(recipient.type, repository.fetch(name))], identities, repository.id)
        if key is None:
            return EpochProof(epoch, False, "its key file in the repository cannot be decrypted")
        if sample is not None:
            open_facts(sample, repository.id, _only(key))
    except _NOT_OPENED as problem:
        return EpochProof(
            epoch,
            False,
            "the repository does not contain a key file for it"
            if isinstance(problem, errors.ObjectMissing)
            else str(problem),
        )
    return EpochProof(epoch, True)


def _only(key: EpochKey) -> Keys:
    return lambda epoch, where: key


def put_proof(repository: Repository, proof: KeyProof, key: SigningKey, entropy: Entropy) -> None:
    """Store a proof. Raises `SigningKeyInvalid` for a key that the repository does not trust."""
    if _signer(repository, key.public) is None:
        raise errors.SigningKeyInvalid(
            "cannot store the decryption test result because the repository does not trust the signing key",
            where=repository.store.location,
            why=f"the result must be signed by a trusted host or by the root key, but the signing key in use is {key.public}",
        )
    document = sign_document(
        repository.head_of("proof")
        | {
            "time": time_text(proof.time),
            "recipients": [
                {"id": recipient.recipient, "opened": recipient.opened, "epochs": recipient.epochs}
                for recipient in proof.recipients
            ],
        },
        key,
    )
    put_once(repository.store, f"{PREFIX}{proof.time.astimezone(UTC):%Y%m%d}/{entropy(8).hex()}", document)


def read_proofs(repository: Repository) -> tuple[KeyProof, ...]:
    """All valid proofs, oldest first."""
    return tuple(proof for _, proof in read_named_proofs(repository))


def read_named_proofs(repository: Repository) -> tuple[tuple[str, KeyProof], ...]:
    """All valid proofs, oldest first, each with the name of its object."""
    return read_notes(repository, PREFIX, _NAME, "proof", _decode, _signer)


def last_proven(proofs: Sequence[KeyProof]) -> Mapping[str, datetime]:
    """When each recipient (by id) last opened all epochs. Recipients that never did are absent."""
    return {recipient.recipient: proof.time for proof in proofs for recipient in proof.recipients if recipient.is_whole}


_NOT_OPENED = (
    errors.ObjectMissing,
    errors.ObjectDamaged,
    errors.KeyUnavailable,
    errors.KeyServiceFailed,
    errors.KeyServiceDenied,
)


def _signer(repository: Repository, key: str) -> str | None:
    """The label of the owner if `key` is the root key or the key of a trusted writer; None for every other key."""
    if key in repository.roots:
        return "the root key"
    return writer(repository, key)


def _decode(fields: Fields, by: str) -> KeyProof:
    return KeyProof(fields.time("time"), tuple(_recipient(recipient) for recipient in fields.objects("recipients")), by)


def _recipient(fields: Fields) -> RecipientProof:
    proof = RecipientProof(fields.text("id", _RECIPIENT), fields.number("opened"), fields.number("epochs"))
    fields.finish()
    return proof
