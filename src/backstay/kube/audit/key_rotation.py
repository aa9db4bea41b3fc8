"""Generates an EncryptionConfiguration with a new key and lists the steps that the operator must take to apply it.

resources: [secrets]
providers:
- secretbox: {keys: [{name: key-20261125, secret: <fresh>}]}
- aescbc: {keys: [...]}    from the current configuration, so that old values can be read
- identity: {}             plaintext values can be read until they are rewritten
"""

import base64
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from backstay import errors
from backstay.errors.suggest import OWN, suggest
from backstay.kube.audit.encryption import rewrite_command
from backstay.kube.encryption.providers import KEY_SIZES
lazy from backstay.kube.encryption.yaml_document import plain, read_document, write_document

PROVIDERS = tuple(sorted(KEY_SIZES, reverse=True))
"""The providers that do not need an external service. secretbox is first because aescbc is unauthenticated and aesgcm
allows only a limited number of writes per key.
"""

PLACE = "/etc/kubernetes/encryption.yaml"
_KEY_BYTES = 32


@dataclass(frozen=True, slots=True)
class Remedy:
    """The text of an EncryptionConfiguration and the steps to apply it. The configuration contains a secret key, but
    the steps do not.
    """

    configuration: str
    steps: tuple[str, ...]


def encryption_remedy(
    resources: Sequence[str], provider: str, now: datetime, random_bytes: Callable[[int], bytes], *, present: str = ""
) -> Remedy:
    """Generate a configuration that encrypts `resources` (such as `secrets` or `widgets.example.com`) with a new
    `provider` key, and the steps to apply it.

    `present` is the API server's current configuration, which the caller has validated with `read_configuration`. Its
    resources remain encrypted, and its keys are kept so that old values can still be read. Raises `Usage` if `provider`
    is not in `PROVIDERS`.
    """
    if provider not in PROVIDERS:
        raise errors.Usage(
            f"{provider!r} is not an encryption provider", next_step=f"choose one of {', '.join(PROVIDERS)}"
        )
    key = {"name": f"key-{now:%Y%m%d%H%M%S}", "secret": base64.b64encode(random_bytes(_KEY_BYTES)).decode()}
    first: dict[str, Any] = {provider: {"keys": [key]}}
    entries = []
    for entry in _entries(present):
        older = [existing for existing in entry["providers"] if "identity" not in existing]
        entries.append({"resources": entry["resources"], "providers": [first, *older, {"identity": {}}]})
    covered = {name.removesuffix(".") if name != "*." else name for entry in entries for name in entry["resources"]}
    left = [
        resource
        for resource in dict.fromkeys(resources)
        if not covered & {resource, f"*.{resource.partition('.')[2]}", "*.*"}
    ]
    # The first matching entry wins, so group wildcards go after individual resources, and `*.*` goes last.
    single = [resource for resource in left if not resource.startswith("*.")]
    groups = sorted(
        (resource for resource in left if resource.startswith("*.")), key=lambda resource: resource == "*.*"
    )
    new_providers = [first, {"identity": {}}]
    entries = [
        *([{"resources": single, "providers": new_providers}] if single else []),
        *entries,
        *({"resources": [group], "providers": new_providers} for group in groups),
    ]
    document = {
        "apiVersion": "apiserver.config.k8s.io/v1",
        "kind": "EncryptionConfiguration",
        "resources": entries,
    }
    every = [name for entry in entries for name in entry["resources"]]
    return Remedy(write_document(document), tuple(_steps(every)))


def _entries(present: str) -> list[dict[str, Any]]:
    if not present:
        return []
    entries: list[dict[str, Any]] = plain(read_document(present).value)["resources"]
    return entries


def _steps(resources: Sequence[str]) -> list[str]:
    flag = f"--encryption-provider-config={PLACE}"
    return [
        f"Copy the file to {PLACE} on every control-plane node (owner root, mode 0600). Keep another copy in a safe "
        "place, because backups of this etcd cannot be read without the encryption key. Do NOT store that copy with "
        "the etcd backups.",
        "If you run several API servers, first add the new provider as the second entry on every server so that they "
        "can all decrypt the new data. Then roll out this file.",
        f"Set the kube-apiserver flag {flag} and mount the file (kubeadm: "
        "/etc/kubernetes/manifests/kube-apiserver.yaml), one node at a time. After each node, wait until `kubectl "
        "get --raw /readyz` succeeds.",
        *(f"Rewrite the stored objects: {rewrite_command(resource)}" for resource in resources if "*" not in resource),
        *(
            f"Rewrite every resource that matches {resource} in the same way: kubectl get RESOURCE --all-namespaces "
            "-o json | kubectl replace -f -"
            for resource in resources
            if "*" in resource
        ),
        "Remove the old revisions from etcd: "
        "backstay ctl compaction $(backstay ctl endpoint status -w fields | awk '/\"Revision\"/ {print $3; exit}') && "
        "backstay ctl defrag --cluster",
        f"Check that no plaintext values remain: {suggest(OWN, 'backstay kube audit live --encryption-config {}', PLACE)}",
        "Delete older backups, or store them as securely as other secrets, because they contain all data in plain text.",
    ]
