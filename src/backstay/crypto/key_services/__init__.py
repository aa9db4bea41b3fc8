"""Recipients that are keys of a service: HashiCorp Vault (or OpenBao) Transit, and AWS KMS.

    vault:https://vault.example.org:8200/transit/backstay     address, mount of the engine, name of the key
    aws-kms:arn:aws:kms:eu-central-1:111122223333:key/...     the ARN of a key, or of an alias

The service wraps and unwraps one key of 65 bytes a day, and logs each request. It gets no backups and stores no epoch keys. Every
call is bound to the id of the repository and the epoch, so that no slot can replace another slot. The address of the service comes
from the signed trust document, never from a slot: anybody with write access to the storage could have written the slot.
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
"""The value of `--identity` that means: use the key services that are recipients."""


class KeyService(Protocol):
    """One key of a service, which wraps and unwraps slots."""

    @property
    def type(self) -> str:
        """The type of the slots that this service wraps."""
        ...

    @property
    def public(self) -> str:
        """The text that names this key in trust documents."""
        ...

    def wrap(self, secret: bytes, context: SlotContext) -> bytes:
        """A slot that holds `secret`. Raises `KeyServiceFailed`, `KeyServiceDenied`."""
        ...

    def unwrap(self, slot: bytes, context: SlotContext) -> bytes | None:
        """The content of the slot; None if the service answers that it belongs to another key or context."""
        ...


class KeyServices:
    """The key services, used with the credentials in `environment`.

    A service that has failed once is not called again, because otherwise each epoch would have to wait for the timeout.
    """

    def __init__(self, environment: Mapping[str, str], clock: Clock | None = None) -> None:
        self._environment = environment
        self._clock = clock if clock is not None else SystemClock()
        self._known: dict[tuple[str, str], KeyService] = {}

    def service(self, kind: str, public: str) -> KeyService:
        """The service of a recipient. Raises `RecipientInvalid`, and `RepositoryNewer` for an unknown type."""
        if (kind, public) not in self._known:
            self._known[kind, public] = self._make(kind, public)
        return self._known[kind, public]

    def recipient(self, kind: str, public: str) -> SlotRecipient:
        """A recipient of any type. Raises the errors of `service`."""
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
