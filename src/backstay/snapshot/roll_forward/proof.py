"""Verify that a WAL follows on from a backup, and find the entry at which to resume. The rules are explained in
docs/decisions/0092.

1. The WAL contains the backup's last entry (`consistent_index`) and the subsequent entries without a gap.
2. If the backup records the term of that entry, it matches the term in the WAL.
3. The history that both contain matches. If the WAL contains the cluster's entire history, replaying it must reproduce
   the backup. Otherwise, the WAL's earlier writes must match the backup's records (`store.overlap`) and contain enough
   unique data to rule out a coincidence. Unique data is not required if the WAL starts with the recovery recorded in
   the backup.
4. The result matches the member's database and the change archive. `roll` checks this during the replay.
"""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass

from backstay import errors
from backstay.errors import BackstayError, FormatError
from backstay.formats import mvcc, requests, schema, wal
from backstay.formats.recovery_record import decode_recoveries
from backstay.formats.requests import Message, decode_request
from backstay.formats.wal.stretches import Stretch
from backstay.snapshot.members import members_of
from backstay.snapshot.opened import OpenedStore
from backstay.snapshot.opened.data_directory import empty_database
from backstay.snapshot.roll_forward.member_log import MemberLog
from backstay.snapshot.roll_forward.replay import Replay
from backstay.store.durable.wal_replay import consistent_index
from backstay.store.key_ranges import KeyRange
from backstay.store.overlap import Overlap, applied_indexes, compare, index_lags
from backstay.store.state import EMPTY_STORE, StoreState
from backstay.telemetry import Progress
from backstay.text.values import hex_id

_ALL_KEYS = KeyRange(b"", None)


@dataclass(frozen=True, slots=True)
class Proof:
    """The result of verifying that a WAL follows on from a backup, which is the starting point for the replay.

    `state` holds the backup's data, and `stretch` holds the consecutive WAL entries that continue it. The replay starts
    with the first entry after `state.consistent_index`.
    """

    state: Replay
    stretch: Stretch
    logged_after: int
    """The revision after which the WAL contains every write."""
    doubtful_leases: frozenset[int] = frozenset()
    """The leases in the backup that may have been granted after its last applied WAL entry. This is possible because
    etcd 3.4 does not update `consistent_index` when it grants a lease.
    """


@dataclass(frozen=True, slots=True)
class _Doubt:
    """The reason verification failed: either the WAL contradicts the backup, or the evidence is inconclusive."""

    why: str
    is_contradiction: bool


def unproven(log: MemberLog, why: str, next_step: str = "") -> BackstayError:
    """Build the `RollForwardUnproven` error for a WAL that cannot be applied to the backup."""
    what = f"cannot roll the backup forward with the WAL in `{log.path}`"
    return errors.RollForwardUnproven(what, where=str(log.path), why=why, next_step=next_step)


def prove(backup: OpenedStore, log: MemberLog, progress: Progress) -> Proof:
    """Verify that the WAL continues from the point at which the backup ends. This applies rules 1 to 3 in the module
    docstring: there is no gap, the Raft terms match and the overlapping history matches.

    Raises `RollForwardUnproven` if verification fails, or `FormatError` if the backup is corrupt.
    """
    if backup.item(schema.META, schema.SALVAGED) is not None:
        raise unproven(
            log, "the backup was salvaged from a corrupt file, so it may be missing records that later writes depend on"
        )
    index = consistent_index(backup.database)
    stretch = log.stretch_with(index)
    if stretch is None:
        raise unproven(log, _why_not_reached(log, index))
    state = Replay(backup.database, stretch)
    if not index_lags(state) and state.term != stretch.term(index):
        raise unproven(
            log, f"entry {index} has term {stretch.term(index)} in the WAL but term {state.term} in the backup"
        )
    doubts: list[_Doubt] = []
    for applied in applied_indexes(state):
        found = _prove_at(backup, log, state, stretch, applied, progress)
        if isinstance(found, Proof):
            # In etcd 3.5.0 to 3.5.2, the last entry may be recorded as applied although it was not. For some requests
            # (`_REPEATABLE`), the revision does not show which is the case. Repeating such a request is harmless, so
            # apply it again.
            is_repeated = len(applied_indexes(state)) > 1 and isinstance(_body(stretch, index), _REPEATABLE)
            state.consistent_index = index - 1 if is_repeated else applied
            return found
        doubts.append(found)
        if not found.is_contradiction:
            # Stop here, because the backup may already include this WAL entry, and an entry must not be applied twice.
            break
    raise unproven(log, doubts[0].why)


def find_contradiction(database: OpenedStore, log: MemberLog, progress: Progress) -> str:
    """Check a member's database against its own WAL, and describe any contradiction. Return an empty string if none is
    found. The WAL has checksums, whereas the database does not.
    """
    stretch = log.stretch_with(consistent_index(database.database))
    if stretch is None:
        return ""
    state = Replay(database.database, stretch)
    reasons = []
    for applied in applied_indexes(state):
        doubt = _prove_at(database, log, state, stretch, applied, progress)
        if isinstance(doubt, Proof) or not doubt.is_contradiction:
            return ""
        reasons.append(doubt.why)
    return reasons[0]


_REPEATABLE = (requests.LeaseGrant, requests.LeaseRevoke, requests.Alarm, requests.Compaction)


def check_first_write(proof: Proof, log: MemberLog, start: int, value: bytes) -> None:
    """Check that etcd really accepted a put in the first replayed revision. `start` is the index of the WAL entry after
    which the replay began.

    A backup of etcd 3.4 can contain leases that were granted after that entry. A put that uses such a lease succeeds in
    the replay, although etcd would have rejected it. If this may have happened, the roll-forward fails.
    """
    lease = mvcc.decode_key_value(value).lease
    earlier = (_body(proof.stretch, index) for index in range(start + 1, proof.state.consistent_index + 1))
    if lease in proof.doubtful_leases and not any(
        isinstance(body, requests.LeaseGrant) and body.id == lease for body in earlier
    ):
        raise unproven(
            log,
            f"backstay cannot determine whether lease {lease:x} still existed just after the backup was taken, "
            "because the backup comes from etcd 3.4",
        )


def check_member(state: StoreState, log: MemberLog) -> None:
    """Check that the WAL belongs to a current or former member of the cluster. The whole WAL must already have been
    applied to `state`.
    """
    metadata, cluster = log.stretches.metadata, state.cluster
    if metadata is not None and cluster.members and metadata.node_id not in {*cluster.members, *cluster.removed}:
        raise unproven(
            log, f"the WAL belongs to member {hex_id(metadata.node_id)}, which is not a member of the backed-up cluster"
        )


def _why_not_reached(log: MemberLog, index: int) -> str:
    stretches = list(log.stretches)
    if not stretches:
        return "the WAL has no readable entries"
    if not index:
        return "the backup does not record its last applied entry"
    if index < stretches[0].first_index:
        return f"the backup ends at entry {index}, but the WAL does not start until entry {stretches[0].first_index}"
    before = [stretch for stretch in stretches if stretch.last_index < index][-1]
    why = f"the backup ends at entry {index}, but the WAL ends at entry {before.last_index}"
    return f"{why}: {before.damage}" if before.damage else why


def _prove_at(
    backup: OpenedStore, log: MemberLog, state: Replay, stretch: Stretch, index: int, progress: Progress
) -> Proof | _Doubt:
    """Check that the WAL and the backup agree on the history that both contain (rule 3 in the module docstring). The
    backup is assumed to include the WAL entries up to `index`.
    """
    progress.begin("comparing the backup with the WAL", stretch.size(range(stretch.first_index, index + 1)))
    is_restored = stretch.first_index == 1 and wal.follows_a_restore(stretch.founding_changes, log.stretches.snapshots)
    if stretch.first_index == 1 and not is_restored:
        replayed = Replay(empty_database(), stretch)
        if difference := _difference(backup, state, replayed, index, progress):
            return _Doubt(f"the WAL contains its cluster's entire history, but {difference}", is_contradiction=True)
        if not replayed.unusable:
            if index_lags(state):
                state.alarms, state.leases.granted = replayed.alarms, replayed.leases.granted
            return Proof(state, stretch, EMPTY_STORE)
    overlap = compare(state, _backwards(stretch, index, progress), _later(stretch, index))
    is_identified = _begins_with_recovery(log, stretch, backup, overlap)
    if why := _why_not_enough(overlap, stretch, index, is_restored=is_restored, is_identified=is_identified):
        return _Doubt(why, is_contradiction=bool(overlap.contradiction))
    if not index_lags(state):
        return Proof(state, stretch, overlap.confirmed_after)
    state.alarms = {alarm for alarm in {*state.alarms, *overlap.alarms} if overlap.alarms.get(alarm, True)}
    doubtful = (
        lease for lease in state.leases.granted if not overlap.leases.get(lease) and not state.leases.keys(lease)
    )
    return Proof(state, stretch, overlap.confirmed_after, frozenset(doubtful))


def _begins_with_recovery(log: MemberLog, stretch: Stretch, backup: OpenedStore, overlap: Overlap) -> bool:
    """Check whether the WAL belongs to a member created by the last recovery that the backup records, and contains
    every write since that recovery.

    After a recovery, member IDs are enough to identify the cluster. The first member gets a random ID, and the ID of
    each later member depends on when it joined. If the backup lists both the first member and the WAL's member, the WAL
    cannot come from another cluster.
    """
    recoveries = decode_recoveries(backup.item(schema.META, schema.RECOVERIES))
    owner = log.stretches.metadata
    if not recoveries or owner is None or overlap.confirmed_after > recoveries[-1].raised_to:
        return False
    founder, member = recoveries[-1].member, hex_id(owner.node_id)
    if member == founder:
        # The WAL may start at entry 2 instead of entry 1, which only adds the cluster's first member. If encryption is
        # enabled, the embedded server deletes the segment that contains entry 1 when it first starts.
        return stretch.first_index <= 2
    begins_with_join = [snapshot.index for snapshot in log.stretches.snapshots[:2]] == [0, stretch.first_index - 1]
    return begins_with_join and {founder, member} <= {hex_id(listed.id) for listed in members_of(backup)}


def _why_not_enough(overlap: Overlap, stretch: Stretch, index: int, *, is_restored: bool, is_identified: bool) -> str:
    if overlap.contradiction:
        return f"the history in the WAL differs from the backup: {overlap.contradiction}"
    if overlap.unexplained or overlap.is_excused or overlap.missing > overlap.confirmed:
        return "the WAL contains writes from before the backup was taken, but the backup does not include them"
    if is_identified:
        return ""
    if not overlap.confirmed:
        return "the WAL and the backup cannot be compared because the WAL does not contain any writes from before the backup"
    if is_restored and overlap.lowest_start <= EMPTY_STORE:
        return (
            "backstay cannot confirm that the WAL matches the backup, because the WAL belongs to a restored cluster "
            "and the backup may not contain any of the restored data"
        )
    if not overlap.is_distinctive(_later(stretch, index)):
        return (
            "backstay cannot confirm that the WAL and the backup come from the same cluster, because they have too "
            "little distinctive data in common"
        )
    return ""


def _difference(backup: OpenedStore, state: StoreState, replayed: Replay, index: int, progress: Progress) -> str:
    """Rebuild the data from the WAL entries up to `index`, and describe how it differs from the backup. `replayed` is
    an empty state to replay the entries into, and `state` holds the backup's data.
    """
    stored = iter(backup.all_elements())
    expected = next(stored, None)
    for element in replayed.elements(index, index, progress):
        if element == expected:
            expected = next(stored, None)
        elif (main := mvcc.decode_revision(element[0]).main) > state.compact_revision or (
            expected and expected[0] <= element[0]
        ):
            return f"its revision {main} does not match the backup"
    if replayed.unusable:
        return ""
    if expected is not None or replayed.revision != state.revision:
        return (
            f"replaying the WAL up to entry {index} results in revision {replayed.revision}, whereas the backup is at "
            f"revision {state.revision}"
        )
    if replayed.count(_ALL_KEYS) != state.count(_ALL_KEYS) or any(
        replayed.read(key) != state.read(key) for key in state.keys(_ALL_KEYS)
    ):
        return f"its keys at entry {index} differ from the backup"
    if not index_lags(state) and _rules(replayed) != _rules(state):
        return f"its leases, users or alarms at entry {index} differ from the backup"
    return ""


def _rules(state: StoreState) -> tuple[object, ...]:
    """Return the leases, alarms and auth settings. Together with the stored keys, these determine whether etcd accepts
    or rejects a request.
    """
    access = state.access
    return set(state.leases.granted), state.alarms, access.enabled, set(access.users), set(access.roles)


def _backwards(stretch: Stretch, last: int, progress: Progress) -> Iterator[tuple[int, bytes]]:
    for index, _, data in stretch.requests(range(last, stretch.first_index - 1, -1)):
        yield index, data
        if index % 1_000 == 0:
            progress.advance(stretch.size(range(index, min(index + 1_000, last + 1))))


def _later(stretch: Stretch, index: int) -> Iterator[bytes]:
    return (data for _, _, data in stretch.requests(range(index + 1, stretch.last_index + 1)))


def _body(stretch: Stretch, index: int) -> Message | None:
    ((_, _, data),) = stretch.requests(range(index, index + 1))
    with suppress(FormatError):
        return decode_request(data).body
    return None
