"""Encode event batches as WatchResponse messages. Events sent to many watchers are normally encoded only once.

In this wire layout, protobuf tags are in hex and optional fields are in brackets:

    0a HEADER  10 watch_id  [20 01 28 compact_revision: cancelled]  [38 01: fragment]  5a EVENT  5a EVENT ...
    EVENT      [08 01: deletion]  12 KEYVALUE  [1a KEYVALUE: previous]
"""

from collections.abc import Callable, Generator, Iterable, Iterator, Sequence

from backstay.formats import mvcc
from backstay.formats.protowire import bytes_field, int_field, varint
from backstay.runtime import native
from backstay.server.handler.context import MESSAGE_ALLOWANCE, HandlerContext
from backstay.store.range_slices import encode_in_slices
from backstay.store.watch import WatchBatch, Watcher, WatchEvent
from backstay.store.watch.events import UnreadEvents

_CANCELLED = b"\x20\x01"
_FRAGMENT = b"\x38\x01"


class WatchMessages:
    """A short-lived WatchResponse encoder that caches encoded headers and events."""

    def __init__(self, context: HandlerContext) -> None:
        self._context = context
        self._headers: dict[int, bytes] = {}
        self._events: dict[int, bytes] = {}
        """A cache of encoded events, keyed by the `id()` of the event tuple."""
        self._kept: list[tuple[WatchEvent, ...]] = []
        """References that keep the tuples cached in `_events` alive so that their `id()` values are not reused."""

    def whole(self, watch_id: int, batch: WatchBatch) -> bytes:
        """Encode `batch` as a single WatchResponse for the watcher `watch_id`."""
        revision, events, compact_revision, _ = batch
        start = self._start(watch_id, revision)
        if compact_revision is not None:
            return b"".join((start, _CANCELLED, int_field(5, compact_revision)))
        return start + self._encoded(events)

    def parts(self, batch: WatchBatch) -> tuple[bytes, bytes]:
        """Return the encoded bytes that precede and follow the watch ID field in a WatchResponse for `batch`."""
        return self._header(batch.revision), self._encoded(batch.events)

    def fragments(self, watcher: Watcher, batch: WatchBatch) -> Iterator[bytes]:
        """Yield `batch` in as few fragments as the message size limit allows. All messages except the last have the
        fragment flag set.
        """
        revision, events, compact_revision, _ = batch
        if compact_revision is not None:
            yield self.whole(watcher.watch_id, batch)
            return
        fragments = self._fragments(watcher, revision)
        fragments.add(events)
        yield from map(b"".join, fragments.messages)

    def read_in_slices(
        self, watchers: Sequence[Watcher], revision: int, unread: UnreadEvents
    ) -> Generator[None, None, dict[Watcher, list[list[bytes]]]]:
        """Read and encode events in slices, yielding after each slice. Return each watcher's messages as lists of byte strings."""
        messages: dict[Watcher, list[list[bytes]]] = {}
        events: list[bytes] = []
        for watcher in watchers:
            if not watcher.is_open:
                continue
            if watcher.spec.fragment:
                fragments = self._fragments(watcher, revision)
                yield from _encode_unread(unread, fragments.add)
                messages[watcher] = fragments.messages
                continue
            if not events:
                events = yield from _encode_unread(unread, encode_events)
            messages[watcher] = [[self._start(watcher.watch_id, revision), *events]]
        return messages

    def _fragments(self, watcher: Watcher, revision: int) -> _Fragments:
        limit = self._context.engine.options.max_request_bytes + MESSAGE_ALLOWANCE
        return _Fragments(self._start(watcher.watch_id, revision), limit)

    def _start(self, watch_id: int, revision: int) -> bytes:
        return self._header(revision) + watch_id_field(watch_id)

    def _header(self, revision: int) -> bytes:
        header = self._headers.get(revision)
        if header is None:
            header = self._headers[revision] = bytes_field(1, self._context.header_bytes(revision))
        return header

    def _encoded(self, events: tuple[WatchEvent, ...]) -> bytes:
        found = self._events.get(id(events))
        if found is None:
            found = self._events[id(events)] = encode_events(events)
            self._kept.append(events)
        return found


class _Fragments:
    """A builder that packs events into messages of up to about `limit` bytes, unless a single event is too large. Each
    item of `messages` is a list of byte strings that begins with `start`.
    """

    def __init__(self, start: bytes, limit: int) -> None:
        self._start, self._limit = start, limit
        self._size = len(start)
        self.messages = [[start]]

    def add(self, events: Iterable[WatchEvent]) -> bytes:
        """Append events to the messages and return their encoded bytes."""
        encoded = [encode_events((event,)) for event in events]
        whole = b"".join(encoded)
        begin = end = 0
        for size in map(len, encoded):
            if self._size > len(self._start) and self._size + size >= self._limit:
                self.messages[-1].insert(1, _FRAGMENT)
                self.messages[-1].append(whole[begin:end])
                self.messages.append([self._start])
                begin, self._size = end, len(self._start) + len(_FRAGMENT)
            end += size
            self._size += size
        self.messages[-1].append(whole[begin:])
        return whole


def _encode_unread(
    unread: UnreadEvents, encode: Callable[[tuple[WatchEvent, ...]], bytes]
) -> Generator[None, None, list[bytes]]:
    return encode_in_slices(iter(unread.records), lambda some: encode(unread.events_of(some)))


def watch_id_field(watch_id: int) -> bytes:
    """Encode the `watch_id` field, which protobuf omits if the value is 0."""
    return b"\x10" + varint(watch_id) if watch_id else b""


def encode_events(events: tuple[WatchEvent, ...]) -> bytes:
    """Encode watch events with the Rust extension (`native/src/python/events.rs`), or in Python if the extension is
    unavailable.
    """
    return native.extension.encode_events(events) if native.absent is None else b"".join(map(_encode, events))


def _encode(event: WatchEvent) -> bytes:
    is_deletion, item, previous = event
    shown = mvcc.encode_key_value(item)
    parts = [b"\x08\x01" if is_deletion else b"", b"\x12", varint(len(shown)), shown]
    if previous is not None:
        before = mvcc.encode_key_value(previous)
        parts += (b"\x1a", varint(len(before)), before)
    return b"".join((b"\x5a", varint(sum(map(len, parts))), *parts))
