"""Checks that a database and a log have the same history, by comparing what both contain: their overlap.

Ids and terms cannot show this: two clusters that were started with the same flags have the same ids and terms. And a log has no
revisions. So the entries are read backwards from the database's consistent_index, and the revisions backwards from its newest one.
The database has the state at each revision, so each entry can be run again:

    entry             on the state before revision r     on the state at r       then the entry before it ended at
    put a 1           writes the records of r            writes                  r - 1
    failed txn        writes nothing                     writes nothing          r
    second `del a`    writes the records of r            writes nothing          r - 1 or r: both are followed
    foreign put       writes other records               writes                  nowhere: a contradiction

Leases, users and alarms have no history. If the log shows that they have changed since an entry, that entry may have been refused.
Below the compact revision only the newest record of each key is left, which must be what the last write to this key has put.

docs/decisions/0092 has the reasons for these rules, and their limits.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from enum import Enum, auto
from itertools import groupby, islice
from typing import NamedTuple

from backstay.errors import FormatError
from backstay.formats import mvcc, requests, schema
from backstay.formats.mvcc import KeyValue
from backstay.formats.requests import AlarmAction, Message, Request, decode_plain_write, decode_request
from backstay.formats.schema import Alarm, Lease
from backstay.store.apply import apply_request, check_alarms
from backstay.store.apply.permissions import Login, check_permission
from backstay.store.apply.transactions import operations_of
from backstay.store.key_index import MAIN_SHIFT
from backstay.store.key_ranges import KeyRange, key_range
from backstay.store.limits import MAXIMUM_TTL
from backstay.store.request_errors import Refused
from backstay.store.state import EMPTY_STORE, StoreState
from backstay.text.values import LeaseId, MemberId, Revision

type _Change = tuple[bytes, bytes | None, int]
"""(key, value, lease) of a record. The value of a deletion is None."""

_DISTINCTIVE_BYTES = 8
_MOST_POSITIONS = 8
_MOST_CONTENTS = 10_000
_MOST_RANGES = 256
_LATER_ENTRIES = 1_000
"""So many entries after the overlap are considered too."""

_CHANGES_ACCESS = (
    requests.AuthEnable, requests.AuthDisable, requests.UserAdd, requests.UserDelete, requests.UserChangePassword,
    requests.UserGrantRole, requests.UserRevokeRole, requests.RoleAdd, requests.RoleDelete, requests.RoleGrantPermission,
    requests.RoleRevokePermission,
)  # fmt: skip


@dataclass(slots=True)
class Overlap:
    """The result of a comparison."""

    contradiction: str = ""
    """Why database and log cannot have the same history; empty if they may."""
    unexplained: int = 0
    """How many writes at the beginning of the overlap have no record, although they were probably not refused."""
    is_excused: bool = False
    """Whether the two fit only if a write was refused under access rules that have changed since, and are not known any more."""
    missing: int = 0
    """How many puts below the compact revision have left no record, although they were probably not refused."""
    confirmed: int = 0
    """How many revisions with a value were found in both."""
    confirmed_after: int = 0
    """The log has every revision after this one."""
    lowest_start: int = 0
    """The lowest revision that the store can have had before the oldest compared entry."""
    contents: dict[int, int] = field(default_factory=dict)
    """The hash of key and value of some confirmed writes, and the size of the value; 0 if several entries have them."""
    alarms: dict[Alarm, bool] = field(default_factory=dict)
    leases: dict[int, bool] = field(default_factory=dict)
    """Whether the last entry about an alarm or a lease has created it."""

    def is_distinctive(self, later: Iterable[bytes]) -> bool:
        """Whether the confirmed writes have enough bytes that are repeated neither in the overlap nor in the `later` requests.

        A heartbeat that always writes the same value fits any position of any cluster, so it is not evidence. Nor is one `true`.
        """
        repeated = {
            hash((put.key, put.value))
            for data in islice(later, _LATER_ENTRIES)
            if isinstance(write := _decoded(data, is_plain=True), _Write)
            for put in write.puts
        }
        return sum(size for content, size in self.contents.items() if content not in repeated) >= _DISTINCTIVE_BYTES


def applied_indexes(state: StoreState) -> tuple[int, ...]:
    """The indexes that the last entry with an effect on a database can have, the most probable first.

    etcd 3.5.0 to 3.5.2 may store the index of an entry before its effect.
    """
    index = state.consistent_index
    return (index, index - 1) if state.cluster.version.startswith("3.5") else (index,)


def index_lags(state: StoreState) -> bool:
    """Whether a database is from etcd 3.4, which stores no term, and stores its consistent_index only together with records.

    Its leases and alarms may then be those of a later entry.
    """
    return not state.term or state.cluster.version.startswith("3.4")


def compare(state: StoreState, backwards: Iterable[tuple[int, bytes]], later: Iterable[bytes]) -> Overlap:
    """Compare the database of `state` with (index, request) of the entries that it has applied, newest first.

    `later` are the requests after these. No entry must have been applied to `state`, and its index must have the keys of the
    compared requests. Raises `FormatError` if the database is damaged.
    """
    overlap = Overlap(confirmed_after=state.revision)
    rules = _Rules(state, overlap)
    if index_lags(state):
        rules.undo_later(later)
    writes = rules.writes(backwards)
    history = _History(state, overlap)
    for index, write, outcome in writes:
        if not history.step_back(index, write, outcome, rules.has_access_changed):
            break
        if history.is_left:
            survivors = _Survivors(state, overlap, history.highest, write)
            if all(survivors.step_back(*earlier, rules.has_access_changed) for earlier in writes):
                survivors.check_others()
            break
    return overlap


# --- entries ---


class _Put(NamedTuple):
    """A put in any branch. `value` and `lease` are None if it keeps those of the key."""

    key: bytes
    value: bytes | None
    lease: int | None

    def gives(self, value: bytes | None, lease: int) -> bool:
        return value is not None and self.value in (None, value) and self.lease in (None, lease)


class _Write(NamedTuple):
    """An entry that may change keys. Without a `request`, it is one put, for which the key must have the revision `expected`."""

    puts: tuple[_Put, ...]
    request: Request | None = None
    expected: int | None = None
    deletions: tuple[KeyRange, ...] = ()
    read_revisions: tuple[int, ...] = ()

    @property
    def revoked_lease(self) -> int:
        body = self.request.body if self.request is not None else None
        return body.id if isinstance(body, requests.LeaseRevoke) else 0

    @property
    def is_unconditional(self) -> bool:
        if self.request is None:
            return self.expected is None
        return isinstance(self.request.body, requests.Put) and None not in self.puts[0]


def _decoded(data: bytes, *, is_plain: bool) -> _Write | Message | None:
    """The write in an entry, or else its request. `is_plain` allows the fast path, which does not decode the user."""
    if is_plain and (plain := decode_plain_write(data)) is not None:
        return _Write((_Put(plain[0], plain[1], 0),), None, plain[2])
    try:
        request = decode_request(data)
    except FormatError:
        return None
    body = request.body
    parts: list[Message | None] = [body]
    if isinstance(body, requests.Txn):
        parts = [part.put or part.delete_range or part.range for part in operations_of(body)]
    write = _Write(
        tuple(
            _Put(put.key, None if put.ignore_value else put.value, None if put.ignore_lease else put.lease)
            for put in parts
            if isinstance(put, requests.Put)
        ),
        request,
        deletions=tuple(
            key_range(part.key, part.range_end) for part in parts if isinstance(part, requests.DeleteRange)
        ),
        read_revisions=tuple(part.revision for part in parts if isinstance(part, requests.Range) and part.revision),
    )
    return write if write.puts or write.deletions or write.revoked_lease else body


class _Outcome(Enum):
    """What leases, users, alarms and compactions meant for an entry."""

    ALLOWED = auto()
    PROBABLY_ALLOWED = auto()
    PROBABLY_REFUSED = auto()


class _Rules:
    """Follows the leases, users and alarms backwards through the log."""

    def __init__(self, state: StoreState, overlap: Overlap) -> None:
        self._overlap = overlap
        self._probable = StoreState(state.base)
        """Has the access rules of the database, and the alarms that were probably active at the current entry."""
        self._probable.access, self._probable.alarms = state.access, set(state.alarms)
        self._leases: set[int] = set(state.leases.granted)
        self._changed_leases: set[int] = set()
        self._compact_revision = state.compact_revision
        self._may_need_permission = state.access.enabled
        self._has_changed = False
        """Whether access rules or alarms have changed since the current entry, so that it may have been refused."""
        self.has_access_changed = False

    def undo_later(self, later: Iterable[bytes]) -> None:
        """Allow for later entries that the database may contain already: they may have granted leases, and lowered alarms."""
        seen: set[Alarm] = set()
        for data in islice(later, _LATER_ENTRIES):
            body = _decoded(data, is_plain=True)
            if isinstance(body, requests.LeaseGrant):
                self._changed_leases.add(body.id)
            elif isinstance(body, requests.Alarm) and body.action != AlarmAction.GET:
                alarm = Alarm(MemberId(body.member_id), body.kind)
                if body.action == AlarmAction.DEACTIVATE and alarm not in seen:
                    self._probable.alarms.add(alarm)
                seen.add(alarm)

    def writes(self, backwards: Iterable[tuple[int, bytes]]) -> Iterator[tuple[int, _Write, _Outcome]]:
        """The entries that may change keys. Also notes which contents they repeat."""
        contents = self._overlap.contents
        for index, data in backwards:
            is_plain = not (self._may_need_permission or self._probable.alarms)
            found = _decoded(data, is_plain=is_plain) if data else None
            if not isinstance(found, _Write):
                self._undo(found)
                continue
            for put in found.puts:
                if (content := hash((put.key, put.value))) in contents:
                    contents[content] = 0
            yield index, found, self._outcome(found)
            if found.request is not None:
                self._undo(found.request.body)

    def _outcome(self, write: _Write) -> _Outcome:
        request, is_certain = write.request, not self._has_changed
        if request is not None and request.body is not None:
            leases = {put.lease for put in write.puts if put.lease}
            if not leases <= self._leases or any(read < self._compact_revision for read in write.read_revisions):
                return _Outcome.PROBABLY_REFUSED
            try:
                check_alarms(self._probable, request.body)
                check_permission(self._probable, Login(request.username, request.auth_revision), request.body)
            except Refused:
                return _Outcome.PROBABLY_REFUSED
            # Using a lease needs the permission for all keys that it had then.
            if leases and (self._may_need_permission or not leases.isdisjoint(self._changed_leases)):
                is_certain = False
        return _Outcome.ALLOWED if is_certain else _Outcome.PROBABLY_ALLOWED

    def _undo(self, body: Message | None) -> None:
        if isinstance(body, requests.LeaseGrant) and body.ttl <= MAXIMUM_TTL:
            self._overlap.leases.setdefault(body.id, True)
            self._leases.discard(body.id)
            self._changed_leases.add(body.id)
        elif isinstance(body, requests.LeaseRevoke):
            self._overlap.leases.setdefault(body.id, False)
            self._leases.add(body.id)
            self._changed_leases.add(body.id)
        elif isinstance(body, requests.Alarm) and body.action != AlarmAction.GET and body.kind:
            alarm, is_raised = Alarm(MemberId(body.member_id), body.kind), body.action == AlarmAction.ACTIVATE
            self._overlap.alarms.setdefault(alarm, is_raised)
            (self._probable.alarms.discard if is_raised else self._probable.alarms.add)(alarm)
            self._has_changed = True
        elif isinstance(body, _CHANGES_ACCESS):
            self._may_need_permission |= isinstance(body, requests.AuthDisable)
            self.has_access_changed |= self._may_need_permission
            # With authentication on, a request from before a real change has an old auth revision, and counts as refused.
            self._has_changed |= self._may_need_permission and not self._probable.access.enabled


# --- above the compact revision ---


class _PastState(StoreState):
    """The keys of a state at `revision`. It refuses nothing, and is not changed by the requests that run on it."""

    def __init__(self, state: StoreState) -> None:
        super().__init__(state.base)
        self.index = state.index

    def changes(self, write: _Write, revision: int) -> list[_Change]:
        """What `write` would change at `revision`."""
        self.revision = Revision(revision)
        if write.request is None:
            if write.expected is not None:
                packed = self.index.find(write.puts[0].key, self.revision)
                if write.expected != (0 if packed is None or packed & 1 else packed >> MAIN_SHIFT):
                    return []
            return [(write.puts[0].key, write.puts[0].value, 0)]
        self.leases.granted = {LeaseId(put.lease): Lease(LeaseId(put.lease), 1) for put in write.puts if put.lease}
        return [_change(record) for record in apply_request(self, write.request).records]

    def read(self, key: bytes, at: Revision | None = None) -> KeyValue | None:
        return super().read(key, self.revision)

    def keys(self, within: KeyRange, at: Revision | None = None) -> Iterator[bytes]:
        return super().keys(within, self.revision)

    def read_all(self, keys: Iterable[bytes], at: Revision | None = None) -> list[KeyValue]:
        return []  # only answers need this

    def append(self, records: list[mvcc.Record]) -> None:
        pass


class _History:
    """Follows the revisions at which the store can have been, entry by entry, down to the compact revision."""

    def __init__(self, state: StoreState, overlap: Overlap) -> None:
        self._overlap = overlap
        self._past = _PastState(state)
        self._newest, self._oldest = state.revision, max(state.compact_revision, EMPTY_STORE)
        self._positions: dict[int, int] = {state.revision: 0}
        """Each possible revision, and how many writes since its last match have no record."""
        self._unexcused: set[int] = {state.revision}
        """The possible revisions that need no excuse; see `Overlap.is_excused`."""
        self._is_pruned = False
        self._revisions = _revisions_backwards(state)
        self._records: dict[int, list[_Change]] = {}
        self._read_down_to = state.revision + 1
        overlap.lowest_start = state.revision

    @property
    def is_left(self) -> bool:
        """Whether the last entry may have written the compact revision. The state before it is not known."""
        return self._overlap.lowest_start < self._oldest

    @property
    def highest(self) -> int:
        """The highest possible revision before the last entry."""
        return self._newest if self._is_pruned else max(self._positions)

    def step_back(self, index: int, write: _Write, outcome: _Outcome, has_access_changed: bool) -> bool:
        """Go to the state before an entry. False if there is none."""
        overlap, before, unexcused = self._overlap, dict[int, int](), set[int]()
        for revision, unexplained in self._positions.items():  # in ascending order
            reached = []
            if self._has_written(write, revision):
                before[revision - 1] = 0
                reached.append(revision - 1)
            is_idle = write.revoked_lease or not self._past.changes(write, revision)
            if is_idle or outcome is not _Outcome.ALLOWED:
                before[revision] = unexplained + (not is_idle and outcome is _Outcome.PROBABLY_ALLOWED)
                reached += [revision] if is_idle or not has_access_changed else []
            if revision in self._unexcused:
                unexcused.update(reached)
        if not before:
            if self._is_pruned:
                overlap.unexplained += 1
            else:
                overlap.contradiction = f"WAL entry {index} does not match revision {overlap.lowest_start}"
            return False
        if len(before) > _MOST_POSITIONS:
            before, self._is_pruned = dict(islice(before.items(), _MOST_POSITIONS)), True
        lowest = next(iter(before))
        if lowest < overlap.lowest_start:
            _confirm(overlap, self._records_at(lowest + 1))
            overlap.confirmed_after = lowest
        for revision in self._positions.keys() - before.keys():
            if revision > max(before):
                self._records.pop(revision, None)
        self._positions, overlap.lowest_start, overlap.unexplained = before, lowest, min(before.values())
        self._unexcused = unexcused & before.keys()
        overlap.is_excused = not self._unexcused
        return True

    def _has_written(self, write: _Write, revision: int) -> bool:
        if revision == EMPTY_STORE:
            return False
        records = self._records_at(revision)
        if revision == self._oldest:
            return _may_have_written(write, records)
        if not write.revoked_lease:
            return bool(records) and self._past.changes(write, revision - 1) == records
        self._past.revision = Revision(revision - 1)
        deleted = [self._past.read(key) for key, value, _ in records if value is None]
        # The index may lack the keys of a lease that does not exist any more.
        return 0 < len(deleted) == len(records) and all(
            not item or item.lease == write.revoked_lease for item in deleted
        )

    def _records_at(self, revision: int) -> list[_Change]:
        while self._read_down_to > revision:
            self._read_down_to, self._records[self._read_down_to] = next(self._revisions, (0, []))
        return self._records.get(revision, [])


def _may_have_written(write: _Write, left: list[_Change]) -> bool:
    """Whether `write` may have made a revision of which a compaction has left these records. It leaves every put."""
    if not left:
        return bool(write.deletions or write.revoked_lease)
    return all(
        any(put.key == key and put.gives(value, lease) for put in write.puts)
        if value is not None
        else write.revoked_lease or any(deleted.holds(key) for deleted in write.deletions)
        for key, value, lease in left
    )


def _revisions_backwards(state: StoreState) -> Iterator[tuple[int, list[_Change]]]:
    for revision, records in groupby(_records_backwards(state), key=lambda record: record.revision.main):
        yield revision, [_change(record) for record in records][::-1]


def _records_backwards(state: StoreState) -> Iterator[mvcc.Record]:
    bucket = state.base.database.bucket(schema.KEY)
    for leaf in bucket.leaves(reverse=True) if bucket is not None else ():
        data, spans, _ = leaf.load()
        for _, key, value, end in reversed(spans):
            yield mvcc.decode_record(data[key:value], data[value:end])


def _change(record: mvcc.Record) -> _Change:
    revision, item = record
    return (item.key, None, 0) if revision.tombstone else (item.key, item.value, item.lease)


def _confirm(overlap: Overlap, records: list[_Change]) -> None:
    contents = [(hash((key, value)), len(value)) for key, value, _ in records if value is not None]
    overlap.confirmed += bool(contents)
    for content, size in contents:
        if content in overlap.contents:
            overlap.contents[content] = 0
        elif len(overlap.contents) < _MOST_CONTENTS:
            overlap.contents[content] = max(size, 1)


# --- below the compact revision ---


class _Survivors:
    """Compares the records that a compaction has left with the last writes to their keys.

    The revision after each entry is known only within bounds. `later` is the entry that may have written the compact revision.
    """

    def __init__(self, state: StoreState, overlap: Overlap, highest: int, later: _Write) -> None:
        self._state, self._overlap, self._highest = state, overlap, highest
        self._settled: set[bytes] = set()
        """Keys whose state a later entry may have decided."""
        self._deleted: set[KeyRange] = set()
        self._note_deletions(later)

    def step_back(self, index: int, write: _Write, outcome: _Outcome, has_access_changed: bool) -> bool:
        """Go to the state before an entry. False if the database contradicts the entry."""
        overlap, state = self._overlap, self._state
        is_sure = write.is_unconditional and outcome is _Outcome.ALLOWED
        for put in write.puts:
            packed = state.index.find(put.key)
            if put.key in self._settled or (packed is not None and packed >> MAIN_SHIFT >= state.compact_revision):
                continue
            item = state.read(put.key)
            if item is None:
                fits = any(deleted.holds(put.key) for deleted in self._deleted)
            elif fits := put.gives(item.value, item.lease):
                self._settled.add(put.key)
                fits = overlap.lowest_start <= item.mod_revision <= self._highest
                if fits:
                    _confirm(overlap, [(item.key, item.value, item.lease)])
                if fits and is_sure:
                    overlap.lowest_start = self._highest = item.mod_revision
            if is_sure and not fits:
                overlap.contradiction = (
                    f"WAL entry {index} does not match the latest database record for the key that the entry writes"
                )
                return False
            overlap.is_excused |= has_access_changed and write.is_unconditional and not fits
            overlap.missing += not fits and write.is_unconditional and outcome is _Outcome.PROBABLY_ALLOWED
        self._note_deletions(write)
        overlap.lowest_start -= 1
        self._highest -= is_sure
        return True

    def check_others(self) -> None:
        """After the oldest entry: every record that is certainly newer than that entry must be a write of the log."""
        for key in self._state.keys(KeyRange(b"", None)):
            revision = (self._state.index.find(key) or 0) >> MAIN_SHIFT
            if self._highest < revision < self._state.compact_revision and key not in self._settled:
                self._overlap.contradiction = f"the WAL does not contain the write for revision {revision}"
                return

    def _note_deletions(self, write: _Write) -> None:
        ended = [put.key for put in write.puts if put.lease]
        for deleted in write.deletions:
            if deleted == key_range(deleted.start, b""):
                ended.append(deleted.start)
            else:
                self._deleted.add(deleted if len(self._deleted) < _MOST_RANGES else KeyRange(b"", None))
        self._settled.update(key for key in ended if not self._state.index.is_alive(key))
