"""Decrypts a value as the API server does, using the resource's first provider that matches the value's prefix.

A resource's providers are looked up in this order:

    exact name  ->  *.<group> (`*.` for core)  ->  *.*  ->  none

If a provider cannot decrypt the value, the next matching provider is tried, so a resource can have two providers of the
same type. Unencrypted values do not need a provider; `kube.audit` checks whether they should be encrypted.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Protocol

lazy from backstay.kube.values import Problem

_LABEL = re.compile(rb"k8s:enc:[^:]{1,64}:[^:]{1,16}:[^:]{0,1024}")
IDENTITY = "identity"


class Provider(Protocol):
    """An encryption provider that decrypts values beginning with `prefix`.

    `names` contains a label for each key, such as `k8s:enc:aescbc:v1:key1`. The first key is used to encrypt new
    values.
    """

    prefix: bytes

    @property
    def names(self) -> tuple[str, ...]: ...

    def open(self, etcd_key: bytes, value: bytes) -> bytes | Problem | None:
        """Return the decrypted value, a `Problem` if decryption fails, or None if the value was written by another provider."""
        ...


class IdentityProvider:
    """The `identity` provider, which stores values unencrypted."""

    prefix = b""
    names: tuple[str, ...] = (IDENTITY,)

    def open(self, etcd_key: bytes, value: bytes) -> None:
        """Return None, because encrypted values always belong to another provider."""
        return


class Decryption:
    """The encryption providers for each resource, as defined by an EncryptionConfiguration."""

    def __init__(self, providers: Mapping[str, Sequence[Provider]]) -> None:
        self._providers = {name: tuple(provider) for name, provider in providers.items()}

    def resources(self) -> Iterable[tuple[str, tuple[Provider, ...]]]:
        """Return the configured resource patterns, such as `secrets`, `*.apps` or `*.*`, with their providers."""
        return self._providers.items()

    def providers(self, group_resource: str) -> tuple[Provider, ...]:
        """Return the providers for a resource such as `secrets` or `deployments.apps`, or an empty tuple if it is not
        configured.

        The first provider is used to encrypt new values.
        """
        group = group_resource.partition(".")[2]
        for name in (group_resource, f"*.{group}", "*.*"):
            if name in self._providers:
                return self._providers[name]
        return ()

    def open(self, etcd_key: bytes, group_resource: str, value: bytes) -> bytes | Problem:
        """Decrypt a value that begins with `k8s:enc:`, or return a `Problem` that explains the failure."""
        problem: Problem | None = None
        for provider in self.providers(group_resource):
            if not provider.prefix or not value.startswith(provider.prefix):
                continue
            opened = provider.open(etcd_key, value)
            if isinstance(opened, bytes):
                return opened
            problem = opened or problem
        return problem or Problem("key-missing", f"no provider for {group_resource} matches {label_of(value)}")


class JoinedDecryption(Decryption):
    """Combines several encryption configurations. This is needed if a database contains values encrypted by the API
    server as well as values encrypted by the embedded server.
    """

    def __init__(self, parts: Sequence[Decryption]) -> None:
        super().__init__({})
        self._parts = parts

    def providers(self, group_resource: str) -> tuple[Provider, ...]:
        return tuple(provider for part in self._parts for provider in part.providers(group_resource))


def label_of(value: bytes) -> str:
    """Return the provider and key label of an encrypted value, such as `k8s:enc:aescbc:v1:key1`, or "" if the value is
    not encrypted.
    """
    found = _LABEL.match(value)
    if found is not None:
        return found[0].decode("utf-8", "backslashreplace")
    return "k8s:enc:" if value.startswith(b"k8s:enc:") else ""
