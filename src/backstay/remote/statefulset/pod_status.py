"""Diagnoses etcd's pods from their status in the API server. `doctor` falls back to this if no Job can examine any pod."""

from collections.abc import Sequence
from dataclasses import replace

from backstay import errors
from backstay.doctor.chain import Fault, Link, Role
from backstay.doctor.subjects import installation, members
from backstay.doctor.vitals.member import Vitals
from backstay.errors.findings import Severity
from backstay.errors.suggest import NO_COMMAND, OWN, READ_ONLY, Command, advice, suggest
from backstay.findings.doctor_host import ETCD_NOT_RUNNING
from backstay.findings.doctor_storage import CHECKS_UNFINISHED
from backstay.host.logs import parse_log
from backstay.kube.safe_access import has_condition, mapping, text
from backstay.remote.diagnosis import DOWN, ClusterDiagnosis, HostDiagnosis
from backstay.remote.statefulset.connection import Volumes
from backstay.remote.statefulset.join_template import pod_in_replacement
from backstay.remote.statefulset.pod_facts import place_of_data
from backstay.remote.statefulset.pod_log import log_lines
from backstay.remote.statefulset.replacement import pod_to_replace, pods_without_data
from backstay.remote.statefulset.workload import is_on_lost_node


def row_from_status(name: str, volumes: Volumes, now: float) -> HostDiagnosis:
    """Return the diagnosis for a pod that no Job could examine. Even a ready pod gets a warning, because its etcd may
    be rejecting writes.
    """
    statefulset = volumes.statefulset
    problem = volumes.hosts.unreachable[name]
    pod = statefulset.pod(name)
    obstacle = ": ".join(filter(None, (problem.what.removeprefix(f"{name}: "), problem.why)))
    row = HostDiagnosis(
        host=name,
        cause=errors.HostUnreachable.kind.code,
        sentence=obstacle,
        severity=Severity.ERROR,
        decision=problem.next_step,
    )
    if is_on_lost_node(pod, statefulset.cluster_object("nodes", text(pod, "spec", "nodeName"))):
        return row
    unseen = f"doctor could read only the pod's status and log because {obstacle}"
    if "running" not in mapping(statefulset.status_in(pod), "state"):
        fact = "etcd is not running" if pod is not None else "the pod does not exist"
        if error := parse_log(name, log_lines(statefulset, name)).last_error:
            fact += f" ({error})"
        return replace(row, state=DOWN, cause=ETCD_NOT_RUNNING.code, sentence=f"{fact}; {unseen}")
    is_ready = has_condition(pod or {}, "Ready")
    return replace(
        row,
        cause=CHECKS_UNFINISHED.code,
        sentence=f"etcd is running and its pod is {'ready' if is_ready else 'not ready'}; {unseen}",
        severity=Severity.WARNING if is_ready else Severity.ERROR,
        vitals=(Vitals(name=name, id=name, now=now, is_local=True),),
    )


def with_lost_data(rows: Sequence[HostDiagnosis], volumes: Volumes) -> list[HostDiagnosis]:
    """Update the diagnosis of each pod whose data was on ephemeral storage and was lost when the pod was recreated.
    This function reports the loss only if a majority of the pods are still ready.
    """
    statefulset = volumes.statefulset
    lost = pods_without_data(statefulset)
    replaceable = pod_to_replace(statefulset)
    ready = [row.host for row in rows if row.severity is not Severity.ERROR and row.host not in lost]

    def advised(row: HostDiagnosis) -> HostDiagnosis:
        if row.host == replaceable == pod_in_replacement(statefulset):
            sentence = "the replacement of this member has not finished"
            row = replace(row, cause=installation.recovery_open.cause, sentence=sentence, severity=Severity.ERROR)
            return _with_recover(row, volumes, Command(" --resume"))
        if row.host not in lost or 2 * len(ready) <= len(rows):
            return row
        sentence = f"this member has lost its data, which is stored {place_of_data(statefulset, row.host)}"
        row = replace(row, state=DOWN, cause=members.no_data.cause, sentence=sentence, severity=Severity.ERROR)
        if row.host == replaceable:
            return _with_recover(row, volumes, NO_COMMAND)
        return _with_steps_by_hand(row, volumes, ready[0])

    return list(map(advised, rows))


def _with_recover(row: HostDiagnosis, volumes: Volumes, option: Command) -> HostDiagnosis:
    task = "do not restart any other pod. The next command replaces only this member"
    if not volumes.target.image and volumes.cronjob is None:
        task += "; specify the backstay image with --image"
    command = suggest(OWN, "backstay recover {}{}", volumes.target.option, option)
    return replace(row, decision=task, next_command=command)


def _with_steps_by_hand(row: HostDiagnosis, volumes: Volumes, ready: str) -> HostDiagnosis:
    """Add instructions for replacing the member manually. Changing only the pod template would replace the other pods
    too and lose all data.
    """
    statefulset = volumes.statefulset
    where = (statefulset.namespace, ready, statefulset.container["name"], volumes.target.cluster_options)
    return replace(
        row,
        decision=advice(
            "save a snapshot, and do not restart any other pod. To replace this member, set updateStrategy to "
            "OnDelete and set --initial-cluster-state=existing. Then use etcdctl in {} to remove the member and "
            "add it again. Finally, delete only pod {}",
            ready,
            row.host,
        ),
        next_command=suggest(READ_ONLY, "kubectl -n {} exec {} -c {}{} -- etcdctl member list", *where),
    )


def conclude_from_status(rows: Sequence[HostDiagnosis]) -> ClusterDiagnosis:
    """Return the cluster diagnosis based on the most severe row. A pod that is down takes priority because it may
    prevent the others from becoming ready.
    """
    first = min(rows, key=lambda row: (-row.severity, row.cause == CHECKS_UNFINISHED.code))
    alike = ", ".join(row.host for row in rows if row.sentence == first.sentence)
    return ClusterDiagnosis(
        cause=first.cause,
        sentence=f"{alike}: {first.sentence}",
        decision=first.decision,
        next_command=first.next_command,
        severity=first.severity,
        fault=Fault(link=Link.PROCESS, role=Role.SYMPTOM),
        hosts=tuple(rows),
    )
