"""Simulate an API server by reading and writing Kubernetes objects directly in etcd, using the API server's flags,
client certificate and encryption configuration.

Objects are written as JSON. A real API server stores built-in kinds as protobuf, but can also read JSON. This module
does not apply defaults or run admission control or controllers.
"""

import base64
import json
import os
import uuid
from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path
from types import TracebackType
from typing import Any, Self

lazy from cryptography.hazmat.primitives.ciphers import Cipher
lazy from cryptography.hazmat.primitives.ciphers.aead import AESGCM
lazy from cryptography.hazmat.primitives.ciphers.algorithms import AES
lazy from cryptography.hazmat.primitives.ciphers.modes import CBC

from backstay.etcd import Client, ConnectionOptions, Credentials
from backstay.kube.encryption import Decryption, read_configuration, secretbox
from backstay.kube.encryption.providers import KeyProvider, NamedKey
from backstay.kube.objects import Choice, Settings, open_objects
from backstay.kube.resources import Resource
from backstay.kube.safe_access import text
from backstay.kube.values import JsonObject, KubernetesObject
from backstay.sources.live import LiveSource

CREATED, CONFIGURED, UNCHANGED, REPLACED = "created", "configured", "unchanged", "replaced"


class Refused(Exception):
    """An API server error, worded as kubectl would print it."""


class ObjectStore:
    """Access to the Kubernetes objects in etcd, configured from the API server's `flags`. Use it as a context manager
    so that the etcd connection is closed.
    """

    def __init__(self, flags: Mapping[str, str]) -> None:
        authority, certificate, key = (flags.get(f"etcd-{name}", "") for name in ("cafile", "certfile", "keyfile"))
        credentials = Credentials(authority, certificate, key)
        self._client = Client(ConnectionOptions.of(flags["etcd-servers"].split(","), credentials))
        self._decryption: Decryption | None = None
        if path := flags.get("encryption-provider-config"):
            self._decryption = read_configuration(Path(path).read_text("utf-8"), path)
        self.objects = open_objects(LiveSource(self._client), Settings(decryption=self._decryption))

    def apply(self, wanted: JsonObject, namespace: str) -> str:
        """Create the object or update the fields that differ from `wanted`, like `kubectl apply`."""
        resource, name, where = self.address_of(wanted, namespace)
        found = self._find(resource, name, where)
        if found is None:
            self._create(resource, wanted, name, where)
            return CREATED
        merged = _merged(found, wanted)
        if merged == found:
            return UNCHANGED
        self._write(resource, merged, name, where)
        return CONFIGURED

    def create(self, wanted: JsonObject, namespace: str) -> str:
        """Create an object, like `kubectl create`. Raises `Refused` if the object already exists."""
        resource, name, where = self.address_of(wanted, namespace)
        if self._find(resource, name, where) is not None:
            raise Refused(f'Error from server (AlreadyExists): {resource.group_resource} "{name}" already exists')
        self._create(resource, wanted, name, where)
        return CREATED

    def replace(self, wanted: JsonObject, namespace: str) -> str:
        """Overwrite the whole object, like `kubectl replace`. Raises `Refused` if the object does not exist."""
        resource, name, where = self.address_of(wanted, namespace)
        found = self._find(resource, name, where)
        if found is None:
            raise Refused(f'Error from server (NotFound): {resource.group_resource} "{name}" not found')
        kept = {**wanted, "metadata": {**wanted.get("metadata", {}), **_identity(found)}}
        self._write(resource, kept, name, where)
        return REPLACED

    def delete(self, resource: Resource, name: str, namespace: str) -> None:
        """Delete an object. Deleting a namespace also deletes its contents. Raises `Refused` if the object does not exist."""
        where = namespace if resource.namespaced else ""
        if (found := self._find(resource, name, where)) is None:
            raise Refused(f'Error from server (NotFound): {resource.group_resource} "{name}" not found')
        if resource.resource == "namespaces":
            mark = {"metadata": {"deletionTimestamp": _timestamp()}, "status": {"phase": "Terminating"}}
            self._write(resource, _merged(found, mark), name, where)
            for head in list(self.objects.heads()):
                if head.identity.namespace == name:
                    self._client.kv.delete_range(head.key)
        self._client.kv.delete_range(self.objects.layout.key(resource, name, where))
        if resource.resource in ("namespaces", "persistentvolumeclaims"):
            self._release_volumes()

    def _release_volumes(self) -> None:
        """Mark PersistentVolumes as `Released` if their PVC no longer exists, as the Kubernetes volume controller does."""
        volumes = self.objects.find("persistentvolumes")
        claims = self.objects.find("persistentvolumeclaims")
        for volume in list(self.objects.objects(Choice(volumes))):
            name, namespace = (text(volume.json, "spec", "claimRef", field) for field in ("name", "namespace"))
            if volume.json is not None and name and self._find(claims, name, namespace) is None:
                self._write(volumes, {**volume.json, "status": {"phase": "Released"}}, volume.identity.name, "")

    def address_of(self, wanted: JsonObject, namespace: str) -> tuple[Resource, str, str]:
        """Return the resource type, name and namespace of a manifest. Raises `Refused` if the kind is unknown or the
        name is missing.
        """
        metadata = wanted.get("metadata") or {}
        group, _, _ = str(wanted.get("apiVersion", "")).rpartition("/")
        kind, name = str(wanted.get("kind", "")), str(metadata.get("name", ""))
        resource = self.objects.resources.of_kind(group, kind)
        if resource is None:
            raise Refused(f'error: no matches for kind "{kind}" in version "{wanted.get("apiVersion")}"')
        if not name:
            raise Refused("error: resource name may not be empty")
        where = str(metadata.get("namespace") or namespace) if resource.namespaced else ""
        return resource, name, where

    def _find(self, resource: Resource, name: str, namespace: str) -> JsonObject | None:
        found: KubernetesObject | None = self.objects.get(resource, name, namespace)
        if found is None:
            return None
        if found.json is None:
            raise Refused(f"Error from server (InternalError): {found.problem}")
        return found.json

    def _create(self, resource: Resource, wanted: JsonObject, name: str, namespace: str) -> None:
        if namespace and self._find(self.objects.find("namespaces"), namespace, "") is None:
            raise Refused(f'Error from server (NotFound): namespaces "{namespace}" not found')
        metadata = {
            **wanted.get("metadata", {}),
            "name": name,
            **({"namespace": namespace} if namespace else {}),
            "uid": str(uuid.uuid4()),
            "creationTimestamp": _timestamp(),
        }
        self._write(resource, {**wanted, "metadata": metadata}, name, namespace)

    def _write(self, resource: Resource, body: JsonObject, name: str, namespace: str) -> None:
        metadata = {key: value for key, value in body["metadata"].items() if key not in ("resourceVersion", "selfLink")}
        stored: dict[str, Any] = {**body, "metadata": metadata}
        if resource.resource == "secrets" and "stringData" in stored:
            plain = {
                key: base64.b64encode(str(text).encode()).decode() for key, text in stored.pop("stringData").items()
            }
            stored["data"] = {**(stored.get("data") or {}), **plain}
        key = self.objects.layout.key(resource, name, namespace)
        value = (json.dumps(stored, ensure_ascii=False, separators=(",", ":")) + "\n").encode()
        self._client.kv.put(key, sealed(self._decryption, resource.group_resource, key, value))

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, problem: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.objects.source.close()


def _timestamp() -> str:
    return f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}"


def _identity(found: JsonObject) -> dict[str, Any]:
    kept = found.get("metadata", {})
    return {name: kept[name] for name in ("uid", "creationTimestamp") if name in kept}


def _merged(found: Any, wanted: Any) -> Any:
    """Merge two dictionaries recursively. For values that are not dictionaries, `wanted` takes precedence."""
    if isinstance(found, dict) and isinstance(wanted, dict):
        return {**found, **{name: _merged(found.get(name), value) for name, value in wanted.items()}}
    return wanted


# --- encryption ---
# The following functions encrypt values as the API server does. Decryption is implemented in `kube.encryption`.


_BLOCK = 16


def sealed(decryption: Decryption | None, group_resource: str, etcd_key: bytes, plain: bytes) -> bytes:
    """Encrypt a value with the first provider configured for its resource, as the API server does.

    The value is returned unchanged if no provider is configured, or if the first provider has no local key, as with
    `identity`.
    """
    providers = decryption.providers(group_resource) if decryption is not None else ()
    first = providers[0] if providers else None
    if not isinstance(first, KeyProvider):
        return plain
    key = first.keys[0]
    return first.prefix + key.name.encode() + b":" + _seal(first.kind, key, etcd_key, plain)


def _seal(kind: str, key: NamedKey, etcd_key: bytes, plain: bytes) -> bytes:
    if kind == "secretbox":
        return secretbox.seal_box(key.secret, os.urandom(secretbox.NONCE_SIZE), plain)
    if kind == "aesgcm":
        nonce = os.urandom(12)
        return nonce + AESGCM(key.secret).encrypt(nonce, plain, etcd_key)
    start, padding = os.urandom(_BLOCK), _BLOCK - len(plain) % _BLOCK
    encryptor = Cipher(AES(key.secret), CBC(start)).encryptor()
    return start + encryptor.update(plain + bytes([padding]) * padding) + encryptor.finalize()
