"""Defines a client's watch stream and the state of each watcher on it."""

from dataclasses import dataclass, field

from backstay.store.key_ranges import KeyRange
from backstay.store.watch.events import WatchSpec


@dataclass(slots=True, eq=False)
class Watcher:
    """The state of a single watcher. Until the watcher is synced, `next_revision` is the first revision whose events it
    has not received yet.
    """

    stream: WatchStream
    watch_id: int
    spec: WatchSpec
    within: KeyRange
    next_revision: int
    is_ended: bool = False
    """Whether the watch has ended, for example because its next events were compacted. The ID remains in use until the
    client cancels the watcher.
    """
    last_event: int = 0
    """The sequence number of the last event for this watcher. Puts queued by `publish_put` do not update this field.
    They update `RangeWatchers.last_event`, which all watchers of a key range share.
    """
    last_round: int = 0
    """The event sequence number at the last round of progress notifications."""
    backlog: list[tuple[int, bytes]] = field(default_factory=list)
    """Pending historical records as (packed revision, key) pairs. They are stored newest first so that `pop` returns
    the oldest.
    """
    backlog_end: int = 0
    """The last revision covered by `backlog`."""

    @property
    def is_open(self) -> bool:
        """Whether the watcher is still registered, meaning that it has not been cancelled."""
        return self.stream.watchers.get(self.watch_id) is self

    def wants(self, *, is_deletion: bool) -> bool:
        """Check whether the watcher's filters allow this type of event."""
        return self.spec.wants_deletes if is_deletion else self.spec.wants_puts


@dataclass(slots=True, eq=False)
class WatchStream:
    """A watch stream and its watchers, indexed by ID. Assigned IDs start at 0 and are not reused."""

    watchers: dict[int, Watcher] = field(default_factory=dict)
    next_id: int = 0
    is_stalled: bool = False
    """Whether the client is reading too slowly. While the server has this flag set, no past events are read for this
    stream's watchers.
    """
    is_busy: bool = False
    """Whether the server is still reading a large batch of events (`UnreadEvents`) for this stream. Until it has
    finished, further past events are read only when necessary.
    """
    next_notes: float = 0.0
    """The time at which the next progress notifications are due, on the engine's monotonic clock."""

    @property
    def is_ready(self) -> bool:
        """Whether the stream can send more messages immediately."""
        return not (self.is_stalled or self.is_busy)

    def free_id(self) -> int:
        """Allocate the next unused watch ID."""
        while self.next_id in self.watchers:
            self.next_id += 1
        self.next_id += 1
        return self.next_id - 1
