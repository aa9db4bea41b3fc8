"""Cluster membership checks: whether all hosts form one cluster, whether the local member belongs to it, and whether
its member list is correct.
"""

import re
from collections.abc import Iterator
from itertools import combinations

from backstay.doctor import recovery, service
from backstay.doctor.chain import Link, Role
from backstay.doctor.cluster_state import state_of
from backstay.doctor.facts import EarlierHistory, Facts, StoredFacts
from backstay.doctor.live_facts import Answer
from backstay.doctor.repairs.steps import Promote, RemoveLearner, Repair, SetPeerUrls
from backstay.doctor.rule import Advice, Decision, check, rule
from backstay.errors.findings import Finding
from backstay.errors.suggest import OWN, Command, advice, suggest
from backstay.errors.unknown import Unknown, known
from backstay.etcd.messages.results import Member
from backstay.findings.backup_contents import HISTORY_BREAK
from backstay.findings.doctor_cluster import (
    ALREADY_MEMBER,
    BEGUN_APART,
    CLUSTER_EMPTIED,
    CLUSTER_MISMATCH,
    EVEN_MEMBERS,
    LEARNER,
    LEARNER_NOT_STARTED,
    LEARNER_WAITS,
    MANIFEST_UNSEALED,
    MEMBER_AHEAD,
    MEMBER_BEHIND,
    MEMBER_DIFFERS,
    MEMBER_DOUBLED,
    MEMBER_LIST_DAMAGED,
    MEMBER_REMOVED,
    MEMBER_WENT_BACK,
    MEMBERS_DIFFER_FROM_MANIFEST,
    MEMBERS_NOT_JOINED,
    NOBODY_TO_JOIN,
    PEER_URL_DEFAULT,
    SERVER_ADDRESS_OLD,
    TWO_CLUSTERS,
)
from backstay.findings.etcd_files import DIRECTORY_NO_MEMBER
from backstay.history.events import joined
from backstay.host.bootstrap_guard_manifest import MEMBERS, STATE, is_guarded
from backstay.host.discovery import InstallationKind
from backstay.host.discovery.urls import ADVERTISED, DEFAULT_PEER_URL, host_of, initial_cluster, urls_of
from backstay.https.loopback import is_loopback
from backstay.text.values import hex_id
from backstay.verdict.membership import name_of, serving_clusters
from backstay.verdict.state import FIRST_REVISION, MemberState
from backstay.verdict.writes import lacks_writes

_OTHER_CLUSTER = re.compile(r"cluster[- ]ID[- ]mismatch", re.IGNORECASE)
_LISTED = re.compile(r"PeerURLs:\[([^\]]*)\][^}]*\} Attributes:\{Name:(\S*) ClientURLs:")
"""Matches a member in etcd's `error validating peerURLs` message. Captures the peer URLs and the name, which is empty
until the member has started.
"""


@check(
    "clusters",
    "whether all hosts belong to the same cluster, and whether a host with a wiped disk could start a separate cluster",
)
def clusters(facts: Facts) -> Iterator[Finding]:
    """Check that all hosts belong to the same cluster, and that etcd's flags would not bootstrap a new cluster on an
    empty disk.
    """
    own, etcd = facts.own_answer, facts.installation
    if len(serving := serving_clusters(state_of(facts).members)) > 1:
        yield TWO_CLUSTERS.at("the members", "; ".join(_described(cluster[0]) for cluster in serving[:2]))
    elif own is not None and isinstance(earlier := facts.earlier, EarlierHistory) and not earlier.suspected:
        evidence = f"since backup {earlier.source}, {earlier.why}"
        yield CLUSTER_EMPTIED.at(f"cluster {hex_id(own.cluster_id)}", evidence)
    yield from joined(known(facts.breaks), facts.now)
    absent = [peer.name for peer in facts.peers if not peer.listens]
    if absent and own is not None and own.serves and own.is_restored and len(own.members) == 1:
        yield MEMBERS_NOT_JOINED.at(
            "the cluster",
            f"the cluster has only one member; these members have not rejoined since the recovery: {recovery.listed(absent)}",
            remedy=_join_this_host(own),
        )
    member, cluster = facts.identity.node_id, facts.identity.cluster_id
    same = [answer for answer in facts.serving_peers if answer.cluster_id == cluster and answer.members]
    if member and same and all(member not in answer.ids for answer in same):
        yield MEMBER_REMOVED.at(
            f"member {hex_id(member)}",
            f"the member list on {same[0].name} contains only {recovery.listed(same[0].names)}",
        )
    elif isinstance(stored := facts.stored, StoredFacts) and member in stored.removed_members:
        yield MEMBER_REMOVED.at(f"member {hex_id(member)}", "its local database lists it as removed")
    has_several = len(initial_cluster(facts.flags)) > 1 or (own is not None and len(own.members) > 1)
    may_bootstrap = MEMBERS in facts.flags and not is_guarded(facts.flags)
    if etcd is not None and has_several and may_bootstrap and etcd.kind is not InstallationKind.STATEFULSET:
        state = etcd.flags.get(STATE, "not set (defaults to new)")
        yield MANIFEST_UNSEALED.at(str(etcd.found_in), f"--{STATE} is {state}")


@check("standing", "this member's state compared with the others")
def own_member(facts: Facts) -> Iterator[Finding]:
    """Compare the local member with the healthy members. A learner on another host is reported, but its repair is left
    to that host.
    """
    statuses = facts.live.statuses if facts.live is not None else []
    for health, status in (pair for pair in statuses if pair[1].is_learner):
        is_asked = facts.options is None or health.endpoint in facts.options.endpoints
        kind = LEARNER_WAITS if is_asked and health.problem is not None and status.leader else LEARNER
        yield kind.at(f"member {health.endpoint}", f"the learner's ID is {hex_id(status.header.member_id)}")
    state = state_of(facts)
    own = state.members[0]
    if not own.serves and (
        lacking := [one for one in serving_clusters(state.members) if lacks_writes(state, one, own)]
    ):
        other = lacking[0][0]
        yield MEMBER_AHEAD.at(
            str(facts.data_dir),
            f"this member's revision is {own.revision or 'unknown'}; the revision on {other.name} is "
            f"{other.revision or 'unknown'}",
        )
    if not facts.serving_peers or not isinstance(stored := facts.stored, StoredFacts):
        return
    newest, where = max(facts.serving_peers, key=lambda answer: answer.revision), str(facts.data_dir)
    cluster, revision = facts.identity.cluster_id, stored.revision
    if cluster and all(answer.cluster_id != cluster for answer in facts.serving_peers):
        yield CLUSTER_MISMATCH.at(
            where,
            f"the data belongs to cluster {hex_id(cluster)}, but {newest.name} is in cluster {hex_id(newest.cluster_id)}",
        )
    elif (
        cluster
        and revision
        and revision > FIRST_REVISION
        and stored.log.last.index <= len(stored.members)
        and not newest.is_restored
    ):
        ends = (
            f"its Raft log ends at entry {stored.log.last.index}, while {newest.name} is at entry {newest.raft_index}"
        )
        yield MEMBER_WENT_BACK.at(where, f"the data was restored only on this host: {ends}")
    elif revision is not None and revision < newest.revision:
        yield MEMBER_BEHIND.at(
            where, f"the data is at revision {revision}, but {newest.name} is at revision {newest.revision}"
        )


@check("peers", "member peer URLs")
def peers(facts: Facts) -> Iterator[Finding]:
    """Compare the local member's peer URL in the member list with its configuration."""
    if (found := _outdated_address(facts)) is not None:
        old, new = ",".join(found.before), ",".join(found.after)
        kind = SERVER_ADDRESS_OLD if facts.server is not None else PEER_URL_DEFAULT
        yield kind.at(
            f"member {hex_id(found.member)}", f"registered as {old} in the member list, but configured with {new}"
        )
    revisions = [facts.revision, *(answer.revision for answer in facts.peer_answers)]
    are_all_blank = len(revisions) > len(facts.peers) > 0 and all(
        revision in (0, FIRST_REVISION) for revision in revisions
    )
    if are_all_blank and not facts.serving_peers and any(map(_OTHER_CLUSTER.search, facts.lines)):
        yield BEGUN_APART.at(
            str(facts.data_dir),
            "this member is receiving messages from a different cluster, and none of the members has any keys",
        )


@check("member-list", "the cluster's member list")
def member_list(facts: Facts) -> Iterator[Finding]:
    """Check the member list for duplicates, unstarted learners, an even number of voters and differences from
    `--initial-cluster`.
    """
    members = facts.live.members if facts.live is not None else ()
    answering = {status.header.member_id for _, status in facts.live.statuses} if facts.live is not None else set()
    for one, other in combinations(members, 2):
        if same := sorted(({one.name, *one.peer_urls} & {other.name, *other.peer_urls}) - {""}):
            evidence = f"members {hex_id(one.member_id)} and {hex_id(other.member_id)} both use {same[0]}"
            if len(running := answering & {one.member_id, other.member_id}) == 1:
                evidence += f", and only {hex_id(running.pop())} is responding"
            yield MEMBER_DOUBLED.at("the cluster", evidence)
    for learner in _unstarted_learners(facts):
        yield LEARNER_NOT_STARTED.at(
            f"member {hex_id(learner.member_id)}",
            f"added with peer URL {', '.join(learner.peer_urls)}, but never started",
        )
    if members and (voters := sum(not member.is_learner for member in members)) % 2 == 0:
        yield EVEN_MEMBERS.at("the cluster", f"{voters} voting members")
    # A member may be missing from `--initial-cluster`, because kubeadm lists only the members that existed when this
    # member joined.
    present = {url for member in members for url in member.peer_urls}
    if members and (gone := sorted({url for _, url in initial_cluster(facts.flags)} - present)):
        evidence = (
            f"--initial-cluster contains {', '.join(gone)}; the member list contains {', '.join(sorted(present))}"
        )
        yield MEMBERS_DIFFER_FROM_MANIFEST.at("the cluster", evidence)


def _join_this_host(own: Answer) -> str:
    (member,) = own.members
    url = next(iter(member.client_urls), own.url)
    join = suggest(OWN, "sudo backstay recover --join {} --founder {}", url, hex_id(member.member_id))
    return advice(
        "on each of these hosts, run `{}`; if a host no longer exists, run `sudo backstay recover --leave NAME` here",
        join,
    )


def _described(member: MemberState) -> str:
    names = recovery.listed(sorted(map(name_of, member.lists)) or ["unknown members"])
    return f"{member.name} is in cluster {hex_id(member.cluster_id)} with {names}, at revision {member.revision}"


def _unstarted_learners(facts: Facts) -> list[Member]:
    return [member for member in facts.live.members if member.is_learner and not member.name] if facts.live else []


def _outdated_address(facts: Facts) -> SetPeerUrls | None:
    """Return a step that updates the local member's peer URL if it is outdated, or `None` otherwise.

    Two cases are detected: a k3s or RKE2 server that has changed its address, and a member that was restored with the
    default peer URL.
    """
    if facts.live is None or not facts.serves or facts.installation is None or facts.installation.data_dir is None:
        return None
    own_id = facts.live.statuses[0][1].header.member_id
    own = next((member for member in facts.live.members if member.member_id == own_id), None)
    configured = urls_of(facts.flags, ADVERTISED)
    if own is not None and facts.server is not None:
        configured = [
            url for url in configured or urls_of(facts.flags, "listen-peer-urls") if not is_loopback(host_of(url))
        ][:1]
        is_outdated = bool(configured) and host_of(configured[0]) not in map(host_of, own.peer_urls)
    else:
        is_outdated = (
            own is not None and own.peer_urls == (DEFAULT_PEER_URL,) and configured not in ([], [DEFAULT_PEER_URL])
        )
    return SetPeerUrls(own_id, own.peer_urls, tuple(configured)) if own is not None and is_outdated else None


def _role_of_break(facts: Facts, proof: Finding) -> Role:
    """Decide whether etcd's data loss is the cause of an outage or only a risk.

    It is the cause if etcd is healthy and the API server is down. The data must then be restored before the API server
    is started, or the nodes would terminate their pods.
    """
    return Role.CAUSE if facts.serves and facts.is_api_server_down else Role.RISK


def _by_verdict(facts: Facts, proof: Finding) -> Advice:
    return recovery.restore(facts)


two_clusters = rule(Link.MEMBER, "two-clusters", TWO_CLUSTERS)(_by_verdict)
emptied = rule(Link.MEMBER, "cluster-emptied", CLUSTER_EMPTIED)(_by_verdict)
history_break = rule(Link.MEMBER, "cluster-emptied", HISTORY_BREAK, role=_role_of_break)(_by_verdict)
ahead = rule(Link.MEMBER, "data-apart", MEMBER_AHEAD, explains=(CLUSTER_MISMATCH, MEMBER_WENT_BACK, MEMBER_DIFFERS))(
    _by_verdict
)
list_damaged = rule(Link.MEMBER, "database-damaged", MEMBER_LIST_DAMAGED)(_by_verdict)


@rule(Link.MEMBER, "member-removed", MEMBER_REMOVED)
def removed(facts: Facts, proof: Finding) -> Advice:
    """Advise how to rejoin the cluster."""
    return _join_or_ask(facts, proof)


@rule(Link.MEMBER, "data-apart", CLUSTER_MISMATCH, MEMBER_WENT_BACK, MEMBER_DIFFERS, explains=(MEMBER_BEHIND,))
def other_history(facts: Facts, proof: Finding) -> Advice:
    """Advise rejoining the cluster, which replaces the local data with the majority's data.

    The operator may have restored a backup on this host deliberately, so the advice can also explain how to roll the
    whole cluster back to it.
    """
    joining = _join_or_ask(facts, proof)
    if isinstance(joining, Command) and proof.code == CLUSTER_MISMATCH.code and (facts.revision or 0) > FIRST_REVISION:
        whole = suggest(OWN, "sudo backstay recover --from {}", facts.data_dir or "DIR")
        why = (
            "this command moves this host's data aside. If you instead want to roll back the whole cluster to the "
            "data on this host, run: {}"
        )
        return joining.with_note(advice(why, whole))
    return joining


def _join_or_ask(facts: Facts, proof: Finding) -> Advice:
    """Advise rejoining the cluster, or leave the decision to the operator if the other members cannot be located.

    This host must not restore a backup independently, because its log shows that the cluster has other members.
    """
    if facts.serving_peers or facts.peers or (facts.server is not None and facts.server.joins):
        return recovery.restore(facts)
    listed = facts.stored.members if isinstance(facts.stored, StoredFacts) else ()
    hosts = (host_of(url) for member in listed for url in member.peer_urls)
    if pod := next(filter(service.is_pod_address, hosts), ""):
        return service.doctor_on(pod, facts)
    return Decision(
        proof.remedy,
        service.etcd_log(facts),
        Unknown("the other members", "the other members are not listed in any file on this host"),
    )


def _describe_no_data(facts: Facts) -> str:
    if any("error validating peerURLs" in line for line in facts.lines):
        return (
            "etcd has no data, and it cannot join the cluster because --initial-cluster does not match the member list"
        )
    return "This member has no data"


def _get_data(facts: Facts, proof: Finding) -> Advice:
    """Fix `--initial-cluster` if this member has been added to the cluster but has not started yet. Otherwise, advise
    rejoining or restoring the data.
    """
    if right := _list_of_the_cluster(facts):
        return service.repair(
            facts, proof, "set --initial-cluster to the cluster's member list", settings={MEMBERS: right}
        )
    if facts.is_new and proof.code == NOBODY_TO_JOIN.code:
        task = (
            "start the members that have data; if this is a new cluster that has never been started, set "
            f"--{STATE}=new on each host"
        )
        return service.by_hand(facts, proof)._replace(task=task)
    return _join_or_ask(facts, proof) if proof.code == ALREADY_MEMBER.code else recovery.restore(facts)


def _awaits_first_start(facts: Facts) -> bool:
    """Check whether this member has been added to the cluster and has not joined only because its kubelet or systemd
    unit is stopped.
    """
    if not facts.has_no_data or not is_guarded(facts.flags) or facts.etcd_processes or facts.lines:
        return False
    own = set(urls_of(facts.flags, ADVERTISED))
    listed = (member for answer in facts.peer_answers for member in answer.members)
    is_added = any(not member.name and own.intersection(member.peer_urls) for member in listed)
    return is_added and bool(service.stopped_starter(facts))


@rule(
    Link.PROCESS,
    "etcd-not-running",
    DIRECTORY_NO_MEMBER,
    when=_awaits_first_start,
    summary=lambda facts: (
        f"This member was added but has never started because {service.stopped_starter(facts)} is stopped"
    ),
)
def never_started(facts: Facts, proof: Finding) -> Advice:
    """Suggest starting etcd. A joining member is expected to have no data, and `--initial-cluster-state=existing`
    prevents it from creating a new cluster.
    """
    return service.start_etcd(facts)


no_data = rule(
    Link.MEMBER,
    "database-damaged",
    DIRECTORY_NO_MEMBER,
    summary=_describe_no_data,
    explains=(ALREADY_MEMBER, NOBODY_TO_JOIN),
)(_get_data)
cannot_join = rule(Link.MEMBER, "data-apart", ALREADY_MEMBER, NOBODY_TO_JOIN)(_get_data)
begun_apart = rule(Link.MEMBER, "data-apart", BEGUN_APART, explains=(CLUSTER_MISMATCH,))(service.by_hand)


def _list_of_the_cluster(facts: Facts) -> str:
    """Return the correct `--initial-cluster` for a member that was added but has never started. The result is empty for
    other members, or if the flag would not change.

    etcd compares only the peer URLs. The names are arbitrary, but they must be unique and the local member's name must
    match `--name`.
    """
    reason = next((line for line in reversed(facts.lines) if "error validating peerURLs" in line), "")
    listed, own = _LISTED.findall(reason), {*urls_of(facts.flags, ADVERTISED)} or {DEFAULT_PEER_URL}
    if facts.installation is None or not any(not name and own & {*urls.split()} for urls, name in listed):
        return ""
    taken, parts = {facts.installation.name}, []
    for number, (urls, name) in enumerate(listed, start=1):
        label = name.strip('"')
        if own & {*urls.split()}:
            label = facts.installation.name
        elif not label or label in taken:
            label = f"{label or 'member'}-{number}"
        taken.add(label)
        parts += [f"{label}={url}" for url in urls.split()]
    return ",".join(parts) if ",".join(parts) != facts.flags.get(MEMBERS) else ""


@rule(Link.MEMBER, "learner-waits", LEARNER_WAITS)
def learner_waits(facts: Facts, proof: Finding) -> Advice:
    """Promote the learner through a healthy voting member."""
    assert facts.live is not None
    learner = next(status.header.member_id for _, status in facts.live.statuses if status.is_learner)
    if not facts.serving_peers:
        return (
            recovery.ask_the_others(facts) if facts.peers else Decision("run doctor with --fix on the learner's host")
        )
    return Repair("promote this learner to a voting member", (Promote(learner, facts.serving_peers[0].url),))


@rule(Link.MEMBER, "learner-waits", LEARNER_NOT_STARTED, role=Role.RISK)
def learner_not_started(facts: Facts, proof: Finding) -> Advice:
    """Remove learners that have never started. This is safe because they have no data and do not vote."""
    steps = tuple(RemoveLearner(learner.member_id, learner.peer_urls) for learner in _unstarted_learners(facts))
    return Repair("remove the learner (skip this repair if its host is still joining the cluster)", steps)


def address_repair(facts: Facts) -> Repair | None:
    """Return a repair that updates the local member's peer URL in the member list, or `None` if the URL is not known to
    be outdated.
    """
    step = _outdated_address(facts)
    return Repair("update this member's peer URL in the member list", (step,)) if step is not None else None


def _correct_address(facts: Facts, proof: Finding) -> Advice:
    repair = address_repair(facts)
    assert repair is not None
    return repair


old_server_address = rule(Link.MEMBER, "server-address-old", SERVER_ADDRESS_OLD)(_correct_address)
default_address = rule(
    Link.MEMBER, "server-address-old", PEER_URL_DEFAULT, role=Role.RISK, explains=(MEMBERS_DIFFER_FROM_MANIFEST,)
)(_correct_address)
