"""Compute a retention plan, which lists the backups that can be deleted, the reasons for keeping the others, and the
data files that would be freed.

Planning does not modify the repository. The plan's hash covers the backups to delete, the policy and the repository, so
that `retention apply` does exactly what the user reviewed. A new backup changes the hash only if it changes what can be
deleted.
"""

import hashlib
import json
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from backstay.blobs.interface import Blob
from backstay.crypto.object_encryption import ObjectClass
from backstay.history.retained import uncompared_points
from backstay.policy.retention.decide import Decision, Kept, decide, fading_points, only_oldest
from backstay.policy.retention.guards import LARGEST_SHARE, Guard, Reach, guards_of, refusing
from backstay.policy.retention.merge_candidates import merges
from backstay.policy.retention.points import Point
from backstay.policy.retention.policy import Policy
from backstay.repository import object_names
from backstay.repository.archive.spans import ArchivedSpan, lost_spans
from backstay.repository.archive.timeline import Timeline
from backstay.repository.lineage.catalogue import Catalogue
from backstay.repository.lineage.maintenance_changes import Expiry, Fade
from backstay.repository.lineage.manifest import Manifest, PointFacts, RunReference
from backstay.repository.lineage.point_states import without_history
from backstay.repository.notes.verification_results import Fact, newest_by_point, rank
from backstay.repository.points.extra_backups import extra_backups
from backstay.repository.repository import Repository
from backstay.repository.retention.break_holds import with_extra_backups
from backstay.repository.retention.holds import Hold, held_backups

HEAD_LEVEL = "coherent"
"""The verification level that the newest backup must reach before older backups can be deleted."""

_FEW = 3
"""The number of backups that a scheduled plan may always delete without being rejected for deleting too many. It is
three because a daily, a weekly and a monthly backup can expire on the same night.
"""

HISTORY_DELAY = timedelta(days=1)
"""How long scheduled retention runs wait before dropping expired revision history. The delay lets them drop a whole
day's history in a single repository commit.
"""


@dataclass(frozen=True, slots=True)
class Plan:
    """A retention plan.

    * `decision` lists the backups to delete and the reasons for keeping the others.
    * `frees` lists the data files that no remaining backup needs.
    * `refused` lists the failed safety checks that block the plan.
    * `remove_history_of` lists the backups that are kept but lose their revision history, because they are older than
      the period for which every revision is retained.
    * `links` lists the incremental files that are still needed but can be merged.
    * `merges` is the number of files to which merging could reduce those incremental files.
    * `heads` maps each backup chain (lineage) to its latest sequence number.
    """

    repository: str
    policy: Policy
    decision: Decision
    frees: tuple[RunReference, ...]
    links: tuple[RunReference, ...]
    merges: int
    guards: tuple[Guard, ...]
    refused: tuple[Guard, ...]
    heads: Mapping[str, int] = field(default_factory=dict)
    remove_history_of: tuple[Point, ...] = ()

    @property
    def freed_bytes(self) -> int:
        """The total size of the data files that would be freed."""
        return sum(run.size for run in self.frees)

    @property
    def link_bytes(self) -> int:
        """The total size of the data files in `links`."""
        return sum(run.size for run in self.links)

    @property
    def hash(self) -> str:
        """The plan's SHA-256 hash, as 64 hex digits."""
        content = {
            "repository": self.repository,
            "policy": policy_text(self.policy),
            "drop": sorted(point.id for point in self.decision.drop),
            "fade": sorted(point.id for point in self.remove_history_of),
            "frees": sorted(run.name for run in self.frees),
        }
        return hashlib.sha256(json.dumps(content, sort_keys=True).encode()).hexdigest()


def make_plan(
    repository: Repository,
    catalogue: Catalogue,
    facts: Sequence[Fact],
    holds: Sequence[Hold],
    policy: Policy,
    *,
    now: datetime,
    readable: Callable[[Manifest], PointFacts | None],
    cluster: str = "",
    allowed: Collection[Guard] = (),
    pinned: Collection[str] = (),
    copied: Collection[str] | None = None,
    head_level: str = HEAD_LEVEL,
    gradual: bool = False,
) -> Plan:
    """Compute the retention plan as of `now`, for all clusters or for `cluster` only.

    * `readable`: a function that returns a backup's decrypted metadata, or None if there is no private key.
    * `pinned`: the backups that are in use.
    * `copied`: the backups that need not wait for replication, or None if replication is not required.
    * `head_level`: the verification level that the newest backup must have reached.

    Scheduled runs set `gradual`, which has two effects. First, a plan that would be rejected only for deleting too many
    backups is reduced to the oldest ones: up to 20% of all backups or three, whichever is more. Second, expired
    revision history is dropped only once a full day of it has accumulated, so that most runs do not need a commit.

    Raise an error if the catalogue is corrupt, because a plan must account for every backup.
    """
    manifests = catalogue.require_intact().points
    stored = {blob.name: blob for blob in repository.store.list(object_names.MANIFESTS)}
    verified = newest_by_point(facts)
    levels = {name: rank(point.level) for name, (_, point) in verified.items()}
    extra = extra_backups(repository, manifests)
    heads = _two_newest([manifest for manifest in manifests if manifest.id not in extra])
    parents = catalogue.parents_among(manifests)
    points = [
        point_of(
            manifest,
            stored.get(manifest.where),
            levels.get(manifest.id, -1),
            parents,
            readable(manifest) if manifest.id in heads else None,
        )
        for manifest in manifests
        if cluster in ("", manifest.cluster)
    ]
    held = held_backups(with_extra_backups(repository, holds, manifests), now)
    kept = Kept(
        held=held,
        pinned=pinned,
        copied=copied,
        uncompared=uncompared_points(repository, catalogue),
        extra=extra,
    )
    decision = decide(points, now, policy, kept)
    earlier_promise = promised_before(catalogue, cluster)
    remove_history_of = _find_expired_history(
        manifests, decision, copied, HISTORY_DELAY if gradual else timedelta(0), policy
    )

    def failed_guards(decision: Decision) -> tuple[Guard, ...]:
        promise = Reach(policy.window, policy.all_within)
        return guards_of(
            decision,
            now,
            promise=promise,
            before=earlier_promise,
            verified_enough=rank(head_level),
            fading=remove_history_of,
            extra=extra,
        )

    guards = failed_guards(decision)
    if gradual and refusing(guards, allowed) == (Guard.MANY_POINTS,):
        decision = only_oldest(decision, max(int(LARGEST_SHARE * len(decision.points)), _FEW))
        guards = tuple(guard for guard in failed_guards(decision) if guard is not Guard.MANY_POINTS)
    mergeable = merges(tuple(run.name for run in _chain(manifest)) for manifest in _points_to_keep(manifests, decision))
    link_names = {name for run_names in mergeable for name in run_names}
    links = {run.name: run for manifest in manifests for run in _chain(manifest) if run.name in link_names}
    return Plan(
        repository=repository.id,
        policy=policy,
        decision=decision,
        frees=_runs_to_free(manifests, decision, remove_history_of),
        links=tuple(links[name] for name in sorted(links)),
        merges=len(mergeable),
        guards=guards,
        refused=refusing(guards, allowed),
        heads={lineage.id: lineage.last for lineage in catalogue.lineages},
        remove_history_of=remove_history_of,
    )


def lost_archive(repository: Repository, catalogue: Catalogue, plan: Plan) -> Sequence[ArchivedSpan] | None:
    """Return the time ranges for which point-in-time recovery would be lost by applying `plan`, or None if the key
    needed to read the change archive is missing.
    """
    if not plan.decision.drop and not plan.remove_history_of:
        return ()
    after = _points_after(catalogue.points, plan.decision, plan.remove_history_of)
    before = Timeline(repository, catalogue.points)
    lost = lost_spans(before, Timeline(repository, after))
    return lost if before.missing_key is None else None


def promised_before(catalogue: Catalogue, cluster: str = "") -> Reach:
    """Return the retention periods that were last recorded in the repository.

    The period for backups comes from the newest commit that marked backups for deletion (`Expiry`). The period for
    revision history comes from the newest commit that dropped history (`Fade`). A period is zero if there is no such
    commit.
    """

    def newest(kind: type[Expiry | Fade]) -> timedelta:
        marks = [
            (manifest.time, manifest.change.window)
            for lineage in catalogue.lineages
            for manifest in lineage.manifests
            if isinstance(manifest.change, kind) and cluster in ("", manifest.cluster)
        ]
        return timedelta(seconds=max(marks)[1]) if marks else timedelta(0)

    return Reach(newest(Expiry), newest(Fade))


def policy_text(policy: Policy) -> str:
    """Format a retention policy as a single line. Equal policies produce identical text."""
    return (
        f"rules {','.join(map(str, policy.every_rule))}; all within {policy.all_within}; points {policy.minimum_points}; "
        f"span {policy.minimum_span}; lineages {policy.lineage_grace}; zone {policy.zone}"
    )


def point_of(
    manifest: Manifest, stored: Blob | None, level: int, parents: Mapping[str, str], facts: PointFacts | None = None
) -> Point:
    """Convert a backup's manifest to the `Point` type used by retention policies.

    * `stored`: the manifest's object in storage.
    * `level`: the backup's verification level, as a number.
    * `parents`: maps each chain of backups (lineage) to the earlier chain that it continues. The caller gets this from
      `Catalogue.parents_among`, because the backup that recorded the link has usually been deleted.
    """
    original, _ = manifest.original
    return Point(
        lineage=manifest.lineage,
        sequence=manifest.sequence,
        cluster=manifest.cluster,
        signed=manifest.time,
        stored=None if stored is None else stored.modified,
        verified=level,
        keys=None if facts is None else facts.keys,
        parent=parents.get(manifest.lineage, ""),
        replaces_in="" if original == manifest.lineage else original,
        assessment=manifest.assessment,
        is_extra=manifest.public.extra,
    )


def _two_newest(manifests: Sequence[Manifest]) -> set[str]:
    """Return the IDs of the last two backups of each cluster. Only these are decrypted, to compare their key counts."""
    clusters: dict[str, list[Manifest]] = {}
    for manifest in manifests:
        clusters.setdefault(manifest.cluster, []).append(manifest)
    return {point.id for points in clusters.values() for point in points[-2:]}


def _points_to_keep(manifests: Sequence[Manifest], decision: Decision) -> tuple[Manifest, ...]:
    """Return the backups to keep. This includes any backup that the retention decision does not mention."""
    remove = {point.id for point in decision.drop}
    return tuple(manifest for manifest in manifests if manifest.id not in remove)


def _chain(manifest: Manifest) -> tuple[RunReference, ...]:
    return manifest.of_kind(ObjectClass.BASE, ObjectClass.STATE, ObjectClass.MERGED)


def _find_expired_history(
    manifests: Sequence[Manifest],
    decision: Decision,
    copied: Collection[str] | None,
    together: timedelta,
    policy: Policy,
) -> tuple[Point, ...]:
    """Return the backups whose revision history can be dropped.

    To drop the history of several backups at once, nothing is returned for a cluster until its oldest history has been
    expired for a minimum period (`together`).
    """
    with_history = {manifest.id: manifest for manifest in manifests if manifest.of_kind(ObjectClass.HISTORY)}
    expired = [point for point in fading_points(decision) if point.id in with_history]
    if copied is not None:
        expired = [point for point in expired if point.id in copied]
    newest = {point.cluster: decision.times[point.id] for point in decision.points}
    waited = {
        point.cluster: newest[point.cluster] - policy.all_within - decision.times[point.id]
        for point in reversed(expired)
    }
    return tuple(point for point in expired if waited[point.cluster] >= together)


def _points_after(
    manifests: Sequence[Manifest], decision: Decision, remove_history_of: Sequence[Point]
) -> list[Manifest]:
    """Return the backups as they will be after the plan has been applied."""
    state_only = {point.id for point in remove_history_of}
    return [
        without_history(point) if point.id in state_only else point for point in _points_to_keep(manifests, decision)
    ]


def _runs_to_free(
    manifests: Sequence[Manifest], decision: Decision, remove_history_of: Sequence[Point]
) -> tuple[RunReference, ...]:
    needed = {run.name for point in _points_after(manifests, decision, remove_history_of) for run in point.runs}
    freed = {run.name: run for manifest in manifests for run in manifest.runs if run.name not in needed}
    return tuple(freed[name] for name in sorted(freed))
