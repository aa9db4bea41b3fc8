"""Determines which of a repository's backups may expire, and finds periods in which backups were not checked for data
loss.

The rules themselves are in the `proof` and `chain` modules. No decryption key is needed, and storage errors are
propagated.
"""

from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from datetime import datetime

from backstay.errors.suggest import advice
from backstay.formats.comparison import ComparisonResult
from backstay.history.proof import Releases, StoredBackup, before_breaks, uncompared
from backstay.repository.lineage.catalogue import DAMAGE, Catalogue, read_catalogue
from backstay.repository.lineage.manifest import BACKUP, Manifest
from backstay.repository.notes.releases import read_releases
from backstay.repository.points.damage import lost_points
from backstay.repository.repository import Repository
from backstay.repository.retention.break_holds import read_break_holds, recovery_that_released
from backstay.repository.retention.holds import Hold
lazy from backstay.errors.findings import Finding
lazy from backstay.history.chain import Measures, before_gaps
lazy from backstay.history.findings import Gap, forgetful_findings, uncompared_findings
lazy from backstay.history.last_backups import LastBackup
lazy from backstay.repository.archive.reader import has_taken_over
lazy from backstay.repository.lineage.lineage_ids import is_of_other_cluster
lazy from backstay.repository.record.segments import read_recent


def uncompared_points(repository: Repository, catalogue: Catalogue, *, at: datetime | None = None) -> frozenset[str]:
    """Return the IDs of the backups that cannot expire yet, because they have neither been compared with a later backup
    nor been released for expiry.

    If `at` is given, return the backups to which this applied at that time.
    """

    def counts(time: datetime) -> bool:
        return at is None or time <= at

    ended = [hold for hold in _break_holds(repository) if hold.release is not None and counts(hold.release.time)]
    released = {point for release in read_releases(repository) if counts(release.time) for point in release.points}
    backups = [backup for backup in stored_backups(catalogue) if counts(backup.time)]
    lost = lost_points(repository, (*catalogue.expired, *catalogue.swept))
    return uncompared(backups, Releases(breaks=held_before_breaks(ended, catalogue), backups=released), lost)


def released_backups(
    repository: Repository, catalogue: Catalogue | None = None, *, rolled_back: Collection[str] = ()
) -> frozenset[str]:
    """Return the IDs of the backups whose data an operator no longer needs, so that no host or command reports that
    data as missing from etcd.

    The operator has either allowed the backup to expire or accepted a data loss (history break) that followed it.
    Backups that are still on hold for a history break are excluded. A hold counts as still active if it was lifted by
    one of the recoveries in `rolled_back`.
    """
    holds = _break_holds(repository)
    in_force = [hold for hold in holds if hold.release is None or recovery_that_released(hold) in rolled_back]
    accepted = set[str]()
    if ended := [hold for hold in holds if hold not in in_force]:
        catalogue = catalogue or read_catalogue(repository)
        accepted = before_breaks(stored_backups(catalogue), held_before_breaks(ended, catalogue))
    accepted.update(
        point for release in read_releases(repository) if not release.compared_with for point in release.points
    )
    return frozenset(accepted - _points_of(in_force))


def held_before_breaks(holds: Iterable[Hold], catalogue: Catalogue) -> set[str]:
    """Return the IDs of the held backups that were taken before the data loss (history break).

    A hold can also include the first backup after the loss, if that backup stores the archived changes leading up to
    the loss. That backup must stay protected when the operator acknowledges the loss, so it is omitted unless a
    recovery has replaced its data.
    """
    found: set[str] = set()
    for hold in holds:
        ends_after_break = len(hold.points) > 1 and _has_archive_of_break(hold.points[-1], catalogue)
        found.update(hold.points[:-1] if ends_after_break and not recovery_that_released(hold) else hold.points)
    return found


def _has_archive_of_break(name: str, catalogue: Catalogue) -> bool:
    manifests = (manifest for lineage in catalogue.lineages for manifest in lineage.manifests)
    point = next((manifest for manifest in manifests if manifest.id == name), None)
    if point is None or not has_taken_over(point):
        return False
    return point.comparison is None or point.comparison.outcome is not ComparisonResult.CONTINUES


def left_behind(repository: Repository, catalogue: Catalogue) -> dict[str, str]:
    """Find the backups that cannot expire because they were never compared with a later backup to check for data loss.
    Return an explanation for each one, keyed by backup ID.

    A host's latest backup is not reported if the host is still waiting for its turn to take the next one. Backups that
    are on hold after a suspected data loss (history break) are not reported either.
    """
    waiting = uncompared_points(repository, catalogue)
    held = _points_of(hold for hold in _break_holds(repository) if hold.release is None)
    passed: set[str] = set()
    first_backups: list[Manifest] = []
    found = {}
    for point in reversed(catalogue.points):
        host = _host_of(repository, point)
        has_restarted = any(_takes_over(repository, first, point) for first in first_backups)
        if point.id in waiting and point.id not in held and (point.cluster in passed or has_restarted):
            why = f"{host}, which took this backup, has either lost its state directory or not taken another backup since then"
            if point.comparison is None:
                why = "it was imported or taken by an earlier version of backstay"
            found[point.id] = (
                f"backup {point.id} from {point.time:%Y-%m-%d %H:%M} UTC cannot expire because no later backup was "
                f"compared with it to check for data loss: {why}"
            )
        comparison = point.comparison
        if point.id not in waiting or comparison is None:
            passed.add(point.cluster)
        elif comparison.outcome is ComparisonResult.NOT_COMPARED:
            first_backups.append(point)
    return dict(reversed(found.items()))


def _takes_over(repository: Repository, first: Manifest, older: Manifest) -> bool:
    """Check whether a new host is a replacement for the host that took the `older` backup, rather than an additional
    host that takes turns with it. `first` is the new host's first backup.
    """
    if first.cluster != older.cluster:
        return False
    is_gone = older.comparison is None or is_revoked(repository, older.writer)
    return is_gone or first.lineage != older.lineage or _host_of(repository, first) == _host_of(repository, older)


def _host_of(repository: Repository, point: Manifest) -> str:
    writer = repository.trust.writer(point.writer)
    return point.writer if writer is None else writer.label


def points_before_gaps(
    repository: Repository, catalogue: Catalogue, cluster: str, remembered: Sequence[LastBackup] = ()
) -> list[Manifest]:
    """Return the backups of `cluster` after which a data loss could have gone unnoticed, because later backups were
    taken but none was compared with them. Backups that are on hold are omitted.

    The backups that this host has recorded locally (`remembered`) are also omitted, because the host's next backup will
    make the missing comparison.
    """
    points = {point.id: point for point in catalogue.points if point.cluster == cluster}
    admitted = [writer.key for writer in repository.trust.writers]

    def is_successor(later: StoredBackup, last: StoredBackup) -> bool:
        if later.signer == last.signer or is_revoked(repository, last.signer):
            return True
        is_newer_host = later.signer in admitted[admitted.index(last.signer) :] if last.signer in admitted else True
        return is_newer_host and later.lineage != last.lineage and not is_explained(last)

    def is_explained(last: StoredBackup) -> bool:
        """Check whether this host was set up by a recovery that found the backup `last` among its possible sources.

        In that case, the host that took the backup may still be running. This remains uncertain until an operator
        revokes that host's key.
        """
        return any(recovery.covers(last.id) for own in remembered[-1:] for recovery in own.state.recoveries)

    def time_of_deleted(name: str, last: StoredBackup) -> datetime | None:
        """Return the latest time at which a deleted backup can have been taken, or None if it is unknown. Pruning
        deletes the oldest backups of a lineage (chain of backups) first. A deleted backup from the same lineage as
        `last` therefore cannot be newer than `last`.
        """
        return last.time if name.startswith(last.lineage) else None

    backups = stored_backups(catalogue, cluster)
    # Look for gaps in data loss detection using the manifests first, which is enough to rule them out in most
    # repositories. Read the retention holds and their releases only if there might be a gap.
    unproven = (uncompared(backups, Releases()) & points.keys()) - {backup.id for backup in remembered}
    if not (found := before_gaps(backups, unproven, is_successor=is_successor, time_of_deleted=time_of_deleted)):
        return []
    held = _points_of(hold for hold in _break_holds(repository) if hold.release is None)
    waiting = uncompared_points(repository, catalogue) - held
    return [points[backup.id] for backup in found if backup.id in waiting]


def gap_findings(
    repository: Repository,
    catalogue: Catalogue,
    name: str,
    cluster: str,
    remembered: Sequence[LastBackup],
    max_key_loss: float,
) -> tuple[Finding, ...]:
    """Return findings for two problems:

    * A backup was never compared with a later one, and there are signs that etcd lost data after it.
    * A host keeps losing its state directory.

    `name` is the repository as the user would specify it.
    """
    backups = stored_backups(catalogue, cluster)
    findings = forgetful_findings(name, backups)
    points = points_before_gaps(repository, catalogue, cluster, remembered)
    if not points:
        return findings
    entries = read_recent(repository, cluster, min(point.time for point in points))
    counts = {entry.subject: entry.keys for entry in entries if entry.keys is not None}
    revisions = {entry.subject: entry.revision for entry in entries if entry.revision is not None}
    own_id = remembered[-1].cluster_id if remembered else ""
    measures = {
        one.id: Measures(
            keys=counts.get(one.id),
            revision=revisions.get(one.id),
            cluster_id="another" if is_of_other_cluster(one.lineage, own_id) else own_id,
        )
        for one in backups
    }
    gaps = (
        Gap(
            stored_backup(point),
            source=f"{name}@{point.id}",
            release=advice("run `backstay hold remove {} {} --reason TEXT`", name, point.id),
        )
        for point in points
    )
    return (*findings, *uncompared_findings(name, gaps, backups, measures, max_key_loss))


def is_revoked(repository: Repository, key: str) -> bool:
    """Check whether an operator has revoked the signing key, declaring that its host no longer takes backups."""
    writer = repository.trust.writer(key)
    return writer is not None and writer.revoked is not None


def proofs_of(catalogue: Catalogue, points: Iterable[Manifest]) -> frozenset[str]:
    """Return the IDs of the backups that were checked for data loss against one of the backups in `points`. Their
    manifests record the results, so pruning keeps those manifests.
    """
    originals = ((point.id, point.original) for point in points)
    names = {name for own, (lineage, sequence) in originals for name in (own, f"{lineage}-{sequence}")}
    backups = stored_backups(catalogue)
    return frozenset(backup.id for backup in backups if backup.comparison and backup.comparison.other in names)


def stored_backups(catalogue: Catalogue, cluster: str = "") -> list[StoredBackup]:
    """Return every backup that still has a manifest, including expired backups, for `cluster` or for all clusters."""
    manifests = (manifest for lineage in catalogue.lineages for manifest in lineage.manifests)
    return [
        stored_backup(manifest)
        for manifest in manifests
        if manifest.kind == BACKUP and cluster in ("", manifest.cluster)
    ]


def stored_backup(point: Manifest) -> StoredBackup:
    """Extract the unencrypted manifest fields that the expiry rules need."""
    return StoredBackup(point.id, point.lineage, point.writer, point.time, point.comparison)


def _break_holds(repository: Repository) -> list[Hold]:
    """Return all holds for history breaks. If corruption makes the read fail, return an empty list so that no loss is
    treated as accepted; `status` reports it.
    """
    with suppress(*DAMAGE):
        return read_break_holds(repository)
    return []


def _points_of(holds: Iterable[Hold]) -> set[str]:
    return {point for hold in holds for point in hold.points}
