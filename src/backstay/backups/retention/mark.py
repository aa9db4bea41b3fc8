"""Apply a retention plan by writing signed commits that mark backups for deletion or drop their revision history.

No data is deleted at this stage, and `undelete` can undo both changes. `retention apply` requires the plan's hash so
that only a plan that the user has reviewed is applied. A scheduled run applies the plan that it has just made.
Concurrent maintenance can cause a plan to be rejected, but a concurrent backup is not a conflict.
"""

import contextlib
import logging
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime

from backstay import errors
from backstay.backups.retention.plan import Plan, policy_text, promised_before
from backstay.backups.retention.policy_check import marked_points, stored_runs
from backstay.crypto.signatures import SigningKey
from backstay.errors.suggest import advice
from backstay.policy.retention.points import Point
from backstay.repository.lineage.catalogue import Catalogue
from backstay.repository.lineage.commit import OvertakenError, commit
from backstay.repository.lineage.maintenance_changes import (
    BY_HAND,
    LONGEST_REASON,
    Change,
    Expiry,
    Fade,
    Recall,
    is_by_hand,
    kind_of,
)
from backstay.repository.lineage.manifest import BACKUP, Manifest, RunReference, SlotReference
from backstay.repository.lineage.point_states import has_history
from backstay.repository.repository import Repository
from backstay.repository.retention.maintenance_lock import maintaining
from backstay.repository.retention.reserved_space import with_room
from backstay.runtime.clock import Clock, SystemClock

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class MarkResult:
    """The result of marking backups for deletion, or of undeleting them.

    `points` contains the IDs of the affected backups, and `manifests` contains the new commits. `faded` contains the
    IDs of the backups whose revision history was dropped.
    """

    points: tuple[str, ...]
    manifests: tuple[Manifest, ...]
    faded: tuple[str, ...] = ()


def apply(repository: Repository, plan: Plan, key: SigningKey, *, now: datetime) -> MarkResult:
    """Apply a retention plan by writing commits to the repository. In each lineage (chain of backups), one commit marks
    backups for deletion and another drops revision history. No decryption key is needed.

    Raise `RetentionRefused` if the plan failed a safety check, or `RetentionChanged` if other maintenance has since
    changed an affected lineage. May also raise `SigningKeyInvalid` or `CommitLost`.
    """
    if plan.refused:
        raise errors.RetentionRefused(
            "the retention plan was rejected, so no backups were marked for deletion",
            where=repository.store.location,
            why="these safety checks failed: " + ", ".join(guard.value for guard in plan.refused),
            next_step=advice(
                "review the plan with `backstay retention plan REPO`; if it is correct, run the command again with "
            )
            + " ".join(f"--allow {guard.value}" for guard in plan.refused),
        )
    require_maintainer(repository, key)
    reason = policy_text(plan.policy)[:LONGEST_REASON]
    remove = plan.decision.drop
    remove_history_of = plan.remove_history_of
    commits: list[Manifest] = []
    for lineage in sorted({point.lineage for point in (*remove, *remove_history_of)}):
        changes: list[tuple[Change, str]] = []
        if points := [point for point in remove if point.lineage == lineage]:
            window = int(plan.policy.window.total_seconds())
            changes.append(
                (Expiry(points=_numbers(points), plan=plan.hash, reason=reason, window=window), points[0].cluster)
            )
        if points := [point for point in remove_history_of if point.lineage == lineage]:
            window = int(plan.policy.all_within.total_seconds())
            changes.append(
                (Fade(points=_numbers(points), plan=plan.hash, reason=reason, window=window), points[0].cluster)
            )
        commits += _commit_changes(repository, changes, key, lineage=lineage, since=plan.heads[lineage], now=now)
    _log.info(
        "marked %d backups and the revision history of %d backups for deletion (policy: %s)",
        len(remove),
        len(remove_history_of),
        reason,
    )
    return MarkResult(
        points=tuple(point.id for point in remove),
        manifests=tuple(commits),
        faded=tuple(point.id for point in remove_history_of),
    )


def mark_by_hand(
    repository: Repository, catalogue: Catalogue, points: Sequence[Manifest], key: SigningKey, *, now: datetime
) -> dict[str, Manifest]:
    """Mark backups for deletion at the user's request. Return a mapping from each backup ID to the manifest that marks
    it. Backups that were already marked manually are not marked again. Errors from `require_maintainer` and
    `commit_change` are propagated.

    A backup that the retention policy has already marked is marked again manually. This is necessary because the
    policy's marks are removed automatically if retention is extended.
    """
    require_maintainer(repository, key)
    marks: dict[str, Manifest] = {}
    for lineage in catalogue.require_intact().lineages:
        own = [point for point in points if point.lineage == lineage.id]
        existing = dict(lineage.states.marks)
        deleted = {sequence for sequence, mark in existing.items() if is_by_hand(mark.change)}
        deleted |= {point.sequence for point in lineage.states.swept}
        if unmarked := [point for point in own if point.sequence not in deleted]:
            cluster = unmarked[0].cluster
            # Copy the previously recorded retention period into this commit. The next retention plan reads it from here
            # to detect whether retention was shortened.
            window = promised_before(catalogue, cluster).window
            change = Expiry(_numbers(unmarked), BY_HAND, "a person has deleted it", int(window.total_seconds()))
            mark = commit_change(
                repository, change, key, lineage=lineage.id, cluster=cluster, since=lineage.last, now=now
            )
            existing |= dict.fromkeys(change.points, mark)
        marks |= {point.id: existing[point.sequence] for point in own}
    return marks


def undelete(
    repository: Repository,
    catalogue: Catalogue,
    points: Sequence[Manifest],
    reason: str,
    key: SigningKey,
    *,
    now: datetime,
    clock: Clock | None = None,
) -> MarkResult:
    """Undelete backups that are marked for deletion, or that a prune has selected but not yet deleted. Their revision
    history is also reinstated if it is still stored.

    Raise `PointNotExpired` if a backup cannot be undeleted, or `LeaseHeld` if a running prune might delete one of the
    backups. May also raise the same errors as `apply`.
    """
    require_maintainer(repository, key)
    declared = {manifest.id for lineage in catalogue.lineages for manifest in lineage.states.swept}
    declared |= {f"{lineage.id}-{number}" for lineage in catalogue.lineages for number in lineage.states.history_swept}
    with contextlib.ExitStack() as stack:
        if not declared.isdisjoint(manifest.id for manifest in points):
            stack.enter_context(maintaining(repository.store, clock or SystemClock()))
        sizes = stored_runs(repository)
        recallable_ids = {manifest.id for manifest in recallable(catalogue, sizes)}
        for point in points:
            if point.id not in recallable_ids:
                raise errors.PointNotExpired(
                    f"backup {point.id} cannot be undeleted because it is not marked for deletion",
                    where=repository.store.location,
                )
        reason = reason[:LONGEST_REASON]
        commits: list[Manifest] = []
        for lineage in catalogue.lineages:
            recall = [point for point in points if point.lineage == lineage.id]
            if not recall:
                continue
            cluster = recall[0].cluster
            originals = {manifest.sequence: manifest for manifest in lineage.manifests}
            changes: list[tuple[Change, str]] = [(Recall(points=_numbers(recall), reason=reason), cluster)]
            if state_only := [point for point in recall if not has_history(originals[point.sequence], sizes)]:
                changes.append((Fade(points=_numbers(state_only), plan="", reason=reason, window=0), cluster))
            commits += _commit_changes(repository, changes, key, lineage=lineage.id, since=lineage.last, now=now)
    _log.info("undeleted %d backups: %s", len(points), reason)
    return MarkResult(points=tuple(point.id for point in points), manifests=tuple(commits))


def _numbers(points: Iterable[Point | Manifest]) -> tuple[int, ...]:
    return tuple(sorted(point.sequence for point in points))


def _commit_changes(
    repository: Repository,
    changes: Iterable[tuple[Change, str]],
    key: SigningKey,
    *,
    lineage: str,
    since: int,
    now: datetime,
) -> list[Manifest]:
    """Commit each change in order and return the new manifests."""
    commits = []
    for change, cluster in changes:
        manifest = commit_change(repository, change, key, lineage=lineage, cluster=cluster, since=since, now=now)
        commits.append(manifest)
        since = manifest.sequence
    return commits


def recallable(catalogue: Catalogue, sizes: Mapping[str, int]) -> tuple[Manifest, ...]:
    """Return the backups whose deletion `undelete` can still undo.

    These are the backups that are marked for deletion (see `marked_points`), and the backups whose revision history has
    been dropped but is still in storage. `sizes` maps each stored data file to its size.
    """
    originals = {manifest.id: manifest for lineage in catalogue.lineages for manifest in lineage.manifests}
    state_only = (
        point for point in catalogue.points if point.is_state_only and has_history(originals[point.id], sizes)
    )
    return (*marked_points(catalogue, sizes), *state_only)


def commit_change(
    repository: Repository,
    change: Change,
    key: SigningKey,
    *,
    lineage: str,
    cluster: str,
    since: int,
    now: datetime,
    runs: tuple[RunReference, ...] = (),
    slots: tuple[SlotReference, ...] = (),
    only_after_backups: bool = True,
) -> Manifest:
    """Commit a change to a cluster's chain of manifests (lineage), unless another process has made a conflicting
    change.

    `since` is the sequence number of the last manifest that the caller read. Raise `RetentionChanged` if anything other
    than a new backup has been committed since then. If `only_after_backups` is false, a new backup counts as a conflict
    too.
    """

    def refuse_concurrent(manifest: Manifest) -> None:
        if manifest.kind != BACKUP or not only_after_backups:
            raise OvertakenError(f"another process concurrently stored `{manifest.where}` (type: {manifest.kind})")

    draft = Manifest(
        lineage=lineage,
        sequence=0,
        previous="",
        parent=None,
        kind=kind_of(change),
        cluster=cluster,
        time=now,
        trust=repository.trust.number,
        runs=runs,
        slots=slots,
        sealed=b"",
        change=change,
    )
    try:
        return with_room(
            repository.store, lambda: commit(repository, draft, key, since=since, meanwhile=refuse_concurrent)
        )
    except OvertakenError as problem:
        raise errors.RetentionChanged(
            "the command was aborted because another process modified the repository concurrently",
            where=repository.store.location,
            why=str(problem),
            next_step=advice(
                "run the command again; if the command was `retention apply`, first run `backstay retention plan "
                "REPO` to get the new plan hash"
            ),
        ) from problem


def require_maintainer(repository: Repository, key: SigningKey) -> None:
    """Raise `SigningKeyInvalid` unless the repository authorises `key` to perform maintenance."""
    writer = repository.trust.writer(key.public)
    if writer is None or writer.revoked is not None:
        raise errors.SigningKeyInvalid(
            "this host cannot modify backups because the repository does not trust its signing key",
            where=repository.store.location,
            why=f"key {key.public} is not one of the repository's trusted keys",
        )
    if not writer.maintains:
        maintainers = ", ".join(
            trusted_writer.label for trusted_writer in repository.trust.writers if trusted_writer.maintains
        )
        raise errors.SigningKeyInvalid(
            f"{writer.label} is allowed to add backups but does not have permission to delete them or mark them for deletion",
            where=repository.store.location,
            why=f"only these maintenance hosts have that permission: {maintainers}",
            next_step=advice(
                "run the command on a maintenance host, or grant this host the maintainer role with `backstay admit "
                "REPO --maintainer --root-key KIT`"
            ),
        )
