"""Apply the writes in the WAL as etcd would, even if they depend on records that have been lost from the database.

If the WAL still contains the entire history, all entries are applied to an empty database. Otherwise, the entries
missing from the database are applied on top of the recovered records.

Kubernetes writes are conditional, as in "if KEY is still at revision 4711, then ...". If the record for revision 4711
has been lost, the replay would reject a write that etcd acknowledged. The condition is therefore treated as true if the
database has reached revision 4711 and all known records of KEY are older. The condition also reveals that the lost
record belonged to KEY.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace

from backstay.errors import FormatError
from backstay.formats import bbolt, mvcc, requests, schema
from backstay.formats.mvcc import Record, RevisionKey
from backstay.formats.raft import EntryType, LogEntry
from backstay.formats.requests import CompareResult, CompareTarget, decode_request
from backstay.formats.wal.damaged_log import LogRemains
from backstay.formats.wal.logged_requests import logged_requests
from backstay.snapshot.opened.data_directory import empty_database
from backstay.snapshot.salvage.pages import Item, Origin
from backstay.store.apply import apply_entry, apply_request
from backstay.store.loader import load_state
from backstay.store.state import StoreState
from backstay.store.touched_keys import Interest
from backstay.text.values import Revision

Buckets = Mapping[bytes, Mapping[bytes, bytes]]


@dataclass(slots=True)
class Replayed:
    """The result of replaying the WAL.

    `lost` maps the revision of each lost record to its key. Such a loss is detected when a transaction in the WAL
    expects a record that the database does not contain.

    If `is_estimated` is true, the replay's revision numbers are approximate, so a transaction may expect a revision
    that the replay has not reached yet.
    """

    state: StoreState
    entry_count: int = 0
    unusable: int = 0
    lost: dict[int, bytes] = field(default_factory=dict)
    is_estimated: bool = False

    def records(self) -> Iterator[Record]:
        """Return an iterator over the records produced by the replay, in order."""
        return self.state.records()


def replay_everything(log: LogRemains) -> Replayed:
    """Replay the whole WAL into an empty database. The WAL must contain the entire history."""
    replayed = Replayed(load_state(empty_database()))
    for entry in log.entries(1):
        _apply(replayed, entry)
    return replayed


def replay_tail(
    log: LogRemains,
    start: int,
    found: Iterable[Item],
    buckets: Buckets,
    revision: Revision,
    *,
    is_estimated: bool = False,
) -> Replayed:
    """Replay the WAL on top of the data salvaged from a corrupt database, starting at entry `start`.

    The salvaged data is at `revision`. `found` contains its key-value records, and `buckets` contains its other
    buckets. If entries are missing from the WAL, each is assumed to have added one revision, because almost all entries
    are writes.
    """
    interest = Interest(logged_requests(log.entries(start)))
    newest: dict[bytes, Item] = {}
    for item in found:
        if item.user_key in newest or item.lease in interest.leases or interest.holds(item.user_key):
            newest[item.user_key] = item
    replayed = Replayed(_state_of(newest, buckets), is_estimated=is_estimated)
    state, expected = replayed.state, start
    state.revision = Revision(max(revision, state.revision))
    for entry in log.entries(start):
        state.revision = Revision(state.revision + entry.index - expected)
        expected = entry.index + 1
        _apply(replayed, entry, is_lenient=True)
    return replayed


def expected_revision(log: LogRemains) -> int:
    """Estimate the revision at the start of the WAL from transaction comparisons."""
    newest, written = 1, 0
    for body in logged_requests(log.entries(log.first_index)):
        if isinstance(body, requests.Txn):
            expected = (
                comparison.mod_revision or 0 for comparison in body.compare if comparison.target == CompareTarget.MOD
            )
            newest = max(newest, max(expected, default=0) - written)
        written += isinstance(body, requests.Put | requests.DeleteRange | requests.Txn | requests.LeaseRevoke)
    return newest


def _state_of(newest: Mapping[bytes, Item], buckets: Buckets) -> StoreState:
    """Build a state that contains only the latest records of the keys that the WAL refers to, so that it stays small
    even for a large database.
    """
    whole: dict[bytes, Mapping[bytes, bytes]] = {name: {} for name in schema.BUCKETS}
    whole |= buckets
    whole[schema.KEY] = {item.key: item.value for item in newest.values()}
    pages: list[bytes] = []
    built = bbolt.build(((name, sorted(whole[name].items())) for name in sorted(whole)), pages.extend)
    return load_state(bbolt.open_database(built.meta_pages + b"".join(pages)))


def _apply(replayed: Replayed, entry: LogEntry, *, is_lenient: bool = False) -> None:
    replayed.entry_count += 1
    state = replayed.state
    try:
        if is_lenient and entry.kind is EntryType.NORMAL and entry.data:
            request = decode_request(entry.data)
            if isinstance(request.body, requests.Txn):
                apply_request(state, replace(request, body=_without_lost(replayed, request.body)))
                state.consistent_index, state.term = entry.index, entry.term
                return
        apply_entry(state, entry)
    except FormatError:
        replayed.unusable += 1


def _without_lost(replayed: Replayed, body: requests.Txn) -> requests.Txn:
    """Return the transaction without the comparisons that refer to lost records."""
    state, kept = replayed.state, []
    # Find the highest revision that etcd can have reached. If the revision is an estimate, allow one extra revision for
    # each entry applied so far.
    reach = state.revision + (replayed.entry_count if replayed.is_estimated else 0)
    changed = {part.key for operation in body.success if (part := operation.put or operation.delete_range) is not None}
    for comparison in body.compare:
        expected = comparison.mod_revision or 0
        is_plain = (
            comparison.target == CompareTarget.MOD
            and comparison.result == CompareResult.EQUAL
            and not comparison.range_end
        )
        if is_plain and 1 < expected <= reach:
            there = state.read(comparison.key)
            if there is None or there.mod_revision < expected:
                state.revision = Revision(max(state.revision, expected))
                if comparison.key not in changed:
                    replayed.lost[expected] = comparison.key
                continue
        kept.append(comparison)
    return replace(body, compare=tuple(kept))


def logged_items(replayed: Replayed, compact: Revision) -> Iterator[Item]:
    """Yield the records replayed from the WAL. At or below the compact revision, yield only the latest record of each
    key.

    Unlike a real compaction, this keeps tombstones. The database may still contain an older put of a deleted key, and
    without the tombstone that key would reappear.
    """
    newest: dict[bytes, RevisionKey] = {}
    for revision, item in replayed.records():
        if revision.main > compact:
            break
        newest[item.key] = revision
    for record in replayed.records():
        revision, item = record
        if revision.main <= compact and newest[item.key] != revision:
            continue
        key, value = mvcc.encode_record(record)
        yield Item(key, value, Origin.LOG, item.key, 0 if revision.tombstone else item.create_revision, item.lease)
