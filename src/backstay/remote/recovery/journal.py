"""The copy of the confirmed plan on each host, so that any machine can resume it or roll it back (docs/formats/hosts.md).

The steps are not in this journal. They are in the host's own journals, which begin after the one that its first line names.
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
    """One host's copy of the plan for all hosts, and the state of that plan.

    `own` is this host in the `plan`. `components` are the programs of a host without etcd.
    """

    def __init__(self, path: Path, lines: list[dict[str, Any]], disk: Disk, clock: Clock) -> None:
        super().__init__(path, lines, disk, clock)
        self.plan = from_json(ClusterPlan, journal_lines.plan_fields(lines))
        (self.own,) = (host for host in self.plan.hosts if host.host == lines[0]["host"])
        self.components = from_json(tuple[Component, ...], lines[0]["components"])

    def host_journals(self, session: Session) -> list[RecoveryJournal]:
        """What this host has begun since the plan was confirmed."""
        directory = session.host.path(host_journals.DIRECTORY)
        return host_journals.since(directory, self._lines[0]["after"], session.disk, session.clock)

    def recoveries(self, session: Session) -> list[RecoveryJournal]:
        """Those of `host_journals` that replace the data, unless they were undone."""
        begun = self.host_journals(session)
        return [
            journal for journal in begun if journal.task is not Task.STAND_BY and journal.state is not State.ROLLED_BACK
        ]


@dataclass(frozen=True, slots=True, kw_only=True)
class HostProgress:
    """How far the newest plan has come on one host. `has_begun` is true once the host has begun to bootstrap or to join."""

    plan: ClusterPlan
    own: PlannedHost
    state: State
    has_begun: bool
    has_failed_for_good: bool = False


def state_of_all(states: set[State]) -> State:
    """The state of a plan. A rollback has begun as soon as one host knows of it, and has ended when all do."""
    if states <= {State.ROLLED_BACK}:
        return State.ROLLED_BACK
    if states & {State.ROLLING_BACK, State.ROLLED_BACK}:
        return State.ROLLING_BACK
    return State.FINISHED if State.FINISHED in states else State.RUNNING


def unfinished_work(progress: Collection[HostProgress]) -> Unfinished | None:
    """What is open of the plan that has come this far on the hosts. A join that cannot be resumed needs a new plan."""
    state = state_of_all({one.state for one in progress})
    if state is State.ROLLING_BACK:
        return Unfinished.ROLLBACK
    if state is not State.RUNNING or any(one.has_failed_for_good for one in progress):
        return None
    return Unfinished.RECOVERY if any(one.plan.source for one in progress) else Unfinished.JOIN


def last_progress(hosts: Hosts) -> dict[str, HostProgress]:
    """How far the newest plan has come on each host that knows it."""
    found = {name: progress for name, progress in hosts.run(lambda host: host.call(read_progress)).items() if progress}
    last = max((progress.plan.id for progress in found.values()), default="")
    return {name: progress for name, progress in found.items() if progress.plan.id == last}


def newest_journal(session: Session) -> ClusterJournal | None:
    """The journal of this host's last plan; None if there is none. Raises `FormatInvalid`."""
    path = next(journal_lines.paths(session.host.path(DIRECTORY), newest_first=True), None)
    return ClusterJournal.open(path, session.disk, session.clock) if path is not None else None


def current_journal(session: Session) -> ClusterJournal:
    """The journal of the plan that is being carried out. The driver stores it on all hosts before the first step."""
    journal = newest_journal(session)
    assert journal is not None
    return journal


def read_progress(session: Session) -> HostProgress | None:
    """How far this host's last plan has come; None if the host has never been part of a plan."""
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
    """Begin this host's journal of `plan`, unless that exists."""
    session.keep_log("recover")
    host, directory = session.host, session.host.path(DIRECTORY) / plan.id
    if file_status.exists(directory / journal_lines.NAME):
        return
    after = max((path.parent.name for path in journal_lines.paths(host.path(host_journals.DIRECTORY))), default="")
    components = find_api_components(host, discover(host.root)) if own.action is Action.RESTART_API_SERVER else ()
    fields = {"plan": to_json(plan), "host": own.host, "after": after, "components": components}
    ClusterJournal.create(directory, session.disk, session.clock, **to_json(fields))


def record_event(session: Session, event: Event) -> None:
    """Change the state in this host's journal, unless an interrupted command has done so."""
    journal = current_journal(session)
    if (journal.state, event) in TRANSITIONS:
        journal.advance(event)
