"""Request and response types for watches."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from backstay.formats.mvcc import KeyValue
from backstay.store.key_ranges import KeyRange, key_range
from backstay.text.values import Revision


class WatchSpec(NamedTuple):
    """The parameters of a watch request. A `start_revision` of 0 watches for new events only, and a `watch_id` of 0
    lets the stream assign an ID.

    If `sealed` is true, events contain the values as stored, without decryption, and a change of encryption keys may
    end the watch.
    """

    key: bytes = b""
    range_end: bytes = b""
    start_revision: int = 0
    watch_id: int = 0
    progress_notify: bool = False
    wants_puts: bool = True
    wants_deletes: bool = True
    previous: bool = False
    fragment: bool = False
    sealed: bool = False

    @property
    def within(self) -> KeyRange:
        """The watched key range. As in etcd, an empty key is treated as a single zero byte."""
        return key_range(self.key or b"\0", self.range_end)


class WatchEvent(NamedTuple):
    """A change to a single key. For a deletion, `item` contains only the key and the revision.

    `previous` is None if the key is new, if the watcher did not request the previous value, or if that value has been
    compacted or cannot be decrypted.
    """

    is_deletion: bool
    item: KeyValue
    previous: KeyValue | None = None


@dataclass(frozen=True, slots=True, eq=False)
class UnreadEvents:
    """A large batch of events, starting at revision `first`, that is read lazily. It must be read before a compaction
    reaches `first`.
    """

    first: int
    records: Sequence[Any]
    """The underlying records, one per event."""
    events_of: Callable[[Sequence[Any]], tuple[WatchEvent, ...]]
    """A function that builds the events for a subset of `records`."""

    def read(self) -> tuple[WatchEvent, ...]:
        """Build and return all events at once."""
        return self.events_of(self.records)


class WatchBatch(NamedTuple):
    """A watch response. `revision` is used for the response header. A response without events is a progress
    notification.

    If `compact_revision` is set, the response ends the watch because its next events have been compacted.
    """

    revision: Revision
    events: tuple[WatchEvent, ...] = ()
    compact_revision: Revision | None = None
    unread: UnreadEvents | None = None
    """A batch of events to be read later, in small steps. This normally replaces `events` if reading them all at once
    would block the server.
    """

    @property
    def first_revision(self) -> int:
        """The revision of the first event, or 0 if there are no events."""
        if self.unread is not None:
            return self.unread.first
        return self.events[0].item.mod_revision if self.events else 0


class Created(NamedTuple):
    """The response to a request to create a watcher. If the request was rejected, `refusal` contains the reason and
    `watch_id` is -1.
    """

    watch_id: int
    revision: Revision
    refusal: str = ""
