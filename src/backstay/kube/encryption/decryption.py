"""Decrypts a value as the API server does: with the first provider of the resource that matches the value's prefix.

    exact name  ->  *.<group> (`*.` for core)  ->  *.*  ->  nothing

If this provider cannot decrypt the value, the next provider that matches is tried, so a resource can have two providers of one
kind. An unencrypted value needs no provider; `kube.audit` checks whether it should be encrypted.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Protocol

lazy from backstay.kube.values import Problem

_LABEL = re.compile(rb"k8s:enc:[^:]{1,64}:[^:]{1,16}:[^:]{0,1024}")
IDENTITY = "identity"


class Provider(Protocol):
    """Decrypts values that begin with `prefix`. `names` has a label for each key, such as `k8s:enc:aescbc:v1:key1`.

    The first key encrypts new values.
    """

    prefix: bytes

    @property
    def names(self) -> tuple[str, ...]: ...

    def open(self, etcd_key: bytes, value: bytes) -> bytes | Problem | None:
        """The plain value, the reason why it cannot be decrypted, or None if another provider wrote the value."""
        ...


class IdentityProvider:
    """The provider that stores values as they are."""

    prefix = b""
    names: tuple[str, ...] = (IDENTITY,)

    def open(self, etcd_key: bytes, value: bytes) -> None:
        """Returns None, because an encrypted value belongs to another provider."""
        return


class Decryption:
    """The providers of each resource, as an EncryptionConfiguration gives them."""

    def __init__(self, providers: Mapping[str, Sequence[Provider]]) -> None:
        self._providers = {name: tuple(provider) for name, provider in providers.items()}

    def resources(self) -> Iterable[tuple[str, tuple[Provider, ...]]]:
        """The entries of the configuration: `secrets`, `*.apps`, `*.*`, with their providers."""
        return self._providers.items()

    def providers(self, group_resource: str) -> tuple[Provider, ...]:
        """The providers of a resource such as `secrets` or `deployments.apps`.

        The first one encrypts new values. Empty if the configuration does not name the resource.
        """
        group = group_resource.partition(".")[2]
        for name in (group_resource, f"*.{group}", "*.*"):
            if name in self._providers:
                return self._providers[name]
        return ()

    def open(self, etcd_key: bytes, group_resource: str, value: bytes) -> bytes | Problem:
        """Decrypt a value that begins with `k8s:enc:`, or return the reason why that fails."""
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
    """Joins several configurations. This is needed if an API server and its store have both encrypted values."""

    def __init__(self, parts: Sequence[Decryption]) -> None:
        super().__init__({})
        self._parts = parts

    def providers(self, group_resource: str) -> tuple[Provider, ...]:
        return tuple(provider for part in self._parts for provider in part.providers(group_resource))


def label_of(value: bytes) -> str:
    """The provider and key that an encrypted value names: `k8s:enc:aescbc:v1:key1`; empty for a plain value."""
    found = _LABEL.match(value)
    if found is not None:
        return found[0].decode("utf-8", "backslashreplace")
    return "k8s:enc:" if value.startswith(b"k8s:enc:") else ""
