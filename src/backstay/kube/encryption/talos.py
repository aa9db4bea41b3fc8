"""Derives the EncryptionConfiguration that Talos generates from its machine configuration. This module does not perform I/O."""

from typing import Any

import yaml

from backstay.formats.go_yaml import load_documents

_KEYS = (("secretboxEncryptionSecret", "secretbox", "key2"), ("aescbcEncryptionSecret", "aescbc", "key1"))
"""The secret fields in the `cluster` section, each with the provider and key name that Talos uses for it."""
_DOCUMENT = "KubeEtcdEncryptionConfig"
"""The document kind that replaces the `cluster` secret fields in newer Talos releases."""


def as_encryption_configuration(text: str) -> str:
    """Convert a Talos machine configuration to an EncryptionConfiguration. Any other text is returned unchanged."""
    if "EncryptionSecret" not in text and _DOCUMENT not in text:
        return text
    try:
        documents = [one for one in load_documents(text) if isinstance(one, dict)]
    except ValueError:
        return text
    if (resources := next(filter(None, map(_resources, documents)), None)) is None:
        return text
    return yaml.safe_dump(
        {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": resources}
    )


def _resources(document: dict[str, Any]) -> object:
    if document.get("kind") == _DOCUMENT and isinstance(configuration := document.get("config"), dict):
        return configuration.get("resources")
    if not isinstance(cluster := document.get("cluster"), dict):
        return None
    providers = [
        {provider: {"keys": [{"name": name, "secret": cluster[field]}]}}
        for field, provider, name in _KEYS
        if cluster.get(field)
    ]
    return [{"resources": ["secrets"], "providers": [*providers, {"identity": {}}]}] if providers else None
