"""Key slots: epoch keys, each wrapped (encrypted) to one recipient, and the identities, which are the secret keys that unwrap them.

Every recipient has its own slot, `keys/<epoch>/<recipient>.<type>`, and any one slot opens the epoch. This module implements
the type `age`; `key_services` implements `vault-transit` and `aws-kms`. A slot holds the key in hex and a newline, so that
`age -d -i identity.txt SLOT` opens an age slot by hand. A key service also gets the `SlotContext`, and unwraps a slot only in the
same context.

A writer needs only the public keys. A passphrase is an age identity too: Argon2id derives it from the passphrase and a salt in
the trust document.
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
    """The repository and the epoch of a wrapped key. A key service refuses to unwrap a slot in any other context."""

    repository: str
    epoch: EpochId


class SlotRecipient(Protocol):
    """A public key to which epoch keys are wrapped."""

    @property
    def type(self) -> str:
        """The type of its slots, which is also the suffix of their names."""
        ...

    @property
    def public(self) -> str:
        """The public key as trust documents write it."""
        ...

    def wrap(self, secret: bytes, context: SlotContext) -> bytes:
        """A slot that holds `secret`. A key service may raise `KeyServiceFailed` and `KeyServiceDenied`."""
        ...


class SlotIdentity(Protocol):
    """A secret key that unwraps slots."""

    @property
    def type(self) -> str:
        """The type of the slots that it opens."""
        ...

    @property
    def public(self) -> str:
        """The public key of this identity, as trust documents write it."""
        ...

    def unwrap(self, slot: bytes, context: SlotContext) -> bytes | None:
        """The content of the slot; None if it is for another recipient or is damaged.

        A key service may raise `KeyServiceFailed` and `KeyServiceDenied`. The caller should then try the other slots.
        """
        ...


def recipient_id(public: str) -> str:
    """The id of a recipient in the names of its slots: 16 hex digits."""
    return hashlib.sha256(public.encode()).hexdigest()[:16]


@dataclass(frozen=True, slots=True)
class AgeRecipient:
    """An X25519 public key of age. Raises `RecipientInvalid` for any other text."""

    public: str
    type = AGE

    def __post_init__(self) -> None:
        self._key()

    def wrap(self, secret: bytes, context: SlotContext) -> bytes:
        """The slot, which is an age file."""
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
    """An X25519 identity of age."""

    secret: str = field(repr=False)
    type = AGE

    @property
    def public(self) -> str:
        """The recipient whose slots it opens."""
        return str(self._key().to_public())

    def unwrap(self, slot: bytes, context: SlotContext) -> bytes | None:
        return self.decrypt(slot)

    def decrypt(self, sealed: bytes) -> bytes | None:
        """The content of an age file; None if it is for another recipient or is damaged."""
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
    """The identity whose X25519 secret is these 32 bytes."""
    return AgeIdentity(bech32.encode("age-secret-key-", secret).upper())


def read_identities(text: str, where: str) -> tuple[AgeIdentity, ...]:
    """The identities in the text of a key file, which may be pasted or quoted (see `pasted_keys`). Raises `IdentityInvalid`."""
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
    """The parameters that derive an identity from a passphrase. They are part of the trust document."""

    salt: bytes
    iterations: int = 3
    lanes: int = 4
    memory_kib: int = 256 << 10

    def __post_init__(self) -> None:
        # A trust document may come from an attacker. Without these limits, it could make this process use all memory.
        if not (8 <= len(self.salt) <= 64 and 1 <= self.iterations <= 64 and 1 <= self.lanes <= 64):
            raise ValueError(
                "the Argon2id passphrase parameters contain an invalid salt, iteration count or lane count"
            )
        if not 8 * self.lanes <= self.memory_kib <= 4 << 20:
            raise ValueError(
                f"the Argon2id passphrase parameters contain an invalid memory size: {self.memory_kib} KiB"
            )

    def identity(self, passphrase: str) -> AgeIdentity:
        """The identity that is derived from `passphrase`."""
        derived = Argon2id(
            salt=self.salt, length=32, iterations=self.iterations, lanes=self.lanes, memory_cost=self.memory_kib
        ).derive(passphrase.encode())
        return identity_of(derived)


def wrap_epoch(key: EpochKey, recipient: SlotRecipient, repository: str) -> bytes:
    """The slot of an epoch key for one recipient. Raises the errors of `recipient.wrap`."""
    return recipient.wrap(key.secret.hex().encode() + b"\n", SlotContext(repository, key.id))


def open_epoch(
    epoch: EpochId, slots: Iterable[tuple[str, bytes]], identities: Sequence[SlotIdentity], repository: str
) -> EpochKey | None:
    """The epoch key from the first slot that an identity opens; None if no slot can be opened. A slot is (type, bytes).

    Raises `KeyServiceFailed` or `KeyServiceDenied` only if no other identity opens the epoch.
    """
    failure: errors.BackstayError | None = None
    held = list(slots)
    for identity in sorted(
        identities, key=lambda slot_identity: slot_identity.type != AGE
    ):  # age first: it needs no network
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
                continue  # an age file for this recipient that does not hold a key
    if failure is not None:
        raise failure
    return None
