"""Decryption tests, which check that a recipient's private key can decrypt the backups.

`backstay recipient test` runs the test and stores a timestamped result:

    proofs/20261125/5d1c9f3a77e2b014     signed by a trusted writer or by the repository's root key

The test decrypts the recipient's key slot for every key epoch. If the epoch has a retained backup, the test also
decrypts its manifest's private section, which detects a slot that contains the wrong key. The result records how many
epochs could be decrypted. A recipient's last successful test is the newest one that decrypted all epochs.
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
    """The result of decrypting one key epoch with a recipient's private key. `why` is the reason if decryption failed."""

    epoch: EpochId
    opened: bool
    why: str = ""


@dataclass(frozen=True, slots=True)
class RecipientProof:
    """The result of testing a recipient's private key: how many of the repository's encryption keys (one per epoch) it
    could decrypt, and how many there are.
    """

    recipient: str
    opened: int
    epochs: int

    @property
    def is_whole(self) -> bool:
        """Whether there is at least one key epoch and all epochs were decrypted."""
        return self.epochs > 0 and self.opened == self.epochs


@dataclass(frozen=True, slots=True)
class KeyProof:
    """The results of one decryption test. `by` is the label of the signer."""

    time: datetime
    recipients: tuple[RecipientProof, ...]
    by: str = ""


def prove(
    repository: Repository, catalogue: Catalogue, recipient: TrustedRecipient, identities: Sequence[SlotIdentity]
) -> list[EpochProof]:
    """Try to decrypt every key epoch using the recipient's key slot. Decryption failures are returned, whereas storage
    errors are raised.
    """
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
    """Sign and store the result of a decryption test. Raises `SigningKeyInvalid` if the repository does not trust the
    signing key.
    """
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
    """Return all valid decryption test results, oldest first."""
    return tuple(proof for _, proof in read_named_proofs(repository))


def read_named_proofs(repository: Repository) -> tuple[tuple[str, KeyProof], ...]:
    """Return all valid decryption test results with their object names, oldest first."""
    return read_notes(repository, PREFIX, _NAME, "proof", _decode, _signer)


def last_proven(proofs: Sequence[KeyProof]) -> Mapping[str, datetime]:
    """Map each recipient ID to the time of its last fully successful decryption test. Recipients that have never passed
    a test are omitted.
    """
    return {recipient.recipient: proof.time for proof in proofs for recipient in proof.recipients if recipient.is_whole}


_NOT_OPENED = (
    errors.ObjectMissing,
    errors.ObjectDamaged,
    errors.KeyUnavailable,
    errors.KeyServiceFailed,
    errors.KeyServiceDenied,
)


def _signer(repository: Repository, key: str) -> str | None:
    """Return the owner's label if `key` is the root key or belongs to a trusted writer, otherwise None."""
    if key in repository.roots:
        return "the root key"
    return writer(repository, key)


def _decode(fields: Fields, by: str) -> KeyProof:
    return KeyProof(fields.time("time"), tuple(_recipient(recipient) for recipient in fields.objects("recipients")), by)


def _recipient(fields: Fields) -> RecipientProof:
    proof = RecipientProof(fields.text("id", _RECIPIENT), fields.number("opened"), fields.number("epochs"))
    fields.finish()
    return proof
