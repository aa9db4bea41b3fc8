"""Collects the writes of a request so that they become visible atomically as one revision.

Reads through a batch see its own writes, so each operation in a transaction sees the effects of earlier operations. A
batch that is discarded without `commit` has no effect, which is how a rejected transaction is rolled back.

With encryption at rest, the batch encrypts the values and records the operations that it performed. These operations
are written to the WAL instead of the original request, because the request may contain other plaintext values in its
comparisons and in the branch that was not taken.
"""

import heapq
from collections.abc import Iterable, Iterator
from dataclasses import replace

from backstay.formats import requests
from backstay.formats.mvcc import KeyValue, Record, RevisionKey
from backstay.formats.requests import Message, Operation
from backstay.store import range_request, request_errors
from backstay.store.key_ranges import KeyRange, key_range
from backstay.store.read_view import ReadBudget, ReadView, UnreadRows
from backstay.store.request_errors import Refused
from backstay.store.responses import DeleteAnswer, PutAnswer, RangeAnswer
from backstay.store.state import StoreState
from backstay.text.values import LeaseId, Revision


class WriteBatch:
    """A set of uncommitted writes on top of `state`. All writes share the next main revision and have sub-revisions 0,
    1, 2 and so on.
    """

    def __init__(self, state: StoreState, budget: ReadBudget | None = None) -> None:
        self._budget = budget
        self.records: list[Record] = []
        self._state = state
        self._main = state.revision + 1
        self._newest: dict[bytes, KeyValue | None] = {}
        self._done: list[Operation] = []

    def sealed(self, body: Message) -> Message:
        """Return the version of `body` to write to the WAL, with values encrypted and only the executed writes retained."""
        if isinstance(body, requests.Txn):
            return requests.Txn(success=tuple(self._done))
        return self._done[0].put or body if isinstance(body, requests.Put) else body

    @property
    def revision(self) -> Revision:
        """The revision as seen within the transaction: the current revision before the first write, and the new
        revision afterwards.
        """
        return Revision(self._main) if self.records else self._state.revision

    @property
    def compact_revision(self) -> Revision:
        """The compact revision of the underlying state."""
        return self._state.compact_revision

    def read(self, key: bytes, at: Revision | None = None) -> KeyValue | None:
        """Read a key, taking this batch's uncommitted writes into account."""
        if key in self._newest and (at is None or at >= self._main):
            return self._newest[key]
        return self._state.read(key, at)

    def read_all(self, keys: Iterable[bytes], at: Revision | None = None) -> list[KeyValue]:
        """Return the records of the given keys, omitting keys that do not exist."""
        return [item for key in keys if (item := self.read(key, at)) is not None]

    def keys(self, within: KeyRange, at: Revision | None = None) -> Iterator[bytes]:
        """Iterate in order over the keys that exist in a range, taking uncommitted writes into account."""
        if not self._newest or (at is not None and at < self._main):
            return self._state.keys(within, at)
        start, end = within
        own = sorted(key for key in self._newest if start <= key and (end is None or key < end))
        older = (key for key in self._state.keys(within) if key not in self._newest)
        return heapq.merge(older, (key for key in own if self._newest[key] is not None))

    def count(self, within: KeyRange, at: Revision | None = None) -> int:
        """Count the keys that exist in a range, taking uncommitted writes into account."""
        if not self._newest or (at is not None and at < self._main):
            return self._state.count(within, at)
        count = self._state.count(within)
        for key, item in self._newest.items():
            if within.holds(key):
                count += (item is not None) - self._state.index.is_alive(key)
        return count

    def opened_all(self, items: list[KeyValue]) -> list[KeyValue]:
        """Return the records with their values decrypted."""
        return self._state.opened_all(items)

    def read_range(self, request: requests.Range) -> RangeAnswer:
        """Execute a range request. If the range exceeds the read budget, reading its rows is deferred. Raises `Refused`
        if the request is rejected.
        """
        view = self if self._newest else self._state
        if (unread := self._postpone(request)) is None:
            return range_request.read_range(view, request)
        # The rows will be read later, so this request only counts the keys. If even the count can wait, read a single
        # key, which is enough to validate the request.
        counted = replace(request, count_only=True, range_end=request.range_end if unread.is_counted else b"")
        return range_request.read_range(view, counted)._replace(unread=unread)

    def _postpone(self, request: requests.Range) -> UnreadRows | None:
        if self._budget is None:
            return None
        is_past = request.revision > 0
        at = Revision(request.revision) if is_past else self._state.revision
        if self._budget.spend(range_request.most_keys(self._state, request), at):
            return None
        view = ReadView(self._state, at, {} if is_past else self._newest)
        return UnreadRows(view, request, is_counted=not range_request.keys_to_count(self._state, request))

    def put(self, request: requests.Put) -> PutAnswer:
        """Execute a put. Raises `Refused` if the request is rejected, for example because its lease does not exist."""
        if request.lease and LeaseId(request.lease) not in self._state.leases.granted:
            raise Refused(request_errors.LEASE_NOT_FOUND)
        before = self.read(request.key)
        if before is None and (request.ignore_value or request.ignore_lease):
            raise Refused(request_errors.KEY_NOT_FOUND)
        item = KeyValue(
            key=request.key,
            create_revision=before.create_revision if before else self._main,
            mod_revision=self._main,
            version=before.version + 1 if before else 1,
            value=self._value(request, before),
            lease=before.lease if before and request.ignore_lease else request.lease,
        )
        self.records.append(Record(RevisionKey(self._main, len(self.records), False), item))
        self._newest[item.key] = item
        if self._state.sealing is not None:
            self._done.append(Operation(put=requests.Put(item.key, item.value, item.lease)))
        return PutAnswer(self.revision, self._state.opened(before) if request.prev_kv and before else None)

    def _value(self, request: requests.Put, before: KeyValue | None) -> bytes:
        sealing = self._state.sealing
        if before is not None and request.ignore_value:
            return sealing.renewed(request.key, before.value) if sealing is not None else before.value
        return sealing.seal(request.key, request.value) if sealing is not None else request.value

    def delete_range(self, request: requests.DeleteRange) -> DeleteAnswer:
        """Delete the keys in a range, in key order."""
        keys = list(self.keys(key_range(request.key, request.range_end)))
        unread = self._postpone(requests.Range(request.key, request.range_end)) if request.prev_kv else None
        previous = self.opened_all(self.read_all(keys)) if request.prev_kv and unread is None else []
        self.delete(keys)
        if self._state.sealing is not None:
            self._done.append(Operation(delete_range=requests.DeleteRange(request.key, request.range_end)))
        return DeleteAnswer(self.revision, len(keys), tuple(previous), unread)

    def delete(self, keys: list[bytes]) -> None:
        """Delete `keys`, all of which must exist."""
        main, new = self._main, tuple.__new__  # `tuple.__new__` is three times as fast as calling the classes.
        self.records += [
            new(Record, (new(RevisionKey, (main, sub, True)), new(KeyValue, (key, 0, 0, 0, b"", 0))))
            for sub, key in enumerate(keys, len(self.records))
        ]
        self._newest |= dict.fromkeys(keys)

    def commit(self) -> None:
        """Apply the batch's writes to the state."""
        self._state.append(self.records)
