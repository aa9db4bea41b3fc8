"""Joins the events of consecutive revisions into one batch, because a message costs more than an event.

So a message may contain several revisions. etcd also sends such messages, to watchers that are behind.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from backstay.formats.mvcc import KeyValue
from backstay.store.watching.events import WatchBatch
from backstay.store.watching.streams import Watcher
from backstay.store.watching.watcher_index import RangeWatchers, WatcherIndex

JOINED_BYTES = 256 << 10
"""Joined events have at most this many bytes of keys and values, because some clients accept no more than 4 MiB in a message."""

Delivery = tuple[Sequence[Watcher], WatchBatch]
"""The watchers that get a batch, and the batch."""
Put = tuple[KeyValue, KeyValue | None]
"""The only record of a revision, and the previous record of its key."""


def joined_puts(puts: Sequence[Put], index: WatcherIndex) -> Iterator[tuple[list[RangeWatchers], list[Put]]]:
    """Group consecutive puts whose keys have the same watchers. Puts without watchers are left out."""
    ranges: list[RangeWatchers] = []
    group: list[Put] = []
    size = 0
    for put in puts:
        matching = index.matching(put[0].key)
        if not matching:
            continue
        added = _size(*put)
        size += added
        if matching != ranges or size > JOINED_BYTES:
            if group:
                yield ranges, group
            ranges, group, size = matching, [], added
        group.append(put)
    if group:
        yield ranges, group


def joined(deliveries: Sequence[Delivery]) -> Sequence[Delivery]:
    """Join consecutive batches for the same watchers. Batches without events stay alone."""
    if len(deliveries) < 2:
        return deliveries
    groups: list[tuple[Sequence[Watcher], list[WatchBatch]]] = []
    size = 0
    for watchers, batch in deliveries:
        added = sum(_size(event.item, event.previous) for event in batch.events)
        size += added
        if groups and size <= JOINED_BYTES and batch.events and _continues(*groups[-1], watchers):
            groups[-1][1].append(batch)
        else:
            groups.append((watchers, [batch]))
            size = added
    return [(watchers, _one(batches)) for watchers, batches in groups]


def _continues(earlier: Sequence[Watcher], batches: list[WatchBatch], watchers: Sequence[Watcher]) -> bool:
    return bool(batches[-1].events) and (earlier is watchers or earlier == watchers)


def _one(batches: list[WatchBatch]) -> WatchBatch:
    if len(batches) == 1:
        return batches[0]
    return WatchBatch(batches[-1].revision, tuple(event for batch in batches for event in batch.events))


def _size(item: KeyValue, previous: KeyValue | None) -> int:
    size = len(item.key) + len(item.value)
    return size if previous is None else size + len(previous.key) + len(previous.value)
