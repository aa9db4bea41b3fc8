"""`doctor --statefulset`: each Job examines its member, and the API server adds the state of the pod."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from backstay.doctor.diagnosis import NONE
from backstay.doctor.subjects import data, disk, installation, members, process, quorum, quota, releases, tls
from backstay.errors.findings import Severity
from backstay.errors.suggest import OWN, READ_ONLY, Command, fragment, suggest
from backstay.kube.safe_access import mapping, text
from backstay.recover.bootstrap.old_cluster import FIRST_REVISION
from backstay.recover.states import State
from backstay.remote.diagnosis import (
    SERVES,
    UNKNOWN,
    ClusterDiagnosis,
    HostDiagnosis,
    describe_split,
    examine_all,
    rank_of,
)
from backstay.remote.hosts import Hosts
from backstay.remote.login import Login
from backstay.remote.recovery.journal import read_progress, state_of_all
from backstay.remote.statefulset.connection import Volumes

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
    *(quorum.members, members.member_list, members.clusters, members.standing, quorum.hashes, quota.large_keys),
    *(releases.releases, installation.probes),
)
"""The other checks concern a machine."""

_OF_DATA = frozenset(
    rule.cause
    for rule in (
        *(data.damaged, data.behind, data.log_empty, members.two_clusters, members.emptied, members.removed),
        *(members.list_damaged, members.no_data, members.data_apart, members.learner_waits),
    )
)
_TASKS = {
    disk.full.cause: "enlarge the claim of this pod",
    tls.expired.cause: "renew the certificate in its Secret",
    tls.wrong.cause: "correct the certificate in its Secret",
    quorum.diverged.cause: "decide which member has the right data, and recover with --from POD:DATA-DIRECTORY",
}


def diagnose_statefulset(volumes: Volumes, checks: Sequence[str], login: Login) -> ClusterDiagnosis:
    """One answer for all pods."""
    names = tuple(check.name for check in CHECKS if check.name in checks)
    found = [_examine(volumes.hosts, pod, names, login) for pod in volumes.hosts.names]
    rows = tuple(_for_pod(with_removal(row, found), volumes) for row in found)
    first = min(rows, key=lambda row: (-row.severity, row.state != UNKNOWN, rank_of(row.cause), row.state == SERVES))
    answer = partial(ClusterDiagnosis, hosts=rows)
    recover = suggest(OWN, "backstay recover {}", volumes.target.option)
    if option := _option_to_finish(volumes):
        cause = installation.recovery_open.cause
        finish = fragment("{}{}", recover, option)
        return answer(cause=cause, sentence="A recovery is not finished", next_command=finish, severity=Severity.ERROR)
    if split := describe_split(rows):
        return answer(cause=members.two_clusters.cause, sentence=split, next_command=recover, severity=Severity.ERROR)
    if first.cause == NONE and volumes.cronjob and all(row.revision == FIRST_REVISION for row in rows):
        return answer(
            cause=members.emptied.cause,
            sentence="The cluster has never had a key. Unless it is new, its pods have started on empty volumes",
            next_command=recover,
            severity=Severity.WARNING,
        )
    alike = ", ".join(row.host for row in rows if (row.cause, row.state) == (first.cause, first.state))
    return answer(
        cause=first.cause,
        sentence=first.sentence if first.cause == NONE else f"{alike}: {first.sentence}",
        decision=first.decision,
        next_command=first.next_command,
        severity=first.severity,
    )


def with_removal(row: HostDiagnosis, rows: Sequence[HostDiagnosis]) -> HostDiagnosis:
    """A removed follower may not know of its removal, but the pods that serve do not list it. Pure."""
    lists = [other.members for other in rows if other.state == SERVES and other.members]
    is_unlisted = bool(lists) and all(row.member not in listed and len(listed) < len(rows) for listed in lists)
    if not is_unlisted or row.state in (SERVES, UNKNOWN) or rank_of(row.cause) <= rank_of(members.removed.cause):
        return row
    proof = members.MEMBER_REMOVED.at(f"member {row.member}", f"the cluster lists only {', '.join(lists[0])}")
    sentence = f"This pod is not a member of the cluster ({proof.evidence})"
    return replace(
        row, cause=members.removed.cause, sentence=sentence, severity=Severity.ERROR, findings=(proof, *row.findings)
    )


def _examine(hosts: Hosts, pod: str, checks: tuple[str, ...], login: Login) -> HostDiagnosis:
    """One pod at a time: each Job logs in at all members, and pods often have only a fraction of a processor."""
    connected = {name: host for name, host in hosts.connected.items() if name == pod}
    (row,) = examine_all(replace(hosts, names=(pod,), connected=connected), checks, login)
    return row


def _option_to_finish(volumes: Volumes) -> Command:
    found = list(filter(None, volumes.hosts.run(lambda host: host.call(read_progress)).values()))
    last = max((progress.plan.id for progress in found), default="")
    state = state_of_all({progress.state for progress in found if progress.plan.id == last})
    return Command({State.RUNNING: " --resume", State.ROLLING_BACK: " --rollback"}.get(state, ""))


def _for_pod(row: HostDiagnosis, volumes: Volumes) -> HostDiagnosis:
    """`row` with advice for a pod in the place of advice for a machine."""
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
        row = replace(
            row, decision="give the password of an etcd user, or correct the certificates", next_command=login
        )
    elif row.cause != NONE:
        row = _with_look(row, volumes)
    remedy = row.decision or f"run `{row.next_command}`"
    findings = (replace(found, remedy=remedy) if found.severity is Severity.ERROR else found for found in row.findings)
    return replace(row, findings=tuple(findings))


def _with_look(row: HostDiagnosis, volumes: Volumes) -> HostDiagnosis:
    """Only Kubernetes knows why a pod with sound data does not run."""
    statefulset, where = volumes.statefulset, volumes.target.cluster_options
    statuses = {name: statefulset.status_in(statefulset.pod(name)) for name in (row.host, *statefulset.pod_names)}
    pod = next((name for name, status in statuses.items() if "running" not in mapping(status, "state")), row.host)
    states = [*mapping(statuses[pod], "state").items(), *mapping(statuses[pod], "lastState").items()]
    if any(kind != "waiting" for kind, _ in states):
        container = statefulset.container["name"]
        look = suggest(
            READ_ONLY, "kubectl -n {} logs {} -c {} --tail 50{}", statefulset.namespace, pod, container, where
        )
    else:
        look = suggest(READ_ONLY, "kubectl -n {} get events{}", statefulset.namespace, where)
    reasons = ", ".join(filter(None, (text(state, "reason") for _, state in states)))
    task = f"correct what Kubernetes shows about {pod}" + (f" ({reasons})" if reasons else "")
    return replace(row, decision=_TASKS.get(row.cause, task), next_command=look)
