"""A client's watch stream, and the progress of each watcher on it."""

from dataclasses import dataclass, field

from backstay.store.key_ranges import KeyRange
from backstay.store.watch.events import WatchSpec


@dataclass(slots=True, eq=False)
class Watcher:
    """One watcher. `next_revision` is the first revision whose events it still needs."""

    stream: WatchStream
    watch_id: int
    spec: WatchSpec
    within: KeyRange
    next_revision: int
    is_ended: bool = False
    """Its next events were compacted. The id stays in use until the client cancels the watcher."""
    last_event: int = 0
    """The hub's number of the last event for this watcher. `RangeWatchers.last_event` may have a newer one, from a single put."""
    last_round: int = 0
    """The hub's event number at the last round of progress notifications."""
    backlog: list[tuple[int, bytes]] = field(default_factory=list)
    """The next records from history, as (packed revision, key), newest first, so that `pop` returns the oldest."""
    backlog_end: int = 0
    """The revision up to which `backlog` reaches."""

    @property
    def is_open(self) -> bool:
        """Whether it has not been cancelled."""
        return self.stream.watchers.get(self.watch_id) is self

    def wants(self, *, is_deletion: bool) -> bool:
        """Whether the watcher's filters allow such an event."""
        return self.spec.wants_deletes if is_deletion else self.spec.wants_puts


@dataclass(slots=True, eq=False)
class WatchStream:
    """The watchers of one stream by id. Ids count up from 0 and are not used again."""

    watchers: dict[int, Watcher] = field(default_factory=dict)
    next_id: int = 0
    is_stalled: bool = False
    """Set by the server while the client reads too slowly. Then the hub reads no history for the watchers of this stream."""
    is_busy: bool = False
    """Set by the server while it reads `UnreadEvents` for this stream. The hub then reads more history only if it must."""
    next_notes: float = 0.0
    """When the next round of progress notifications is due, on the engine's monotonic clock."""

    @property
    def is_ready(self) -> bool:
        """Whether further messages would be sent at once."""
        return not (self.is_stalled or self.is_busy)

    def free_id(self) -> int:
        """The next number that is not in use."""
        while self.next_id in self.watchers:
            self.next_id += 1
        self.next_id += 1
        return self.next_id - 1
