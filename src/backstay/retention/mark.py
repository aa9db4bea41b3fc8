"""Applies a retention plan: signed commits mark the points to delete, and drop the history of other points.

Nothing is deleted yet, and `undelete` can undo both changes. The user gives `retention apply` the hash of a plan, so that only a
plan that a person has read is applied. A scheduled run applies the plan that it has just made. A plan is refused if other
maintenance was committed after the plan was made. New backups do not matter.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime

from backstay import errors
from backstay.crypto.signatures import SigningKey
from backstay.repository.lineage.catalogue import Catalogue
from backstay.repository.lineage.commit import OvertakenError, commit
from backstay.repository.lineage.maintenance_changes import LONGEST_REASON, Change, Expiry, Fade, Recall, kind_of
from backstay.repository.lineage.manifest import BACKUP, Manifest, RunReference, SlotReference
from backstay.repository.lineage.point_states import has_history
from backstay.repository.repository import Repository
from backstay.repository.retention.maintenance_lock import maintaining
from backstay.repository.retention.reserved_space import with_room
from backstay.retention.plan import Plan, policy_text
from backstay.retention.policy_check import leaving, stored_runs
from backstay.runtime.clock import Clock, SystemClock


@dataclass(frozen=True, slots=True)
class Applied:
    """The ids of the `points` that were marked or recalled, the new commits, and the ids of points that lost their history."""

    points: tuple[str, ...]
    manifests: tuple[Manifest, ...]
    faded: tuple[str, ...] = ()


def apply(repository: Repository, plan: Plan, key: SigningKey, *, now: datetime) -> Applied:
    """Commit the changes of `plan`: one commit marks the points to delete, another names the points that lose their history.

    Needs no identity. Raises `RETENTION_REFUSED` if guards refuse the plan, `RETENTION_CHANGED` if other maintenance was committed
    after the plan was made, `SIGNING_KEY_INVALID`, `COMMIT_LOST`.
    """
    if plan.refused:
        raise errors.RETENTION_REFUSED.error(
            "the retention plan was refused, so no backup was marked for deletion",
            where=repository.store.location,
            why="these safety checks failed: " + ", ".join(guard.value for guard in plan.refused),
            next_step="read the plan with `backstay retention plan REPO`; if the plan is correct, repeat the "
            "command with " + " ".join(f"--allow {guard.value}" for guard in plan.refused),
        )
    require_maintainer(repository, key)
    reason = policy_text(plan.policy)[:LONGEST_REASON]
    drop, fading = plan.decision.drop, plan.fading
    manifests: list[Manifest] = []
    for lineage in sorted({point.lineage for point in (*drop, *fading)}):
        since = plan.heads[lineage]
        for kind, points, promised in ((Expiry, drop, plan.policy.window), (Fade, fading, plan.policy.all_within)):
            own = [point for point in points if point.lineage == lineage]
            if own:
                numbers = tuple(sorted(point.sequence for point in own))
                change = kind(numbers, plan.hash, reason, int(promised.total_seconds()))
                made = commit_change(
                    repository, change, key, lineage=lineage, cluster=own[0].cluster, since=since, now=now
                )
                manifests.append(made)
                since = made.sequence
    return Applied(tuple(point.id for point in drop), tuple(manifests), tuple(point.id for point in fading))


def undelete(
    repository: Repository,
    catalogue: Catalogue,
    points: Sequence[Manifest],
    reason: str,
    key: SigningKey,
    *,
    now: datetime,
    clock: Clock | None = None,
) -> Applied:
    """Recall `points` that are marked, or that a sweep has named but not deleted.

    Their history comes back too if it is still stored. Raises `POINT_NOT_EXPIRED` for a point that cannot be recalled, `LEASE_HELD`
    if a running sweep might delete one of the points, and the errors of `apply`.
    """
    require_maintainer(repository, key)
    doomed = {manifest.id for lineage in catalogue.lineages for manifest in lineage.states.swept}
    doomed |= {f"{lineage.id}-{number}" for lineage in catalogue.lineages for number in lineage.states.history_swept}
    with contextlib.ExitStack() as stack:
        if not doomed.isdisjoint(manifest.id for manifest in points):
            stack.enter_context(maintaining(repository.store, clock or SystemClock()))
        sizes = stored_runs(repository)
        changed = {manifest.id for manifest in recallable(catalogue, sizes)}
        for point in points:
            if point.id not in changed:
                raise errors.POINT_NOT_EXPIRED.error(
                    f"the backup {point.id} is not marked for deletion, so there is no deletion to undo",
                    where=repository.store.location,
                )
        manifests = []
        for lineage in catalogue.lineages:
            own = [manifest for manifest in points if manifest.lineage == lineage.id]
            named = {manifest.sequence: manifest for manifest in lineage.manifests}
            bare = [manifest for manifest in own if not has_history(named[manifest.sequence], sizes)]
            since = lineage.last
            for kind, chosen in ((Recall, own), (Fade, bare)):
                if chosen:
                    numbers = tuple(sorted(manifest.sequence for manifest in chosen))
                    shortened = reason[:LONGEST_REASON]
                    change = Recall(numbers, shortened) if kind is Recall else Fade(numbers, "", shortened, 0)
                    made = commit_change(
                        repository, change, key, lineage=lineage.id, cluster=own[0].cluster, since=since, now=now
                    )
                    manifests.append(made)
                    since = made.sequence
    return Applied(tuple(manifest.id for manifest in points), tuple(manifests))


def recallable(catalogue: Catalogue, sizes: Mapping[str, int]) -> tuple[Manifest, ...]:
    """The points that `undelete` accepts: the result of `leaving`, and points whose history has faded but is still stored.

    `sizes` has the size of each stored run.
    """
    named = {manifest.id: manifest for lineage in catalogue.lineages for manifest in lineage.manifests}
    faded = (point for point in catalogue.points if point.is_state_only and has_history(named[point.id], sizes))
    return (*leaving(catalogue, sizes), *faded)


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
    """Commit a change to a lineage.

    `since` is the number of the last manifest that the caller has read. Raises `RETENTION_CHANGED` if a later manifest is not a
    backup. Without `only_after_backups`, a later backup raises `RETENTION_CHANGED` too.
    """

    def meanwhile(manifest: Manifest) -> None:
        if manifest.kind != BACKUP or not only_after_backups:
            raise OvertakenError(f"another command stored `{manifest.where}` (type: {manifest.kind}) at the same time")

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
        return with_room(repository.store, lambda: commit(repository, draft, key, since=since, meanwhile=meanwhile))
    except OvertakenError as problem:
        raise errors.RETENTION_CHANGED.error(
            "another command changed the repository at the same time, so this command has stopped",
            where=repository.store.location,
            why=str(problem),
            next_step="run the same command again; for `retention apply`, first get the hash of the new plan from "
            "`backstay retention plan REPO`",
        ) from problem


def require_maintainer(repository: Repository, key: SigningKey) -> None:
    """Raise `SIGNING_KEY_INVALID` unless the repository accepts maintenance that is signed with `key`."""
    writer = repository.trust.writer(key.public)
    if writer is None or writer.revoked is not None:
        raise errors.SIGNING_KEY_INVALID.error(
            "the repository does not trust the signing key of this host, so this host cannot change backups",
            where=repository.store.location,
            why=f"the key {key.public} is not among the valid keys of the repository",
        )
    if not writer.maintains:
        maintainers = ", ".join(
            trusted_writer.label for trusted_writer in repository.trust.writers if trusted_writer.maintains
        )
        raise errors.SIGNING_KEY_INVALID.error(
            f"the key of {writer.label} may add backups, but not delete them or mark them for deletion",
            where=repository.store.location,
            why=f"only these hosts, the maintainers, may do that: {maintainers}",
            next_step="run the command on the host of a maintainer, or make this host a maintainer: `backstay "
            "admit REPO --maintainer --root-key KIT`",
        )
