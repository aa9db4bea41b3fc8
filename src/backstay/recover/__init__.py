"""Recovers a failed control plane one host at a time. Each host has its own plan and journal.

* `recovery`: starts, resumes and rolls back a plan; `tasks` lists the steps for each kind of plan
* `states`: the states of a recovery and their transitions
* `journal`: persists the plan and its completed steps; `step_context` provides what a step needs to run
* `lock`: allows only one command at a time to modify a host
* `observation`: this host's view of the cluster, used to assess its health; `data_stamp` detects changes during a
  confirmation prompt
* `host/`: information about a host, and the steps that all plans share
* `first_member`: ensures that only one host bootstraps the cluster; `votes` reads the hosts' votes
* `sources/`: finds the possible recovery sources and chooses the best one
* `bootstrap/`: bootstraps a cluster on this host from a snapshot or a member's data
* `join/`: joins a running cluster; `standby` stops a host until it joins, and `remove_member` removes a member
  permanently
* `rollback`: decides whether a host can be rolled back to its old data
* `distributions/`: prepares restores for k3s, RKE2, k0s, OpenShift and Talos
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
