"""Scans segments of etcd's history for the last deletion of each selected key and for earlier values of the keys to overwrite."""

from collections import defaultdict
from collections.abc import Iterable, Set
from dataclasses import dataclass, replace
from functools import cached_property
from typing import NamedTuple

from backstay.backups.restore.key_deletions import (
    Clock,
    EndedValue,
    KeyDeletion,
    Observation,
    Replay,
    continues,
    replay,
)
from backstay.backups.restore.keys import exactly
from backstay.formats.mvcc import KeyValue
from backstay.jobs.undelete.key_stretches import Stretch
from backstay.sources import Selection
from backstay.text.values import Revision

_MOST_EARLIER_VALUES = 5


@dataclass(frozen=True, slots=True, kw_only=True)
class WantedKeys:
    """The etcd keys and prefixes that the user has selected."""

    names: tuple[bytes, ...]
    prefixes: tuple[bytes, ...]
    overwrite: frozenset[bytes]

    @property
    def selections(self) -> list[Selection]:
        return [*map(exactly, self.names), *map(Selection, self.prefixes)]


class EarlierValue(NamedTuple):
    """An earlier value of a key to overwrite, and the history segment in which it was found."""

    ended: EndedValue
    stretch: Stretch
    history: int


class KeySearch:
    """A search for deleted keys that starts with the running etcd. `leases` contains the IDs of the active leases. Read
    errors are propagated.
    """

    def __init__(self, wanted: WantedKeys, live: Stretch, leases: Set[int]) -> None:
        self.wanted, self._live, self._leases = wanted, live, leases
        self.deletions: dict[bytes, KeyDeletion] = {}
        self.found_in: dict[bytes, Stretch] = {}
        """The history segment in which each key's deletion was found. If a backup and the running etcd both contain the
        deletion, the backup is used, because etcd may compact its history.
        """
        self.earlier_values: dict[bytes, dict[bytes, EarlierValue]] = defaultdict(dict)
        self.newest_saved: dict[bytes, KeyValue] | None = None
        """The selected keys and their values at the newest saved restore point, or None if that restore point has not
        been read.
        """
        self.has_all_since_saved = False
        """Whether the running etcd still has every change since the newest saved restore point."""
        self._observations: dict[int, list[Observation]] = defaultdict(list)
        self._offset = 0
        self._last_history = 0
        self._of_etcd = self._replay(live, wanted.selections)
        self.present = self._of_etcd.alive
        self._observations[0].append(Observation(self._of_etcd.last, live.until))
        self._collect(self._of_etcd, live, 0)
        self.seen_in_etcd = frozenset(self.deletions)

    @cached_property
    def clocks(self) -> list[Clock]:
        """The revision-to-time mapping for each etcd history. Cached, so do not use it before `read`."""
        return [Clock(self._observations[history]) for history in range(max(self._observations) + 1)]

    @property
    def unfound(self) -> list[bytes]:
        """The requested keys that are missing from etcd and that the search of the revision history has not found yet."""
        return [key for key in self.wanted.names if key not in self.present and key not in self.deletions]

    @property
    def below_prefixes(self) -> list[KeyDeletion]:
        """The deletions under the requested prefixes, excluding keys whose leases have expired."""
        below = (one for key, one in self.deletions.items() if key.startswith(self.wanted.prefixes))
        return [one for one in below if not one.item.lease or one.item.lease in self._leases]

    def read(self, saved: Iterable[Stretch]) -> bool:
        """Search the given segments of saved revision history, newest first. Return True once the search is complete,
        or False if it is still incomplete after the last segment.
        """
        has_prefixes = bool(self.wanted.prefixes)
        for stretch in saved:
            if self.newest_saved is None:
                found = self._replay(stretch, self.wanted.selections)
                self._compare_with_etcd(found)
            else:
                found = None
            history = stretch.history + self._offset
            # A restore of etcd discards part of its history. Deletions in that part are not the recent ones that the
            # user is looking for.
            has_prefixes &= history <= self._last_history or not self.below_prefixes
            self._last_history = max(self._last_history, history)
            keys = [*self.unfound, *self._needing_values()]
            if found is None:
                prefixes = self.wanted.prefixes if has_prefixes else ()
                found = self._replay(stretch, [*map(exactly, keys), *map(Selection, prefixes)])
            self._observations[history] += stretch.observations
            self._collect(found, stretch, history, None if has_prefixes else {*keys, *self.wanted.names})
            if not (has_prefixes or self.unfound or self._needing_values()):
                return True
        return False

    def _needing_values(self) -> list[bytes]:
        existing = self.wanted.overwrite & self.present.keys()
        return [key for key in existing if len(self.earlier_values[key]) < _MOST_EARLIER_VALUES]

    def _replay(self, stretch: Stretch, selections: list[Selection]) -> Replay:
        with stretch.open() as source:
            first = Revision(max(1, source.compact_revision)) if stretch.has_history else source.revision
            return replay(source, selections, first, self.wanted.overwrite)

    def _compare_with_etcd(self, saved: Replay) -> None:
        live = self._of_etcd
        self.newest_saved = saved.alive
        with self._live.open() as etcd:
            at = Revision(max(live.first, saved.last))
            items = (item for selection in self.wanted.selections for item in etcd.items(selection, at))
            is_continued = continues(live, items, saved)
        self._offset = 0 if is_continued else 1
        self.has_all_since_saved = is_continued and live.first <= saved.last

    def _collect(self, found: Replay, stretch: Stretch, history: int, only: Set[bytes] | None = None) -> None:
        at_end = [EndedValue(item, found.last) for item in found.alive.values()]
        for ended in at_end:
            current = self.present.get(ended.item.key)
            if current is None or current.create_revision != ended.item.create_revision:
                self._note(KeyDeletion(item=ended.item, until=ended.until, is_in_gap=True), stretch, history, only)
        for ended in found.deleted.values():
            self._note(KeyDeletion(item=ended.item, until=ended.until), stretch, history, only)
        for ended in (*at_end, *reversed(found.replaced)):
            key, value = ended.item.key, ended.item.value
            if key in self.wanted.overwrite and key in self.present and value != self.present[key].value:
                known = self.earlier_values[key]
                is_same = value in known and known[value].ended == ended
                if is_same or (value not in known and len(known) < _MOST_EARLIER_VALUES):
                    known[value] = EarlierValue(ended, stretch, history)

    def _note(self, deletion: KeyDeletion, stretch: Stretch, history: int, only: Set[bytes] | None) -> None:
        key = deletion.item.key
        deletion = replace(deletion, history=history)
        if (only is None or key in only) and self.deletions.setdefault(key, deletion) == deletion:
            self.found_in[key] = stretch
