"""Retention in scheduled runs: an agent marks expired backups; a maintainer merges runs and sweeps old marked backups.

If a plan looks like a mistake, the guards stop it, and a finding asks a person to check it. The guard against many deletions
does not stop a run, because many backups expire at once after a pause. Instead, each run marks at most a fifth of all backups,
the oldest first.
"""

import logging
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.backups.create.host_state import WriterState
from backstay.backups.retention import merge as retention_merge
from backstay.backups.retention import sweep as retention_sweep
from backstay.backups.retention.mark import apply, undelete
from backstay.backups.retention.plan import make_plan
from backstay.crypto.object_encryption import EpochKey
from backstay.crypto.signatures import SigningKey
from backstay.errors.findings import Finding
from backstay.findings.backups import RETENTION_WAITS
from backstay.policy.retention.policy import Policy
from backstay.repository.lineage.catalogue import Catalogue, readable_facts
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.notes.verification_results import Fact
from backstay.repository.repository import Entropy, Repository
from backstay.repository.retention.holds import read_holds
from backstay.repository.retention.pins import pinned_points
from backstay.runtime.clock import Clock
from backstay.telemetry import Progress

_log = logging.getLogger(__name__)
HEAD_LEVEL = "intact"
"""The level that the newest point needs before older ones are marked. An agent has no identity, so it cannot verify more."""
_BUSY = (errors.LeaseHeld, errors.RetentionChanged)
"""These errors mean that another host is doing the same work. The next run tries again."""


@dataclass(frozen=True, slots=True)
class RetentionResult:
    """The number of changes, the freed bytes, and the problems."""

    count: int = 0
    freed_bytes: int = 0
    findings: tuple[Finding, ...] = ()
    points: int = 0
    """How many backups a sweep has deleted. Its `count` is that of the objects."""
    waiting: tuple[tuple[str, str], ...] = ()
    refusals: tuple[Finding, ...] = ()


def mark(
    repository: Repository,
    catalogue: Catalogue,
    facts: Sequence[Fact],
    policy: Policy,
    key: SigningKey,
    *,
    cluster: str,
    now: datetime,
    state: WriterState,
    copied: Collection[str] | None = None,
) -> RetentionResult:
    """Mark the points of `cluster` that `policy` no longer keeps, and drop the history of old ones.

    If `copied` is given, only these points are changed.
    """

    # This host can decrypt only the points of today, so the plan does not have the number of keys in older points.
    plan = make_plan(
        repository,
        catalogue,
        facts,
        read_holds(repository),
        policy,
        now=now,
        readable=partial(readable_facts, repository),
        cluster=cluster,
        pinned=pinned_points(repository.store, now),
        head_level=HEAD_LEVEL,
        gradual=True,
        copied=copied,
    )
    if plan.refused:
        waits = (
            f"{len(plan.decision.drop) + len(plan.remove_history_of)} backups were not marked for deletion; failed "
            f"safety checks: {', '.join(guard.value for guard in plan.refused)}"
        )
        _log.info("%s", waits)
        return RetentionResult(findings=(RETENTION_WAITS.at(repository.store.location, waits),))
    if not plan.decision.drop and not plan.remove_history_of:
        return RetentionResult()
    try:
        applied = apply(repository, plan, key, now=now)
    except _BUSY as problem:
        _log.info("deferred to the next run: %s", problem)
        return RetentionResult()
    state.remember_marks(applied.manifests)
    _log.info("marked for deletion: %s", ", ".join(applied.points) or "nothing")
    return RetentionResult(len(applied.points))


def recall(
    repository: Repository, catalogue: Catalogue, points: Sequence[Manifest], key: SigningKey, *, clock: Clock
) -> RetentionResult:
    """Remove the marks of `points`, which the policy keeps since it has changed."""
    try:
        undelete(repository, catalogue, points, "the retention rules keep it now", key, now=clock.now(), clock=clock)
    except _BUSY as problem:
        _log.info("deferred to the next run: %s", problem)
        return RetentionResult()
    return RetentionResult(len(points))


def merge(
    repository: Repository,
    key: SigningKey,
    *,
    cluster: str,
    clock: Clock,
    entropy: Entropy,
    spill: Path,
    progress: Progress,
    epoch: EpochKey | None = None,
    state: WriterState,
) -> RetentionResult:
    """Merge the runs between kept points, and remember which merged runs are proven."""
    try:
        merged = retention_merge.merge(
            repository,
            key,
            clock=clock,
            entropy=entropy,
            spill=spill,
            progress=progress,
            cluster=cluster,
            epoch=epoch,
            proven=state.proven_merges(),
        )
        state.remember_merges(merged.merges.rows)
    except _BUSY as problem:
        _log.info("deferred to the next run: %s", problem)
        return RetentionResult()
    return RetentionResult(merged.replaced, findings=merged.merges.findings)


def sweep(
    repository: Repository,
    policy: Policy,
    key: SigningKey,
    *,
    name: str,
    cluster: str,
    clock: Clock,
    progress: Progress,
    state: WriterState,
    copied: Collection[str] | None = None,
    confirmed: Collection[str] = (),
) -> RetentionResult:
    """Delete points that were marked long enough ago. `policy` is checked again, because any agent can mark points."""
    try:
        policies = [retention_sweep.ClusterPolicy(policy, cluster, copied)]
        swept = retention_sweep.sweep(
            repository,
            key,
            clock=clock,
            progress=progress,
            policies=policies,
            proven=state.proven_merges(),
            confirmed=confirmed,
        )
        state.remember_merges(swept.merges.rows)
    except _BUSY as problem:
        _log.info("deferred to the next run: %s", problem)
        return RetentionResult()
    return RetentionResult(
        count=swept.removed,
        freed_bytes=swept.freed_bytes,
        findings=swept.merges.findings,
        points=len(swept.points),
        waiting=swept.waiting,
        refusals=swept.refusals(name),
    )
