"""Compares a new backup with the last ones of this host: chooses its lineage, and holds the backup before a break.

The hold is stored before the host remembers the new backup. So if the process is killed in between, the next backup finds the same
break again.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import partial

from backstay import errors
from backstay.backup.host_state import WriterState
from backstay.crypto.signatures import SigningKey
from backstay.history.breaks import Break, BreakKind, find_break, has_lost_keys, is_accepted
from backstay.history.fingerprint import Fingerprint
from backstay.history.last_backups import LastBackup
from backstay.history.relation import Relation, compare, may_continue
from backstay.repository.lineage.catalogue import DAMAGE, read_catalogue
from backstay.repository.lineage.lineage_ids import is_of_other_cluster, lineage_id
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.points.draft import CommittedPoint
from backstay.repository.points.incremental import newest_lineage
from backstay.repository.points.writer_state import WriterMemory
from backstay.repository.repository import Entropy, Repository
from backstay.repository.retention.break_holds import (
    RECOVERED,
    open_breaks,
    put_break_hold,
    read_break_holds,
    recovery_that_released,
)
from backstay.repository.retention.holds import release_hold

_log = logging.getLogger(__name__)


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
    broken = find_break(state, before, previous, max_key_loss)
    _log.info("revision %d after the backup %s: %s", state.revision, previous, broken or "no break")
    undone = tuple(recovery.member for recovery in before.recoveries_since(state))
    after = partial(
        Continuity, previous=previous, previous_time=last.time if last else None, broken=broken, undone=undone
    )
    is_recovered = bool(state.recoveries_since(before))
    has_left = broken.kind is not BreakKind.KEYS_LOST if broken else before.is_empty and not may_continue(state, before)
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


def first_lineage(repository: Repository, state: Fingerprint, cluster: str, cluster_id: str, entropy: Entropy) -> str:
    """The lineage for a host that remembers no backup. Raises as `newest_lineage` does."""
    newest = newest_lineage(repository, cluster, cluster_id)
    if state.recoveries and (not newest or newest in state.recoveries[-1].lineages):
        return _lineage_after_recovery(state, f"{repository.id} {cluster}", cluster_id)
    return newest or lineage_id(entropy(8), cluster_id)


def hold_before_break(
    repository: Repository,
    continuity: Continuity,
    new: CommittedPoint,
    key: SigningKey,
    *,
    now: datetime,
    entropy: Entropy,
) -> None:
    """Hold the backups that have the data from before the break. Raises the errors of the storage."""
    assert continuity.broken is not None
    catalogue = read_catalogue(repository)
    lineage = _lineage_of(continuity.previous)
    earlier = [point for point in catalogue.points if point.lineage == lineage and point.id != new.manifest.id]
    own = [point for point in (*earlier, *catalogue.expired) if point.id == continuity.previous]
    if continuity.previous_time is not None and not any(point in earlier for point in own):
        own = _replacement(catalogue.points, own, lineage, continuity.previous_time, new.manifest) or own
    # Other hosts may have made later backups, of which this host cannot tell whether they come before the break.
    later = [point for point in earlier if point.sequence > _sequence_of(continuity.previous)]
    points: list[Manifest] = [*own, *later] or earlier[-1:]
    with contextlib.suppress(*DAMAGE):
        held = {point for hold in open_breaks(repository) for point in hold.points}
        if any(point.id in held for point in points):
            points = []  # another host, or an interrupted run, has found this break
        revoked = (hold for hold in read_break_holds(repository) if recovery_that_released(hold) in continuity.undone)
        again = {point for hold in revoked for point in hold.points} - held
        points = [*(point for point in (*catalogue.points, *catalogue.expired) if point.id in again), *points]
    if points and new.is_complete:
        points.append(new.manifest)  # it has taken over the archive
    if points:
        put_break_hold(repository, points, continuity.broken.kind.value, key, now=now, entropy=entropy)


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
            if hold.points == (returned_to,):
                reason = "etcd has the data of this backup again"
            elif all(is_accepted(state, point, max_key_loss) for point in hold.points):
                reason = RECOVERED + state.recoveries[-1].member
            else:
                continue
            release_hold(repository, hold, reason, host.maintaining_key(), now=now, entropy=entropy)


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


def _lineage_of(backup: str) -> str:
    return backup.partition("-")[0]


def _sequence_of(backup: str) -> int:
    return int(backup.partition("-")[2])
