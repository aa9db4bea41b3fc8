"""Maintain a cluster's destinations using a private key: verify backups to higher levels, merge data files and delete
expired backups.

A failure at one destination does not stop the others. The report lists all failures, and maintenance succeeds only if
it succeeds for every destination.
"""

import logging
from collections.abc import Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Protocol

from backstay import errors
from backstay.backups.agent.destination import NO_DRILL, MaintenanceResult, OpenMaintainableCopy, with_vanished_finding
from backstay.backups.agent.journal import CopyMemory, RunMemory
from backstay.backups.agent.objectives import Promised
from backstay.errors import ExitStatus
from backstay.errors.findings import Severity, worst
from backstay.runtime.clock import Clock
from backstay.runtime.workers import unexpected
from backstay.telemetry.log import describe_failure

_log = logging.getLogger(__name__)
_SHORTEST_PAUSE = timedelta(minutes=10)
_LONGEST_PAUSE = timedelta(days=1)
_SEVERE = (ExitStatus.TAMPERED, ExitStatus.VERIFICATION_FAILED)


class MaintainedCopy(Protocol):
    """A destination that can be opened for maintenance."""

    @property
    def name(self) -> str:
        """The destination's name in the configuration."""
        ...

    def open_for_maintenance(self) -> AbstractContextManager[OpenMaintainableCopy]:
        """Open the destination using this host's private keys."""
        ...


@dataclass(frozen=True, slots=True)
class MaintenanceOutcome:
    """The result or error of maintaining one destination. Both are set if only the restore test failed, for lack of resources."""

    name: str
    result: MaintenanceResult | None = None
    failure: errors.BackstayError | None = None


@dataclass(frozen=True, slots=True)
class MaintenanceReport:
    """The results of one maintenance run across all destinations."""

    cluster: str
    started: datetime
    seconds: float
    outcomes: tuple[MaintenanceOutcome, ...]
    memory: RunMemory

    @property
    def exit_status(self) -> ExitStatus:
        """The overall exit status of the run. Tampering and failed verification take precedence over other failures and
        findings.
        """
        failures = [outcome.failure for outcome in self.outcomes if outcome.failure is not None]
        statuses = [failure.kind.exit_status for failure in failures]
        findings = [finding for outcome in self.outcomes if outcome.result for finding in outcome.result.findings]
        severity = worst(findings)
        if severity is Severity.ERROR:
            statuses.append(ExitStatus.VERIFICATION_FAILED)
        for status in _SEVERE:
            if status in statuses:
                return status
        if failures and all(outcome.result is None for outcome in self.outcomes):
            return failures[0].kind.exit_status
        return ExitStatus.WARNINGS if statuses or severity is Severity.WARNING else ExitStatus.OK


def maintain(
    promised: Promised, copies: Sequence[MaintainedCopy], memory: RunMemory, *, clock: Clock
) -> MaintenanceReport:
    """Run maintenance on every destination and return a report."""
    now = clock.now()
    began = clock.monotonic()
    outcomes: list[MaintenanceOutcome] = []
    for copy in copies:
        try:
            with copy.open_for_maintenance() as opened:
                outcome = _maintain_copy(copy.name, opened, promised, memory.of(copy.name), now)
        except Exception as defect:
            _log.info("maintenance of %s failed: %s", copy.name, describe_failure(defect))
            problem = defect if isinstance(defect, errors.BackstayError) else unexpected(defect)
            outcome = MaintenanceOutcome(copy.name, failure=problem)
        outcomes.append(outcome)
        if outcome.result is not None:
            memory = memory.with_copy(copy.name, _updated_memory(memory.of(copy.name), outcome.result))
    if all(outcome.failure is None for outcome in outcomes):
        memory = replace(memory, maintained=now)
    return MaintenanceReport(
        cluster=promised.cluster,
        started=now,
        seconds=clock.monotonic() - began,
        outcomes=tuple(outcomes),
        memory=memory,
    )


def _maintain_copy(
    name: str, opened: OpenMaintainableCopy, promised: Promised, memory: CopyMemory, now: datetime
) -> MaintenanceOutcome:
    """Run maintenance on one destination. If the restore test is aborted for lack of resources, the remaining steps
    still run, because deleting expired backups may free the space that it needs.
    """
    rebuild = wants_rebuild(promised, memory, now)
    no_room = None
    try:
        result = opened.maintain(now, rebuild=rebuild, within=promised.verified_within)
    except NO_DRILL as problem:
        if not rebuild:
            raise
        no_room = problem
        result = opened.maintain(now, rebuild=False, within=promised.verified_within)
    check = with_vanished_finding(result.check, memory.points)
    findings = tuple(dict.fromkeys((*result.findings, *check.findings)))
    return MaintenanceOutcome(name, replace(result, check=check, findings=findings), no_room)


def pause_end(memory: RunMemory, now: datetime) -> datetime | None:
    """Return the time until which maintenance is paused after a fault, or None if it may run now. This backoff prevents
    a persistent fault from causing constant load.

    The pause is as long as the fault has lasted so far, up to one day. Short pauses are skipped, so that an operator
    who reruns the command a few times does not have to wait.
    """
    began = memory.maintainer_began
    if memory.maintainer_wasted_since is None or began is None:
        return None
    pause = min(began - memory.maintainer_wasted_since, _LONGEST_PAUSE)
    return began + pause if pause >= _SHORTEST_PAUSE and began <= now < began + pause else None


def wants_rebuild(promised: Promised, memory: CopyMemory, now: datetime) -> bool:
    """Check whether a rebuild of the destination's newest backup is due."""
    last = max((memory.levels[level] for level in ("rebuilt", "drilled") if level in memory.levels), default=None)
    return last is None or last > now or now - last >= promised.rebuild_every - timedelta(minutes=1)


def _updated_memory(memory: CopyMemory, result: MaintenanceResult) -> CopyMemory:
    check = result.check
    return replace(
        memory,
        levels={**memory.levels, **check.levels},
        waiting_since=check.waiting_since if check.waiting_since is not None else memory.waiting_since,
        rebuilt_seconds=check.rebuilt_seconds if check.rebuilt_seconds is not None else memory.rebuilt_seconds,
        points=check.points,
        disputed=check.disputed,
    )
