"""The keys of a recovery kit: a root key, and an identity that opens the backups."""

import hmac
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass

from backstay import errors
from backstay.crypto.key_slots import AgeIdentity, identity_of, read_identities
from backstay.crypto.pasted_keys import age_identities_in
from backstay.crypto.signatures import SEED_SIZE, SigningKey, read_signing_key, read_signing_keys

_REPLACEMENT = b"backstay identity of a replacement kit 1"


@dataclass(frozen=True, slots=True)
class RecoveryKit:
    """A kit has no identity if its repository is not encrypted, or if the owner has named other offline recipients."""

    root: SigningKey
    identities: tuple[AgeIdentity, ...] = ()

    @property
    def is_replacement(self) -> bool:
        """Whether the kit has replaced another one. Then it must refuse a repository that does not know its root key."""
        return _derived_identity(self.root) in self.identities


def new_kit(entropy: Callable[[int], bytes]) -> RecoveryKit:
    """The first kit of a set-up."""
    return RecoveryKit(SigningKey(entropy(SEED_SIZE)), (identity_of(entropy(32)),))


def new_replacement_kit(entropy: Callable[[int], bytes]) -> RecoveryKit:
    """A kit that replaces another one.

    Its identity is derived from its root key. So the two keys alone show what the kit is, even if they were typed from paper.
    """
    root = SigningKey(entropy(SEED_SIZE))
    return RecoveryKit(root, (_derived_identity(root),))


def _derived_identity(root: SigningKey) -> AgeIdentity:
    return identity_of(hmac.digest(root.seed, _REPLACEMENT, "sha256"))


def read_kit(text: str, where: str) -> RecoveryKit:
    """The kit in `text`. Raises `SigningKeyInvalid`. A mistyped identity is left out, because the root key works without it."""
    root = read_signing_key(text, where, if_none="specify this repository's recovery kit with --root-key FILE")
    return RecoveryKit(root, _identities_in(text))


def kits_in(text: str) -> list[RecoveryKit]:
    """The kits in the text of an identity file: none in most, and several if a person has joined files."""
    with suppress(errors.SigningKeyInvalid):
        return [RecoveryKit(root, _identities_in(text)) for root in read_signing_keys(text, "--identity")]
    return []


def _identities_in(text: str) -> tuple[AgeIdentity, ...]:
    found: list[AgeIdentity] = []
    for secret, _ in age_identities_in(text):
        with suppress(errors.IdentityInvalid):
            found += read_identities(secret, "")
    return tuple(found)
