"""What the API server shows of etcd's pods. `doctor` answers with this if no Job can examine any of them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from backstay import errors
from backstay.doctor.subjects import disk, process
from backstay.doctor.vitals.member import Vitals
from backstay.errors.findings import Severity
from backstay.errors.suggest import READ_ONLY, advice, suggest
from backstay.host.logs import parse_log
from backstay.kube.safe_access import has_condition, mapping, text
from backstay.remote.diagnosis import DOWN, ClusterDiagnosis, HostDiagnosis
from backstay.remote.statefulset.connection import Volumes
from backstay.remote.statefulset.pod_log import log_lines
from backstay.remote.statefulset.workload import is_on_lost_node

_CLIENT_PORT = 2379


def row_from_status(name: str, volumes: Volumes, now: float) -> HostDiagnosis:
    """The row of a pod that no Job has examined. A ready pod is a warning: its etcd may still refuse every write."""
    statefulset = volumes.statefulset
    problem = volumes.hosts.unreachable[name]
    pod = statefulset.pod(name)
    obstacle = ": ".join(filter(None, (problem.what.removeprefix(f"{name}: "), problem.why)))
    row = HostDiagnosis(
        host=name,
        cause=errors.HOST_UNREACHABLE.code,
        sentence=obstacle,
        severity=Severity.ERROR,
        decision=problem.next_step,
    )
    if is_on_lost_node(pod, statefulset.cluster_object("nodes", text(pod, "spec", "nodeName"))):
        return row
    unseen = f"doctor could read only the status and the log of the pod, because {obstacle}"
    if "running" not in mapping(statefulset.status_in(pod), "state"):
        fact = "etcd does not run" if pod is not None else "the pod does not exist"
        if error := parse_log(name, log_lines(statefulset, name)).last_error:
            fact += f" ({error})"
        return replace(row, state=DOWN, cause=process.ETCD_NOT_RUNNING.code, sentence=f"{fact}; {unseen}")
    is_ready = has_condition(pod or {}, "Ready")
    where = (statefulset.namespace, name, _CLIENT_PORT, volumes.target.cluster_options)
    return replace(
        row,
        cause=disk.CHECKS_UNFINISHED.code,
        sentence=f"etcd runs, and its pod is {'ready' if is_ready else 'not ready'}; {unseen}",
        severity=Severity.WARNING if is_ready else Severity.ERROR,
        decision=advice(
            "{}. Or forward etcd's port, and run `backstay doctor --endpoints {}` with the credentials of a client",
            problem.next_step or "remove that obstacle",
            f"127.0.0.1:{_CLIENT_PORT}",
        ),
        next_command=suggest(READ_ONLY, "kubectl -n {} port-forward {} {}{}", *where),
        vitals=(Vitals(name=name, id=name, now=now, is_local=True),),
    )


def conclude_from_status(rows: Sequence[HostDiagnosis]) -> ClusterDiagnosis:
    """The answer of the worst row. A pod that is down may keep the others from being ready. Pure."""
    first = min(rows, key=lambda row: (-row.severity, row.cause == disk.CHECKS_UNFINISHED.code))
    alike = ", ".join(row.host for row in rows if row.sentence == first.sentence)
    return ClusterDiagnosis(
        cause=first.cause,
        sentence=f"{alike}: {first.sentence}",
        decision=first.decision,
        next_command=first.next_command,
        severity=first.severity,
        hosts=tuple(rows),
    )
