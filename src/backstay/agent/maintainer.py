"""Maintains the copies of a cluster, with an identity: verifies backups to higher levels, merges objects, deletes old backups.

A failure at one copy does not stop the others. The report lists all failures, and a run succeeds only if every copy succeeds.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Protocol

from backstay import errors
from backstay.agent.destination import MaintenanceResult, OpenMaintainableCopy, compared
from backstay.agent.journal import CopyMemory, RunMemory
from backstay.agent.objectives import Promised
from backstay.errors import ExitStatus
from backstay.errors.findings import Severity, worst
from backstay.runtime.clock import Clock
from backstay.runtime.workers import unexpected

_SEVERE = (ExitStatus.TAMPERED, ExitStatus.VERIFICATION_FAILED)


class MaintainedCopy(Protocol):
    """A copy that a maintainer can open."""

    @property
    def name(self) -> str:
        """The name of the copy in the configuration."""
        ...

    def open_for_maintenance(self) -> AbstractContextManager[OpenMaintainableCopy]:
        """Open the place, with the identities of this host."""
        ...


@dataclass(frozen=True, slots=True)
class MaintenanceOutcome:
    """The result or the error of one copy."""

    name: str
    result: MaintenanceResult | None = None
    failure: errors.BackstayError | None = None


@dataclass(frozen=True, slots=True)
class MaintenanceReport:
    """The results of one run of the maintainer, for all copies."""

    cluster: str
    started: datetime
    seconds: float
    outcomes: tuple[MaintenanceOutcome, ...]
    memory: RunMemory

    @property
    def exit_status(self) -> ExitStatus:
        """The status of the worst failure or finding."""
        failures = [outcome.failure for outcome in self.outcomes if outcome.failure is not None]
        statuses = [failure.kind.exit_status for failure in failures]
        found = [finding for outcome in self.outcomes if outcome.result for finding in outcome.result.findings]
        severity = worst(found)
        if severity is Severity.ERROR:
            statuses.append(ExitStatus.VERIFICATION_FAILED)
        for loud in _SEVERE:
            if loud in statuses:
                return loud
        if failures and len(failures) == len(self.outcomes):
            return failures[0].kind.exit_status
        return ExitStatus.WARNINGS if statuses or severity is Severity.WARNING else ExitStatus.OK


def maintain(
    promised: Promised, copies: Sequence[MaintainedCopy], memory: RunMemory, *, clock: Clock
) -> MaintenanceReport:
    """Maintain every copy."""
    now, began = clock.now(), clock.monotonic()
    outcomes: list[MaintenanceOutcome] = []
    for copy in copies:
        try:
            with copy.open_for_maintenance() as opened:
                rebuild = wants_rebuild(promised, memory.of(copy.name), now)
                result = opened.maintain(now, rebuild=rebuild, within=promised.verified_within)
                care = compared(result.care, memory.of(copy.name).points)
                found = tuple(dict.fromkeys((*result.findings, *care.findings)))
                result = replace(result, care=care, findings=found)
        except Exception as defect:
            problem = defect if isinstance(defect, errors.BackstayError) else unexpected(defect)
            outcomes.append(MaintenanceOutcome(copy.name, failure=problem))
            continue
        outcomes.append(MaintenanceOutcome(copy.name, result))
        memory = memory.with_copy(copy.name, _updated_memory(memory.of(copy.name), result))
    if all(outcome.failure is None for outcome in outcomes):
        memory = replace(memory, maintained=now)
    return MaintenanceReport(promised.cluster, now, clock.monotonic() - began, tuple(outcomes), memory)


def wants_rebuild(promised: Promised, memory: CopyMemory, now: datetime) -> bool:
    """Whether it is time to rebuild the newest point of a copy."""
    last = max((memory.levels[level] for level in ("rebuilt", "drilled") if level in memory.levels), default=None)
    return last is None or last > now or now - last >= promised.rebuild_every - timedelta(minutes=1)


def _updated_memory(memory: CopyMemory, result: MaintenanceResult) -> CopyMemory:
    care = result.care
    return replace(
        memory,
        levels={**memory.levels, **care.levels},
        waiting_since=care.waiting_since if care.waiting_since is not None else memory.waiting_since,
        rebuilt_seconds=care.rebuilt_seconds if care.rebuilt_seconds is not None else memory.rebuilt_seconds,
        points=care.points,
        disputed=care.disputed,
    )
