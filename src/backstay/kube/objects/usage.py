"""Measure etcd storage usage by kind, namespace and object, counting live keys and revision history separately.

Live keys are counted before the remaining key-value records. Values are not decoded, because only their sizes are
needed.
"""

import heapq
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import groupby
from typing import NamedTuple

from backstay.kube.objects.cluster import Objects
from backstay.kube.objects.inventory import beginning
from backstay.sources.key_text import key_text
from backstay.sources.selection import Selection
from backstay.sources.source import Entry
from backstay.sources.stored import StoredSource
from backstay.text.values import NO_COMPACTION, Revision
lazy from backstay.sources.repository.source import RepositorySource

_OUTSIDE = "(no object)"
"""The label for keys that are not Kubernetes objects and have no directory prefix."""


class Share(NamedTuple):
    """The number and size of existing keys (`live`) and of superseded or deleted records (`history`). Sizes include the keys."""

    live: int = 0
    live_bytes: int = 0
    history: int = 0
    history_bytes: int = 0


@dataclass(frozen=True, slots=True)
class Usage:
    """A breakdown of etcd storage usage.

    Each list is truncated to a limit and sorted by descending size, except `most_written`, which is sorted by number of
    writes.
    """

    revision: int
    compact_revision: int | None
    """The compact revision, or None if the database has never been compacted."""
    total: Share
    kinds: tuple[tuple[str, Share], ...]
    """Usage by resource, such as `deployments.apps`. Other keys are grouped by their top-level directory, such as `/payments/`."""
    namespaces: tuple[tuple[str, Share], ...]
    largest: tuple[tuple[str, int], ...]
    most_written: tuple[tuple[str, int, int], ...]
    """The most frequently written keys, as tuples of key, writes since creation, and number of stored revisions."""
    leases: int
    leased_keys: int
    events: Share

    @property
    def total_bytes(self) -> int:
        """The total size of all stored keys and values, including history."""
        return self.total.live_bytes + self.total.history_bytes


def usage_of(objects: Objects, limit: int) -> Usage:
    """Measure the storage usage of the source of `objects`, with at most `limit` entries in each list.

    Errors from reading the source are propagated.
    """
    kinds: dict[str, list[int]] = {}
    namespaces: dict[str, list[int]] = {}
    largest: list[tuple[int, bytes]] = []
    written: list[tuple[int, bytes]] = []
    leases: Counter[int] = Counter()
    _ = objects.resources

    def sums_of(key: bytes) -> tuple[list[int], list[int]]:
        identity = objects.layout.identify(key)
        if identity is not None and identity.resource:
            kind, namespace = identity.group_resource, identity.namespace
        else:
            folder = beginning(key)
            kind, namespace = folder if folder.endswith("/") else _OUTSIDE, ""
        return kinds.setdefault(kind, [0, 0, 0, 0]), namespaces.setdefault(namespace, [0, 0, 0, 0])

    living, superseded = _records(objects)
    for entry, size in living:
        for sums in sums_of(entry.key):
            sums[0] += 1
            sums[1] += size
        _keep(largest, (size, entry.key), limit)
        _keep(written, (entry.version, entry.key), limit)
        if entry.lease:
            leases[entry.lease] += 1
    times = {key: 1 for _, key in written}
    for key, size in superseded:
        for sums in sums_of(key):
            sums[2] += 1
            sums[3] += size
        if key in times:
            times[key] += 1
    total = Share(*map(sum, zip(*kinds.values(), strict=True))) if kinds else Share()
    return Usage(
        objects.revision,
        None if objects.source.compact_revision == NO_COMPACTION else objects.source.compact_revision,
        total,
        _largest_first(kinds, limit),
        _largest_first(namespaces, limit),
        tuple((key_text(key), size) for size, key in sorted(largest, reverse=True)),
        tuple((key_text(key), version, times[key]) for version, key in sorted(written, reverse=True)),
        len(leases),
        leases.total(),
        Share(*kinds.get("events", ())),
    )


def _records(objects: Objects) -> tuple[Iterable[tuple[Entry, int]], Iterable[tuple[bytes, int]]]:
    """Return two iterables of keys with their record sizes: the live keys, and the superseded or deleted records.

    The caller must consume the first iterable before the second.
    """
    source, at = objects.source, objects.settings.at
    if isinstance(source, StoredSource):
        return source.live_sizes(at), source.superseded_sizes(at)
    if isinstance(source, RepositorySource):
        return _records_in_one_pass(source, at)
    newest: dict[bytes, int] = {}

    def living() -> Iterator[tuple[Entry, int]]:
        for entry in source.keys(Selection(), at):
            newest[entry.key] = entry.mod_revision
            yield entry, len(entry.key) + (entry.size or 0)

    def superseded() -> Iterator[tuple[bytes, int]]:
        for revision, item in source.records(Selection()):
            if revision.main <= objects.revision and (revision.tombstone or newest.get(item.key) != revision.main):
                yield item.key, len(item.key) + len(item.value)

    return living(), superseded()


def _records_in_one_pass(
    source: RepositorySource, at: Revision
) -> tuple[Iterable[tuple[Entry, int]], Iterable[tuple[bytes, int]]]:
    """Return the sizes of the live and superseded records of a backup. A single pass is enough, because a backup groups
    its records by key.
    """
    superseded: list[tuple[bytes, int]] = []

    def living() -> Iterator[tuple[Entry, int]]:
        for key, group in groupby(source.stored_entries(at), key=lambda stored: stored[0].key):
            *older, (entry, _, is_deleted) = group
            current = None if is_deleted else entry.mod_revision
            for old, revision, is_deletion in older:
                if is_deletion or revision != current:
                    superseded.append((key, len(key) + (old.size or 0)))
            if is_deleted:
                superseded.append((key, len(key) + (entry.size or 0)))
            else:
                yield entry, len(key) + (entry.size or 0)

    return living(), superseded


def _keep(heap: list[tuple[int, bytes]], item: tuple[int, bytes], limit: int) -> None:
    if len(heap) < limit:
        heapq.heappush(heap, item)
    elif item > heap[0]:
        heapq.heapreplace(heap, item)


def _largest_first(shares: dict[str, list[int]], limit: int) -> tuple[tuple[str, Share], ...]:
    ordered = sorted(shares.items(), key=lambda pair: (-pair[1][1] - pair[1][3], pair[0]))
    return tuple((name, Share(*sums)) for name, sums in ordered[:limit])
