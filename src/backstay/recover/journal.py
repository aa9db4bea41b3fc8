"""The on-disk journal of a recovery, which records completed steps so that another process can resume or roll back the
recovery.

    /var/lib/backstay/recover/                  under the host's root directory, mode 0700
      lock                                      locked (flock) by the running process
      20261124T183000Z/journal.jsonl            one JSON object per line, synced before the next step

    {"kind": "plan", "at": "...", "plan": {...}}
    {"kind": "began", "at": "...", "step": "stop"}
    {"kind": "done", "at": "...", "step": "stop", "seconds": 3.2, "result": {...}}
    {"kind": "failed", "at": "...", "step": "etcd", "why": "..."}
    {"kind": "failed", "at": "...", "step": "etcd", "why": "...", "is_final": true}     the plan cannot be resumed
    {"kind": "finished", "at": "...", "report": {...}}
    {"kind": "rolling-back", "at": "..."}
    {"kind": "old-data-back", "at": "..."}
    {"kind": "rolled-back", "at": "..."}
    {"kind": "started-again", "at": "..."}          the host has left standby

Unless the plan creates a new cluster, the first line also has a `task` field (join or stand-by). The `states` module
derives the recovery's state from these lines.

A final line without a newline is ignored because it was cut off by a power failure. Journals are written by the
`recovery` module, and `doctor` reads the most recent one.
"""

from collections.abc import Mapping
from datetime import datetime
from pathlib import Path
from typing import Any

from backstay.durable import Disk
from backstay.host import Host
from backstay.recover import journal_lines, standby
from backstay.recover.bootstrap import plan as bootstrap_plan
from backstay.recover.host.plan import HostPlan
from backstay.recover.join import plan as join_plan
from backstay.recover.journal_lines import Journal
from backstay.recover.states import (
    IN_ROLLBACK,
    ON_STANDBY,
    UNFINISHED,
    State,
    Task,
    task_of,
)
from backstay.runtime.clock import Clock
from backstay.text.typed_json import from_json, to_json

DIRECTORY = journal_lines.DIRECTORY
STANDING_BY = "--join URL --founder ID"
"""The `recover` options to suggest on a host that is waiting to join the recovered cluster. URL and ID are
placeholders; the report on the first recovered host contains the complete command.
"""

_PLANS: Mapping[Task, type[HostPlan]] = {
    Task.BOOTSTRAP: bootstrap_plan.RecoverPlan,
    Task.JOIN: join_plan.JoinPlan,
    Task.STAND_BY: standby.StandByPlan,
}


class RecoveryJournal(Journal):
    """The journal of one recovery, open for appending."""

    def __init__(self, path: Path, lines: list[dict[str, Any]], disk: Disk, clock: Clock) -> None:
        super().__init__(path, lines, disk, clock)
        self.task = task_of(lines)
        fields = journal_lines.plan_fields(lines)
        if self.task is Task.BOOTSTRAP:
            # Journals from early releases have only a `snapshot` field and no `source`.
            fields = {"source": fields["snapshot"], **fields}
        self.plan = from_json(_PLANS[self.task], fields)

    @property
    def began(self) -> datetime:
        """The time at which the recovery began, after the user had confirmed the plan."""
        return datetime.fromisoformat(self._lines[0]["at"])

    @property
    def visible_since(self) -> datetime:
        """A time by which other processes could normally see this journal. It can be later than the journal's start
        time (`began`), because a slow disk may take seconds to write the file.
        """
        first_step = (datetime.fromisoformat(line["at"]) for line in self._lines[1:2] if line["kind"] == "began")
        return max((self.began, *first_step))

    @property
    def has_stopped_control_plane(self) -> bool:
        """Whether this plan may have stopped the control plane, because the host is on standby or the recovery is unfinished."""
        return self.state in UNFINISHED | ON_STANDBY

    def ended(self, step: str) -> datetime | None:
        """Return the time at which `step` completed, or None if it has not completed."""
        times = [line["at"] for line in self._lines if line["kind"] == "done" and line["step"] == step]
        return datetime.fromisoformat(times[-1]) if times else None

    def seconds_until(self, step: str) -> float:
        """Return the number of seconds from the start of the recovery to the end of `step`, which must have completed."""
        end = self.ended(step)
        assert end is not None
        return round((end - self.began).total_seconds(), 3)

    def has_begun(self, step: str) -> bool:
        """Check whether `step` has started and may therefore have made changes."""
        return any(line["kind"] == "began" and line["step"] == step for line in self._lines)

    def result(self, step: str) -> Mapping[str, Any] | None:
        """Return the result of `step`, or None if it has not completed."""
        for line in reversed(self._lines):
            if line["kind"] == "done" and line["step"] == step:
                result: Mapping[str, Any] = line["result"]
                return result
        return None

    @property
    def final_failure(self) -> str:
        """The error that permanently ended this plan, or "" if there is none. For example, a join cannot be resumed
        once the joining member has been removed from the cluster.
        """
        return next((line["why"] for line in self._lines if line.get("is_final")), "")

    @property
    def expected(self) -> tuple[bootstrap_plan.OtherHost, ...]:
        """The hosts that are expected to join the recovered cluster, excluding any that the operator has since declared lost."""
        if not isinstance(self.plan, bootstrap_plan.RecoverPlan) or self.state is State.ROLLED_BACK:
            return ()
        gone = {line["name"] for line in self._lines if line["kind"] == "gone"}
        return tuple(host for host in self.plan.expected if host.name not in gone)

    @property
    def can_roll_back(self) -> bool:
        """Whether to suggest rolling back this plan. For a join, the host's old member must still belong to the cluster."""
        if not isinstance(self.plan, join_plan.JoinPlan):
            return True
        return (
            bool(self.plan.old_member) and self.plan.replaced == self.plan.old_member and not self.has_begun("remove")
        )

    @property
    def report(self) -> Mapping[str, Any] | None:
        """The recovery report as JSON, or None if the recovery has not finished."""
        return next((line["report"] for line in self._lines if "report" in line), None)

    def seconds(self) -> dict[str, float]:
        """Return the duration of each completed step in seconds."""
        return {line["step"]: line["seconds"] for line in self._lines if line["kind"] == "done"}


def create(directory: Path, plan: HostPlan, disk: Disk, clock: Clock, task: Task = Task.BOOTSTRAP) -> RecoveryJournal:
    """Create the journal for a new recovery. Raises `TargetExists` if another recovery started in the same second."""
    named = {} if task is Task.BOOTSTRAP else {"task": task}
    return RecoveryJournal.create(directory / plan.id, disk, clock, **named, plan=to_json(plan))


def newest(directory: Path, disk: Disk, clock: Clock, data_dir: Path | None = None) -> RecoveryJournal | None:
    """Return the journal of the most recent plan that has not been superseded, or None.

    If `data_dir` is given, only plans for that data directory are considered. Raises `FormatInvalid` if a journal
    cannot be parsed.
    """
    has_started_again = False
    undone = None
    for path in journal_lines.paths(directory, newest_first=True):
        journal = RecoveryJournal.open(path, disk, clock)
        if data_dir is not None and journal.plan.data_directory != data_dir.resolve():
            continue
        has_started_again |= journal.state is State.STARTED_AGAIN
        # Once etcd has been started again, all earlier standby plans have ended. There may be several if the host was
        # put on standby more than once.
        if has_started_again and journal.task is Task.STAND_BY:
            continue
        # If a recovery was rolled back before its `stop` step, it did not move the static pod manifests. The host may
        # therefore still be on standby from an earlier plan, so keep searching.
        if journal.state is State.ROLLED_BACK and journal.task is not Task.STAND_BY and not journal.has_begun("stop"):
            undone = undone or journal
            continue
        return journal if undone is None or journal.state in ON_STANDBY else undone
    return undone


def since(directory: Path, earlier: str, disk: Disk, clock: Clock) -> list[RecoveryJournal]:
    """Return the journals of the plans that started after the plan with ID `earlier`, oldest first."""
    return [
        RecoveryJournal.open(path, disk, clock) for path in journal_lines.paths(directory) if path.parent.name > earlier
    ]


def before(journal: RecoveryJournal, disk: Disk, clock: Clock) -> RecoveryJournal | None:
    """Find the last recovery of this etcd before the host went on standby. `journal` is the journal of the standby
    plan. Return None if there was no such recovery or it was rolled back.
    """
    for path in journal_lines.paths(journal.path.parent.parent, newest_first=True):
        if path < journal.path:
            earlier = RecoveryJournal.open(path, disk, clock)
            if earlier.task is not Task.STAND_BY and earlier.plan.data_directory == journal.plan.data_directory:
                return None if earlier.state is State.ROLLED_BACK else earlier
    return None


def option_to_finish(host: Host, disk: Disk, clock: Clock, data_dir: Path | None = None) -> str:
    """Return the `recover` option that completes this host's unfinished recovery, or "" if there is none. Raises
    `FormatInvalid` if a journal cannot be parsed.
    """
    journal = newest(host.path(DIRECTORY), disk, clock, data_dir)
    if journal is None:
        return ""
    if journal.state in IN_ROLLBACK:
        return "--rollback"
    if journal.state in ON_STANDBY:
        return STANDING_BY
    if journal.state is not State.RUNNING:
        return ""
    return "--stand-by" if journal.final_failure else "--resume"
