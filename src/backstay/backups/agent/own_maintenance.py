"""Maintenance that the agent performs itself when `maintain = true`. It works even though the agent cannot decrypt
older backups (decision 0063).

1. Once a day, on one host, restore the new backup and start a real etcd from it.
2. Mark expired backups for deletion, if this step had to wait for the restore test. The test also verifies the new
   backup, so that it is read only once.
3. Prune the backups that were marked a day ago, unless the last restore test failed.

Maintenance runs after the backups have been recorded and the snapshot has been deleted. Destinations are processed one
at a time because a restore test needs as much disk space and memory as the cluster's etcd.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from datetime import datetime

from backstay import errors
from backstay.backups.agent.destination import CheckResult, OwnMaintenance
from backstay.backups.agent.journal import CopyMemory, RunMemory
from backstay.backups.agent.objectives import Promised
from backstay.backups.agent.repository_destination import REBUILT, RepositoryCopy
from backstay.backups.agent.scheduler import AgentReport, CopyOutcome
from backstay.policy.schedule import Why
from backstay.runtime.clock import Clock
from backstay.runtime.workers import outcome as result_of

_EARLY = 5 / 6
"""The fraction of the restore test interval (normally a day) after which the next test is due.

A test is also due whenever the UTC date changes. That rule alone could skip a night, because two consecutive nightly
backups can fall on the same UTC date.
"""


def is_due(outcome: CopyOutcome) -> bool:
    """Check whether maintenance is due at a destination, given the `outcome` of a backup run. It is due if the run
    verified the destination's backups or found its storage full.
    """
    return outcome.check is not None or isinstance(outcome.failure, errors.StorageFull)


def expecting_drills(
    promised: Promised, names: Iterable[str], memory: RunMemory, now: datetime, *, at_once: bool
) -> list[str]:
    """Return the destinations that are expected to get a restore test after their next verification. This is an
    estimate because another host may run the test first.
    """
    return [name for name in names if promised.maintains and (at_once or _is_drill_due(promised, memory.of(name), now))]


def maintain_without_drills(copies: Sequence[RepositoryCopy], report: AgentReport, clock: Clock) -> AgentReport:
    """Finish verification and delete expired backups without running restore tests. Return `report` with the results
    added.

    If the previous run was killed during a restore test, this is called before `maintain_own` tries the test again.
    Otherwise, a host with too few resources for the test would be killed every time and would never delete any backups.
    """
    outcomes = {outcome.name: outcome for outcome in report.outcomes}
    for copy in copies:
        outcome = outcomes.get(copy.name)
        if outcome is not None and is_due(outcome):
            outcomes[copy.name] = _with_result(outcome, _maintain_copy(copy, "", outcome.check, clock.now()))
    return replace(report, outcomes=tuple(outcomes.values()))


def maintain_own(
    promised: Promised, copies: Sequence[RepositoryCopy], report: AgentReport, clock: Clock
) -> AgentReport:
    """Run maintenance on the destinations that are due, and return `report` with the results added."""
    outcomes = {outcome.name: outcome for outcome in report.outcomes}
    memory = report.memory
    done = list[OwnMaintenance]()
    for copy in copies:
        outcome = outcomes.get(copy.name)
        now = clock.now()
        if outcome is None or not is_due(outcome):
            continue
        if outcome.check is not None and not memory.of(copy.name).has_failed_drill:
            elsewhere = OwnMaintenance(drilled=outcome.check.drilled_elsewhere)
            memory = memory.with_copy(copy.name, _updated_memory(memory.of(copy.name), elsewhere))
        is_wanted = report.due[copy.name] is Why.REQUESTED or _is_drill_due(promised, memory.of(copy.name), now)
        point = outcome.stored.point if outcome.stored is not None and is_wanted else ""
        result = _maintain_copy(copy, point, outcome.check, now)
        done.append(result)
        outcomes[copy.name] = outcome = _with_result(outcome, result)
        memory = memory.with_copy(copy.name, _with_check(_updated_memory(memory.of(copy.name), result), outcome.check))
    if done and not any(result.drill_failure or result.delete_failure for result in done):
        memory = replace(memory, maintained=report.started)
    return replace(report, outcomes=tuple(outcomes.values()), memory=memory)


def _maintain_copy(copy: RepositoryCopy, point: str, check: CheckResult | None, now: datetime) -> OwnMaintenance:
    def maintain() -> OwnMaintenance:
        with copy.open() as opened:
            return opened.maintain_own(point, check, now)

    result = result_of(maintain)
    return OwnMaintenance(delete_failure=result) if isinstance(result, errors.BackstayError) else result


def _with_result(outcome: CopyOutcome, result: OwnMaintenance) -> CopyOutcome:
    if (earlier := outcome.maintenance) is not None:
        freed_bytes = earlier.freed_bytes + result.freed_bytes
        result = replace(result, deleted=earlier.deleted + result.deleted, freed_bytes=freed_bytes)
    if isinstance(result.finished_check, errors.BackstayError):
        return replace(outcome, maintenance=result, check_failure=result.finished_check)
    return replace(outcome, maintenance=result, check=result.finished_check or outcome.check)


def _with_check(memory: CopyMemory, check: CheckResult | None) -> CopyMemory:
    """Update the destination's state with a verification result. An unfinished verification is scheduled to be repeated
    by the next run.
    """
    if check is None:
        return memory
    if check.left_to_drill:
        return replace(memory, checked=None)
    return replace(memory, levels={**memory.levels, **check.levels}, waiting_since=check.waiting_since)


def _is_drill_due(promised: Promised, memory: CopyMemory, now: datetime) -> bool:
    last = memory.levels.get(REBUILT)
    if last is None or memory.has_failed_drill:
        return True
    return last.date() != now.date() or abs(now - last) >= promised.rebuild_every * _EARLY


def _updated_memory(memory: CopyMemory, result: OwnMaintenance) -> CopyMemory:
    if result.has_failed_drill:
        return replace(memory, has_failed_drill=True)
    if result.drilled is None:
        return memory
    levels = {**memory.levels, **dict.fromkeys((REBUILT, result.drilled.level), result.drilled.time)}
    return replace(memory, levels=levels, rebuilt_seconds=result.drilled.seconds, has_failed_drill=False)
