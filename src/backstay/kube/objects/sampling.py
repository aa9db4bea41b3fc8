"""Guesses the prefixes and the release of a cluster from a few records, before everything is read.

From a file, the oldest and the newest records are read, which takes the same time for any size. From other sources, the first
objects of a few kinds are read, such as the APIServices that the API server registers for itself. `evidence` derives the release
from these records.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Sequence

from backstay.formats.mvcc import KeyValue
from backstay.kube.keys import REGISTRY, clean_prefix
from backstay.kube.objects.evidence import Evidence
from backstay.kube.release import Release
from backstay.kube.schema import shipped_table
from backstay.sources.selection import Selection
from backstay.sources.source import Source
from backstay.sources.stored import StoredSource
from backstay.values import Revision

_SAMPLE = 400
_PLACES = ("apiregistration.k8s.io/apiservices/", "csinodes/", "leases/kube-system/", "")


def sample(source: Source, prefixes: Sequence[str], revision: Revision) -> list[KeyValue]:
    """Some records of `source`, which are enough to guess the prefixes and the release of its cluster."""
    if isinstance(source, StoredSource):
        return list(source.sample(_SAMPLE))
    return list(_registered(source, prefixes, revision))


def _registered(source: Source, prefixes: Sequence[str], revision: Revision) -> Iterator[KeyValue]:
    for prefix in prefixes:
        for resource_path in _PLACES:
            selection = Selection(f"{clean_prefix(prefix)}/{resource_path}".replace("//", "/").encode())
            yield from itertools.islice(source.items(selection, revision), _SAMPLE)


def used_prefixes(items: Sequence[KeyValue], prefixes: Sequence[str]) -> tuple[str, ...]:
    """The prefixes that occur in the keys of `items`; all `prefixes` if none occurs.

    OpenShift uses several prefixes instead of `/registry`. If one of them occurs, all of them are returned, because a sample may
    not contain all prefixes that the cluster uses.
    """
    starts = {prefix: f"{clean_prefix(prefix)}/".encode() for prefix in prefixes}
    used = tuple(prefix for prefix, start in starts.items() if any(item.key.startswith(start) for item in items))
    if any(prefix != REGISTRY for prefix in used):
        return tuple(prefix for prefix in prefixes if prefix != REGISTRY or prefix in used)
    return used or tuple(prefixes)


def release_of(items: Sequence[KeyValue]) -> Release:
    """The release that `items` point to."""
    evidence = Evidence(shipped_table())
    evidence.add_all(items)
    return evidence.release()
