"""The keys in a recovery kit: a root key and an identity that can decrypt the backups."""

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
    """The keys in a recovery kit. `identities` holds the private keys that decrypt backups. It is empty if the
    repository is not encrypted, or if the owner supplied their own offline keys instead.
    """

    root: SigningKey
    identities: tuple[AgeIdentity, ...] = ()

    @property
    def is_replacement(self) -> bool:
        """Whether this recovery kit was created to replace an earlier one. A replacement kit must not be accepted for a
        repository unless that repository already trusts the kit's root key.
        """
        return _derived_identity(self.root) in self.identities


def new_kit(entropy: Callable[[int], bytes]) -> RecoveryKit:
    """Generate the initial recovery kit for an installation."""
    return RecoveryKit(SigningKey(entropy(SEED_SIZE)), (identity_of(entropy(32)),))


def new_replacement_kit(entropy: Callable[[int], bytes]) -> RecoveryKit:
    """Generate a recovery kit that replaces an earlier one.

    A kit contains a root key and a private key for decrypting backups. In a replacement kit, the private key is derived
    from the root key. A replacement can therefore be recognised from the two keys alone, even if they were retyped from
    a printout.
    """
    root = SigningKey(entropy(SEED_SIZE))
    return RecoveryKit(root, (_derived_identity(root),))


def _derived_identity(root: SigningKey) -> AgeIdentity:
    return identity_of(hmac.digest(root.seed, _REPLACEMENT, "sha256"))


def read_kit(text: str, where: str) -> RecoveryKit:
    """Parse a recovery kit, raising `SigningKeyInvalid` if the root key is missing or invalid. A mistyped identity is
    ignored because the root key can be used without it.
    """
    root = read_signing_key(text, where, if_none="specify this repository's recovery kit with --root-key FILE")
    return RecoveryKit(root, _identities_in(text))


def kits_in(text: str) -> list[RecoveryKit]:
    """Return the recovery kits in the text of an identity file. Most files contain none, but concatenated files may
    contain several.
    """
    with suppress(errors.SigningKeyInvalid):
        return [RecoveryKit(root, _identities_in(text)) for root in read_signing_keys(text, "--identity")]
    return []


def _identities_in(text: str) -> tuple[AgeIdentity, ...]:
    found: list[AgeIdentity] = []
    for secret, _ in age_identities_in(text):
        with suppress(errors.IdentityInvalid):
            found += read_identities(secret, "")
    return tuple(found)
