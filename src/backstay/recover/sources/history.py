"""Compares the histories of two stores, and recognises a cluster that has started on an empty disk.

Revisions alone prove nothing: a recovery raises them by a billion, a restore by other tools uses them twice, and an empty cluster
counts them up by renewing its Leases. So this module compares records. Reading a store may raise `FormatError`.
"""

from __future__ import annotations

import re
from collections import deque
from itertools import islice, takewhile

from backstay.formats import schema
from backstay.formats.kubernetes_storage import KUBERNETES_PREFIXES
from backstay.formats.mvcc import Record
from backstay.snapshot.opened import OpenedStore
from backstay.sources import Selection
from backstay.sources.stored import StoredSource
from backstay.text.values import Revision

_COMPARED = 64
"""The number of records that a comparison reads from one store."""

_BUILT_IN = re.compile(
    rb"compact_rev_key|(?:%b)(?:%b)"
    % (
        b"|".join(map(re.escape, KUBERNETES_PREFIXES)),
        rb"""
        health
        | (apiregistration\.k8s\.io|certificatesigningrequests|clusterrolebindings|clusterroles|clustertrustbundles|csinodes
           |events|flowschemas|ipaddresses|leases|masterleases|minions|peerserverleases|priorityclasses
           |prioritylevelconfigurations|ranges|servicecidrs)/.*
        | namespaces/(default|kube-(system|public|node-lease))
        | (pods|rolebindings|roles|serviceaccounts)/kube-(system|public)/.*
        | serviceaccounts/[^/]+/default
        | configmaps/[^/]+/(kube-root-ca\.crt|extension-apiserver-authentication|kube-apiserver-legacy-[a-z-]+)
        | (endpointslices|services/endpoints|services/specs)/default/kubernetes
        """,
    ),
    re.VERBOSE | re.DOTALL,
)
"""The keys that a control plane and its kubelets write by themselves, even into an empty etcd."""


def count_objects(store: OpenedStore) -> int:
    """The number of keys that people and their programs have created. It is 0 in a cluster that started on an empty disk."""
    entries = StoredSource(store).keys(Selection(), sizes=False)
    return sum(1 for entry in entries if entry.key and not _BUILT_IN.fullmatch(entry.key))


def index_of(store: OpenedStore) -> int:
    """The index of the last raft entry that `store` has applied."""
    value = store.item(schema.META, schema.CONSISTENT_INDEX)
    return schema.decode_u64(value, "consistent_index") if value is not None else 0


def is_unused_restore(store: OpenedStore) -> bool:
    """Whether a restore has raised the revision of `store`, and nobody has written to it since."""
    is_raised = store.compact_revision == store.revision > index_of(store)
    return is_raised and not any(record.item.key for record in store.records(store.revision))


def last_written(store: OpenedStore) -> int:
    """The revision of the last write, which a restore does not raise. Reads all records."""
    return max((record.revision.main for record in store.records() if record.item.key), default=0)


def continues(later: OpenedStore, earlier: OpenedStore, entries_between: int) -> bool:
    """Whether the cluster went from `earlier` to `later` by ordinary writes, in `entries_between` entries of its log.

    Each revision takes an entry, so a raised revision continues nothing. Compaction only removes records, so `earlier` must have
    the records that `later` still has from that time.
    """
    if not 0 <= later.revision - earlier.revision <= entries_between:
        return False
    return all(_has(earlier, record) for record in _last_puts(later, earlier))


def share_history(one: OpenedStore, other: OpenedStore) -> bool:
    """Whether both stores come from the same start of a cluster: one of the oldest objects of `one` is in `other` too."""
    oldest = (record for record in one.records() if record.item.value and not _is_repeatable(record))
    return any(_has(other, record) for record in islice(oldest, _COMPARED))


def _is_repeatable(record: Record) -> bool:
    """Whether each new cluster may write the same record: these values have no UID."""
    return (
        record.item.key == b"compact_rev_key" or b"/ranges/" in record.item.key or b"/masterleases/" in record.item.key
    )


def _last_puts(later: OpenedStore, earlier: OpenedStore) -> list[Record]:
    """The newest puts in `later` up to the revision of `earlier`, unless `earlier` may have compacted them."""
    floor = earlier.compact_revision if earlier.compact_revision > later.compact_revision else 0
    reach = _COMPARED
    while True:
        start = max(floor, earlier.revision - reach)
        records = takewhile(lambda record: record.revision.main <= earlier.revision, later.records(Revision(start)))
        found = deque((record for record in records if record.item.key and not record.revision.tombstone), _COMPARED)
        if found or start == floor:
            return list(found)
        reach *= _COMPARED


def _has(store: OpenedStore, record: Record) -> bool:
    main = Revision(record.revision.main)
    return record in takewhile(lambda other: other.revision.main == main, store.records(main))
