"""List the versions of one etcd key, newest first, from a repository's backups, their revision histories and the change
archive.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence, Set
from functools import partial
from itertools import chain
from typing import NamedTuple

from backstay import errors
from backstay.crypto.object_encryption import ObjectClass
from backstay.formats import mvcc
from backstay.repository import object_names
from backstay.repository.archive.timeline import State, Timeline
from backstay.repository.archive.windows import Window, new_runs
from backstay.repository.lineage.locked_backups import key_needed
from backstay.repository.lineage.manifest import Manifest, RunReference
from backstay.repository.points.reader import PointReader
from backstay.repository.records import StoredRecord

_CHAIN = (ObjectClass.BASE, ObjectClass.STATE, ObjectClass.MERGED)
Position = tuple[int, int]
"""The main revision and sub-revision of a key-value record."""


class Version(NamedTuple):
    """A version of a key (None if the key did not exist) and the last restore point that contains this version."""

    item: mvcc.KeyValue | None
    state: State


class KeyHistory:
    """The version history of one key. Results are cached per data file because backups share most of their files.

    The methods can raise read errors and `KeyUnavailable`.
    """

    def __init__(self, timeline: Timeline, key: bytes) -> None:
        self._timeline, self._key = timeline, key
        self._sizes = {blob.name: blob.size for blob in timeline.repository.store.list(object_names.RUNS)}
        self._runs: dict[str, tuple[Sequence[StoredRecord], Sequence[Position]]] = {}

    def versions(self, *, only_backups: bool = False) -> Iterator[Version]:
        """Yield the key's versions, newest first. A version may be repeated for each backup and archive window that
        contains it.
        """
        timeline = self._timeline
        if timeline.has_archive and not only_backups:
            newest = timeline.newest().state
            if (locked := timeline.locked_beyond(newest)) is not None:
                raise self._key_needed(locked)
            if (window := newest.window) is not None:
                yield from self._in_window(window, window.end)
            for end in reversed(timeline.branch_ends(timeline.points[-1])):
                if end.window is not None and end.address() != newest.address():
                    yield from self._in_window(end.window, end.window.end)
        for number in reversed(range(len(timeline.points))):
            point = timeline.points[number]
            if timeline.is_locked(point):
                raise self._key_needed(point)
            if number < len(timeline.points) - 1 and not only_backups:
                for window in sorted(timeline.after(point), key=lambda window: window.end, reverse=True):
                    yield from self._in_window(window, window.end)
            reader = self._reader(point)
            last = reader.facts.revision
            yield from self._in_backup(reader, point, last if only_backups else self._first_own(reader, number), last)

    def at(self, state: State) -> mvcc.KeyValue | None:
        """Return the key's version at the given restore point."""
        reader = self._reader(state.point)
        revision = state.revision or reader.facts.revision
        if state.window is not None:
            return next(self._in_window(state.window, revision)).item
        reader.require_revision(revision)
        return next(self._in_backup(reader, state.point, revision, revision)).item

    def _key_needed(self, locked: Manifest) -> errors.BackstayError:
        name = self._key.decode("utf-8", "surrogateescape")
        return key_needed(self._timeline.repository, locked, f"search for versions of `{name}`")

    def _first_own(self, reader: PointReader, number: int) -> int:
        """Return the oldest revision to search in this backup. Where possible, revisions that the previous backup
        covers are skipped.
        """
        facts = reader.facts
        if reader.manifest.is_state_only:
            return facts.revision
        first = max(1, facts.compact_revision)
        before = self._timeline.points[number - 1]
        if number and before.lineage == reader.manifest.lineage and not self._timeline.is_locked(before):
            earlier = self._reader(before)
            if not earlier.manifest.is_state_only and earlier.facts.revision <= facts.revision:
                first = max(first, earlier.facts.revision + 1)
        return min(first, facts.revision)

    def _in_backup(self, reader: PointReader, point: Manifest, first: int, last: int) -> Iterator[Version]:
        def state_at(revision: int) -> State:
            return State(point, None if revision == reader.facts.revision else revision)

        records, vanished = self._records(reader, reader.manifest.of_kind(*_CHAIN, ObjectClass.HISTORY))
        return _versions(records, vanished, first, last, state_at)

    def _in_window(self, window: Window, last: int) -> Iterator[Version]:
        reader = self._reader(window.point)
        older, vanished = self._records(reader, reader.manifest.of_kind(*_CHAIN))
        newer: Iterable[StoredRecord]
        if window.next is None:
            newer = (record for batch in window.batches[::-1] for record in batch.reader.of_key(self._key)[::-1])
        else:
            records, _ = self._records(self._reader(window.next), new_runs(window))
            newer = (record for record in records if record.main > window.start)
        return _versions(chain(newer, older), vanished, window.start + 1, last, partial(State.within, window))

    def _reader(self, point: Manifest) -> PointReader:
        return PointReader(self._timeline.repository, point, self._sizes)

    def _records(self, reader: PointReader, runs: Sequence[RunReference]) -> tuple[list[StoredRecord], Set[Position]]:
        """Return the key's records in the given data files, newest first. Also return the positions of any records
        that, according to those files, were deleted without leaving a tombstone.
        """
        for run in runs:
            if run.name not in self._runs:
                opened = reader.run(run)
                self._runs[run.name] = opened.of_key(self._key), opened.footer.vanished
        found = [self._runs[run.name] for run in runs]
        records = sorted({record for records, _ in found for record in records}, reverse=True)
        return records, {position for _, vanished in found for position in vanished}


def _versions(
    records: Iterable[StoredRecord], vanished: Set[Position], first: int, last: int, state_at: Callable[[int], State]
) -> Iterator[Version]:
    """Yield the key's versions from revision `last` down to `first`. `records` must be ordered newest first."""
    for record in records:
        if last < first:
            return
        if record.main <= last:
            is_gone = record.tombstone or (record.main, record.sub) in vanished
            yield Version(None if is_gone else mvcc.decode_key_value(record.value), state_at(last))
            last = record.main - 1
    if last >= first:
        yield Version(None, state_at(last))
