"""Defines the steps, report and rollback for each type of recovery plan.

The `recovery` module uses these definitions to run all plans in the same way. Plans are read from disk by `journal`.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from backstay.recover import standby
from backstay.recover.bootstrap import report as bootstrap_report
from backstay.recover.bootstrap import steps
from backstay.recover.bootstrap.survivors import inspect_member
from backstay.recover.host import control_plane
from backstay.recover.host.new_host_steps import remove_staging
from backstay.recover.join import report as join_report
from backstay.recover.join import steps as join_steps
from backstay.recover.remove_member import remove
from backstay.recover.standby import StandByPlan
from backstay.recover.states import Task
from backstay.recover.step_context import Act, Result, Work
from backstay.recover.votes import line_with_answer, voter_of


@dataclass(frozen=True, slots=True)
class Procedure:
    """The functions that implement one type of plan. `undo` returns the names of the restarted components, and `tidy`
    cleans up after the plan has finished.
    """

    acts: Mapping[str, Act]
    report: Callable[[Work[Any]], Any]
    undo: Callable[[Work[Any]], tuple[str, ...]]
    tidy: Callable[[Work[Any]], None] = lambda work: None


def _leave(work: Work[StandByPlan]) -> Result:
    plan = work.plan
    remove(plan.leaving, plan.cluster_name, plan.endpoints, work.credentials, work.clock)
    return {}


def _check(work: Work[StandByPlan]) -> Result:
    plan = work.plan
    survivor = inspect_member(work.plan, stands_by=True, progress=work.progress)
    if plan.founder == plan.cluster_name:
        return {
            "survivor": str(line_with_answer(survivor, voter_of(work.host, plan.cluster_name, plan.data_directory)))
        }
    return {"survivor": str(standby.line_with_vote(survivor, plan))}


def _report_standby(work: Work[StandByPlan]) -> standby.StandByReport:
    result = work.journal.result("look")
    assert result is not None, "a report comes after all steps"
    return standby.report_of(work.plan, result["survivor"], work.journal.path)


def leave_standby(work: Work[StandByPlan]) -> tuple[str, ...]:
    """Start the control plane of a host on standby and return the names of the started components."""
    return control_plane.start_all_again(work, work.plan.left)


PROCEDURES: Mapping[Task, Procedure] = {
    Task.BOOTSTRAP: Procedure(acts=steps.ACTS, report=bootstrap_report.report, undo=steps.undo, tidy=remove_staging),
    Task.JOIN: Procedure(acts=join_steps.ACTS, report=join_report.report, undo=join_steps.undo, tidy=remove_staging),
    Task.STAND_BY: Procedure(
        acts={"remove": _leave, "stop": control_plane.stop_and_hold, "look": _check},
        report=_report_standby,
        undo=leave_standby,
    ),
}
