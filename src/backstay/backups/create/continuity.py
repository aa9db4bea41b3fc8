"""Compares a new backup with the last ones of this host: chooses its lineage, and holds the backup before a break."""

from __future__ import annotations

import contextlib
import logging
import math
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import partial

from backstay import errors
from backstay.backups.create.host_state import WriterState
from backstay.crypto.signatures import SigningKey
from backstay.formats.break_kind import BreakKind
from backstay.formats.comparison import NOT_COMPARED, Outcome
from backstay.history.breaks import (
    Break,
    deciding_recovery,
    ends_suspicion,
    find_break,
    find_fall,
    is_accepted,
    is_released_by_recovery,
    revert_break,
)
from backstay.history.chain import has_witness
from backstay.history.fingerprint import Fingerprint
from backstay.history.key_loss import KeyCount, has_lost_keys
from backstay.history.last_backups import LastBackup, Memory, break_after_last
from backstay.history.proof import StoredBackup, before_breaks
from backstay.history.relation import Relation, compare, may_continue
from backstay.history.retained import (
    held_before_breaks,
    is_revoked,
    released_backups,
    stored_backup,
    stored_backups,
    uncompared_points,
)
from backstay.repository import object_names
from backstay.repository.archive.reader import has_taken_over
from backstay.repository.lineage.catalogue import DAMAGE, Catalogue, read_catalogue, read_manifest
from backstay.repository.lineage.lineage_ids import is_of_other_cluster, lineage_id
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.notes.releases import Release, put_release, read_releases
from backstay.repository.points.incremental import newest_lineage
from backstay.repository.points.writer_state import WriterMemory
from backstay.repository.record.segments import read_recent
from backstay.repository.repository import Entropy, Repository
from backstay.repository.retention.break_holds import (
    open_breaks,
    put_break_hold,
    read_break_holds,
    recovery_that_released,
)
from backstay.repository.retention.holds import Hold, release_hold

_log = logging.getLogger(__name__)
_CLOCKS_DIFFER = timedelta(hours=1)

CountsSince = Callable[[datetime], Iterable[KeyCount]]
"""Yields the counts of a cluster's backups after a time. It reads nothing until the first one is needed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Continuity:
    """How a new backup follows the `previous` one of this host, which is named by its id."""

    previous: str = ""
    previous_time: datetime | None = None
    broken: Break | None = None
    differs: str = ""
    """Why the new backup leaves the lineage of the previous one; empty if nothing shows that it must."""
    lineage: str = ""
    """The lineage into which it goes then, or if the host remembers no backup; empty if the writer may choose."""
    continued: LastBackup | None = None
    """The remembered backup whose place the new one takes."""
    is_overtaken: bool = False
    """Whether another process of this host has saved a newer state while this one was being read."""
    undone: tuple[str, ...] = ()
    """The recoveries that the previous backup had gone through, and the new one has not."""


def find_continuity(
    state: Fingerprint,
    remembered: Sequence[LastBackup],
    memory: WriterMemory | None,
    *,
    scope: str,
    cluster_id: str,
    max_key_loss: float,
    reading: tuple[datetime, datetime],
    counts_since: CountsSince = lambda _: (),
) -> Continuity:
    """Compare `state` with the last backups of this host.

    `scope` has the id of the repository and the name of the cluster. `reading` is the time in which `state` was read.
    """
    last = remembered[-1] if remembered else None
    if last is not None:
        previous = last.id
        before = last.fingerprint()
    elif memory is not None:  # from a release that stored no fingerprints
        previous = f"{memory.lineage}-{memory.sequence}"
        before = Fingerprint(revision=memory.revision, compact_revision=memory.compact_revision, records=memory.index)
    else:
        return Continuity()
    if last is not None and reading[0] < last.time <= reading[1] and compare(state, before) is Relation.BEHIND:
        return Continuity(previous=previous, is_overtaken=True)
    if last is None:
        broken = find_break(state, before, previous, max_key_loss)
    else:
        last, broken = break_after_last(state, remembered, before, max_key_loss, counts_since)
        previous = last.id
    _log.info("revision %d after the backup %s: %s", state.revision, previous, broken or "no break")
    undone = tuple(recovery.member for recovery in before.recoveries_since(state))
    after = partial(
        Continuity, previous=previous, previous_time=last.time if last else None, broken=broken, undone=undone
    )
    is_recovered = bool(state.recoveries_since(before))
    has_left = broken.has_left_history if broken else before.is_empty and not may_continue(state, before)
    if has_left or (before.is_empty and not state.is_empty):
        # A host whose disk was emptied may have joined its cluster again.
        for older in reversed(remembered[:-1]):
            if _lineage_of(older.id) != _lineage_of(previous) and _is_back(state, older.fingerprint(), max_key_loss):
                differs = f"etcd continues the earlier backup {older.id}"
                return after(differs=differs, lineage=_lineage_of(older.id), continued=older)
    if is_recovered and not any(state.recoveries[-1] in older.state.recoveries for older in remembered):
        lineage = _lineage_after_recovery(state, scope, cluster_id)
        return after(differs="the cluster was recovered", lineage=lineage)
    if has_left or is_recovered:
        return after(differs=_why_left(state, before))
    if last is not None and _has_other_id(last, cluster_id):
        # Hosts take turns within a lineage. If they have split into two clusters, one of these would never be saved.
        own = (older for older in reversed(remembered) if not _has_other_id(older, cluster_id))
        back = next((older for older in own if _is_back(state, older.fingerprint(), max_key_loss)), None)
        lineage = _lineage_of(back.id) if back else lineage_id(f"{scope} {_lineage_of(previous)}".encode(), cluster_id)
        return after(differs="etcd has another cluster id", lineage=lineage, continued=back)
    return after(continued=None if broken else last)


def after_revert(continuity: Continuity, state: Fingerprint, forgotten: str, max_key_loss: float) -> Continuity:
    """The continuity for a host that has `forgotten` a later backup of its own."""
    broken = revert_break(state, forgotten, forgotten, max_key_loss)
    return replace(continuity, previous=forgotten, previous_time=None, broken=broken, is_overtaken=False)


def recorded_counts(repository: Repository, state: WriterState, cluster: str, since: datetime) -> Iterator[KeyCount]:
    """The counts of the backups after `since`, by all hosts. None if the record cannot be read.

    Only the present lineage of this host counts: the steps of a spare machine must not explain a loss in production.
    """
    own = {_lineage_of(last.id) for last in state.last_backups(cluster).read()[-1:]}
    with contextlib.suppress(errors.BackstayError):
        entries = (entry for entry in read_recent(repository, cluster, since) if _lineage_of(entry.subject) in own)
        yield from (KeyCount(entry.time, entry.keys) for entry in entries if entry.keys is not None)


def first_lineage(repository: Repository, state: Fingerprint, cluster: str, cluster_id: str, entropy: Entropy) -> str:
    """The lineage for a host that remembers no backup. Raises as `newest_lineage` does."""
    newest = newest_lineage(repository, cluster, cluster_id)
    if state.recoveries and (not newest or newest in state.recoveries[-1].lineages):
        return _lineage_after_recovery(state, f"{repository.id} {cluster}", cluster_id)
    return newest or lineage_id(entropy(8), cluster_id)


def read_memory(repository: Repository, state: WriterState, cluster: str) -> Memory:
    """What this host remembers, checked against the repository. Raises the errors of the storage."""
    return state.last_backups(cluster).recall(lambda known: _own_backups_since(repository, known[0], state))


def _own_backups_since(repository: Repository, last: LastBackup, state: WriterState) -> Iterator[StoredBackup]:
    """The newest backup of the series of `last` in each lineage that has grown since, and later own ones without a series.

    Reads no older manifest.
    """
    if not state.has_signing_key():
        return
    own = (state.signing_key().public, last.next_series)
    lineages: dict[str, list[tuple[int, datetime]]] = {}
    since = last.time - _CLOCKS_DIFFER
    for blob in repository.store.list(object_names.MANIFESTS):
        if position := object_names.parse_manifest_name(blob.name):
            lineages.setdefault(position[0], []).append((position[1], blob.modified))
            since = blob.modified if last.id == f"{position[0]}-{position[1]}" else since
    for lineage, stored in lineages.items():
        for sequence, modified in reversed(stored):
            if sequence <= _sequence_of(last.id) if lineage == _lineage_of(last.id) else modified < since:
                break
            with contextlib.suppress(*DAMAGE):
                manifest = read_manifest(repository, lineage, sequence, None)
                if manifest.cluster != last.cluster:
                    break
                if (manifest.writer, manifest.comparison) == (own[0], NOT_COMPARED):
                    yield stored_backup(manifest)
                if (comparison := manifest.comparison) and (manifest.writer, comparison.series) == own:
                    yield stored_backup(manifest)
                    break


def unheld_break(repository: Repository, state: WriterState, cluster: str) -> str:
    """The break for which the next backup of this host will store a hold; empty if there is none.

    The host was reverted, or a run has ended between its backup and the hold. Raises the errors of the storage.
    """
    memory = read_memory(repository, state, cluster)
    if memory.later is None or (found := memory.later.comparison) is None:
        return ""
    if memory.forgotten is not None:
        previous, why = memory.forgotten.id, BreakKind.REVERTED.value
    elif found.outcome in (Outcome.BREAK, Outcome.REVERTED):
        previous, why = found.other, f"the backup {memory.later.id} has found a break"
    else:
        return ""
    with contextlib.suppress(*DAMAGE):
        catalogue = read_catalogue(repository)
        if previous in _reported(repository, catalogue, is_reverted=memory.forgotten is not None):
            return ""
        is_reverted = memory.forgotten is not None or found.outcome is Outcome.REVERTED
        if is_reverted and any(
            has_witness(stored_backups(catalogue), previous, last.members) for last in memory.remembered[-1:]
        ):
            return ""
    return f"after the backup {previous}, {why}; the next backup holds it"


def is_left_to_witness(repository: Repository, continuity: Continuity, new: LastBackup, max_key_loss: float) -> bool:
    """Whether another host will judge the break of this reverted one. Raises the errors of the storage.

    The revisions of the other backups are sealed, so only their number of keys can show that etcd has gone back too.
    """
    if continuity.broken is None or continuity.broken.kind is not BreakKind.REVERTED:
        return False

    def is_ahead(witness: StoredBackup) -> bool:
        return find_fall(new.state, _recorded_keys(repository, new.cluster, witness), max_key_loss) is not None

    return has_witness(stored_backups(read_catalogue(repository)), continuity.previous, new.members, is_ahead)


def _recorded_keys(repository: Repository, cluster: str, backup: StoredBackup) -> int | None:
    entries = read_recent(repository, cluster, backup.time)
    return next((entry.keys for entry in entries if entry.subject == backup.id and entry.keys is not None), None)


def _reported(repository: Repository, catalogue: Catalogue, *, is_reverted: bool) -> set[str]:
    """The backups after which a break is known already, whether or not a person has decided. Raises as `read_holds` does."""
    held = held_before_breaks(read_break_holds(repository), catalogue)
    decided = {point for release in read_releases(repository) if not release.compared_with for point in release.points}
    # The other hosts have not seen what a reverted host has forgotten.
    return decided | (held if is_reverted else before_breaks(stored_backups(catalogue), held))


def hold_before_break(
    repository: Repository, continuity: Continuity, new: Manifest, key: SigningKey, *, now: datetime, entropy: Entropy
) -> bool:
    """Hold the backups that have the data from before the break. Raises the errors of the storage.

    Returns False if a person has accepted this break already, on any host.
    """
    assert continuity.broken is not None
    catalogue = read_catalogue(repository)
    existing = (*catalogue.points, *catalogue.expired)
    points = _before_break(repository, catalogue, continuity, new)
    is_accepted_already = False
    with contextlib.suppress(*DAMAGE):
        holds = read_break_holds(repository)
        held = held_before_breaks((hold for hold in holds if hold.release is None), catalogue)
        again = {point for hold in holds if recovery_that_released(hold) in continuity.undone for point in hold.points}
        reported = _reported(repository, catalogue, is_reverted=continuity.broken.kind is BreakKind.REVERTED)
        if continuity.previous in reported or any(point.id in held for point in points):
            # Another host, or an interrupted run, has found a break. Keys that were lost then do not explain another history now.
            is_another = continuity.broken.has_left_history and continuity.previous in reported
            later = (point for point in points if _follows(point, continuity.previous) and point.id not in reported)
            points = list(later) if is_another else []
            is_accepted_already = continuity.previous in released_backups(repository, catalogue)
        points = [*(point for point in existing if point.id in again - held), *points]
    if points and has_taken_over(new):
        points.append(new)  # it has the archive up to the break
    if points:
        put_break_hold(repository, points, continuity.broken.kind, key, now=now, entropy=entropy)
    return bool(points) or not is_accepted_already


def hold_before_unremembered_fall(
    repository: Repository, new: LastBackup, key: SigningKey, *, max_key_loss: float, entropy: Entropy
) -> Break | None:
    """Hold the previous backup of a host that keeps no memory, if the record shows that many keys are gone since.

    Such backups expire without a proof, so nothing else would keep the last one before a loss. Raises the errors of the storage.
    """
    catalogue = read_catalogue(repository)
    own = (point for point in catalogue.points if (point.cluster, point.writer) == (new.cluster, key.public))
    for last in [point for point in own if point.id != new.id][-1:]:
        if last.comparison is None or last.comparison.outcome is not Outcome.NOT_COMPARED:
            continue
        broken = find_fall(new.state, _recorded_keys(repository, new.cluster, stored_backup(last)), max_key_loss)
        if broken is not None and not is_accepted(new.state, last.id, max_key_loss):
            put_break_hold(repository, [last], broken.kind, key, now=new.time, entropy=entropy)
            return broken
    return None


def _before_break(
    repository: Repository, catalogue: Catalogue, continuity: Continuity, new: Manifest
) -> list[Manifest]:
    lineage = _lineage_of(continuity.previous)
    earlier = [point for point in catalogue.points if point.lineage == lineage and point.id != new.id]
    own = [point for point in (*earlier, *catalogue.expired) if point.id == continuity.previous]
    if continuity.previous_time is not None and not any(point in earlier for point in own):
        own = _replacement(catalogue.points, own, lineage, continuity.previous_time, new) or own
    # Other hosts may have made later backups, of which this host cannot tell whether they come before the break.
    last = new.sequence if new.lineage == lineage else math.inf
    later = [point for point in earlier if _follows(point, continuity.previous) and point.sequence < last]
    # So may this host, while it could not write its state. The new backup makes the last of these count as compared.
    unremembered = [point.id for point in later if (point.writer, point.comparison) == (new.writer, NOT_COMPARED)]
    waiting = uncompared_points(repository, catalogue).union(unremembered[-1:])
    return [*own, *(point for point in later if point.id in waiting)] or earlier[-1:]


def _replacement(
    points: Sequence[Manifest], marked: Sequence[Manifest], lineage: str, ended: datetime, new: Manifest
) -> list[Manifest]:
    """The backup that a repair has stored in place of a lost one: it has the same time, in another lineage.

    `marked` has the lost backup, unless its manifest is lost too. Then the host knows only when it had `ended`.
    """
    older = [point for point in points if point.cluster == new.cluster and point.id != new.id and point.time <= ended]
    if marked:
        return [point for point in older if point.time == marked[0].time]
    return [point for point in sorted(older, key=lambda point: point.time)[-1:] if point.lineage != lineage]


def release_settled_breaks(
    repository: Repository,
    continuity: Continuity,
    state: Fingerprint,
    host: WriterState,
    *,
    cluster: str,
    max_key_loss: float,
    now: datetime,
    entropy: Entropy,
) -> None:
    """Release the holds about which a recovery has decided, and those whose data etcd has again.

    A hold that cannot be released stays, and `status` goes on reporting it.
    """
    returned_to = continuity.continued.id if continuity.continued is not None and continuity.differs else ""
    if not state.recoveries and not returned_to:
        return
    with contextlib.suppress(errors.BackstayError):
        for hold in open_breaks(repository, cluster):
            recovery = ""
            if hold.points == (returned_to,):
                reason = "etcd has the data of this backup again"
            elif _is_settled(repository, hold, state, host, cluster, max_key_loss):
                recovery = state.recoveries[-1].member
                reason = _recovery_reason(state)
            else:
                continue
            release_hold(repository, hold, reason, host.maintaining_key(), now=now, entropy=entropy, recovery=recovery)


def _recovery_reason(state: Fingerprint) -> str:
    return f"the cluster was recovered as member {state.recoveries[-1].member}"


def _is_settled(
    repository: Repository, hold: Hold, state: Fingerprint, host: WriterState, cluster: str, max_key_loss: float
) -> bool:
    """Whether a recovery has decided about the break of `hold`, and this host may act on that."""
    if not all(is_accepted(state, point, max_key_loss) for point in hold.points):
        return False
    if hold.is_suspicion:
        own = (backup.fingerprint() for backup in host.last_backups(cluster).read() if backup.id == hold.points[0])
        if not ends_suspicion(state, hold.points[0], next(own, None), max_key_loss):
            return False
    catalogue = read_catalogue(repository)
    held = (backup for backup in stored_backups(catalogue) if backup.id in hold.points)
    return all(_speaks_for(repository, catalogue, state, host.signing_key(), backup) for backup in held)


def _speaks_for(
    repository: Repository, catalogue: Catalogue, state: Fingerprint, key: SigningKey, other: StoredBackup
) -> bool:
    """Whether the recovery of the host with `key` counts for the `other` backup.

    It does if this host has shared a lineage with the host of that backup before the recovery. Otherwise it may be a spare machine,
    beside a production that still runs. Only a person knows, and says so by revoking the keys of the lost hosts.
    """
    if other.signer == key.public or is_revoked(repository, other.signer):
        return True
    backups = stored_backups(catalogue)
    theirs = {backup.lineage for backup in backups if backup.signer == other.signer}
    own = (backup.id for backup in backups if backup.signer == key.public and backup.lineage in theirs)
    return any(map(deciding_recovery(state, other.id).covers, own))


def release_recovered(
    repository: Repository, new: LastBackup, key: SigningKey, *, max_key_loss: float, entropy: Entropy
) -> None:
    """Release the uncompared backups that a recovery has compared or named. After an error, they stay."""

    def is_released(point: Manifest) -> bool:
        is_new_host = not _speaks_for(repository, catalogue, new.state, key, stored_backup(point))
        return is_released_by_recovery(new.state, point.id, max_key_loss, is_new_host=is_new_host)

    with contextlib.suppress(errors.BackstayError):
        catalogue = read_catalogue(repository)
        waiting = uncompared_points(repository, catalogue)
        points = (point for point in catalogue.points if point.id in waiting and point.cluster == new.cluster)
        if decided := tuple(point.id for point in points if is_released(point)):
            release = Release(new.time, decided, new.id, _recovery_reason(new.state))
            put_release(repository, release, key, entropy)


def _has_other_id(backup: LastBackup, cluster_id: str) -> bool:
    if backup.cluster_id and cluster_id:
        return backup.cluster_id != cluster_id
    return is_of_other_cluster(_lineage_of(backup.id), cluster_id)


def _is_back(state: Fingerprint, older: Fingerprint, max_key_loss: float) -> bool:
    if older.is_empty or state.recoveries_since(older):
        return False
    return compare(state, older).contains and not has_lost_keys(state, older, max_key_loss)


def _why_left(state: Fingerprint, before: Fingerprint) -> str:
    if state.revision < before.revision:
        return f"the revision of the cluster went back from {before.revision} to {state.revision}"
    return "the data of the cluster does not continue the last backup"


def _lineage_after_recovery(state: Fingerprint, scope: str, cluster_id: str) -> str:
    """All hosts of a recovered cluster compute the same id, so that they go on sharing one lineage."""
    return lineage_id(f"{scope} {state.recoveries[-1].member}".encode(), cluster_id)


def _follows(point: Manifest, backup: str) -> bool:
    return point.lineage == _lineage_of(backup) and point.sequence > _sequence_of(backup)


def _lineage_of(backup: str) -> str:
    return backup.partition("-")[0]


def _sequence_of(backup: str) -> int:
    return int(backup.partition("-")[2])
