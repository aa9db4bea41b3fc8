"""With `maintain = true`, the agent maintains its own backups, although it cannot read yesterday's (decision 0063).

    drill    once a day, on one host, restore the backup that was just made, and start a real etcd on it
    delete   sweep what was marked a day ago, unless the last drill has failed

This follows the run, when the snapshot is gone and the backups are recorded, and takes one copy after the other: a drill needs as
much disk and memory as the cluster's own etcd.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime

from backstay import errors
from backstay.backups.agent.destination import OwnMaintenance
from backstay.backups.agent.journal import CopyMemory
from backstay.backups.agent.objectives import Promised
from backstay.backups.agent.repository_destination import REBUILT, RepositoryCopy
from backstay.backups.agent.scheduler import AgentReport, CopyOutcome
from backstay.policy.schedule import Why
from backstay.runtime.clock import Clock
from backstay.runtime.workers import outcome as result_of

_EARLY = 5 / 6
"""A drill is due on each new day in UTC, and after this part of a day: two nightly backups can be on one such day."""


def is_due(outcome: CopyOutcome) -> bool:
    """Whether a copy is maintained after this outcome: after its backups were verified, and when it has no room for a new one."""
    return outcome.check is not None or isinstance(outcome.failure, errors.StorageFull)


def maintain_own(
    promised: Promised, copies: Sequence[RepositoryCopy], report: AgentReport, clock: Clock
) -> AgentReport:
    """Maintain the copies that are due. Returns `report` with the results."""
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
        result = _maintain_copy(copy, outcome.stored.point if outcome.stored is not None and is_wanted else "", now)
        done.append(result)
        outcomes[copy.name] = replace(outcome, maintenance=result)
        memory = memory.with_copy(copy.name, _updated_memory(memory.of(copy.name), result))
    if done and not any(result.drill_failure or result.delete_failure for result in done):
        memory = replace(memory, maintained=report.started)
    return replace(report, outcomes=tuple(outcomes.values()), memory=memory)


def _maintain_copy(copy: RepositoryCopy, point: str, now: datetime) -> OwnMaintenance:
    def maintain() -> OwnMaintenance:
        with copy.open() as opened:
            return opened.maintain_own(point, now)

    result = result_of(maintain)
    return OwnMaintenance(delete_failure=result) if isinstance(result, errors.BackstayError) else result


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
