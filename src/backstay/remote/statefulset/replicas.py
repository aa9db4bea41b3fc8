"""Diagnoses a StatefulSet that has fewer replicas than its etcd cluster has members.

A pod can rejoin only with its own data, so a command to scale up is suggested only if the missing pods' PVCs still
exist. On empty volumes, those pods could bootstrap a second cluster.
"""

from dataclasses import replace

from backstay.doctor.subjects import quorum
from backstay.errors.findings import Severity
from backstay.errors.suggest import OWN, ROUTINE, advice, options, suggest
from backstay.findings.doctor_host import ETCD_NOT_RUNNING
from backstay.remote.diagnosis import SERVES, ClusterDiagnosis
from backstay.remote.statefulset.connection import Target
from backstay.remote.statefulset.workload import StatefulSet
from backstay.text.plural import counted


def without_pods(target: Target, statefulset: StatefulSet) -> ClusterDiagnosis:
    """Return the diagnosis for a StatefulSet that has been scaled to zero."""
    diagnosis = ClusterDiagnosis(
        cause=ETCD_NOT_RUNNING.code,
        sentence=f"{statefulset} has no replicas",
        decision="scale the StatefulSet up to the number of etcd members. It does not have any PVCs, so the pods may "
        "start without data",
        severity=Severity.ERROR,
        hosts=(),
    )
    claimed = statefulset.count_claimed_pods()
    if not claimed:
        return diagnosis
    sentence = f"{diagnosis.sentence}, but PVCs exist for {counted(claimed, 'pod')}"
    return _scaling_up(replace(diagnosis, sentence=sentence), claimed, target, statefulset)


def with_missing_replicas(diagnosis: ClusterDiagnosis, target: Target, statefulset: StatefulSet) -> ClusterDiagnosis:
    """Replace `diagnosis` if some etcd members have no pod. This problem must be fixed before any other, because
    `recover` needs the volumes of all members.
    """
    rows = diagnosis.hosts
    serving = [row for row in rows if row.state == SERVES]
    lists = [row.seen.lists for row in serving or rows if row.seen is not None and row.seen.lists]
    if not lists:
        return _with_left_claims(diagnosis, target, statefulset)
    # Use the shortest member list, because a stopped member may still list a member that has since been removed.
    members = min(lists, key=len)
    if len(members) <= len(rows):
        return diagnosis
    missing = [member.name for member in members if member.name not in {row.member for row in rows}]
    if not all(name.rpartition("-")[0] == statefulset.name for name in missing):
        # These members may be running outside this StatefulSet.
        return _with_left_claims(diagnosis, target, statefulset)
    diagnosis = replace(
        diagnosis,
        cause=quorum.unreachable.cause if serving else quorum.lost.cause,
        sentence=f"{statefulset} has {counted(len(rows), 'replica')}, but the etcd cluster has {len(members)} members",
        severity=max(diagnosis.severity, Severity.WARNING),
    )
    if statefulset.count_claimed_pods() >= len(members):
        return _scaling_up(diagnosis, len(members), target, statefulset)
    return replace(
        diagnosis,
        decision="some of the missing pods no longer have a PVC. Scale the StatefulSet up only if the pods will get "
        "their old data back; otherwise, recover without those members",
        next_command=suggest(OWN, "backstay recover {}{}", target.option, options("--gone", missing)),
    )


def _with_left_claims(diagnosis: ClusterDiagnosis, target: Target, statefulset: StatefulSet) -> ClusterDiagnosis:
    """Suggest scaling up the StatefulSet if the cluster is down and there are PVCs for more pods than it currently has.

    The advice tells the operator to do so only if the missing pods are still etcd members, because a PVC also remains
    after its member has been removed properly.
    """
    rows = diagnosis.hosts
    if diagnosis.severity is not Severity.ERROR or any(row.state == SERVES for row in rows):
        return diagnosis
    claimed = statefulset.count_claimed_pods()
    if claimed <= len(rows):
        return diagnosis
    task = advice(
        "PVCs exist for {} pods. If the missing pods are still etcd members, scale the StatefulSet up first. Otherwise, {}",
        claimed,
        diagnosis.decision or f"run `{diagnosis.next_command}`",
    )
    return replace(_scaling_up(diagnosis, claimed, target, statefulset), decision=task)


def _scaling_up(
    diagnosis: ClusterDiagnosis, replicas: int, target: Target, statefulset: StatefulSet
) -> ClusterDiagnosis:
    now = statefulset.manifest["spec"]["replicas"]
    where = (statefulset.namespace, statefulset.name, now, replicas, target.cluster_options)
    # With --current-replicas, kubectl fails if the replica count has changed in the meantime, so this command cannot
    # scale down.
    command = suggest(ROUTINE, "kubectl -n {} scale statefulset {} --current-replicas {} --replicas {}{}", *where)
    return replace(diagnosis, decision="scale it back up", next_command=command)
