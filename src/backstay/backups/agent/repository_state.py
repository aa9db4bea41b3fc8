"""Compute the status of a repository for `backstay status`: its newest backup and the verification results."""

import heapq
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import cache, partial
from itertools import takewhile

from backstay import errors
from backstay.backups.agent.copy_state import Contents, Latest, Losses, Upkeep, build_state
from backstay.backups.agent.destination import CopyState, Verified
from backstay.backups.agent.objectives import report_lifetime
from backstay.errors.findings import Finding
from backstay.formats.assessment import NOT_ASSESSED, Answer
from backstay.history.last_backups import LastBackup
from backstay.history.retained import gap_findings, left_behind, points_before_gaps, uncompared_points
from backstay.repository.document_fields import FORMAT_1
from backstay.repository.lineage.catalogue import BROKEN, Catalogue, is_authorized, listed_manifests, read_manifest
from backstay.repository.lineage.manifest import BACKUP, Manifest
from backstay.repository.notes.verification_results import DRILLED, Fact, PointFact, rank, unresolved_failures
from backstay.repository.points.damage import damaged_points, lost_points
from backstay.repository.points.extra_backups import extra_backups, tagged_as_extra
from backstay.repository.record.entries import Entry
from backstay.repository.record.segments import read_recent
from backstay.repository.repository import Repository
from backstay.snapshot.verification_level import Level

_CLOCKS_DIFFER = timedelta(minutes=10)


def is_in_future(time: datetime, now: datetime) -> bool:
    """Check whether a backup's timestamp is too far in the future to be explained by normal clock skew, which makes its
    age unknown.
    """
    return time - now > _CLOCKS_DIFFER


@dataclass(frozen=True, slots=True, kw_only=True)
class HostView:
    """The host-specific inputs for computing a cluster's status in a repository. `name` is the repository as the user
    specifies it.
    """

    name: str
    cluster: str
    max_key_loss: float
    remembered: Sequence[LastBackup]
    spare_lineages: Collection[str]
    """The backup chains (lineages) that were written by spare machines, which are not part of the production cluster.
    They are ignored because a recent backup from such a machine could hide that this host's backups have stopped.
    """
    breaks: Sequence[Finding]
    recent: Sequence[Entry]
    upkeep: Upkeep | None


def repository_state(
    repository: Repository, catalogue: Catalogue, facts: Sequence[Fact], host: HostView, now: datetime
) -> CopyState:
    """Return the status of one cluster's backups in a repository. Storage errors are propagated."""
    points = [point for point in catalogue.points if point.cluster == host.cluster]
    own = [point for point in points if point.lineage not in host.spare_lineages]
    corrupt = corrupt_points(repository, points, facts)
    latest = latest_of(own, facts, now, extra_backups(repository, own), corrupt)
    since_good = takewhile(
        lambda point: point.id != latest.point, sorted(own[::-1], key=lambda point: point.time, reverse=True)
    )
    corrupt_times = sorted(
        point.time for point in since_good if point.id in corrupt and not is_in_future(point.time, now)
    )
    waiting = uncompared_points(repository, catalogue) if latest.future else ()
    return build_state(
        latest._replace(future=tuple((point, time) for point, time in latest.future if point in waiting)),
        losses=_losses(repository, catalogue, points, host, corrupt, corrupt_times),
        contents=Contents(repository, points, facts),
        upkeep=host.upkeep,
        recent=host.recent,
    )


def _losses(
    repository: Repository,
    catalogue: Catalogue,
    points: Sequence[Manifest],
    host: HostView,
    corrupt: frozenset[str],
    corrupt_times: Sequence[datetime],
) -> Losses:
    gaps = gap_findings(repository, catalogue, host.name, host.cluster, host.remembered, host.max_key_loss)
    staying = left_behind(repository, catalogue)
    if gaps:
        for reported in points_before_gaps(repository, catalogue, host.cluster, host.remembered):
            staying.pop(reported.id, None)
    return Losses(
        damaged=tuple(point.id for point in damaged_points(repository, points)),
        corrupt=corrupt,
        corrupt_times=tuple(corrupt_times),
        breaks=tuple(host.breaks),
        gaps=gaps,
        left_behind=tuple((point.id, staying[point.id]) for point in points if point.id in staying),
    )


def latest_of(
    points: Sequence[Manifest],
    facts: Sequence[Fact],
    now: datetime,
    extra: Collection[str] = (),
    corrupt: Collection[str] = (),
) -> Latest:
    """Return the newest backup in `points` (sorted oldest first) and the latest recorded verification results.

    Unscheduled (`extra`) backups are never chosen as the newest, because they could hide missed scheduled backups or
    make other destinations appear to lag. Corrupt backups are not chosen either, and do not count as verified.
    """
    heads = Heads.of(points)
    own = [(fact, point) for fact in facts for point in fact.points if point.lineage in heads.lineages]
    order = {head.lineage: number for number, head in enumerate(heads.newest)}

    def newest_of(candidates: Sequence[tuple[Fact, PointFact]]) -> Verified | None:
        if not candidates:
            return None
        position = max((order[fact.lineage], fact.sequence) for _, fact in candidates)
        about = [
            (fact, point_fact)
            for fact, point_fact in candidates
            if (order[point_fact.lineage], point_fact.sequence) == position
        ]
        return _verified(*max(about, key=lambda both: (rank(both[1].level), both[0].time)))

    good = [(fact, point_fact) for fact, point_fact in own if rank(point_fact.level) >= rank(str(Level.INTACT))]
    good = [both for both in good if both[1].point not in corrupt]
    restored = [both for both in own if rank(both[1].level) >= max(rank(str(Level.REBUILT)), rank(both[1].wanted))]
    failures = unresolved_failures(facts)
    bad = [failures[point.id] for point in points if point.id in failures]
    drills = [both for both in own if rank(both[1].wanted) >= rank(str(Level.REBUILT))]
    drill = max(reversed(drills), key=lambda both: both[0].time, default=None)
    past = [point for point in points if not is_in_future(point.time, now) and point.id not in extra]
    dated = Heads.of([point for point in past if not point.assessment.is_stale and point.id not in corrupt]).newest
    # A backup that was not assessed, such as one taken from a file, does not clear an earlier warning.
    checked = [point for point in past if point.assessment.readable is not Answer.UNKNOWN]
    shown = checked if checked and Answer.NO in checked[-1].assessment else past
    return Latest(
        last_written=shown[-1].id if shown else "",
        assessment=shown[-1].assessment if shown else NOT_ASSESSED,
        point=dated[-1].id if dated else "",
        newest=dated[-1].time if dated else None,
        future=tuple((head.id, head.time) for head in heads.newest if is_in_future(head.time, now)),
        verified=newest_of(good),
        rebuilt=_verified(*max(restored, key=lambda both: both[0].time)) if restored else None,
        failed=newest_of(bad),
        failed_drill=_verified(*drill) if drill and rank(drill[1].level) < rank(drill[1].wanted) else None,
    )


def _verified(fact: Fact, point: PointFact) -> Verified:
    seconds = None if point.milliseconds is None else point.milliseconds / 1000
    return Verified(point=point.point, level=point.level, time=fact.time, engine=fact.engine, seconds=seconds)


def recent_entries(repository: Repository, cluster: str, now: datetime) -> tuple[Entry, ...]:
    """Return the audit log entries that are recent enough to affect the status, or an empty tuple if the log cannot be read."""
    try:
        return read_recent(repository, cluster, now - report_lifetime(timedelta.max))
    except errors.BackstayError:
        return ()  # Backups do not depend on the audit log.


def newest_time(heads: Heads, now: datetime) -> datetime | None:
    """Return the time of the newest backup. Backups dated in the future are considered only if there are no others."""
    times = [manifest.time for manifest in heads.newest]
    return max((time for time in times if time <= now), default=max(times, default=None))


# --- the newest backups ---
# The functions below find the newest backup without reading all manifests, so that an agent can decide whether a backup
# is due. They do not validate the chain of older manifests, which is left to verification.


_MAX_SCANNED = 1000
"""The maximum number of manifests to read per backup lineage. More than one may be needed because the newest manifests
can be maintenance commits rather than backups.
"""

_NO_HEAD = (*BROKEN, errors.ObjectMissing)


@dataclass(frozen=True, slots=True)
class Heads:
    """The newest backup of each backup lineage, ordered from oldest to newest."""

    newest: tuple[Manifest, ...]

    @classmethod
    def of(cls, points: Sequence[Manifest]) -> Heads:
        """Select the newest backup of each lineage from `points`, which must be sorted oldest first."""
        last = {point.lineage: point for point in points}
        return cls(tuple(sorted(last.values(), key=lambda manifest: manifest.time)))

    @property
    def lineages(self) -> frozenset[str]:
        """The IDs of the backup lineages."""
        return frozenset(manifest.lineage for manifest in self.newest)


def read_heads(repository: Repository, now: datetime, cluster: str = "", lineage: str = "") -> Heads:
    """Return the cluster's latest regular backup. If that backup is dated after `now`, also return the latest backup of
    each further lineage (chain of backups), up to the first one that is not. An empty `cluster` or `lineage` matches
    all.

    The manifests of all lineages are read together, newest first. This avoids reading the months of maintenance
    manifests that can follow the last backup of an old lineage.

    Corrupt manifests are skipped. Raises `RepositoryNewer` and storage errors.
    """
    listed = listed_manifests(repository, f"{lineage}/" if lineage else "")
    tagged = cache(partial(tagged_as_extra, repository))
    ends = (_back_to_head(repository, name, own, tagged) for name, own in listed.items())
    found = []
    for manifest in heapq.merge(*ends, key=lambda manifest: manifest.time, reverse=True):
        if manifest.kind == BACKUP and cluster in ("", manifest.cluster):
            found.append(manifest)
            if manifest.time <= now:
                break
    return Heads(tuple(sorted(found, key=lambda manifest: manifest.time)))


def _back_to_head(
    repository: Repository, lineage: str, sequences: Sequence[int], tagged: Callable[[], Collection[str]]
) -> Iterator[Manifest]:
    """Yield the manifests of one lineage (chain of backups), newest first, and stop after the latest regular backup.

    Manifests written by maintenance are included. Extra (unscheduled) backups, backups with stale data and backups from
    an unauthorised signer are skipped.
    """
    for sequence in reversed(sequences[-_MAX_SCANNED:]):
        try:
            manifest = read_manifest(repository, lineage, sequence, None)
        except _NO_HEAD:
            continue  # Corruption is reported by verification and must not prevent a new backup.
        if manifest.kind != BACKUP:
            yield manifest
        elif manifest.public.extra or (manifest.format == FORMAT_1 and manifest.id in tagged()):
            continue
        elif is_authorized(repository, manifest) and not manifest.assessment.is_stale:
            yield manifest
            return


def corrupt_points(repository: Repository, points: Sequence[Manifest], facts: Sequence[Fact]) -> frozenset[str]:
    """Return the IDs of the backups in `points` that have a corrupt file or failed verification. Storage errors are
    propagated.

    These backups are still listed, but are ignored for scheduling and for the RPO.
    """
    damaged = {point.id for point in damaged_points(repository, points)} | lost_points(repository, points)
    return frozenset(damaged | failed_verification(facts)) & {point.id for point in points}


def failed_verification(facts: Sequence[Fact]) -> set[str]:
    """Return the IDs of the backups that failed a verification or restore test and have not passed it since.

    A restore test counts as failed only if the restore failed or etcd started and served different data. If etcd did
    not start, the fault may lie with the etcd binary or the host.
    """
    failed_level: dict[str, int] = {}
    for fact in facts:
        has_started_etcd = len(fact.points) == 1 and len(fact.engine.split(", ")) > 1
        for point in fact.points:
            is_failed_drill = point.wanted == DRILLED and point.level != DRILLED
            if is_failed_drill and (has_started_etcd or rank(point.level) < rank(str(Level.REBUILT))):
                failed_level[point.point] = rank(point.level)
            elif point.point in failed_level and rank(point.level) > failed_level[point.point]:
                del failed_level[point.point]
    return {*unresolved_failures(facts), *failed_level}
