"""Key slots and identities. A key slot is an epoch key wrapped (encrypted) for one recipient, and an identity is the
private key that unwraps it.

Each recipient has its own slot, `keys/<epoch>/<recipient>.<type>`, and any one slot is enough to recover the epoch key.
This module implements the `age` type; `key_services` implements `vault-transit` and `aws-kms`. A slot contains the key
in hex followed by a newline, so an age slot can be decrypted manually with `age -d -i identity.txt SLOT`. A key
management service also receives the `SlotContext` and unwraps a slot only in the same context.

Writers need only the public keys. A passphrase also acts as an age identity, which is derived with Argon2id from the
passphrase and a salt in the trust document.
"""

import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol

lazy from cryptography.hazmat.primitives.kdf.argon2 import Argon2id

from backstay import errors
from backstay.crypto.object_encryption import EpochId, EpochKey
lazy from backstay.crypto import bech32
lazy from backstay.crypto.identity_files import mistyped, no_identity
lazy from backstay.crypto.pasted_keys import age_identities_in
lazy from backstay.crypto.pyrage_import import pyrage

AGE = "age"
SALT_SIZE = 16
LARGEST_SLOT = 1 << 20
_ONLY_AGE = (
    "a repository requires an age public key (`age1...`). Run `age-keygen -y FILE` to print the public key for an "
    "existing private key, or `backstay init` with --new-identity FILE to generate a new key pair. SSH and gpg keys "
    "can only be used for standalone files"
)


class SlotContext(NamedTuple):
    """The repository and epoch to which a wrapped key is bound. A key management service refuses to unwrap the key in
    any other context.
    """

    repository: str
    epoch: EpochId


class SlotRecipient(Protocol):
    """A public key for which epoch keys are wrapped."""

    @property
    def type(self) -> str:
        """The key slot type for this recipient, which is also the slot's file extension."""
        ...

    @property
    def public(self) -> str:
        """The public key in the format used in trust documents."""
        ...

    def wrap(self, secret: bytes, context: SlotContext) -> bytes:
        """Encrypt `secret` and return the key slot. A key management service may raise `KeyServiceFailed` or
        `KeyServiceDenied`.
        """
        ...


class SlotIdentity(Protocol):
    """A private key that unwraps key slots."""

    @property
    def type(self) -> str:
        """The type of key slot that this identity can unwrap."""
        ...

    @property
    def public(self) -> str:
        """The identity's public key in the format used in trust documents."""
        ...

    def unwrap(self, slot: bytes, context: SlotContext) -> bytes | None:
        """Decrypt a key slot. Return None if the slot is corrupt or belongs to another recipient.

        A key management service may raise `KeyServiceFailed` or `KeyServiceDenied`, in which case the caller should try
        the other slots.
        """
        ...


def recipient_id(public: str) -> str:
    """Return the recipient ID (16 hex digits) that is used in the file names of its key slots."""
    return hashlib.sha256(public.encode()).hexdigest()[:16]


@dataclass(frozen=True, slots=True)
class AgeRecipient:
    """An age X25519 public key. The constructor raises `RecipientInvalid` if the key is not valid."""

    public: str
    type = AGE

    def __post_init__(self) -> None:
        self._key()

    def wrap(self, secret: bytes, context: SlotContext) -> bytes:
        """Encrypt `secret` and return the key slot as an age file."""
        return bytes(pyrage.encrypt(secret, [self._key()]))

    def _key(self) -> Any:
        try:
            return pyrage.x25519.Recipient.from_str(self.public)
        except pyrage.RecipientError as problem:
            shown = "AGE-SECRET-KEY-..." if self.public.upper().startswith("AGE-SECRET") else self.public[:80]
            why = "this is an SSH key" if self.public.startswith(("ssh-", "ecdsa-", "sk-")) else str(problem)
            raise errors.RecipientInvalid(f"cannot encrypt to `{shown}`", why=why, next_step=_ONLY_AGE) from problem


@dataclass(frozen=True, slots=True)
class AgeIdentity:
    """An age X25519 identity (private key)."""

    secret: str = field(repr=False)
    type = AGE

    @property
    def public(self) -> str:
        """The public key that corresponds to this identity."""
        return str(self._key().to_public())

    def unwrap(self, slot: bytes, context: SlotContext) -> bytes | None:
        return self.decrypt(slot)

    def decrypt(self, sealed: bytes) -> bytes | None:
        """Decrypt an age file. Return None if the file is corrupt or was encrypted for another recipient."""
        try:
            return bytes(pyrage.decrypt(sealed, [self._key()]))
        except pyrage.DecryptError:
            return None

    def _key(self) -> Any:
        try:
            return pyrage.x25519.Identity.from_str(self.secret)
        except pyrage.IdentityError:
            raise errors.IdentityInvalid("the private key (AGE-SECRET-KEY-1...) is mistyped or incomplete") from None


def identity_of(secret: bytes) -> AgeIdentity:
    """Create an age identity from a 32-byte X25519 secret."""
    return AgeIdentity(bech32.encode("age-secret-key-", secret).upper())


def read_identities(text: str, where: str) -> tuple[AgeIdentity, ...]:
    """Parse the age identities in a key file, which may be pasted or quoted text (see `pasted_keys`). Raise
    `IdentityInvalid` if a key is mistyped or none is found.
    """
    found = []
    for secret, line in age_identities_in(text):
        identity = AgeIdentity(secret)
        try:
            identity.public  # noqa: B018  # raises an error if the identity is mistyped
        except errors.BackstayError as problem:
            raise mistyped(secret, f"{where}:{line}") from problem
        found.append(identity)
    if not found:
        raise no_identity(text, where)
    return tuple(found)


@dataclass(frozen=True, slots=True)
class PassphraseRule:
    """The Argon2id parameters for deriving an identity from a passphrase. They are stored in the trust document."""

    salt: bytes
    iterations: int = 3
    lanes: int = 4
    memory_kib: int = 256 << 10

    def __post_init__(self) -> None:
        # Limit the parameters, because a malicious trust document could otherwise exhaust this process's memory.
        if not (8 <= len(self.salt) <= 64 and 1 <= self.iterations <= 64 and 1 <= self.lanes <= 64):
            raise ValueError(
                "the Argon2id passphrase parameters contain an invalid salt, iteration count or lane count"
            )
        if not 8 * self.lanes <= self.memory_kib <= 4 << 20:
            raise ValueError(
                f"the Argon2id passphrase parameters contain an invalid memory size: {self.memory_kib} KiB"
            )

    def identity(self, passphrase: str) -> AgeIdentity:
        """Derive an age identity from `passphrase`."""
        derived = Argon2id(
            salt=self.salt, length=32, iterations=self.iterations, lanes=self.lanes, memory_cost=self.memory_kib
        ).derive(passphrase.encode())
        return identity_of(derived)


def wrap_epoch(key: EpochKey, recipient: SlotRecipient, repository: str) -> bytes:
    """Wrap an epoch key for one recipient and return the key slot. Errors from `recipient.wrap` are propagated."""
    return recipient.wrap(key.secret.hex().encode() + b"\n", SlotContext(repository, key.id))


def open_epoch(
    epoch: EpochId, slots: Iterable[tuple[str, bytes]], identities: Sequence[SlotIdentity], repository: str
) -> EpochKey | None:
    """Return the epoch key from the first slot that one of `identities` can unwrap, or None. Each slot is a (type,
    content) pair.

    `KeyServiceFailed` or `KeyServiceDenied` is raised only if no other identity can unwrap the key.
    """
    failure: errors.BackstayError | None = None
    held = list(slots)
    for identity in sorted(
        identities, key=lambda slot_identity: slot_identity.type != AGE
    ):  # Try age identities first because they do not need network access.
        for kind, slot in held:
            if identity.type != kind:
                continue
            try:
                content = identity.unwrap(slot, SlotContext(repository, epoch))
            except (errors.KeyServiceFailed, errors.KeyServiceDenied) as problem:
                failure = problem
                continue
            if content is None:
                continue
            try:
                return EpochKey(epoch, bytes.fromhex(content.decode("ascii")))
            except ValueError:
                continue  # The slot was decrypted but does not contain a valid key.
    if failure is not None:
        raise failure
    return None
