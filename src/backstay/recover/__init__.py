"""Recovers a dead control plane, host by host. Each host has its own plan and its own journal.

recovery       begins, resumes and rolls back a plan; `tasks` has the steps of each kind of plan
states         the states of a recovery, and their transitions
journal        the plan and its finished steps, on disk; `step_context` has the tools of a step
lock           lets only one command change a host at a time
observation    the cluster as this host sees it, for the verdict; `data_stamp` notices changes during a question
host/          the facts of a host, and the steps that all plans share
first_member   the rule that lets only one host found the cluster; `votes` reads the votes
sources/       finds the data to recover from, and chooses the best
bootstrap/     founds a cluster on this host, from a snapshot or from the data of a member
join/          joins a running cluster; `standby` stops a host until it joins, and `remove_member` removes a member for good
rollback       decides whether a host may go back to its old data
distributions/ prepares the restore of k3s, RKE2, k0s, OpenShift and Talos
"""

from backstay.recover.bootstrap.confirmation import refuse_unasked, wants_name
from backstay.recover.bootstrap.facts import RecoverFacts, RecoverOptions, gather_facts, refresh_facts
from backstay.recover.bootstrap.plan import PlannedStep, RecoverPlan, make_plan
from backstay.recover.bootstrap.report import RecoverReport, RollbackReport
from backstay.recover.bootstrap.survivors import inspect_member
from backstay.recover.bootstrap.survivors import parse as parse_survivor
from backstay.recover.host.facts import HostFacts, gather_host
from backstay.recover.join import (
    JoinFacts,
    JoinOptions,
    JoinPlan,
    JoinReport,
    gather_join,
    plan_join,
    refuse_healthy_member,
)
from backstay.recover.recovery import Recovery, RecoveryTools
from backstay.recover.remove_member import LeavePlan, LeaveReport, leave, plan_leave
from backstay.recover.standby import StandByPlan, StandByReport, plan_stand_by

__all__ = [
    "HostFacts",
    "JoinFacts",
    "JoinOptions",
    "JoinPlan",
    "JoinReport",
    "LeavePlan",
    "LeaveReport",
    "PlannedStep",
    "RecoverFacts",
    "RecoverOptions",
    "RecoverPlan",
    "RecoverReport",
    "Recovery",
    "RecoveryTools",
    "RollbackReport",
    "StandByPlan",
    "StandByReport",
    "gather_facts",
    "gather_host",
    "gather_join",
    "inspect_member",
    "leave",
    "make_plan",
    "parse_survivor",
    "plan_join",
    "plan_leave",
    "plan_stand_by",
    "refresh_facts",
    "refuse_healthy_member",
    "refuse_unasked",
    "wants_name",
]
