"""Compares this member with the others: its cluster, its log, and its vote."""

from __future__ import annotations

from collections.abc import Iterator

from backstay.doctor.check import Check
from backstay.doctor.facts import Facts
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity
from backstay.text.values import hex_id

LOG_ELSEWHERE = findings.declare(
    "log-elsewhere",
    Severity.ERROR,
    "etcd does not answer clients, because its settings name an old write-ahead log. The newest log of this member is in "
    "another directory.",
    "set --wal-dir to the directory with the newest log in etcd's manifest or unit; do not restore a backup, because "
    "nothing is lost",
)
CLUSTER_MISMATCH = findings.declare(
    "cluster-mismatch",
    Severity.ERROR,
    "The other members refuse this member, because its data belongs to another cluster (`cluster ID mismatch`). This "
    "happens if only one member was restored from a backup.",
    "let this host join the cluster of the others: `sudo backstay recover --join URL`, where URL is the client address "
    "of a running member; the old data is moved to another directory",
)
MEMBER_WENT_BACK = findings.declare(
    "member-went-back",
    Severity.ERROR,
    "etcd panics, because its data is older than the other members expect. Often the disk was reset to an earlier "
    "state, for example by restoring a snapshot of the virtual machine.",
    "let this host join the cluster again: `sudo backstay recover --join URL`, where URL is the client address of a "
    "running member; nothing is lost, because the other members have all data",
)
MEMBER_BEHIND = findings.declare(
    "member-behind",
    Severity.WARNING,
    "etcd does not keep running on this host, while the other members continue. So the data of this member is out of date.",
    "read the log of etcd on this host; if its data is damaged, copy the data of the other members: `sudo backstay "
    "recover --join URL`, where URL is the client address of a running member",
)
MEMBER_DIFFERS = findings.declare(
    "member-differs",
    Severity.ERROR,
    "etcd does not start, because it has compared its data with the other members and found a difference (initial "
    "corruption check).",
    "let this host join the cluster again: `sudo backstay recover --join URL`, where URL is the client address of a "
    "running member; the old data is moved to another directory",
)
LEARNER_WAITS = findings.declare(
    "learner-waits",
    Severity.ERROR,
    "This member refuses reads and writes, because it is a learner: it has joined the cluster, but nobody has made it a "
    "voting member.",
    "run `sudo backstay ctl member promote ID --endpoints URL`, where URL is the client address of another member",
)


def examine(facts: Facts) -> Iterator[Finding]:
    """Findings from the log and from the other members."""
    start = facts.start
    if start.other_log is not None and not facts.serves:
        yield LOG_ELSEWHERE.at(
            str(start.other_log), "this write-ahead log has newer entries than the log that etcd uses"
        )
    for health in facts.live.healths if facts.live is not None else ():
        if health.problem is not None and health.status is not None and health.status.is_learner:
            yield LEARNER_WAITS.at(
                f"member {health.endpoint}", f"the learner has the ID {hex_id(health.status.header.member_id)}"
            )
    serving = [member for member in facts.others if member.serves]
    if facts.serves or not serving:
        return
    strangers = [member for member in serving if start.own.cluster_id and member.cluster_id != start.own.cluster_id]
    if len(strangers) == len(serving) and strangers[0].cluster_id:
        there = f"{strangers[0].name} is in cluster {hex_id(strangers[0].cluster_id)}"
        yield CLUSTER_MISMATCH.at(
            f"{facts.data_dir}", f"the data is of cluster {hex_id(start.own.cluster_id)}, but {there}"
        )
    elif facts.revision is not None and facts.revision < max(member.revision for member in serving):
        newest = max(serving, key=lambda member: member.revision)
        where = f"the data is at revision {facts.revision}, but {newest.name} is at revision {newest.revision}"
        yield MEMBER_BEHIND.at(f"{facts.data_dir}", where)


CHECK = Check("standing", "this member beside the others", examine)
