"""A real etcd cluster of several members on this machine: for experiments, rehearsals, and for growing a single-member store.

    DIR/cluster.json     describes the cluster (`cluster_json`); written before anything starts, so that `down` can always clean up
    DIR/pki/             with TLS: the certificates (`cluster.certificates`)
    DIR/data/NAME/       the data directories that this cluster has created
    DIR/1.log            the log of member 1
    DIR/1.process.json   the process of member 1 (`processes`)

plan             decides what will happen, and refuses impossible requests
up               creates, restores, grows or starts a cluster; a repeated call continues an interrupted one
grow             turns one member into several: learners first, then voters
status           shows the state of the members
fault_injection  kills a member, or removes its data, for rehearsals
down             ends the processes, and with `purge` removes the files

All members share one machine, so this is not high availability; otherwise the cluster is a real etcd cluster.
"""

from backstay.cluster.local.cluster_json import load_cluster
from backstay.cluster.local.down import DownPlan, DownReport, plan_down, take_down
from backstay.cluster.local.fault_injection import BreakReport, break_member, plan_empty, plan_kill, report_of
from backstay.cluster.local.plan import UpOptions, UpPlan, plan_up
from backstay.cluster.local.status import ClusterStatus, cluster_status
from backstay.cluster.local.up import UpReport, bring_up

__all__ = [
    "BreakReport",
    "ClusterStatus",
    "DownPlan",
    "DownReport",
    "UpOptions",
    "UpPlan",
    "UpReport",
    "break_member",
    "bring_up",
    "cluster_status",
    "load_cluster",
    "plan_down",
    "plan_empty",
    "plan_kill",
    "plan_up",
    "report_of",
    "take_down",
]
