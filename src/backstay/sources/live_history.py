"""Reads the history of a key range that a running etcd still has: the state at the compact revision, and all later changes.

    compact revision            now
    |---- one range request ----|---- events of a watch from the next revision on ----| stop

A watch sends nothing if there were no further changes, so this module asks etcd for the progress of the watch. etcd answers only
when the watch has sent all events, but releases before 3.4.31 and 3.5.13 answer too early. So this module waits for two answers in
a row without an event between them, and checks the answers of those releases against the keys.
`etcd grpc-proxy` never answers, so a long silence is checked against the keys too.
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
"""The pause between two requests for progress. Every 0.1 s, etcd sends events to watches that lag behind; the pause is longer."""

_SILENT_ASKS = 20
_MOST_SILENCES = 10
_ANSWERS = 2
_FEW_KEYS = 50
"""Up to this many values at the compact revision are read one by one."""
_AHEAD_BYTES = 32 << 20
"""So much of the values at the compact revision is read in pages. Each further value takes a request."""


def records(
    client: Client,
    key: bytes,
    range_end: bytes,
    revision: Revision,
    compact_revision: Revision,
    since: Revision = FIRST,
    seek: Seek | None = None,
) -> Iterator[Record]:
    """The records of the range from `since` up to `revision`, in order. Sub revisions are numbered from 0, as etcd returns none.

    Keys that `seek` skips may be missing. Raises `RevisionCompacted` if the history is compacted while it is read.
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
    """Yield the records of the range after revision `after`, as they are written. Stops after `seconds`; None means never.

    Raises `RevisionCompacted` if the next record is already compacted.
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
    """The garbage collector may close an abandoned reader in a thread that holds the connection's lock.

    So another thread cancels its watch. `threading` would take locks too.
    """
    with ExitStack() as stack:
        try:
            yield stack.enter_context(watcher)
        except GeneratorExit:
            with suppress(RuntimeError):  # the interpreter is ending
                _thread.start_new_thread(stack.pop_all().close, ())
            raise


def _state(client: Client, key: bytes, range_end: bytes, at: Revision, seek: Seek | None) -> Iterator[Record]:
    """The records that a compaction at `at` has kept, oldest first, without the keys that `seek` skips."""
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
    """The first items of the range by their keys, up to about `_AHEAD_BYTES`."""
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
    """Convert a `KeyValue` of the client into the `KeyValue` of a store."""
    return KeyValue(item.key, item.create_revision, item.mod_revision, item.version, item.value, item.lease)


def _may_send_more(client: Client, key: bytes, range_end: bytes, seen: Revision, revision: Revision) -> bool:
    """Whether the keys show a change after the revision `seen`, up to `revision`.

    They show no key that was both created and deleted in that time. So this first waits for a scan of the history that etcd has
    begun: etcd confirms no new watch during a scan.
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
    """The batches of `watcher`, among them the answers to repeated requests for its progress. None stands for a long silence."""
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
    """The batches of the next `seconds`.

    No thread keeps the time: the garbage collector may close a generator while it holds a lock that `Thread.join` needs.
    """
    ends = time.monotonic() + seconds
    while (left := ends - time.monotonic()) > 0:
        if (batch := watcher.poll(left)) is not None:
            yield batch
