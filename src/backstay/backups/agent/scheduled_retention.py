"""Apply the retention policy during scheduled runs. A backup host normally marks the expired backups for deletion. A
maintenance host merges data files and prunes the marked backups.

If a retention plan looks like a mistake, safety checks block it and a finding asks the operator to review it. A plan is
not blocked merely for deleting many backups, because that is normal after a pause. Instead, each run marks at most a
fifth of the backups (or three, if that is more), oldest first.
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
"""How thoroughly the newest backup must be verified before older backups are marked for deletion. A backup host has no
private key, so it cannot always reach a higher verification level.
"""
_BUSY = (errors.LeaseHeld, errors.RetentionChanged)
"""Errors that indicate that another process is changing the repository. The next run retries."""


@dataclass(frozen=True, slots=True)
class RetentionResult:
    """The result of a retention step: the number of changes, the bytes freed and any findings."""

    count: int = 0
    freed_bytes: int = 0
    findings: tuple[Finding, ...] = ()
    points: int = 0
    """The number of backups that pruning deleted. For pruning, `count` is the number of deleted repository files."""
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
    """Mark the backups of `cluster` that have expired under `policy` for deletion, and remove the revision history from
    old backups.

    `copied` lists the IDs of the backups that are not waiting to be replicated. If it is given, all other backups are
    left unchanged.
    """

    # A backup host can decrypt only its own recent backups, so it makes the retention plan without the etcd key counts
    # of older backups.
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
    """Remove the deletion marks from `points`, which are retained again after a policy change."""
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
    """Merge the data files between retained backups, and record which merged files have been verified."""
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
    """Delete the backups that have been marked for deletion for long enough. Another host may have marked them, so the
    retention `policy` is checked again before deleting.
    """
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
