"""Stores a multi-host recovery plan in a journal on each host once the operator has confirmed it. The recovery can then
be resumed or rolled back from any machine (docs/formats/hosts.md).

The individual steps are recorded separately, in each host's own recovery journals. To show which of them belong to the
plan, the first line of the plan's journal identifies the host's last recovery journal before the plan started. All
later ones belong to the plan.
"""

from collections.abc import Collection
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from backstay.durable import Disk
from backstay.host.control_plane import Component
from backstay.host.discovery import discover
from backstay.recover import journal as host_journals
from backstay.recover import journal_lines
from backstay.recover.host.facts import find_api_components
from backstay.recover.journal import RecoveryJournal
from backstay.recover.journal_lines import Journal
from backstay.recover.states import TRANSITIONS, Event, State, Task
from backstay.remote.hosts import Hosts
from backstay.remote.lock import DIRECTORY
from backstay.remote.recovery.plan import Action, ClusterPlan, PlannedHost
from backstay.remote.session import Session
from backstay.runtime import file_status
from backstay.runtime.clock import Clock
from backstay.text.typed_json import from_json, to_json
from backstay.verdict.state import Unfinished


class ClusterJournal(Journal):
    """One host's copy of a multi-host recovery plan, and the state of that plan.

    `own` is this host's entry in `plan`. `components` lists the components to restart if the host does not run etcd.
    """

    def __init__(self, path: Path, lines: list[dict[str, Any]], disk: Disk, clock: Clock) -> None:
        super().__init__(path, lines, disk, clock)
        self.plan = from_json(ClusterPlan, journal_lines.plan_fields(lines))
        (self.own,) = (host for host in self.plan.hosts if host.host == lines[0]["host"])
        self.components = from_json(tuple[Component, ...], lines[0]["components"])

    def host_journals(self, session: Session) -> list[RecoveryJournal]:
        """Return the journals of the plans that this host has started since the multi-host plan was confirmed."""
        directory = session.host.path(host_journals.DIRECTORY)
        return host_journals.since(directory, self._lines[0]["after"], session.disk, session.clock)

    def recoveries(self, session: Session) -> list[RecoveryJournal]:
        """Return the journals from `host_journals` that replace the host's data and have not been rolled back."""
        begun = self.host_journals(session)
        return [
            journal for journal in begun if journal.task is not Task.STAND_BY and journal.state is not State.ROLLED_BACK
        ]


@dataclass(frozen=True, slots=True, kw_only=True)
class HostProgress:
    """The progress of the most recent plan on one host. `has_begun` is true once the host has started to bootstrap or join."""

    plan: ClusterPlan
    own: PlannedHost
    state: State
    has_begun: bool
    has_failed_for_good: bool = False


def state_of_all(states: set[State]) -> State:
    """Combine the per-host states into the state of the whole plan. A rollback starts as soon as one host records it,
    and ends when all hosts have completed it.
    """
    if states <= {State.ROLLED_BACK}:
        return State.ROLLED_BACK
    if states & {State.ROLLING_BACK, State.ROLLED_BACK}:
        return State.ROLLING_BACK
    return State.FINISHED if State.FINISHED in states else State.RUNNING


def unfinished_work(progress: Collection[HostProgress]) -> Unfinished | None:
    """Return the operation that the hosts have yet to finish: a recovery, a join or a rollback. Return None if the plan
    is complete, or if a join has failed permanently and needs a new plan.
    """
    state = state_of_all({one.state for one in progress})
    if state is State.ROLLING_BACK:
        return Unfinished.ROLLBACK
    if state is not State.RUNNING or any(one.has_failed_for_good for one in progress):
        return None
    return Unfinished.RECOVERY if any(one.plan.source for one in progress) else Unfinished.JOIN


def last_progress(hosts: Hosts) -> dict[str, HostProgress]:
    """Return the progress of the most recent plan on each host that has stored it."""
    found = {name: progress for name, progress in hosts.run(lambda host: host.call(read_progress)).items() if progress}
    last = max((progress.plan.id for progress in found.values()), default="")
    return {name: progress for name, progress in found.items() if progress.plan.id == last}


def newest_journal(session: Session) -> ClusterJournal | None:
    """Return the journal of this host's most recent multi-host plan, or None if there is none. Raises `FormatInvalid`
    if it cannot be parsed.
    """
    path = next(journal_lines.paths(session.host.path(DIRECTORY), newest_first=True), None)
    return ClusterJournal.open(path, session.disk, session.clock) if path is not None else None


def current_journal(session: Session) -> ClusterJournal:
    """Return the journal of the plan in progress, which the driver stores on all hosts before the first step."""
    journal = newest_journal(session)
    assert journal is not None
    return journal


def read_progress(session: Session) -> HostProgress | None:
    """Return the progress of this host's most recent multi-host plan, or None if it has never been part of one."""
    journal = newest_journal(session)
    if journal is None:
        return None
    begun = journal.recoveries(session)
    return HostProgress(
        plan=journal.plan,
        own=journal.own,
        state=journal.state,
        has_begun=bool(begun),
        has_failed_for_good=any(own.final_failure for own in begun),
    )


def store_plan(session: Session, plan: ClusterPlan, own: PlannedHost) -> None:
    """Create this host's journal for `plan` unless it already exists."""
    session.keep_log("recover")
    host, directory = session.host, session.host.path(DIRECTORY) / plan.id
    if file_status.exists(directory / journal_lines.NAME):
        return
    after = max((path.parent.name for path in journal_lines.paths(host.path(host_journals.DIRECTORY))), default="")
    components = find_api_components(host, discover(host.root)) if own.action is Action.RESTART_API_SERVER else ()
    fields = {"plan": to_json(plan), "host": own.host, "after": after, "components": components}
    ClusterJournal.create(directory, session.disk, session.clock, **to_json(fields))


def record_event(session: Session, event: Event) -> None:
    """Record `event` in this host's journal, unless an interrupted command has already recorded it."""
    journal = current_journal(session)
    if (journal.state, event) in TRANSITIONS:
        journal.advance(event)
