"""Backup encryption with a key management service: HashiCorp Vault (or OpenBao) Transit, or AWS KMS. A service is
specified as a recipient in one of these forms:

    vault:https://vault.example.org:8200/transit/backstay     address, engine mount and key name
    aws-kms:arn:aws:kms:eu-central-1:111122223333:key/...     the ARN of a key or alias

The service wraps and unwraps each host's daily epoch keys (encoded as 65 bytes) and logs each request. It does not
receive backups or store these keys. Every call is bound to the repository ID and the epoch, so that one wrapped key
cannot be substituted for another.

Anyone with write access to the storage could have written a wrapped key. The service address is therefore always taken
from the repository's signed key list (the trust document).
"""

from collections.abc import Mapping
from typing import Protocol

from backstay import errors
from backstay.crypto.key_slots import AGE, AgeRecipient, SlotContext, SlotRecipient
from backstay.runtime.clock import Clock, SystemClock
lazy from backstay.crypto.key_services.addresses import AWS_KMS, VAULT_TRANSIT
lazy from backstay.crypto.key_services.aws_kms import AwsKms
lazy from backstay.crypto.key_services.vault import VaultTransit

IDENTITY_WORD = "kms"
"""The `--identity` value that makes backstay decrypt with the repository's key management services instead of a key file."""


class KeyService(Protocol):
    """A key in a key management service, used to wrap and unwrap key slots."""

    @property
    def type(self) -> str:
        """The type of the key slots that this service produces."""
        ...

    @property
    def public(self) -> str:
        """The string that identifies this key in trust documents."""
        ...

    def wrap(self, secret: bytes, context: SlotContext) -> bytes:
        """Encrypt `secret` and return the key slot. Raise `KeyServiceFailed` or `KeyServiceDenied` on failure."""
        ...

    def unwrap(self, slot: bytes, context: SlotContext) -> bytes | None:
        """Decrypt a key slot. Return None if the slot is corrupt or belongs to a different key or context."""
        ...


class KeyServices:
    """Clients for key management services, authenticated with the credentials in `environment`.

    Once a service has been unreachable or has denied access, it is not called again. Otherwise, backstay could wait for
    the same timeout once for every key epoch.
    """

    def __init__(self, environment: Mapping[str, str], clock: Clock | None = None) -> None:
        self._environment = environment
        self._clock = clock if clock is not None else SystemClock()
        self._known: dict[tuple[str, str], KeyService] = {}

    def service(self, kind: str, public: str) -> KeyService:
        """Return the service client for a recipient. Raise `RecipientInvalid` if the recipient is malformed, or
        `RepositoryNewer` if its type is unknown.
        """
        if (kind, public) not in self._known:
            self._known[kind, public] = self._make(kind, public)
        return self._known[kind, public]

    def recipient(self, kind: str, public: str) -> SlotRecipient:
        """Return an age recipient or a key service client, depending on `kind`. Errors from `service` are propagated."""
        return AgeRecipient(public) if kind == AGE else self.service(kind, public)

    def _make(self, kind: str, public: str) -> KeyService:
        if kind == VAULT_TRANSIT:
            return VaultTransit(public, self._environment, self._clock)
        if kind == AWS_KMS:
            return AwsKms(public, self._environment, self._clock)
        raise errors.RepositoryNewer(
            "the repository is encrypted with a key type that this version of backstay does not support",
            why=f"the key type is {kind!r}",
        )
