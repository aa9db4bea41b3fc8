"""Reads the encrypted values of a running cluster once, so that several EncryptionConfigurations can be tested against them."""

import os
from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from backstay.formats.mvcc import KeyValue
from backstay.kube.encryption.decryption import Decryption
from backstay.kube.envelope import ENCRYPTED_MAGIC
from backstay.kube.keys import Layout
from backstay.sources.selection import Selection
from backstay.sources.source import Entry, Source


class EncryptedValue(NamedTuple):
    """A stored value and the name of its resource, in the format used by an EncryptionConfiguration."""

    resource: str
    item: KeyValue


def encrypted_values(cluster: Source, prefix: str, configurations: Sequence[Decryption]) -> Iterator[EncryptedValue]:
    """Yield the encrypted values under the API server's `prefix`, and up to one unencrypted sample per resource type.

    To limit the load on etcd, only these resource types are read: Secrets, the types that any of the `configurations`
    covers, and the types whose oldest or newest value is encrypted.
    """
    layout = Layout([prefix])
    entries = defaultdict[str, list[Entry]](list)
    for entry in cluster.keys(Selection(f"{prefix}/".encode()), sizes=False):
        if (identity := layout.identify(entry.key)) is not None:
            entries[identity.group_resource].append(entry)
    for resource, found in entries.items():
        is_covered = resource == "secrets" or any(one.providers(resource) for one in configurations)
        if not is_covered and not _has_encrypted_sample(cluster, found):
            continue
        keys = {entry.key for entry in found}
        has_plain_value = False
        for item in cluster.items(Selection(os.path.commonpath(list(keys)))):
            if item.key not in keys:
                continue
            if item.value.startswith(ENCRYPTED_MAGIC):
                yield EncryptedValue(resource, item)
            elif not has_plain_value:
                has_plain_value = True
                yield EncryptedValue(resource, item)


def _has_encrypted_sample(cluster: Source, entries: Sequence[Entry]) -> bool:
    by_age = sorted(entries, key=lambda entry: entry.mod_revision)
    samples = map(cluster.get, {by_age[0].key, by_age[-1].key})
    return any(sample is not None and sample.value.startswith(ENCRYPTED_MAGIC) for sample in samples)
