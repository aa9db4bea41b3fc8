"""Determine which keys a WAL entry may write, and under which conditions."""

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from backstay.errors import FormatError
from backstay.formats import requests
from backstay.formats.raft import EntryType, LogEntry
from backstay.formats.requests import CompareResult, CompareTarget, Operation, decode_request
from backstay.formats.wal.damaged_log import LogRemains


class Change(NamedTuple):
    """A change to one key. `value` is None for a deletion."""

    key: bytes
    value: bytes | None
    lease: int = 0


class Write(NamedTuple):
    """A WAL entry that may have created a revision.

    * `changes`: the changes to keys. Empty if the entry does not list its keys, as with a lease revocation.
    * `expected`: the exact mod revisions that the transaction's comparisons require, by key.
    * `is_sure`: whether the entry is certain to have created a revision if its comparisons succeeded.
    """

    index: int  # type: ignore[assignment]  # hides tuple.index(), which is not used
    changes: tuple[Change, ...]
    expected: Mapping[bytes, int]
    is_sure: bool
    ended_lease: int = 0


class Anchor(NamedTuple):
    """A WAL entry whose revision is known because its record was found on a database page."""

    index: int  # type: ignore[assignment]  # hides tuple.index(), which is not used
    main: int


class LoggedWrites:
    """The writes in a WAL, in order. `anchors` are the writes whose revisions are known.

    Transactions that expect a future revision are skipped because they must have failed. They come from clients that
    still use revisions from before a restore.
    """

    def __init__(self, log: LogRemains, anchors: Sequence[Anchor]) -> None:
        self.anchors = anchors
        self.first_index = log.first_index
        self._log = log

    def between(self, first: int, last: int) -> Iterator[Write]:
        """Yield the writes from WAL index `first` to `last`, inclusive."""
        for entry in self._log.some_entries(first, last):
            write = write_of(entry)
            if write is not None and all(main < self._latest(write.index) for main in write.expected.values()):
                yield write

    def _latest(self, index: int) -> int:
        """Return the highest revision that the entry at `index` could have created."""
        position = bisect_left(self.anchors, index, key=lambda candidate: candidate.index)
        anchor = self.anchors[min(position, len(self.anchors) - 1)]
        return anchor.main + max(0, index - anchor.index)


def write_of(entry: LogEntry) -> Write | None:
    """Decode the write in a WAL entry, or return None if the entry is malformed or cannot create a revision."""
    if entry.kind is not EntryType.NORMAL or not entry.data:
        return None
    try:
        body = decode_request(entry.data).body
    except FormatError:
        return None
    if isinstance(body, requests.Put):
        return Write(entry.index, _changes((Operation(put=body),)), {}, is_sure=True)
    if isinstance(body, requests.DeleteRange):
        return Write(entry.index, _changes((Operation(delete_range=body),)), {}, is_sure=False)
    if isinstance(body, requests.LeaseRevoke):
        return Write(entry.index, (), {}, is_sure=False, ended_lease=body.id)
    if not isinstance(body, requests.Txn) or not any(map(_writes, (*body.success, *body.failure))):
        return None
    expected = {
        comparison.key: comparison.mod_revision or 0
        for comparison in body.compare
        if comparison.target == CompareTarget.MOD
        and comparison.result == CompareResult.EQUAL
        and not comparison.range_end
    }
    changes = _changes(body.success) if not any(map(_writes, body.failure)) else ()
    is_sure = any(change.value is not None or expected.get(change.key) for change in changes)
    return Write(entry.index, changes, expected, is_sure and len(expected) == len(body.compare))


def _writes(operation: Operation) -> bool:
    return operation.range is None


def _changes(operations: Iterable[Operation]) -> tuple[Change, ...]:
    """Return the changes made by `operations`, or an empty tuple if any is a nested transaction or is not fully specified."""
    changes = []
    for put, deletion, nested in ((operation.put, operation.delete_range, operation.txn) for operation in operations):
        if put is not None and not (put.ignore_value or put.ignore_lease):
            changes.append(Change(put.key, put.value, put.lease))
        elif deletion is not None and not deletion.range_end:
            changes.append(Change(deletion.key, None))
        elif put is not None or deletion is not None or nested is not None:
            return ()
    return tuple(changes)
