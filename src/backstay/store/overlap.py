"""Checks that a database and a WAL share the same history by comparing the writes that both contain (the overlap).

Comparing IDs and terms is not enough, because they are identical in two clusters started with the same flags. Writes
cannot be matched by revision either, because WAL entries do not record revisions.

The check therefore walks backwards through the WAL and the database together, starting at the last applied entry and
the latest revision. At each revision r, it executes the entry twice, on the data before r and on the data at r. The two
results show which revision the database had before the entry:

    entry             executed before revision r    executed at r      revision before the entry
    put a 1           writes the records of r       writes             r - 1
    failed txn        does not write                does not write     r
    second `del a`    writes the records of r       does not write     r - 1 or r (both are tracked)
    unrelated put     writes different records      writes             none (a contradiction)

Leases, users and alarms have no history. If the WAL shows that they changed after an entry, etcd may have rejected that
entry. Below the compact revision, only the latest record of each key remains, and it must match the last write to that
key.

See docs/decisions/0092 for the rationale and limitations.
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
"""A record as a (key, value, lease) tuple. The value is None for a deletion."""

_DISTINCTIVE_BYTES = 8
_MOST_POSITIONS = 8
_MOST_CONTENTS = 10_000
_MOST_RANGES = 256
_LATER_ENTRIES = 1_000
"""The maximum number of WAL entries to examine after the database's last applied entry."""

_CHANGES_ACCESS = (
    requests.AuthEnable, requests.AuthDisable, requests.UserAdd, requests.UserDelete, requests.UserChangePassword,
    requests.UserGrantRole, requests.UserRevokeRole, requests.RoleAdd, requests.RoleDelete, requests.RoleGrantPermission,
    requests.RoleRevokePermission,
)  # fmt: skip


@dataclass(slots=True)
class Overlap:
    """The result of comparing a database with a WAL."""

    contradiction: str = ""
    """The reason why the database and the WAL cannot share the same history, or empty if no contradiction was found."""
    unexplained: int = 0
    """The number of WAL writes that etcd probably accepted, but that are missing from the database. Only writes older
    than the oldest matched write are counted.
    """
    is_excused: bool = False
    """Whether the database matches the WAL only on the assumption that etcd rejected one of the writes. That assumption
    cannot be checked, because users or permissions have changed since the write.
    """
    missing: int = 0
    """The number of puts below the compact revision that etcd probably accepted, but that are missing from the database."""
    confirmed: int = 0
    """The approximate number of revisions found in both the database and the WAL. Revisions with only deletions are not
    counted.
    """
    confirmed_after: int = 0
    """The start of the verified range: every database revision above this one has been matched to the WAL."""
    lowest_start: int = 0
    """A lower bound on the database's revision just before the oldest WAL entry that was compared."""
    contents: dict[int, int] = field(default_factory=dict)
    """A sample of the WAL writes that match the database, keyed by the hash of the key and value. Each entry is the
    value's size (at least 1), or 0 if the same key and value were written again.
    """
    alarms: dict[Alarm, bool] = field(default_factory=dict)
    leases: dict[int, bool] = field(default_factory=dict)
    """For each alarm or lease, whether the last WAL entry that affected it created it (True) or removed it (False)."""

    def is_distinctive(self, later: Iterable[bytes]) -> bool:
        """Check whether the matched writes contain enough unique data to rule out a coincidental match.

        A write does not count if the same key and value recur among the matched writes or early in the `later`
        requests. For example, a heartbeat that always writes the same value would match at any position in any cluster.
        A single short value such as `true` is not enough either.
        """
        repeated = {
            hash((put.key, put.value))
            for data in islice(later, _LATER_ENTRIES)
            if isinstance(write := _decoded(data, is_plain=True), _Write)
            for put in write.puts
        }
        return sum(size for content, size in self.contents.items() if content not in repeated) >= _DISTINCTIVE_BYTES


def applied_indexes(state: StoreState) -> tuple[int, ...]:
    """Return the possible indexes of the last WAL entry applied to the database, most likely first.

    etcd 3.5.0 to 3.5.2 may persist an entry's index before the entry's changes.
    """
    index = state.consistent_index
    return (index, index - 1) if state.cluster.version.startswith("3.5") else (index,)


def index_lags(state: StoreState) -> bool:
    """Check whether the database was written by etcd 3.4, which does not store the term and only updates
    consistent_index when it writes key-value records.

    In such a database, leases and alarms may already reflect later entries.
    """
    return not state.term or state.cluster.version.startswith("3.4")


def compare(state: StoreState, backwards: Iterable[tuple[int, bytes]], later: Iterable[bytes]) -> Overlap:
    """Check whether the database in `state` matches the WAL entries that it has already applied. Raises `FormatError`
    if the database is corrupt.

    `backwards` contains the applied entries as (index, request) pairs, newest first. `later` contains the requests that
    follow them in the WAL. No entries may have been replayed onto `state` yet, and its key index must include the keys
    of the requests that are compared.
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
    """A put from any branch of a request. `value` or `lease` is None if the put keeps the key's existing value or lease."""

    key: bytes
    value: bytes | None
    lease: int | None

    def gives(self, value: bytes | None, lease: int) -> bool:
        return value is not None and self.value in (None, value) and self.lease in (None, lease)


class _Write(NamedTuple):
    """A WAL entry that may modify keys.

    If `request` is None, the entry is a single put. If `expected` is also set, that put succeeds only if the key has
    the expected mod revision.
    """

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
    """Decode a WAL entry. Return a `_Write` if the entry may modify keys, the request body if it cannot, and None if
    the entry is malformed.

    If `is_plain` is true, simple writes are decoded by a fast path that ignores which user made them.
    """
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
    """Whether etcd accepted or rejected the request in a WAL entry. This is inferred from the leases, users, alarms and
    compactions that were in effect at the time.
    """

    ALLOWED = auto()
    PROBABLY_ALLOWED = auto()
    PROBABLY_REFUSED = auto()


class _Rules:
    """Estimates the earlier state of leases, users and alarms while walking backwards through the WAL."""

    def __init__(self, state: StoreState, overlap: Overlap) -> None:
        self._overlap = overlap
        self._probable = StoreState(state.base)
        """The access rules and alarms that probably applied to the WAL entry being examined. The access rules are taken
        from the database, and the alarms are an estimate.
        """
        self._probable.access, self._probable.alarms = state.access, set(state.alarms)
        self._leases: set[int] = set(state.leases.granted)
        self._changed_leases: set[int] = set()
        self._compact_revision = state.compact_revision
        self._may_need_permission = state.access.enabled
        self._has_changed = False
        """Whether a later change to the access rules or alarms makes it uncertain that etcd accepted the WAL entry
        being examined.
        """
        self.has_access_changed = False

    def undo_later(self, later: Iterable[bytes]) -> None:
        """Allow for lease and alarm changes that the database already contains although they follow its last applied
        WAL entry.

        A lease granted by such an entry may not have existed for earlier entries, and an alarm that it cleared was
        probably still active.
        """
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
        """Yield the entries that may modify keys, and record which key-value pairs are written more than once."""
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
            # Attaching a key to a lease requires permission for all keys that were attached to the lease at that time.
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
            # An auth change may explain why an earlier request was rejected, so record it. This is unnecessary while
            # authentication is enabled, because any request from before an effective change has an outdated auth
            # revision and is already treated as rejected.
            self._has_changed |= self._may_need_permission and not self._probable.access.enabled


# --- above the compact revision ---


class _PastState(StoreState):
    """A view of the keys at an earlier `revision`. It does not enforce permissions or alarms, and requests executed on
    it do not modify it.
    """

    def __init__(self, state: StoreState) -> None:
        super().__init__(state.base)
        self.index = state.index

    def changes(self, write: _Write, revision: int) -> list[_Change]:
        """Return the changes that `write` would make if it were executed at `revision`."""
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
        return []  # Records are read only to build a response, and the response is not used here.

    def append(self, records: list[mvcc.Record]) -> None:
        pass


class _History:
    """Works backwards through the WAL and tracks which revisions the database could have been at before each entry. It
    goes back no further than the compact revision.
    """

    def __init__(self, state: StoreState, overlap: Overlap) -> None:
        self._overlap = overlap
        self._past = _PastState(state)
        self._newest, self._oldest = state.revision, max(state.compact_revision, EMPTY_STORE)
        self._positions: dict[int, int] = {state.revision: 0}
        """The candidates for the database's revision at the current WAL entry. For each candidate, the value counts the
        writes since the last match that etcd probably accepted but have no record.
        """
        self._unexcused: set[int] = {state.revision}
        """The candidate revisions that match the WAL without assuming that etcd rejected a write under users or
        permissions that have since changed. Such an assumption cannot be checked (see `Overlap.is_excused`).
        """
        self._is_pruned = False
        self._revisions = _revisions_backwards(state)
        self._records: dict[int, list[_Change]] = {}
        self._read_down_to = state.revision + 1
        overlap.lowest_start = state.revision

    @property
    def is_left(self) -> bool:
        """Whether the backward walk through the WAL may have reached the compacted part of the history, in which the
        data at each revision is no longer available.
        """
        return self._overlap.lowest_start < self._oldest

    @property
    def highest(self) -> int:
        """An upper bound on the database's revision just before the WAL entry that was processed last."""
        return self._newest if self._is_pruned else max(self._positions)

    def step_back(self, index: int, write: _Write, outcome: _Outcome, has_access_changed: bool) -> bool:
        """Step backwards over one WAL entry, and work out which revisions the database could have had before it. Return
        False if the entry matches none of the candidate revisions.
        """
        overlap, before, unexcused = self._overlap, dict[int, int](), set[int]()
        for revision, unexplained in self._positions.items():  # The revisions are in ascending order.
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
        # Accept a deleted key that is not found. If its lease no longer exists, the key may not have been loaded into
        # the index.
        return 0 < len(deleted) == len(records) and all(
            not item or item.lease == write.revoked_lease for item in deleted
        )

    def _records_at(self, revision: int) -> list[_Change]:
        while self._read_down_to > revision:
            self._read_down_to, self._records[self._read_down_to] = next(self._revisions, (0, []))
        return self._records.get(revision, [])


def _may_have_written(write: _Write, left: list[_Change]) -> bool:
    """Check whether `write` could have created the compact revision.

    `left` contains the records of that revision that survived the compaction. They include all of its puts, but its
    deletions may have been removed.
    """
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
    """Checks the compacted part of a database against the WAL. Each record that survived compaction must match the last
    WAL write to its key.

    Without the history, the exact revision at each WAL entry is unknown, so only a lower and an upper bound are
    tracked. The check goes backwards from `later`, the WAL write that may have created the compact revision.
    """

    def __init__(self, state: StoreState, overlap: Overlap, highest: int, later: _Write) -> None:
        self._state, self._overlap, self._highest = state, overlap, highest
        self._settled: set[bytes] = set()
        """The keys that no longer need checking, because a later WAL entry may account for their final value or deletion."""
        self._deleted: set[KeyRange] = set()
        self._note_deletions(later)

    def step_back(self, index: int, write: _Write, outcome: _Outcome, has_access_changed: bool) -> bool:
        """Step backwards over one WAL entry and check it against the database. Return False if the database contradicts
        the entry.
        """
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
        """Check that the WAL accounts for the records that survived compaction. Each record that is definitely newer
        than the oldest WAL entry must have a matching write in the WAL.

        Call this after the oldest entry has been processed.
        """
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
