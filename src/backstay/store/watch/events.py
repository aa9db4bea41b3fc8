"""The requests and responses of watchers."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from backstay.formats.mvcc import KeyValue
from backstay.store.key_ranges import KeyRange, key_range
from backstay.text.values import Revision


class WatchSpec(NamedTuple):
    """A request to watch. `start_revision` 0 means from now on; with `watch_id` 0 the stream chooses the id.

    With `sealed`, the events have the values as they are stored, also if they are encrypted. They end when the keys change.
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
        """The watched keys. As in etcd, an empty key means the key 00."""
        return key_range(self.key or b"\0", self.range_end)


class WatchEvent(NamedTuple):
    """One change. For a deletion, `item` has only the key and the revision.

    `previous` is None if the watcher did not ask for it, or if it has been compacted or cannot be decrypted.
    """

    is_deletion: bool
    item: KeyValue
    previous: KeyValue | None = None


@dataclass(frozen=True, slots=True, eq=False)
class UnreadEvents:
    """Many events, from the revision `first` on. Read them before the next compaction that reaches `first`."""

    first: int
    records: Sequence[Any]
    """One item for each event."""
    events_of: Callable[[Sequence[Any]], tuple[WatchEvent, ...]]
    """Makes the events of some of the `records`."""

    def read(self) -> tuple[WatchEvent, ...]:
        """All events at once."""
        return self.events_of(self.records)


class WatchBatch(NamedTuple):
    """One response; `revision` is for its header. Without events, it is a progress notification.

    With `compact_revision`, the response ends a watcher whose next events have been compacted.
    """

    revision: Revision
    events: tuple[WatchEvent, ...] = ()
    compact_revision: Revision | None = None
    unread: UnreadEvents | None = None
    """Stands for `events` if making them at once would hold up the store."""

    @property
    def first_revision(self) -> int:
        """The revision of the first event; 0 if there is none."""
        if self.unread is not None:
            return self.unread.first
        return self.events[0].item.mod_revision if self.events else 0


class Created(NamedTuple):
    """The answer to a request to create a watcher. If it was refused, `refusal` has the reason, and `watch_id` is -1."""

    watch_id: int
    revision: Revision
    refusal: str = ""
