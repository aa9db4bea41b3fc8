"""Evaluate a retention policy against every stored backup, including backups that are pending deletion.

* `every_point` returns the retained backups and those pending deletion.
* `marked_points` returns only the backups pending deletion, which can be undeleted.
* `judge` determines which backups and which revision history the policy keeps.
* `deleted_by_hand` returns the backups that an operator marked for deletion on this host.
* `overdue_points` returns the backups that should have been deleted days ago.
* `notice` returns a warning about suspicious deletions, for commands that list backups.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from operator import attrgetter

from backstay.backups.retention.confirmed_marks import confirmation
from backstay.blobs.interface import Blob
from backstay.history.retained import uncompared_points
from backstay.policy.retention.decide import describe_reason
from backstay.repository import object_names
from backstay.repository.lineage.catalogue import Catalogue
from backstay.repository.lineage.maintenance_changes import Sweep
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.lineage.point_states import still_readable
from backstay.repository.notes.verification_results import Fact, failed_points, newest_by_point, rank, read_facts
from backstay.repository.points.damage import damaged_points, lost_points
from backstay.repository.repository import Repository
from backstay.repository.retention.break_holds import with_extra_backups
from backstay.repository.retention.holds import read_holds
lazy from backstay.backups.retention.plan import point_of
lazy from backstay.policy.retention.decide import Kept, decide, fading_points
lazy from backstay.policy.retention.expiry import kept_until
lazy from backstay.policy.retention.guards import LARGEST_SHARE
lazy from backstay.policy.retention.policy import Policy
lazy from backstay.repository.points.extra_backups import extra_backups

_TIME = attrgetter("time")


@dataclass(frozen=True, slots=True)
class Judgement:
    """The result of evaluating a retention policy: the reason for keeping each backup, keyed by ID, and the IDs of the
    backups that keep their revision history.
    """

    keep_reasons: Mapping[str, str]
    keep_history: Collection[str]


def every_point(catalogue: Catalogue, sizes: Mapping[str, int]) -> tuple[Manifest, ...]:
    """Return all restorable backups, including those that must be undeleted first. `sizes` maps each stored data file
    to its size.
    """
    return (*catalogue.points, *marked_points(catalogue, sizes))


def marked_points(catalogue: Catalogue, sizes: Mapping[str, int]) -> tuple[Manifest, ...]:
    """Return the backups that are marked for deletion, plus those that a prune has recorded as deleted but whose files
    still exist.
    """
    declared = (
        manifest
        for lineage in catalogue.lineages
        if lineage.states.swept
        for manifest in still_readable(lineage.states, sizes)
    )
    return (*catalogue.expired, *declared)


def read_marked_points(repository: Repository, catalogue: Catalogue) -> tuple[Manifest, ...]:
    """Return the backups that are marked for deletion, plus those that are recorded as pruned but whose files still
    exist. The stored data files are listed only if necessary.
    """
    return marked_points(catalogue, stored_runs(repository) if catalogue.swept else {})


def judge(
    catalogue: Catalogue,
    manifests: Sequence[Manifest],
    stored: Mapping[str, Blob],
    facts: Sequence[Fact],
    policy: Policy,
    now: datetime,
    *,
    cluster: str = "",
    kept: Kept | None = None,
) -> Judgement:
    """Apply the retention `policy` to the backups in `manifests` and return what to keep.

    If `cluster` is given, only that cluster's backups are evaluated, and the revision history of all other backups is
    kept.
    """
    parents = catalogue.parents_among(manifests)
    levels = {name: rank(point.level) for name, (_, point) in newest_by_point(facts).items()}
    points = [
        point_of(manifest, stored.get(manifest.where), levels.get(manifest.id, -1), parents)
        for manifest in manifests
        if cluster in ("", manifest.cluster)
    ]
    decision = decide(points, now, policy, kept)
    remove_history_of = {point.id for point in fading_points(decision)}
    ends = {name: f", at least until {end:%Y-%m-%d %H:%M} UTC" for name, end in kept_until(decision, policy).items()}
    reasons = {
        name: f"retained by the policy: {describe_reason(why[0])}{ends.get(name, '')}"
        for name, why in decision.reasons.items()
        if why
    }
    return Judgement(
        keep_reasons=reasons,
        keep_history={manifest.id for manifest in manifests if manifest.id not in remove_history_of},
    )


def disputed_points(
    repository: Repository,
    catalogue: Catalogue,
    facts: Sequence[Fact],
    policy: Policy,
    now: datetime,
    *,
    cluster: str,
    confirmed: Collection[str] = (),
) -> tuple[Manifest, ...]:
    """Return the backups of `cluster` that are pending deletion but should be kept. A backup should be kept if `policy`
    retains it, or if no later backup has been compared with it to check for data loss.

    Backups that are already lost, or that an operator deleted on this host, are not included.
    """
    marked = [point for point in read_marked_points(repository, catalogue) if point.cluster == cluster]
    if not marked:
        return ()
    stored = {blob.name: blob for blob in repository.store.list(object_names.MANIFESTS)}
    points = (*catalogue.points, *marked)
    protected = Kept(uncompared=uncompared_points(repository, catalogue), extra=extra_backups(repository, points))
    judgement = judge(catalogue, points, stored, facts, policy, now, cluster=cluster, kept=protected)
    kept = [manifest for manifest in marked if manifest.id in judgement.keep_reasons]
    explained = lost_points(repository, kept) | deleted_by_hand(catalogue, confirmed)
    return tuple(manifest for manifest in kept if manifest.id not in explained)


def deleted_by_hand(catalogue: Catalogue, confirmed: Collection[str]) -> set[str]:
    """Return the IDs of the backups that an operator asked to delete on this host.

    `confirmed` contains the tokens that this host stored for those requests. A token is valid only if it matches the
    commit that currently marks the backup for deletion.
    """
    marks = all_marks(catalogue) if confirmed else {}
    return {name for name, mark in marks.items() if confirmation(name, mark.sha256) in confirmed}


def with_good_successor(repository: Repository, catalogue: Catalogue, points: Sequence[Manifest]) -> set[str]:
    """Return the IDs of the backups in `points` that have a good later backup: one that is retained and not known to be
    corrupt, stale or failing verification.
    """
    if not points:
        return set()
    bad = failed_points(read_facts(repository)) | {point.id for point in damaged_points(repository, catalogue.points)}
    good = [point for point in catalogue.points if point.id not in bad and not point.assessment.is_stale]
    return {point.id for point in points if any(one.cluster == point.cluster and one.is_after(point) for one in good)}


def marks_of(catalogue: Catalogue, commits: Collection[str]) -> Mapping[str, Manifest]:
    """Return the backups whose current deletion mark is one of the given commits, as a mapping from backup ID to
    commit. `commits` contains SHA-256 hashes.
    """
    return {name: mark for name, mark in all_marks(catalogue).items() if mark.sha256 in commits}


def all_marks(catalogue: Catalogue) -> dict[str, Manifest]:
    """Map the ID of each backup that is marked for deletion to the repository commit that marked it."""
    return {
        f"{lineage.id}-{sequence}": mark
        for lineage in catalogue.lineages
        for sequence, mark in lineage.states.marks.items()
    }


def overdue_points(
    repository: Repository,
    catalogue: Catalogue,
    facts: Sequence[Fact],
    policy: Policy,
    after: timedelta,
    *,
    cluster: str,
) -> tuple[Manifest, ...]:
    """Return the backups of `cluster` that should have been pruned some time ago.

    A backup is overdue once it has been expired for the period given in `after`. Backups that were on hold or awaiting
    a check for data loss do not count. If any backup was pruned during that period, pruning is working, so the result
    is empty.

    The period is measured back from the second newest backup rather than from now, because there may have been no
    opportunity to prune during a pause or between weekly backups.
    """
    points = sorted((point for point in (*catalogue.points, *catalogue.expired) if point.cluster == cluster), key=_TIME)
    if len(points) < 2:
        return ()
    then = points[-2].time - after
    commits = (
        manifest for lineage in catalogue.lineages for manifest in lineage.manifests if manifest.cluster == cluster
    )
    if any(isinstance(commit.change, Sweep) and commit.change.points and commit.time >= then for commit in commits):
        return ()
    old = [point for point in points if point.time <= then]
    keep = judge(catalogue, old, {}, facts, policy, then, kept=Kept(extra=extra_backups(repository, old))).keep_reasons
    if not (remove := [point for point in old if point.id not in keep]):
        return ()
    holds = with_extra_backups(repository, read_holds(repository), catalogue.points)
    held = {point for hold in holds if hold.forbids_deletion(then, after) for point in hold.points}
    held |= uncompared_points(repository, catalogue, at=then) | uncompared_points(repository, catalogue)
    return tuple(point for point in remove if point.id not in held)


def notice(
    repository: Repository, catalogue: Catalogue, own_marks: Collection[str] = (), confirmed: Collection[str] = ()
) -> str:
    """Return a warning if the pending backup deletions look like a mistake or an attack, or an empty string otherwise.

    Normally, only a few backups are marked for deletion at a time, and a prune deletes only marked backups and removes
    their files immediately. Deletions that do not follow this pattern are suspicious. The warning does not block them,
    but each prune checks for itself whether a backup may be deleted.

    `own_marks` lists the commits that this host made or already trusts.
    """
    if not catalogue.expired and not catalogue.swept:
        return ""
    marked = read_marked_points(repository, catalogue)
    total = len(catalogue.points) + len(marked)
    explained = {
        *marks_of(catalogue, own_marks),
        *deleted_by_hand(catalogue, confirmed),
        *lost_points(repository, marked),
    }
    marked = tuple(manifest for manifest in marked if manifest.id not in explained)
    marks = {lineage.id: lineage.states.marks for lineage in catalogue.lineages}
    unmarked = [manifest for manifest in marked if isinstance(marks[manifest.lineage][manifest.sequence].change, Sweep)]
    if len(marked) <= LARGEST_SHARE * total and not unmarked:
        return ""
    last = max((marks[manifest.lineage][manifest.sequence] for manifest in marked), key=lambda mark: mark.time)
    writer = repository.trust.writer(last.writer)
    return (
        f"{len(marked)} of {total} backups are marked for deletion, or are recorded as deleted although they still "
        f"exist. The most recent deletion mark ({last.id}) was added by "
        f"{writer.label if writer is not None else last.writer} at {last.time:%Y-%m-%d %H:%M}Z"
    )


def stored_runs(repository: Repository) -> Mapping[str, int]:
    """Return the size of each stored data file, keyed by name."""
    return {blob.name: blob.size for blob in repository.store.list(object_names.RUNS)}
