"""Whether all members form one cluster, and whether a member with an emptied disk would start a second cluster."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import combinations

from backstay.doctor.check import Check
from backstay.doctor.facts import Facts, OtherMember
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity
from backstay.host.bootstrap_guard_manifest import EXISTING, MEMBERS, STATE, is_guarded
from backstay.text.values import hex_id

TWO_CLUSTERS = findings.declare(
    "two-clusters",
    Severity.ERROR,
    "The control-plane hosts form separate etcd clusters: after a recovery, some hosts still run on the old data, or each "
    "host has restored a backup without --initial-cluster. An "
    "API server that has the addresses of both clusters writes some objects to one cluster and some to the other.",
    "on each host with the old data, run `sudo backstay recover --stand-by`, then `sudo backstay recover --join URL`, "
    "where URL is the client address of a member of the recovered cluster",
)
CLUSTER_EMPTIED = findings.declare(
    "cluster-emptied",
    Severity.ERROR,
    "etcd has created a new, empty cluster, because its disk was emptied: Kubernetes looks healthy, but all its objects "
    "are gone. A backup of the old cluster has far more data.",
    "if another control-plane host still has its etcd data, run `sudo backstay recover --from DIR` on that host, "
    "where DIR is its data directory; otherwise run `sudo backstay recover --from BACKUP --cluster-name NAME` here, "
    "where NAME is the --name of this etcd",
)
MEMBER_REMOVED = findings.declare(
    "member-removed",
    Severity.ERROR,
    "etcd ends soon after each start, because the running cluster no longer lists this member. Somebody has removed the "
    "member, or has recovered the cluster without it.",
    "let this host join the cluster again: `sudo backstay recover --join URL`, where URL is the client address of a "
    "running member; the old data is moved to another directory",
)
MANIFEST_UNSEALED = findings.declare(
    "manifest-unsealed",
    Severity.WARNING,
    "If this host loses its etcd data, its etcd creates a new, empty cluster beside the running one, and its API "
    "server shows a Kubernetes without objects. The flag --initial-cluster-state=existing prevents this, but kubeadm "
    "writes manifests without it, also at each upgrade.",
    f"add --{STATE}={EXISTING} to etcd's flags in the manifest or unit, and again after each `kubeadm upgrade`",
)


def examine(facts: Facts) -> Iterator[Finding]:
    """Compare the answers of other hosts, and judge what etcd's flags do on an empty disk."""
    endpoints = facts.live.by_endpoint if facts.live is not None else ()
    if apart := _two_of_different_clusters(endpoints) or _two_of_different_clusters((facts.own_member, *facts.others)):
        yield TWO_CLUSTERS.at("the members", "; ".join(map(_described, apart)))
    elif facts.earlier is not None:
        own, earlier = facts.own_member, facts.earlier
        where = earlier.source or f"a backup in {facts.repositories[0]}"
        yield CLUSTER_EMPTIED.at(
            f"cluster {hex_id(own.cluster_id)}",
            f"the cluster is at revision {own.revision}, but {where} is at revision {earlier.revision} ({earlier.why})",
        )
    clusters = (0, facts.start.own.cluster_id)  # `member_state` reports a member of another cluster
    serving = [member for member in facts.others if member.serves and member.lists]
    if facts.start.own.cluster_id:
        serving = [member for member in serving if member.cluster_id in clusters]
    if facts.member_id and serving and all(facts.member_id not in member.lists for member in serving):
        yield MEMBER_REMOVED.at(
            f"member {hex_id(facts.member_id)}",
            f"{serving[0].name} lists only the members {', '.join(sorted(map(hex_id, serving[0].lists)))}",
        )
    installation = facts.installation
    if installation is None or installation.data_dir is None or MEMBERS not in installation.flags:
        return
    if (len(facts.own_member.lists) > 1 or installation.member_count > 1) and not is_guarded(installation.flags):
        state = installation.flags.get(STATE, "not set, which means new")
        yield MANIFEST_UNSEALED.at(str(installation.found_in), f"--{STATE} is {state}")


def _two_of_different_clusters(members: Iterable[OtherMember]) -> tuple[OtherMember, ...]:
    """Two of `members` that belong to different clusters; empty if they all belong to the same."""
    return next((pair for pair in combinations(members, 2) if pair[0].is_in_other_cluster_than(pair[1])), ())


def _described(member: OtherMember) -> str:
    where = f"{member.name} ({member.url})" if member.url else member.name
    ids = ", ".join(sorted(member.names or map(hex_id, member.lists)))
    return f"{where} is in cluster {hex_id(member.cluster_id)} with the members {ids}, at revision {member.revision}"


CHECK = Check("clusters", "one cluster, also after a disk is emptied", examine)
