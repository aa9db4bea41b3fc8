"""Reads the history of a key range from a running etcd: the data at the compact revision, followed by all later
changes.

    compact revision            now
    |------ range requests -----|---- events of a watch from the next revision on ----| stop

A watch stays idle when there are no more changes, so this module sends progress requests to detect the end of the
history. etcd should respond only after the watch has delivered all events, but releases before 3.4.31 and 3.5.13
respond too early. The module therefore waits for two consecutive responses with no event between them, and for the
affected releases it also checks the keys for undelivered changes. `etcd grpc-proxy` never responds to progress
requests, so the keys are also checked after a long idle period.
"""

import _thread
import math
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

from backstay import errors
from backstay.etcd.client import Client
from backstay.etcd.messages import results
from backstay.etcd.messages.watch import Event, EventType, WatchBatch
from backstay.etcd.services.watch import Watcher
from backstay.formats.mvcc import KeyValue, Record, RevisionKey
from backstay.sources.source import FIRST
from backstay.text.values import NO_COMPACTION, Revision
lazy from backstay.repository.records import Seek

_ASK_SECONDS = 0.15
"""The interval between watch progress requests. It is longer than the 0.1 s interval at which etcd sends events to
lagging watchers.
"""

_SILENT_ASKS = 20
_MOST_SILENCES = 10
_ANSWERS = 2
_FEW_KEYS = 50
"""If no more than this many values are needed at the compact revision, they are fetched individually."""
_AHEAD_BYTES = 32 << 20
"""The approximate limit, in bytes, on the values that are prefetched at the compact revision with paginated range
requests. Any further values are fetched individually.
"""


def records(
    client: Client,
    key: bytes,
    range_end: bytes,
    revision: Revision,
    compact_revision: Revision,
    since: Revision = FIRST,
    seek: Seek | None = None,
) -> Iterator[Record]:
    """Yield the history of a key range from revision `since` to `revision`, in order. etcd does not return
    sub-revisions, so the records of each revision are numbered from 0.

    If `since` is at or below the compact revision, the result starts with all records that survived the compaction,
    even those older than `since`. `seek` is an optional hint about unneeded keys, which may then be omitted. Raises
    `RevisionCompacted` if the history is compacted while it is being read.
    """
    first = Revision(1) if compact_revision == NO_COMPACTION else Revision(compact_revision + 1)
    if compact_revision != NO_COMPACTION and since <= compact_revision:
        yield from _state(client, key, range_end, compact_revision, seek)
    first = max(first, since)
    if first > revision:
        return
    answers = silences = 0
    sub, last = 0, max(1, first - 1)
    with _cancelling(client.watch(key, range_end=range_end, start_revision=first, fragment=True)) as watcher:
        for batch in _asking_for_progress(watcher):
            if batch is None:
                if not _may_send_more(client, key, range_end, Revision(last), revision):
                    return
                silences += 1
                if silences == _MOST_SILENCES:
                    raise errors.StreamBroken(
                        "etcd has stopped sending its history",
                        next_step="if this endpoint is a proxy, specify an etcd member directly with --endpoints",
                    )
                continue
            silences = 0
            if batch.is_progress:
                answers += batch.header.revision >= revision
                may_be_early = answers and not watcher.reports_in_order()
                if may_be_early and _may_send_more(client, key, range_end, Revision(last), revision):
                    answers = 0
                if answers == _ANSWERS:
                    return
                continue
            answers = 0
            for event in batch.events:
                main = int(event.item.mod_revision)
                if main > revision:
                    return
                sub, last = (sub + 1, main) if main == last else (0, main)
                yield _record(event, sub)


def follow(
    client: Client, key: bytes, range_end: bytes, after: Revision, seconds: float | None = None
) -> Iterator[Record]:
    """Yield the key-value records in the range after revision `after` as they are written. Stop after `seconds`, or
    continue indefinitely if `seconds` is None.

    Raises `RevisionCompacted` if the next record has already been compacted.
    """
    sub, last = 0, 0
    with client.watch(key, range_end=range_end, start_revision=Revision(after + 1), fragment=True) as watcher:
        for batch in _batches(watcher, math.inf if seconds is None else seconds):
            for event in batch.events:
                main = int(event.item.mod_revision)
                sub, last = (sub + 1, main) if main == last else (0, main)
                yield _record(event, sub)


@contextmanager
def _cancelling(watcher: Watcher) -> Iterator[Watcher]:
    """Yield `watcher` and cancel the watch on exit.

    If the caller abandons its generator, the garbage collector triggers the exit, possibly on a thread that already
    holds the connection's lock. Cancelling on that thread would deadlock, so a new thread is used. It is started with
    `_thread`, because `threading` also acquires locks.
    """
    with ExitStack() as stack:
        try:
            yield stack.enter_context(watcher)
        except GeneratorExit:
            with suppress(RuntimeError):  # Threads cannot be started during interpreter shutdown.
                _thread.start_new_thread(stack.pop_all().close, ())
            raise


def _state(client: Client, key: bytes, range_end: bytes, at: Revision, seek: Seek | None) -> Iterator[Record]:
    """Yield the key-value records that survived the compaction at revision `at`, oldest first, omitting the keys that
    `seek` skips.
    """
    pages = client.kv.range_pages(key, range_end=range_end or key + b"\0", revision=at, keys_only=True)
    found = [item for page in pages for item in page.items]
    wanted = [item for item in found if seek is None or seek(item.key) == item.key]
    are_most = len(wanted) > max(_FEW_KEYS, len(found) // 2)
    ahead = _first_values(client, key, range_end, at) if are_most else {}
    for item in sorted(wanted, key=lambda key_value: (key_value.mod_revision, key_value.key)):
        whole = ahead.pop(item.key, None) or client.kv.get(item.key, revision=at)
        if whole is not None:
            yield Record(RevisionKey(whole.mod_revision, 0), as_stored(whole))


def _first_values(client: Client, key: bytes, range_end: bytes, at: Revision) -> dict[bytes, results.KeyValue]:
    """Prefetch about `_AHEAD_BYTES` of items from the start of the range and return them indexed by key."""
    items: dict[bytes, results.KeyValue] = {}
    size = 0
    for page in client.kv.range_pages(key, range_end=range_end, revision=at):
        items.update((item.key, item) for item in page.items)
        size += sum(len(item.key) + len(item.value) for item in page.items)
        if size >= _AHEAD_BYTES:
            break
    return items


def _record(event: Event, sub: int) -> Record:
    item = event.item
    if event.type is EventType.DELETE:
        return Record(RevisionKey(item.mod_revision, sub, True), KeyValue(item.key))
    return Record(RevisionKey(item.mod_revision, sub), as_stored(item))


def as_stored(item: results.KeyValue) -> KeyValue:
    """Convert a `KeyValue` returned by the etcd client to the `KeyValue` type used for stored data."""
    return KeyValue(item.key, item.create_revision, item.mod_revision, item.version, item.value, item.lease)


def _may_send_more(client: Client, key: bytes, range_end: bytes, seen: Revision, revision: Revision) -> bool:
    """Check whether a watch may still have events to send, by looking for keys in the range that changed between
    revisions `seen` and `revision`.

    This does not detect a key that was created and deleted again in between. To give etcd time to send such events, the
    function first waits until etcd has finished scanning the history for watchers. It waits by creating another watch,
    because etcd does not confirm a new watch during a scan.
    """
    with client.watch(key, range_end=range_end) as watcher:
        watcher.poll(math.inf)
    newer = client.kv.range(
        key, range_end=range_end, revision=revision, min_mod_revision=seen + 1, keys_only=True, limit=1
    )
    return (
        bool(newer.items)
        or newer.count != client.kv.range(key, range_end=range_end, revision=seen, count_only=True).count
    )


def _asking_for_progress(watcher: Watcher) -> Iterator[WatchBatch | None]:
    """Yield the responses of `watcher` while periodically sending progress requests. Yield None if etcd has not
    responded for a long time.
    """
    unanswered = 0
    while True:
        for batch in _batches(watcher, _ASK_SECONDS):
            unanswered = 0
            yield batch
        watcher.request_progress()
        unanswered += 1
        if unanswered % _SILENT_ASKS == 0:
            yield None


def _batches(watcher: Watcher, seconds: float) -> Iterator[WatchBatch]:
    """Yield the watch responses that arrive within the next `seconds`.

    A timer thread is not used, because the garbage collector may close a generator while holding a lock that
    `Thread.join` needs.
    """
    ends = time.monotonic() + seconds
    while (left := ends - time.monotonic()) > 0:
        if (batch := watcher.poll(left)) is not None:
            yield batch
