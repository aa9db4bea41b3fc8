"""The encrypted values of a running cluster, read once so that several EncryptionConfigurations can be tried on them."""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from backstay.formats.mvcc import KeyValue
from backstay.kube.envelope import ENCRYPTED_MAGIC
from backstay.kube.keys import Layout
from backstay.sources.selection import Selection
from backstay.sources.source import Entry, Source


class EncryptedValue(NamedTuple):
    """A stored object and its `resource`, as an EncryptionConfiguration specifies it."""

    resource: str
    item: KeyValue


def encrypted_values(cluster: Source, prefix: str) -> Iterator[EncryptedValue]:
    """Yield the encrypted values below the API server's `prefix`.

    To limit the load on etcd, a resource is read only if its oldest or its newest value is encrypted.
    """
    layout = Layout([prefix])
    entries = defaultdict[str, list[Entry]](list)
    for entry in cluster.keys(Selection(f"{prefix}/".encode()), sizes=False):
        if (identity := layout.identify(entry.key)) is not None:
            entries[identity.group_resource].append(entry)
    for resource, found in entries.items():
        found.sort(key=lambda entry: entry.mod_revision)
        samples = map(cluster.get, {found[0].key, found[-1].key})
        if not any(sample is not None and sample.value.startswith(ENCRYPTED_MAGIC) for sample in samples):
            continue
        keys = {entry.key for entry in found}
        for item in cluster.items(Selection(os.path.commonpath(list(keys)))):
            if item.key in keys and item.value.startswith(ENCRYPTED_MAGIC):
                yield EncryptedValue(resource, item)
