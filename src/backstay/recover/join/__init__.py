"""Joins this host's etcd to a running cluster as a new member, without using the host's old data. This is used for the
remaining hosts of a recovered cluster and for a failed member of a healthy cluster.

* `decision`: decides whether `recover` without options should join
* `facts`: queries the cluster and rejects joins that would put it at risk
* `plan`: builds the plan
* `steps`: stops this host's control plane, removes its old member, adds it as a learner, swaps the data directory,
  promotes it and starts the API server
* `report`: reports the result
"""

from backstay.recover.join.facts import JoinFacts, JoinOptions, gather_join, refuse_healthy_member
from backstay.recover.join.plan import JoinPlan, plan_join
from backstay.recover.join.report import JoinReport

__all__ = [
    "JoinFacts",
    "JoinOptions",
    "JoinPlan",
    "JoinReport",
    "gather_join",
    "plan_join",
    "refuse_healthy_member",
]
