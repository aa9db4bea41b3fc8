"""The EncryptionConfiguration that Talos makes of its machine configuration. Pure."""

from typing import Any

import yaml

from backstay.formats.go_yaml import load_documents

_KEYS = (("secretboxEncryptionSecret", "secretbox", "key2"), ("aescbcEncryptionSecret", "aescbc", "key1"))
"""Each field of `cluster`, with the provider and the name that Talos gives its key."""
_DOCUMENT = "KubeEtcdEncryptionConfig"
"""Newer releases have this document instead."""


def as_encryption_configuration(text: str) -> str:
    """The EncryptionConfiguration of a machine configuration. Any other `text` is returned as it is."""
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
