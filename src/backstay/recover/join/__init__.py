"""Makes this host's etcd a new member of a running cluster. The old data of this host is not used.

decision whether a plain `recover` joins at all
facts    the answers of the cluster, and the refusal of joins that would put it at risk
plan     the plan, as a value
steps    stops this host, removes its old entry, adds it as a learner, exchanges the data, makes it a voter, starts the API server
report   the report

This is used for the second host of a recovered cluster, and for a broken member of a healthy cluster.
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
