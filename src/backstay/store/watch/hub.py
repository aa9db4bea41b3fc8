"""Manages the server's watchers. The engine publishes the records of each revision to the hub, and the server collects
the events to send.

A watcher is in one of these states:

    synced       has received all events so far and receives the events of each new revision
    behind       receives historical events, at most 1,000 revisions per batch, until it is synced
    future       is waiting for a start revision that does not exist yet
    resting      is up to date, but reads new events from history because it needs stored values (`WatchSpec.sealed`)
    ended        its next events have been compacted, or the encryption keys changed while it was resting

A revision is never split across batches or sent to a watcher twice. A watcher is cancelled if the value of its next put
cannot be decrypted, because a client that replicates the events must not receive an incorrect value or miss an event.
"""

from bisect import bisect_left
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import partial
from itertools import chain, islice
from typing import NamedTuple

from backstay.errors import FormatError
from backstay.formats.mvcc import KeyValue, Record, RevisionKey
from backstay.store.key_index import MAIN_SHIFT, unpack
from backstay.store.key_ranges import KeyRange
from backstay.store.request_errors import Refused
from backstay.store.state import StoreState
from backstay.store.watch.events import Created, UnreadEvents, WatchBatch, WatchEvent, WatchSpec
from backstay.store.watch.streams import Watcher, WatchStream
from backstay.store.watch.watcher_index import RangeWatchers, WatcherIndex
from backstay.text.values import Revision

REVISIONS_PER_BATCH = 1_000
MANY_EVENTS = 1_000
"""Batches with more events than this are usually built lazily as `UnreadEvents`."""
CATCHING_UP_AT_ONCE = 16
"""The maximum number of lagging watchers that receive historical events per `collect` call."""
EMPTY_RANGE = "mvcc: watcher range is empty"
DUPLICATE_ID = "mvcc: duplicate watch ID provided on the WatchStream"

_UNREADABLE = (Refused, FormatError)
_new_event = tuple.__new__
"""Creates a named tuple in half the time of calling its class."""


class WatchHub:
    """Tracks the server's watchers and distributes events to them."""

    def __init__(self, state: StoreState) -> None:
        self._state = state
        self._streams: set[WatchStream] = set()
        self._index = WatcherIndex()
        self._behind: dict[Watcher, None] = {}
        self._future: dict[Watcher, None] = {}
        """Watchers whose start revision has not been reached yet."""
        self._resting: dict[Watcher, object] = {}
        """The up-to-date watchers that receive values without decryption. Each is mapped to the keyring that was in use
        when it caught up, so that a key rotation can be detected.
        """
        self._count = 0
        """The sequence number of the latest event, used to find watchers that have not received an event since the last
        progress notification.
        """
        self._ready: list[Delivery] = []
        self._puts: list[Put] = []
        """The puts that have been published but not yet converted to event batches and queued in `_ready`."""
        self._refused: list[tuple[Watcher, str]] = []

    def open_stream(self) -> WatchStream:
        """Open a new watch stream with no watchers."""
        stream = WatchStream()
        self._streams.add(stream)
        return stream

    def close_stream(self, stream: WatchStream) -> None:
        """Cancel all watchers on a stream and discard their undelivered events."""
        for watch_id in list(stream.watchers):
            self.cancel(stream, watch_id)
        self._streams.discard(stream)

    def create(self, stream: WatchStream, spec: WatchSpec) -> Created:
        """Create a watcher. The caller must check permissions first, and must send the response before any of the
        watcher's events.
        """
        self._prepare_puts()
        current = self._state.revision
        within = spec.within
        if within.is_empty:
            return Created(-1, current, EMPTY_RANGE)
        if spec.watch_id and spec.watch_id in stream.watchers:
            return Created(-1, current, DUPLICATE_ID)
        watch_id = spec.watch_id or stream.free_id()
        watcher = Watcher(stream, watch_id, spec, within, spec.start_revision or current + 1)
        stream.watchers[watch_id] = watcher
        watcher.last_round = self._count
        if spec.sealed and watcher.next_revision > current:
            self._resting[watcher] = self._state.sealing
        elif watcher.next_revision > current + 1:
            self._future[watcher] = None
        elif watcher.next_revision > current:
            self._index.add(watcher)
        else:
            self._behind[watcher] = None
        return Created(watch_id, current)

    def cancel(self, stream: WatchStream, watch_id: int) -> bool:
        """Cancel a watcher. Return False if the stream has no watcher with this ID, in which case the client does not
        get a response, as in etcd.
        """
        watcher = stream.watchers.pop(watch_id, None)
        if watcher is None:
            return False
        self._index.remove(watcher)
        self._behind.pop(watcher, None)
        self._future.pop(watcher, None)
        self._resting.pop(watcher, None)
        self._drop_ready(watcher)
        return True

    def take_refused(self) -> list[tuple[Watcher, str]]:
        """Return the watchers that the hub has cancelled since the last call, each with the reason to report to its client."""
        refused, self._refused = self._refused, []
        return refused

    def _refuse(self, watchers: Iterable[Watcher], problem: Refused | FormatError) -> None:
        reason = problem.refusal.text if isinstance(problem, Refused) else str(problem)
        for watcher in [watcher for watcher in watchers if watcher.is_open]:
            self.cancel(watcher.stream, watcher.watch_id)
            self._refused.append((watcher, reason))

    def fall_behind(self, watcher: Watcher, next_revision: int) -> None:
        """Stop sending new events to a watcher whose client is too slow. The watcher later catches up from history,
        starting at `next_revision`.
        """
        self._index.remove(watcher)
        self._resting.pop(watcher, None)
        self._drop_ready(watcher)
        watcher.next_revision = next_revision
        watcher.backlog.clear()
        self._behind[watcher] = None

    def progress(self, stream: WatchStream) -> Revision | None:
        """Return the current revision if every watcher on the stream has received all events up to it.

        Return None if the stream has no watchers, or if any watcher is behind, has ended or starts at a future
        revision. The caller must send all events from `collect` before the progress response.
        """
        if not stream.watchers or not all(map(self._is_caught_up, stream.watchers.values())):
            return None
        return self._state.revision

    def publish_put(self, item: KeyValue, before: KeyValue | None) -> None:
        """Notify watchers of a revision that consists of a single put. `before` is the key's previous record.

        The put is only queued here. The events for all queued puts are built together when the server collects them,
        which it does while waiting for the WAL fsync.
        """
        if self._future:
            self._prepare_puts()
            self._start_future(item.mod_revision)
        if self._index.count:
            self._puts.append((item, before))

    def _prepare_puts(self) -> None:
        """Convert the queued puts to batches of watch events.

        Call this before adding a watcher to the index, so that it does not receive earlier puts. Also call it before
        building the events for a later change, so that events stay in order.
        """
        if not self._puts:
            return
        puts, self._puts = self._puts, []
        self._count += 1
        for ranges, group in joined_puts(puts, self._index):
            if self._state.sealing is not None:
                try:
                    group = [(self._state.opened(item), self._previous(before)) for item, before in group]
                except _UNREADABLE as problem:
                    self._refuse((one for watchers in ranges for one in chain(*watchers.for_puts())), problem)
                    continue
            main = Revision(group[-1][0].mod_revision)
            for watchers in ranges:
                watchers.last_event = self._count
                without_previous, with_previous = watchers.for_puts()
                if without_previous:
                    events = [_new_event(WatchEvent, (False, item, None)) for item, _ in group]
                    self._ready.append((without_previous, WatchBatch(main, tuple(events))))
                if with_previous:
                    events = [_new_event(WatchEvent, (False, *put)) for put in group]
                    self._ready.append((with_previous, WatchBatch(main, tuple(events))))

    def publish(self, records: Sequence[Record]) -> None:
        """Prepare the events for the records of a new revision. The records must already have been applied to the state."""
        if not records or not (self._index.count or self._future):
            return
        self._prepare_puts()
        chosen: dict[Watcher, list[WatchEvent]] = {}
        main = Revision(records[0].revision.main)
        self._start_future(main)
        self._count += 1
        if len(records) > MANY_EVENTS:
            self._publish_many(records, main)
            return
        for revision, item in records:
            event: dict[bool, WatchEvent] = {}  # Cache the event in two forms, with and without the previous value.
            for watcher in [one for watchers in self._index.matching(item.key) for one in watchers.watchers]:
                if watcher.wants(is_deletion=revision.tombstone):
                    previous = watcher.spec.previous
                    try:
                        if previous not in event:
                            event[previous] = self._event(revision, item, previous=previous)
                        chosen.setdefault(watcher, []).append(event[previous])
                    except _UNREADABLE as problem:
                        chosen.pop(watcher, None)
                        self._refuse((watcher,), problem)
        same: dict[tuple[int, ...], list[Watcher]] = {}  # Group the watchers that receive exactly the same events.
        for watcher, events in chosen.items():
            watcher.last_event = self._count
            same.setdefault(tuple(map(id, events)), []).append(watcher)
        self._ready += [(watchers, WatchBatch(main, tuple(chosen[watchers[0]]))) for watchers in same.values()]

    def _publish_many(self, records: Sequence[Record], main: Revision) -> None:
        """Publish a large revision by using binary search to find the records in each watched range, instead of looking
        up the watchers for each record.
        """
        alike: dict[tuple[object, ...], list[Watcher]] = {}
        for watcher in self._index:
            spec = watcher.spec
            alike.setdefault((watcher.within, spec.wants_puts, spec.wants_deletes, spec.previous), []).append(watcher)
        key_at = [record.item.key for record in records].__getitem__
        by_key = sorted(range(len(records)), key=key_at)
        for watchers in alike.values():
            spec, (start, end) = watchers[0].spec, watchers[0].within
            low = bisect_left(by_key, start, key=key_at)
            high = None if end is None else bisect_left(by_key, end, key=key_at)
            chosen = [records[position] for position in sorted(by_key[low:high])]
            if not (spec.wants_puts and spec.wants_deletes):
                chosen = [record for record in chosen if watchers[0].wants(is_deletion=record.revision.tombstone)]
            if not chosen:
                continue
            for watcher in watchers:
                watcher.last_event = self._count
            unread = UnreadEvents(main, chosen, partial(self._events_for, watchers, self._events))
            self._ready.append((watchers, WatchBatch(main, unread=unread)))

    def _start_future(self, main: int) -> None:
        """Activate the waiting watchers whose start revision is at or before `main`."""
        if self._future:
            for watcher in [waiting for waiting in self._future if waiting.next_revision <= main]:
                del self._future[watcher]
                self._index.add(watcher)

    def forget_backlogs(self) -> None:
        """Discard the records that have been read ahead for lagging watchers, so that they are read again. This is
        needed after a compaction has removed records from the index.
        """
        for watcher in self._behind:
            watcher.backlog.clear()

    def collect(self) -> list[Delivery]:
        """Return the event batches that are ready to send, in order. A limited number of lagging watchers also get one
        batch each, in round-robin order.
        """
        self._prepare_puts()
        if self._resting:
            self.wake_resting()
        ready, self._ready = self._ready, []
        if self._behind:
            waiting = (watcher for watcher in self._behind if watcher.stream.is_ready)
            for watcher in list(islice(waiting, CATCHING_UP_AT_ONCE)):
                del self._behind[watcher]
                self._behind[watcher] = None  # Move the watcher to the end of the queue.
                ready += self._catch_up(watcher)
        return ready

    def wake_resting(self) -> None:
        """Prepare new events for the up-to-date watchers that receive values without decryption. If the encryption keys
        have changed, end these watchers instead, because every stored value has changed too.

        These watchers read their events from the history. Call this before a compaction, which could otherwise remove
        events that they have not received yet.
        """
        for watcher in [watcher for watcher in self._resting if watcher.next_revision <= self._state.revision]:
            if self._resting.pop(watcher) is not self._state.sealing:
                watcher.is_ended = True
                continue
            self._behind[watcher] = None
            while watcher in self._behind and not watcher.stream.is_stalled:
                self._ready += self._catch_up(watcher)

    @property
    def has_more(self) -> bool:
        """Whether events are pending, in which case `collect` should be called again soon."""
        if self._ready or self._puts:
            return True
        return bool(self._behind) and any(watcher.stream.is_ready for watcher in self._behind)

    @property
    def streams(self) -> Collection[WatchStream]:
        """The open watch streams."""
        return self._streams

    @property
    def watcher_count(self) -> int:
        """The total number of watchers across all streams."""
        return sum(len(stream.watchers) for stream in self._streams)

    @property
    def slow_count(self) -> int:
        """The number of watchers that are still catching up on historical events."""
        return len(self._behind)

    def progress_notes(self, stream: WatchStream) -> list[Delivery]:
        """Return progress notifications for the stream's watchers that requested them, are synced and have not received
        an event since the previous round.

        The caller must send all events from `collect` before these notifications.
        """
        self._prepare_puts()
        notes: list[Delivery] = []
        for watcher in stream.watchers.values():
            if watcher.spec.progress_notify and self._is_quiet(watcher) and self._is_caught_up(watcher):
                notes.append(((watcher,), WatchBatch(self._state.revision)))
            watcher.last_round = self._count
        return notes

    def _is_quiet(self, watcher: Watcher) -> bool:
        """Check whether the watcher has been idle since the last round of progress notifications."""
        group = self._index.same_range(watcher)
        last_event = group.last_event if group is not None and watcher.spec.wants_puts else 0
        return max(watcher.last_event, last_event) <= watcher.last_round

    def _drop_ready(self, watcher: Watcher) -> None:
        """Remove the watcher from the recipients of all pending batches."""
        if any(watcher in watchers for watchers, _ in self._ready):
            kept = (([other for other in watchers if other is not watcher], batch) for watchers, batch in self._ready)
            self._ready = [delivery for delivery in kept if delivery[0]]

    def _is_caught_up(self, watcher: Watcher) -> bool:
        awaits_future = watcher.spec.start_revision > self._state.revision
        return not watcher.is_ended and watcher not in self._behind and not awaits_future

    def _catch_up(self, watcher: Watcher) -> Iterable[Delivery]:
        current, compacted = self._state.revision, self._state.compact_revision
        if watcher.next_revision < compacted:
            self._behind.pop(watcher)
            watcher.is_ended = True
            watcher.backlog.clear()
            return [((watcher,), WatchBatch(Revision(0), (), compacted))]
        if not watcher.backlog:
            watcher.backlog, watcher.backlog_end = missed(self._state, watcher.within, watcher.next_revision)
            watcher.backlog.reverse()
        rows = self._take_backlog(watcher)
        if (
            len(rows) > MANY_EVENTS and rows[0][0] >> MAIN_SHIFT == compacted
        ):  # Filter out compacted records now, because the compaction continues while the events are read lazily.
            rows = [
                (packed, key) for packed, key in rows if packed & 1 or _is_kept(self._state, key, packed, compacted)
            ]
        if not watcher.backlog:
            watcher.next_revision = watcher.backlog_end + 1
            if watcher.backlog_end == current:
                self._behind.pop(watcher)
                if watcher.spec.sealed:
                    self._resting[watcher] = self._state.sealing
                else:
                    self._index.add(watcher)
        if not rows:
            return ()
        self._count += 1
        watcher.last_event = self._count
        unread = UnreadEvents(rows[0][0] >> MAIN_SHIFT, rows, partial(self._events_for, (watcher,), self._past_events))
        # Key rotation replaces the stored ciphertexts, so read them all at once to avoid mixing old and new values in
        # one batch.
        if len(rows) > MANY_EVENTS and not (watcher.spec.sealed and self._state.sealing is not None):
            return [((watcher,), WatchBatch(current, unread=unread))]
        # Do not send an empty batch, because it would be interpreted as a progress notification.
        events = unread.read()
        return [((watcher,), WatchBatch(current, events))] if events else ()

    def _take_backlog(self, watcher: Watcher) -> list[tuple[int, bytes]]:
        """Remove the next revisions from the watcher's backlog and return the records that pass its filters."""
        rows: list[tuple[int, bytes]] = []
        revisions, backlog = 0, watcher.backlog
        is_wanted = watcher.spec.wants_puts, watcher.spec.wants_deletes
        while backlog and revisions < REVISIONS_PER_BATCH:
            watcher.next_revision = (backlog[-1][0] >> MAIN_SHIFT) + 1
            before, end = len(rows), watcher.next_revision << MAIN_SHIFT
            while backlog and backlog[-1][0] < end:
                row = backlog.pop()
                if is_wanted[row[0] & 1]:
                    rows.append(row)
            revisions += len(rows) > before
        return rows

    def _events_for[Records](
        self,
        watchers: Sequence[Watcher],
        make: Callable[[Records, WatchSpec], tuple[WatchEvent, ...]],
        records: Records,
    ) -> tuple[WatchEvent, ...]:
        """Build the events for `records` for a group of watchers with identical options. If a record cannot be read,
        cancel the watchers and return no events.
        """
        try:
            return make(records, watchers[0].spec)
        except _UNREADABLE as problem:
            self._refuse(watchers, problem)
            return ()

    def _past_events(self, rows: Sequence[tuple[int, bytes]], spec: WatchSpec) -> tuple[WatchEvent, ...]:
        """Build events from historical (packed revision, key) rows. The native extension reads all of the puts in a
        single call.
        """
        puts = self._state.puts([packed for packed, _ in rows if not packed & 1])
        # Fast path when there are no deletions, previous values or encrypted values.
        if len(puts) == len(rows) and not spec.previous and self._state.sealing is None:
            return tuple([_new_event(WatchEvent, (False, item, None)) for item in puts])
        next_put = iter(puts).__next__
        return self._events(
            [(unpack(packed), KeyValue(key) if packed & 1 else next_put()) for packed, key in rows], spec
        )

    def _events(self, records: Sequence[tuple[RevisionKey, KeyValue]], spec: WatchSpec) -> tuple[WatchEvent, ...]:
        previous, sealed = spec.previous, spec.sealed
        return tuple([self._event(revision, item, previous=previous, sealed=sealed) for revision, item in records])

    def _event(self, revision: RevisionKey, item: KeyValue, *, previous: bool, sealed: bool = False) -> WatchEvent:
        main = revision.main
        opened = _as_stored if sealed else self._state.opened
        shown = KeyValue(item.key, mod_revision=main) if revision.tombstone else opened(item)
        before = None
        is_creation = not revision.tombstone and item.create_revision == main
        if previous and not is_creation and main - 1 >= self._state.compact_revision:
            before = self._state.read(item.key, Revision(main - 1))
        return WatchEvent(revision.tombstone, shown, before if sealed else self._previous(before))

    def _previous(self, item: KeyValue | None) -> KeyValue | None:
        """Return the previous record with its value decrypted. If it cannot be decrypted, return None, as if it had
        been compacted.
        """
        try:
            return item and self._state.opened(item)
        except _UNREADABLE:
            return None


def _as_stored(item: KeyValue) -> KeyValue:
    return item


# --- missed events ---
#
# Finds the events that a lagging watcher has missed, using one of two strategies:
#
#     few keys in the range         read each key's history from the index
#     many keys                     scan all records since the watcher's revision, in order
#
# Each call stops after a few thousand keys or records so that the server can handle other requests in between.


MAX_SCANNED = 5_000
"""The number of keys or records to scan per call, which takes a few milliseconds. A scan exceeds this limit if
necessary to finish a revision.
"""


class Missed(NamedTuple):
    """The missed records in a key range, as (packed revision, key) pairs in revision order. The list is complete up to
    revision `until`.
    """

    records: list[tuple[int, bytes]]
    until: int


def missed(state: StoreState, within: KeyRange, first: int) -> Missed:
    """Return the next records in the range `within`, starting at revision `first`, which must not have been compacted.
    Raises `FormatError` if the database is corrupt.
    """
    newest, compacted = state.revision, state.compact_revision
    found = state.index.between(within, first, newest, min(newest - first + 1, MAX_SCANNED))
    if found is not None:
        return Missed(found, newest)
    found = []
    main = first - 1
    for looked_at, (packed, key) in enumerate(state.records_since(first)):
        before, main = main, packed >> MAIN_SHIFT
        if main > newest:  # `state` shows the data as of an older revision, so ignore any records after that revision.
            break
        if looked_at >= MAX_SCANNED and main != before:
            return Missed(found, before)
        if within.holds(key) and _is_kept(state, key, packed, compacted):
            found.append((packed, key))
    return Missed(found, newest)


def _is_kept(state: StoreState, key: bytes, packed: int, compacted: int) -> bool:
    """Check whether a record survives compaction. Compaction keeps only one record per key. If a transaction wrote a
    key twice at the compact revision, the first of the two records is therefore removed.
    """
    return packed >> MAIN_SHIFT > compacted or state.index.has(key, packed)


# --- batches of events ---
#
# Merges the events of consecutive revisions into one batch, because the overhead per message is higher than the cost
# per event.
#
# A message can therefore contain several revisions. etcd does the same for watchers that are catching up.


JOINED_BYTES = 256 << 10
"""The maximum total size of the keys and values in a merged batch. It is limited because some clients reject messages
larger than 4 MiB.
"""

Delivery = tuple[Sequence[Watcher], WatchBatch]
"""A pair of the receiving watchers and the batch to send to them."""
Put = tuple[KeyValue, KeyValue | None]
"""The record written by a revision that consists of a single put, and the previous record of the same key, if any."""


def joined_puts(puts: Sequence[Put], index: WatcherIndex) -> Iterator[tuple[list[RangeWatchers], list[Put]]]:
    """Group consecutive puts whose keys have the same watchers. Puts without watchers are skipped."""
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
    """Merge consecutive batches for the same watchers. Batches without events are not merged."""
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
