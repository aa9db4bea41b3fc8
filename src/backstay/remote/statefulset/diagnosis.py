"""Implements `doctor --statefulset`. Each Job examines its member, and the pod's status is added from the API server."""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from backstay.doctor.chain import Fault, Link, Role, find_cause
from backstay.doctor.diagnosis import NONE
from backstay.doctor.rules import place_of
from backstay.doctor.sheet.cells import FactSheet
from backstay.doctor.subjects import data, disk, installation, members, process, quorum, quota, releases, stalls, tls
from backstay.doctor.vitals.diagnosed_causes import Cause, DiagnosedCause
from backstay.errors.findings import Severity
from backstay.errors.suggest import OWN, READ_ONLY, advice, suggest, suggests
from backstay.findings.doctor_cluster import MEMBER_REMOVED
from backstay.remote.diagnosis import (
    SERVES,
    UNKNOWN,
    ClusterDiagnosis,
    HostDiagnosis,
    conclude,
    examine_all,
    with_stalls,
)
from backstay.remote.hosts import Hosts
from backstay.remote.login import Login
from backstay.remote.recovery.journal import last_progress, unfinished_work
from backstay.remote.statefulset.connection import Volumes
from backstay.remote.statefulset.pod_facts import data_cell, metrics_cells, pod_cells
from backstay.remote.statefulset.pod_log import read_pod_log
from backstay.remote.statefulset.pod_status import conclude_from_status, row_from_status, with_lost_data
from backstay.remote.statefulset.replicas import with_missing_replicas
from backstay.verdict.state import FIRST_REVISION, Data

CHECKS = (
    *(
        disk.space,
        quota.quota,
        quota.alarms,
        process.processes,
        data.database,
        releases.data_releases,
        tls.certificates,
    ),
    *(quorum.members, members.member_list, members.clusters, members.own_member, quorum.hashes, quota.large_keys),
    *(stalls.stalls, releases.releases, installation.probes),
)
"""The checks that apply to pods. The remaining checks apply only to machines."""

_OF_DATA = frozenset(
    rule.cause
    for rule in (
        *(data.damaged, data.behind, data.log_empty, members.two_clusters, members.emptied, members.removed),
        *(members.list_damaged, members.no_data, members.other_history, members.learner_waits, quorum.diverged),
    )
)
_TASKS = {
    disk.full.cause: "expand this pod's PVC",
    tls.expired.cause: "renew the certificate in its Secret",
    tls.wrong.cause: "fix the certificate in its Secret",
}
_RESTORE_BY_HAND = (
    "the data is on a hostPath volume, which --statefulset cannot recover. If the other members are healthy, replace "
    "this member manually. Otherwise, stop all pods and restore the directory on each node with `backstay restore "
    "REPO --to DIR/`"
)


def diagnose_statefulset(
    volumes: Volumes, checks: Sequence[str], login: Login, skipped: tuple[str, ...], now: float
) -> ClusterDiagnosis:
    """Examine all pods and return a single diagnosis for the cluster."""
    if volumes.hosts.connected:
        diagnosis = _diagnose_in_jobs(volumes, checks, login, skipped, now)
    else:
        diagnosis = _diagnose_without_jobs(volumes, skipped, now)
    diagnosis = with_missing_replicas(diagnosis, volumes.target, volumes.statefulset)
    if suggests(diagnosis.next_command, "recover") and not all(state.is_on_claim for state in volumes.states.values()):
        return replace(diagnosis, decision=advice(_RESTORE_BY_HAND), next_command="")
    return diagnosis


def _diagnose_without_jobs(volumes: Volumes, skipped: tuple[str, ...], now: float) -> ClusterDiagnosis:
    found = [_with_log(row_from_status(pod, volumes, now), volumes) for pod in volumes.hosts.names]
    rows = with_lost_data(_with_pod_facts(found, volumes, now), volumes)
    return with_stalls(conclude_from_status(rows), partial(_inspect_pod_command, volumes), skipped)


def _with_pod_facts(rows: Sequence[HostDiagnosis], volumes: Volumes, now: float) -> list[HostDiagnosis]:
    """Add information from the API server to the observations that `doctor` prints for each pod, and label the
    observations with pod names instead of member names.
    """
    statefulset = volumes.statefulset
    pods = {row.member: row.host for row in rows if row.member}
    completed = []
    for row in rows:
        member = next((member for member in row.vitals if member.is_local), None)
        of_job = (replace(cell, member=pods.get(cell.member, cell.member)) for cell in row.sheet.cells)
        cells = [*pod_cells(statefulset, row.host, member, now), *of_job, *data_cell(statefulset, row.host)]
        if row.host not in volumes.hosts.connected and row.vitals:
            cells += metrics_cells(statefulset, row.host, now)
        completed.append(replace(row, sheet=FactSheet.of(cells)))
    return completed


def _diagnose_in_jobs(
    volumes: Volumes, checks: Sequence[str], login: Login, skipped: tuple[str, ...], now: float
) -> ClusterDiagnosis:
    names = tuple(check.name for check in CHECKS if check.name in checks)
    found = [_with_log(row, volumes) for row in _examine_pods(volumes, names, login, skipped)]
    rows = tuple(_for_pod(with_removal(row, found), volumes) for row in _with_pod_facts(found, volumes, now))
    diagnosis = conclude(rows, volumes.target.option, unfinished_work(last_progress(volumes.hosts).values()))
    if diagnosis.cause == NONE and volumes.cronjob and all(row.revision == FIRST_REVISION for row in rows):
        return replace(
            diagnosis,
            cause=members.emptied.cause,
            sentence="The cluster has never stored a key. Unless it is new, its pods were started on empty volumes",
            next_command=suggest(OWN, "backstay recover {}", volumes.target.option),
            severity=Severity.WARNING,
        )
    diagnosis = with_stalls(diagnosis, partial(_inspect_pod_command, volumes), skipped)
    if diagnosis.cause in (NONE, *_TASKS) or diagnosis.next_command:
        return diagnosis
    # There is no specific remedy to suggest. Mark the fault as a symptom so that `doctor` prints its table of raw
    # observations.
    return replace(diagnosis, fault=Fault(link=Link.PROCESS, role=Role.SYMPTOM))


def with_removal(row: HostDiagnosis, rows: Sequence[HostDiagnosis]) -> HostDiagnosis:
    """Update a pod's diagnosis (`row`) if its member has been removed from the cluster. A removed follower may not know
    this itself, so the member lists of the healthy pods are checked.

    The diagnosis is unchanged if the pod is serving requests, could not be examined or has a more fundamental problem.
    """
    lists = [other.members for other in rows if other.state == SERVES and other.members]
    is_unlisted = bool(lists) and all(row.member not in listed and len(listed) < len(rows) for listed in lists)
    removal = place_of(members.removed)
    has_deeper_cause = row.fault is not None and find_cause([row.fault, removal]) is row.fault
    if not is_unlisted or row.state in (SERVES, UNKNOWN) or has_deeper_cause:
        return row
    proof = MEMBER_REMOVED.at(f"member {row.member}", f"the cluster lists only {', '.join(lists[0])}")
    sentence = f"This pod is not a member of the cluster ({proof.evidence})"
    return replace(
        row,
        cause=members.removed.cause,
        sentence=sentence,
        severity=Severity.ERROR,
        findings=(proof, *row.findings),
        fault=removal,
    )


def _examine_pods(
    volumes: Volumes, checks: tuple[str, ...], login: Login, skipped: tuple[str, ...]
) -> list[HostDiagnosis]:
    """Return a diagnosis for each pod. Pods are examined concurrently because each Job has to wait if its member has no
    quorum.

    With password authentication they are examined one at a time, because each Job logs in to every member and pods
    often have only a fraction of a CPU.
    """
    if login.user or any(state.has_password for state in volumes.states.values()):
        return [_examine(volumes.hosts, pod, checks, login, skipped) for pod in volumes.hosts.names]
    return examine_all(volumes.hosts, checks, login, skipped=skipped)


def _examine(hosts: Hosts, pod: str, checks: tuple[str, ...], login: Login, skipped: tuple[str, ...]) -> HostDiagnosis:
    connected = {name: host for name, host in hosts.connected.items() if name == pod}
    (row,) = examine_all(replace(hosts, names=(pod,), connected=connected), checks, login, skipped=skipped)
    return row


def _with_log(row: HostDiagnosis, volumes: Volumes) -> HostDiagnosis:
    """Return `row` with the etcd pod's log added from the API server, because a Job cannot read that log."""
    vitals = (
        replace(member, log=read_pod_log(volumes.statefulset, row.host, member.now)) if member.is_local else member
        for member in row.vitals
    )
    return replace(row, vitals=tuple(vitals))


def _inspect_pod_command(volumes: Volumes, row: HostDiagnosis, diagnosed: DiagnosedCause) -> str:
    """Return a `kubectl describe pod` command, which shows the pod's limits, node and PVC. There is no need to suggest
    `kubectl logs`, because `doctor` already reports what it found in the log.

    Returns "" if the problem is caused by client requests or its cause is unknown.
    """
    if diagnosed.cause in (Cause.REQUESTS, Cause.UNKNOWN):
        return ""
    namespace, where = volumes.statefulset.namespace, volumes.target.cluster_options
    return suggest(READ_ONLY, "kubectl -n {} describe pod {}{}", namespace, row.host, where)


def _for_pod(row: HostDiagnosis, volumes: Volumes) -> HostDiagnosis:
    """Return `row` with its host-specific advice replaced by advice for a pod."""
    target = volumes.target
    if row.state == UNKNOWN:
        return row
    if row.cause in _OF_DATA:
        row = replace(row, decision="", next_command=suggest(OWN, "backstay recover {}", target.option))
    elif row.cause == quota.exceeded.cause:
        fix = "" if row.decision else suggest(OWN, "backstay doctor {} --fix", target.option)
        row = replace(row, next_command=fix)
    elif row.cause == process.credentials_refused.cause:
        login = suggest(OWN, "backstay doctor {} --user root", target.option)
        row = replace(row, decision="provide the password of an etcd user, or fix the certificates", next_command=login)
    elif row.cause != NONE:
        row = replace(row, decision=_task_for_pod(row), next_command="")
    remedy = row.decision or f"run `{row.next_command}`"
    findings = (replace(found, remedy=remedy) if found.severity is Severity.ERROR else found for found in row.findings)
    # Do not treat a missing pod as an obstacle to recovery. The StatefulSet may only be waiting for the previous pod to
    # become ready before it creates this one.
    seen = row.seen and replace(row.seen, obstacle=row.cause if row.cause in _TASKS and not row.seen.serves else "")
    return replace(
        row,
        findings=tuple(findings),
        seen=seen,
        repair="",
        needs_other_hosts=row.cause in _OF_DATA,
        next_command_by_ssh=row.next_command,
    )


def _task_for_pod(row: HostDiagnosis) -> str:
    """Return the advice for a failing pod.

    If the pod's data is intact, the reason why it is not running must be found in Kubernetes. The default advice
    therefore points to the observations that `doctor` has highlighted.
    """
    is_whole = row.seen is not None and row.seen.data is Data.WHOLE
    intact = f". The data of {row.host} is intact, so do not delete its PVC" if is_whole else ""
    return _TASKS.get(row.cause, f"start with the items that doctor marks with !{intact}")
