"""Records on disk which steps of a recovery are done, so that another process can resume or undo the recovery.

    /var/lib/backstay/recover/                  below the host's root, 0700
      lock                                      held (flock) by the process that works
      20261124T183000Z/journal.jsonl            one JSON object a line; each line is synced before the next step

    {"kind": "plan", "at": "...", "plan": {...}}
    {"kind": "began", "at": "...", "step": "stop"}
    {"kind": "done", "at": "...", "step": "stop", "seconds": 3.2, "result": {...}}
    {"kind": "failed", "at": "...", "step": "etcd", "why": "..."}
    {"kind": "failed", "at": "...", "step": "etcd", "why": "...", "is_final": true}     the plan cannot be resumed
    {"kind": "finished", "at": "...", "report": {...}}
    {"kind": "rolling-back", "at": "..."}
    {"kind": "old-data-back", "at": "..."}
    {"kind": "rolled-back", "at": "..."}
    {"kind": "started-again", "at": "..."}          a host no longer stands by

The first line also has the `task`, join or stand-by, unless the plan founds a cluster.
`states` derives the state from the lines.

A last line without a line break is ignored: the power failed while it was written. `recovery` writes journals, and `doctor` reads
the newest one.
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
"""The options for a host that stands by; the first host's report has the whole command."""

_PLANS: Mapping[Task, type[HostPlan]] = {
    Task.BOOTSTRAP: bootstrap_plan.RecoverPlan,
    Task.JOIN: join_plan.JoinPlan,
    Task.STAND_BY: standby.StandByPlan,
}


class RecoveryJournal(Journal):
    """The journal of one recovery, open for more lines."""

    def __init__(self, path: Path, lines: list[dict[str, Any]], disk: Disk, clock: Clock) -> None:
        super().__init__(path, lines, disk, clock)
        self.task = task_of(lines)
        fields = journal_lines.plan_fields(lines)
        if self.task is Task.BOOTSTRAP:
            fields = {"source": fields["snapshot"], **fields}  # early releases had no other name for the source
        self.plan = from_json(_PLANS[self.task], fields)

    @property
    def began(self) -> datetime:
        """The time at which the recovery began, after the user had confirmed the plan."""
        return datetime.fromisoformat(self._lines[0]["at"])

    @property
    def visible_since(self) -> datetime:
        """A time at which other processes could read this journal. `began` is earlier: a slow disk may take seconds to store it."""
        first_step = (datetime.fromisoformat(line["at"]) for line in self._lines[1:2] if line["kind"] == "began")
        return max((self.began, *first_step))

    @property
    def has_stopped_control_plane(self) -> bool:
        """Whether the control plane is stopped by this plan: to stand by, or because the recovery is unfinished."""
        return self.state in UNFINISHED | ON_STANDBY

    def ended(self, step: str) -> datetime | None:
        """The time at which `step` was done; None if it is not done yet."""
        times = [line["at"] for line in self._lines if line["kind"] == "done" and line["step"] == step]
        return datetime.fromisoformat(times[-1]) if times else None

    def seconds_until(self, step: str) -> float:
        """Seconds from the start of the recovery to the end of `step`, which must be done."""
        end = self.ended(step)
        assert end is not None
        return round((end - self.began).total_seconds(), 3)

    def has_begun(self, step: str) -> bool:
        """Whether `step` has begun, so that it may have changed something."""
        return any(line["kind"] == "began" and line["step"] == step for line in self._lines)

    def result(self, step: str) -> Mapping[str, Any] | None:
        """The result of `step`; None if it is not done."""
        for line in reversed(self._lines):
            if line["kind"] == "done" and line["step"] == step:
                result: Mapping[str, Any] = line["result"]
                return result
        return None

    @property
    def final_failure(self) -> str:
        """Why this plan cannot be resumed, as the cluster no longer has its member or its founder; "" if it can."""
        return next((line["why"] for line in self._lines if line.get("is_final")), "")

    @property
    def expected(self) -> tuple[bootstrap_plan.OtherHost, ...]:
        """The hosts that were told to join the cluster of this recovery, unless a person has given them up since."""
        if not isinstance(self.plan, bootstrap_plan.RecoverPlan) or self.state is State.ROLLED_BACK:
            return ()
        gone = {line["name"] for line in self._lines if line["kind"] == "gone"}
        return tuple(host for host in self.plan.expected if host.name not in gone)

    @property
    def can_roll_back(self) -> bool:
        """A host that joins can go back only while the cluster still has its old member."""
        if not isinstance(self.plan, join_plan.JoinPlan):
            return True
        return (
            bool(self.plan.old_member) and self.plan.replaced == self.plan.old_member and not self.has_begun("remove")
        )

    @property
    def report(self) -> Mapping[str, Any] | None:
        """The report as JSON; None if the recovery has not ended."""
        return next((line["report"] for line in self._lines if "report" in line), None)

    def seconds(self) -> dict[str, float]:
        """The duration of each finished step."""
        return {line["step"]: line["seconds"] for line in self._lines if line["kind"] == "done"}


def create(directory: Path, plan: HostPlan, disk: Disk, clock: Clock, task: Task = Task.BOOTSTRAP) -> RecoveryJournal:
    """Create the journal of a new recovery. Raises `TargetExists` if another recovery has begun in the same second."""
    named = {} if task is Task.BOOTSTRAP else {"task": task}
    return RecoveryJournal.create(directory / plan.id, disk, clock, **named, plan=to_json(plan))


def newest(directory: Path, disk: Disk, clock: Clock, data_dir: Path | None = None) -> RecoveryJournal | None:
    """The newest plan that still counts, or None; with `data_dir`, among those of that etcd. Raises `FormatInvalid`."""
    has_started_again = False
    undone = None
    for path in journal_lines.paths(directory, newest_first=True):
        journal = RecoveryJournal.open(path, disk, clock)
        if data_dir is not None and journal.plan.data_directory != data_dir.resolve():
            continue
        has_started_again |= journal.state is State.STARTED_AGAIN
        # If a host stood by twice, its new start has ended both plans.
        if has_started_again and journal.task is Task.STAND_BY:
            continue
        # A plan that was undone before its step `stop` has not taken over the manifests of a host that stands by.
        if journal.state is State.ROLLED_BACK and journal.task is not Task.STAND_BY and not journal.has_begun("stop"):
            undone = undone or journal
            continue
        return journal if undone is None or journal.state in ON_STANDBY else undone
    return undone


def since(directory: Path, earlier: str, disk: Disk, clock: Clock) -> list[RecoveryJournal]:
    """The journals of the plans after the one with the id `earlier`, the oldest first."""
    return [
        RecoveryJournal.open(path, disk, clock) for path in journal_lines.paths(directory) if path.parent.name > earlier
    ]


def before(journal: RecoveryJournal, disk: Disk, clock: Clock) -> RecoveryJournal | None:
    """The newest recovery of the same etcd before the stand-by plan `journal`. None if there is none, or if it was undone."""
    for path in journal_lines.paths(journal.path.parent.parent, newest_first=True):
        if path < journal.path:
            earlier = RecoveryJournal.open(path, disk, clock)
            if earlier.task is not Task.STAND_BY and earlier.plan.data_directory == journal.plan.data_directory:
                return None if earlier.state is State.ROLLED_BACK else earlier
    return None


def option_to_finish(host: Host, disk: Disk, clock: Clock, data_dir: Path | None = None) -> str:
    """The option of `recover` that finishes the open recovery of this host; "" if there is none. Raises as `newest` does."""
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
