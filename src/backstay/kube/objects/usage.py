"""Measures what fills an etcd, by kind, namespace and object. Existing keys and their history are counted separately.

The existing keys are read first, then all other stored records. Values are never decoded: only the key and the size count.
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
"""Keys that are neither objects nor in a folder."""


class Share(NamedTuple):
    """The number and size of existing keys (`live`) and of superseded or deleted records (`history`). Sizes include the keys."""

    live: int = 0
    live_bytes: int = 0
    history: int = 0
    history_bytes: int = 0


@dataclass(frozen=True, slots=True)
class Usage:
    """What fills a store. Each list begins with the largest entries (`most_written`: with the most writes), up to a limit."""

    revision: int
    compact_revision: int | None
    """None if nothing was compacted yet."""
    total: Share
    kinds: tuple[tuple[str, Share], ...]
    """By resource, such as `deployments.apps`. Other keys are counted by their first folder, such as `/payments/`."""
    namespaces: tuple[tuple[str, Share], ...]
    largest: tuple[tuple[str, int], ...]
    most_written: tuple[tuple[str, int, int], ...]
    """Name, number of writes since the key was created, and number of its stored revisions."""
    leases: int
    leased_keys: int
    events: Share

    @property
    def total_bytes(self) -> int:
        """The size of all stored keys and values."""
        return self.total.live_bytes + self.total.history_bytes


def usage_of(objects: Objects, limit: int) -> Usage:
    """What fills the store of `objects`. Each list has at most `limit` entries. Raises the errors of reading the source."""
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
    """The existing keys, and the key of every superseded or deleted record. Each key comes with the size of its record.

    Read all existing keys before the other records.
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
    """`_records` of a backup, in which the records of a key follow each other."""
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
