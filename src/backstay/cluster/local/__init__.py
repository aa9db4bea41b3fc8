"""Runs a multi-member etcd cluster on this machine, for experiments, recovery rehearsals and expanding a single-member
database.

    DIR/cluster.json     the cluster description (`cluster_json`), written first so that `down` can always clean up
    DIR/pki/             the certificates, if TLS is enabled (`cluster.certificates`)
    DIR/data/NAME/       the data directories created for this cluster
    DIR/1.log            the log of member 1
    DIR/1.process.json   the process identity of member 1 (`processes`)

* `plan` decides what to do and rejects invalid requests.
* `up` creates, restores, expands or starts a cluster, and resumes if it was interrupted.
* `grow` adds members to a single-member cluster as learners and then promotes them.
* `status` reports the status of the members.
* `fault_injection` kills a member or removes its data.
* `down` stops the processes and, with `purge`, removes the files.

The result is a real etcd cluster, but it is not highly available because all members share one machine.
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
