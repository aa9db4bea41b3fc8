"""Finds the watchers of a key without checking every watcher. The lookup depends on the type of watch:

* Watches on a single key need one dictionary lookup.
* Prefix watches need one lookup per distinct prefix length, of which there are usually a few dozen.
* Watches on other ranges are rare, so they are scanned linearly.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from backstay.store.key_ranges import KeyRange
from backstay.store.watch.streams import Watcher


class WatcherGroup(tuple[Watcher, ...]):
    """An immutable group of watchers that receive the same events. A new group is created whenever a watcher is added
    or removed.
    """

    routes: Any = None
    """The server's cached information about the streams that these watchers belong to (see `server/handler/watch.py`)."""


@dataclass(slots=True, eq=False)
class RangeWatchers:
    """The watchers that watch the same key range."""

    watchers: dict[Watcher, None] = field(default_factory=dict)
    last_event: int = 0
    """The sequence number of the range's last event from `WatchHub.publish_put`."""
    _for_puts: tuple[WatcherGroup, WatcherGroup] | None = None

    def for_puts(self) -> tuple[WatcherGroup, WatcherGroup]:
        """Return the watchers that receive put events as two groups: watchers that did not request the previous value,
        and watchers that did.
        """
        if self._for_puts is None:
            watchers = [watcher for watcher in self.watchers if watcher.spec.wants_puts]
            self._for_puts = (
                WatcherGroup(watcher for watcher in watchers if not watcher.spec.previous),
                WatcherGroup(watcher for watcher in watchers if watcher.spec.previous),
            )
        return self._for_puts

    def add(self, watcher: Watcher) -> None:
        self.watchers[watcher] = None
        self._for_puts = None

    def remove(self, watcher: Watcher) -> None:
        del self.watchers[watcher]
        self._for_puts = None


class WatcherIndex:
    """An index of the synced watchers by key range."""

    def __init__(self) -> None:
        self._points: dict[bytes, RangeWatchers] = {}
        self._prefixes: dict[bytes, RangeWatchers] = {}
        self._ranges: dict[KeyRange, RangeWatchers] = {}
        self._lengths: dict[int, int] = {}
        """The number of watched prefixes for each prefix length."""
        self.count = 0
        """The number of distinct watched ranges."""

    def add(self, watcher: Watcher) -> None:
        """Add a watcher so that it receives new events."""
        table, name = self._table_and_key(watcher)
        if name not in table:
            table[name] = RangeWatchers()
            self.count += 1
            if table is self._prefixes:
                self._lengths[len(name)] = self._lengths.get(len(name), 0) + 1
        table[name].add(watcher)

    def remove(self, watcher: Watcher) -> None:
        """Remove a watcher, if it is in the index."""
        table, name = self._table_and_key(watcher)
        found = table.get(name)
        if found is None or watcher not in found.watchers:
            return
        found.remove(watcher)
        if not found.watchers:
            del table[name]
            self.count -= 1
            if table is self._prefixes:
                self._lengths[len(name)] -= 1
                if not self._lengths[len(name)]:
                    del self._lengths[len(name)]

    def __iter__(self) -> Iterator[Watcher]:
        for table in (self._points, self._prefixes, self._ranges):
            for found in table.values():
                yield from found.watchers

    def same_range(self, watcher: Watcher) -> RangeWatchers | None:
        """Return the group of watchers that watch the same range as `watcher`, or None if there is none."""
        table, name = self._table_and_key(watcher)
        return table.get(name)

    def matching(self, key: bytes) -> list[RangeWatchers]:
        """Return the groups of watchers whose range contains `key`. Each watcher appears only once."""
        found = [self._points[key]] if key in self._points else []
        prefixes, size = self._prefixes, len(key)
        for length in self._lengths:
            if length <= size and (watchers := prefixes.get(key[:length])) is not None:
                found.append(watchers)
        if self._ranges:
            found += [watchers for within, watchers in self._ranges.items() if within.holds(key)]
        return found

    def _table_and_key(self, watcher: Watcher) -> tuple[dict[Any, RangeWatchers], Any]:
        """Return the lookup table for the watcher's type of range, and the range's key in that table."""
        within = watcher.within
        if not watcher.spec.range_end:
            return self._points, within.start
        if is_prefix(within):
            return self._prefixes, within.start
        return self._ranges, within


def is_prefix(within: KeyRange) -> bool:
    """Check whether the range is a prefix range, containing exactly the keys that start with `start`. Prefixes that are
    empty or end in 0xFF are not recognised.
    """
    start, end = within
    return bool(start) and end is not None and start[-1] < 0xFF and end == start[:-1] + bytes((start[-1] + 1,))
