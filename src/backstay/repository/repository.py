"""Create and open repositories. An open repository gives access to its settings, its list of trusted keys and the
encryption keys that the user's private keys can decrypt.

Both `create` and `open_repository` verify signatures, and check the root key if the caller provides one. To read
backups, use `catalogue` and `points.reader`.
"""

import hashlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any

from backstay import errors
from backstay.blobs.interface import BlobStore, read_all
from backstay.crypto.key_services import KeyServices
from backstay.crypto.key_slots import LARGEST_SLOT, SlotIdentity, open_epoch, wrap_epoch
from backstay.crypto.object_encryption import PLAIN_EPOCH, EpochId, EpochKey
from backstay.crypto.signatures import LARGEST_DOCUMENT, SigningKey, read_document
from backstay.errors.suggest import advice
from backstay.repository import object_names
from backstay.repository.damage_reports import DamageReports
from backstay.repository.description import Description, Encryption, decode_description, encode_description
from backstay.repository.document_fields import head_of
from backstay.repository.lineage.signature_cache import CheckedManifests
from backstay.repository.trust.documents import (
    Trust,
    TrustedRecipient,
    TrustedWriter,
    decode_trust,
    encode_trust,
    require_description,
)
lazy from backstay.blobs.wrappers.prefetch import ahead
lazy from backstay.repository.losses import Losses
lazy from backstay.repository.run.reader import missing

Entropy = Callable[[int], bytes]
"""A function that returns the requested number of random bytes."""

type Documents = dict[str, Any]
"""Decoded manifests and notes, indexed by object name."""

FEWEST_RECIPIENTS = 2
_RESTORE_OR_REPAIR = (
    "stop whatever is deleting files from the repository, then run `backstay repair REPO` on a host that takes "
    "backups. If you need to restore a backup before the repair, run `backstay restore REPO --identity KIT --to "
    "restored.db`, where KIT is the recovery kit"
)


@dataclass(frozen=True, slots=True)
class Founding:
    """The settings and keys of a new repository."""

    encryption: Encryption
    recipients: tuple[TrustedRecipient, ...]
    writers: tuple[TrustedWriter, ...]
    root: SigningKey
    single_writer: bool = False
    other_roots: tuple[str, ...] = ()
    """The public root keys of other repositories that this repository also accepts."""
    has_replaced_root: bool = False
    """Whether `root` is a replacement for an earlier root key of this installation. If so, the new repository records
    the replacement in its signed list of trusted keys, as the existing repositories do.
    """


class Repository:
    """An open repository."""

    def __init__(
        self,
        store: BlobStore,
        description: Description,
        trust: Trust,
        identities: Sequence[SlotIdentity],
        services: KeyServices,
    ) -> None:
        self.store = store
        self.pin_store = store
        """The storage for pins, which mark a backup as in use. Commands that otherwise only read backups may write to it."""
        self.has_used_identity = False
        """Whether a private key has been used to decrypt a backup's encryption key."""
        self.description = description
        self.trust = trust
        self.services = services
        self.checked = CheckedManifests()
        self.changes_cache: Path | None = None
        """The directory used by `archive.changes_cache`, or None if caching is disabled."""
        self.documents: Documents | None = None
        """An optional cache that makes `read_documents` read each document only once. Enable it only for short operations."""
        self.damage_reports = DamageReports(store)
        self.losses: Losses | None = None
        """The files that have been declared permanently lost. None until they are loaded by `written_off`."""
        self.unchecked: tuple[str, ...] = ()
        """Descriptions of the checks that had to be skipped. Checks are skipped when the recovery kit is used to open a
        repository from which files are missing.
        """
        self.forwarding = ""
        """A warning that the repository has been moved to another location, or an empty string if it has not been moved."""
        self.warn: Callable[[str], None] = lambda text: None
        """A callback that reports a non-fatal warning to the user."""
        self.root_documents: dict[str, bytes] = {}
        """The raw, verified bytes of the repository description and trust documents, indexed by object name."""
        self.trust_history: Sequence[Trust] = (trust,)
        """All trust documents that were read, oldest first."""
        self._identities = tuple(identities)
        self._keys: dict[EpochId, EpochKey] = {}
        self._sought = 0

    @property
    def id(self) -> str:
        """The repository ID (32 hex digits)."""
        return self.description.repository

    @property
    def is_sealed(self) -> bool:
        """Whether the repository is encrypted."""
        return self.description.encryption is Encryption.SEALED

    @property
    def roots(self) -> tuple[str, ...]:
        """The currently valid public root keys."""
        return (self.trust.root,) if self.trust.root else self.description.root

    @property
    def former_roots(self) -> set[str]:
        """The public root keys that were replaced."""
        named = (trust.root for trust in self.trust_history if trust.root)
        return {*self.description.root, *named}.difference(self.roots)

    def is_signed_by(self, root: str) -> bool:
        """Check whether the root key with the public key `root` was used to create the repository or later replaced its
        root key.

        This requires a signature. It is not enough that the repository's description file lists the key, because anyone
        could have written that file.
        """
        description = self.root_documents.get(object_names.DESCRIPTION)
        if (
            description is not None
            and read_document(description, object_names.DESCRIPTION, is_checked=True).key == root
        ):
            return True
        return any(trust.root == root for trust in self.trust_history)

    @property
    def format(self) -> int:
        """The repository's format version, as recorded in its newest list of trusted keys. Most new metadata is written
        in the latest format, regardless of this value.
        """
        return self.trust.format

    def head_of(self, kind: str) -> dict[str, Any]:
        """Return the header fields for a new document in this repository."""
        return head_of(kind, self.id)

    def add_key(self, key: EpochKey) -> None:
        """Cache an epoch's encryption key so that `key_of` can return it without a private key."""
        self._keys[key.id] = key

    def add_identities(self, identities: Iterable[SlotIdentity]) -> None:
        """Add private keys with which to decrypt epoch keys."""
        self._identities += tuple(identities)

    def key_of(self, epoch: EpochId, where: str) -> EpochKey | None:
        """Return the encryption key for a key epoch (usually a day), or None if the repository is not encrypted.

        Raises `KeyUnavailable` if the key cannot be decrypted. `where` is the name of the object being read, for the
        error message.
        """
        if not self.is_sealed:
            return None
        if epoch not in self._keys:
            if epoch == PLAIN_EPOCH:
                raise errors.ObjectDamaged(
                    f"`{where}` is not encrypted",
                    where=where,
                    why="this repository must contain only encrypted backups",
                )
            slots = self._slots(epoch) if self._identities else []
            key = open_epoch(epoch, slots, self._identities, self.id)
            if key is None:
                raise errors.KeyUnavailable(
                    f"cannot decrypt `{where}`",
                    where=where,
                    why=f"none of the specified identities (private keys) can decrypt this file's encryption key {epoch}"
                    if self._identities
                    else "no identity (private key) was specified",
                    next_step=self.passphrase_advice(),
                )
            self._keys[epoch] = key
            self.has_used_identity = True
        return self._keys[epoch]

    def passphrase_advice(self) -> str:
        """Return advice on supplying a passphrase if the repository accepts one and no identity was given, otherwise an
        empty string.
        """
        if self._identities or all(recipient.passphrase is None for recipient in self.trust.recipients):
            return ""
        return (
            "this repository can be unlocked with a passphrase: add --passphrase or run `export "
            "BACKSTAY_PASSPHRASE=...` first; to use a key file instead, add --identity FILE"
        )

    def wrap(self, key: EpochKey, recipient: TrustedRecipient) -> bytes:
        """Encrypt an epoch key for a recipient. Raises `KeyServiceFailed`, `KeyServiceDenied`, `RepositoryNewer`."""
        return wrap_epoch(key, self.services.recipient(recipient.type, recipient.public), self.id)

    def require_trust(self, number: int, where: str) -> None:
        """Check that the repository still has version `number` of its list of trusted keys, which was current when the
        object `where` was written. Raises `RepositoryRolledBack` if that version is missing.
        """
        self.check_for_trust_document(number)
        if number > self.trust.number:
            raise errors.RepositoryRolledBack(
                f"`{object_names.trust(number)}` is missing",
                where=self.store.location,
                why=f"the missing file contains the list of trusted hosts that was in effect when `{where}` was "
                "written. Without that list, backstay might trust keys that have been revoked",
                next_step="if you have a replica of this repository, copy the missing file from the replica or use "
                "the replica instead",
            )

    def check_for_trust_document(self, number: int) -> None:
        """Reload the trust documents (the lists of authorised keys) if the document with the given number is newer than
        any read so far. Each number triggers at most one reload.
        """
        if number > max(self.trust.number, self._sought):
            self._sought = number
            self.read_trust()

    def refresh_trust(self) -> None:
        """Reload the trust documents if a newer one exists. Otherwise this costs only one small request."""
        try:
            self.store.stat(object_names.trust(self.trust.number + 1))
        except errors.BlobNotFound:
            return
        self.read_trust()

    def read_trust(self) -> None:
        """Reload the trust documents, which list who may write and decrypt backups. Raises `RepositoryRolledBack` if
        the document that was current before the reload has disappeared.
        """
        documents = dict(self.root_documents)
        history = _read_trust(self.store, self.description, documents)
        if self.trust.sha256 and all(trust.sha256 != self.trust.sha256 for trust in history):
            raise trust_rolled_back(self.trust.number, self.store.location)
        self.root_documents = documents
        self.trust_history = history
        self.trust = history[-1]

    def fetch(self, name: str) -> bytes:
        """Return the content of a small object. Raises `ObjectMissing`, or `ObjectDamaged` if it exceeds the maximum
        document size.
        """
        try:
            return read_all(self.store, name, limit_bytes=LARGEST_DOCUMENT)
        except errors.BlobTooLarge as problem:
            raise errors.ObjectDamaged(
                f"`{name}` exceeds the maximum size for this type of file", where=self.store.location, why=problem.what
            ) from problem
        except errors.BlobNotFound as problem:
            raise missing(name, self.store) from problem

    def fetch_all(self, wanted: Iterable[str]) -> Iterator[Callable[[], bytes]]:
        """Prefetch the small objects in `wanted`. Yield one function per object, in order, that returns its content or
        raises like `fetch`.
        """
        return ahead((partial(self.fetch, name) for name in wanted), self.store.features().reads_at_once)

    def read_documents[Document](
        self, listed: Sequence[str], decode: Callable[[str, bytes], Document]
    ) -> Iterator[Callable[[], Document]]:
        """Prefetch immutable objects as `fetch_all` does, and yield a function for each that returns
        `decode(name, content)`. Only successfully decoded documents are cached.
        """
        known = {} if self.documents is None else self.documents
        unread = dict.fromkeys(name for name in listed if name not in known)
        fetched = self.fetch_all(unread)

        def read(name: str, content: Callable[[], bytes]) -> Document:
            known[name] = document = decode(name, content())
            return document

        for name in listed:
            yield partial(read, name, next(fetched)) if name in unread else partial(known.__getitem__, name)

    def _slots(self, epoch: EpochId) -> list[tuple[str, bytes]]:
        found = []
        for blob in self.store.list(f"{object_names.KEYS}{epoch}/"):
            kind = object_names.slot_kind(blob.name)
            if kind is not None and blob.size <= LARGEST_SLOT:
                found.append((kind, self.fetch(blob.name)))
        return found


def create(
    store: BlobStore,
    founding: Founding,
    *,
    now: datetime,
    entropy: Entropy,
    keep: Callable[[Repository], None] = lambda _: None,
) -> Repository:
    """Create a repository at an empty location. `backstay.json` is written last, so its presence indicates a complete
    repository.

    The callback `keep` receives the new repository before the first write. If the callback raises an error, nothing is
    written.

    Raises `RepositoryExists` if the location is in use. An encrypted repository requires at least two recipients, one
    of them offline; otherwise `RecipientsTooFew` is raised.
    """
    if founding.encryption is Encryption.SEALED:
        require_recipients(founding.recipients)
    refuse_occupied(store)
    roots = tuple(dict.fromkeys((founding.root.public, *founding.other_roots)))
    description = Description(entropy(16).hex(), now, founding.encryption, founding.single_writer, roots)
    trust = Trust(1, now, founding.writers, founding.recipients)
    described = encode_description(description, founding.root)
    if founding.has_replaced_root:
        trust = replace(trust, root=founding.root.public, description=sha256_text(described))
    keep(Repository(store, description, trust, (), KeyServices({})))
    try:
        store.put(object_names.trust(1), encode_trust(trust, description.repository, "", founding.root))
        store.put(object_names.DESCRIPTION, described)
    except errors.BlobExists as problem:
        raise errors.RepositoryExists(
            "another process is creating a repository at this location", where=store.location
        ) from problem
    return open_repository(store, (), roots=(founding.root.public,))


def require_recipients(recipients: Sequence[TrustedRecipient]) -> None:
    """Raise `RecipientsTooFew` unless there are at least two recipients and one of them is offline."""
    count = len({recipient.public for recipient in recipients})
    offline = sum(recipient.offline and not recipient.is_service for recipient in recipients)
    if count < FEWEST_RECIPIENTS or not offline:
        raise errors.RecipientsTooFew(
            f"a repository requires at least {FEWEST_RECIPIENTS} recipients (keys that can decrypt the backups). One "
            "of them must be marked as offline, which means that it is kept on paper or in a safe. This repository "
            f"would have {count} in total, with {offline} marked as offline"
        )


def open_repository(
    store: BlobStore,
    identities: Sequence[SlotIdentity],
    *,
    roots: Sequence[str] = (),
    services: KeyServices | None = None,
) -> Repository:
    """Open the repository in `store`.

    If `roots` is given, the repository description must list at least one of those root keys. `services` provides
    access to recipients in key management services.

    Raises `RepositoryMissing`, `RepositoryNewer`, `RepositoryRolledBack` (for a different root key), `SignatureWrong`,
    `ChainBroken`, `ObjectMissing`, `ObjectDamaged` or a storage error.
    """
    try:
        data = read_all(store, object_names.DESCRIPTION, limit_bytes=LARGEST_DOCUMENT)
    except errors.BlobNotFound as problem:
        if any(object_names.parse_manifest_name(blob.name) for blob in store.list(object_names.MANIFESTS)):
            raise errors.ObjectMissing(
                f"this location contains backups, but `{object_names.DESCRIPTION}` has been deleted",
                where=store.location,
                why="this is the oldest file in the repository, so lifecycle rules and cleanup jobs delete it first",
                next_step=advice(_RESTORE_OR_REPAIR),
            ) from problem
        raise errors.RepositoryMissing("there is no repository at this location", where=store.location) from problem
    description = decode_description(data)
    if roots and not set(description.root) & set(roots):
        raise errors.RepositoryRolledBack(
            "the repository at this location has been replaced with a different one",
            where=store.location,
            why="each repository has a unique root key, and the key at this location does not match the one stored "
            "on this host",
        )
    documents = {object_names.DESCRIPTION: data}
    history = _read_trust(store, description, documents)
    repository = Repository(store, description, history[-1], identities, services or KeyServices({}))
    repository.root_documents = documents
    repository.trust_history = history
    return repository


def trust_rolled_back(number: int, location: str) -> errors.BackstayError:
    """Return the error for a trust document that was deleted or replaced after this host read it."""
    return errors.RepositoryRolledBack(
        f"the repository's list of trusted hosts (version {number}) has been deleted or replaced since this host last read it",
        where=location,
    )


def _read_trust(store: BlobStore, description: Description, documents: dict[str, bytes]) -> list[Trust]:
    """Return the trust documents, oldest first, and add the raw bytes of each valid one to `documents`."""
    numbers = sorted(filter(None, (object_names.trust_number(blob.name) for blob in store.list(object_names.TRUST))))
    if not numbers or numbers != list(range(1, len(numbers) + 1)):
        raise errors.ChainBroken(
            f"the list of trusted hosts is incomplete: a file under `{object_names.TRUST}` is missing",
            where=store.location,
            why=f"these files must be numbered consecutively from 1; found: {', '.join(map(str, numbers[:20])) or 'none'}",
            next_step=advice(_RESTORE_OR_REPAIR),
        )
    history: list[Trust] = []
    roots = description.root
    previous = ""
    for number in numbers:
        data = read_all(store, object_names.trust(number), limit_bytes=LARGEST_DOCUMENT)
        trust = decode_trust(data, number, description.repository, roots, previous)
        documents[object_names.trust(number)] = data
        history.append(trust)
        previous = trust.sha256
        if trust.root:
            roots = (trust.root,)
    if object_names.DESCRIPTION in documents:  # The description may be missing from a partially deleted repository.
        require_description(history[-1], documents[object_names.DESCRIPTION])
    return history


def refuse_occupied(store: BlobStore) -> None:
    """Raise `RepositoryExists` if `store` already contains repository files."""
    for prefix in (object_names.DESCRIPTION, *object_names.PREFIXES):
        if store.list(prefix):
            raise errors.RepositoryExists(
                "the location is not empty",
                where=store.location,
                why=f"it contains files whose names begin with `{prefix}`",
            )


def new_epoch(now: datetime, entropy: Entropy) -> EpochKey:
    """Generate a random epoch key whose ID contains the date of `now`."""
    return EpochKey(EpochId(int(f"{now:%Y%m%d}"), entropy(8)), entropy(32))


def sha256_text(data: bytes) -> str:
    """Return the SHA-256 of `data` in hex."""
    return hashlib.sha256(data).hexdigest()
