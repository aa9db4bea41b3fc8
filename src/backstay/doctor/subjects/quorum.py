"""Quorum checks: whether the members respond, have a leader, keep up with replication and hold the same data."""

from collections.abc import Iterator
from dataclasses import replace

from backstay.doctor import recovery, service
from backstay.doctor.chain import Link, Role
from backstay.doctor.cluster_state import state_of
from backstay.doctor.facts import Facts, StoredFacts
from backstay.doctor.live_facts import Peer
from backstay.doctor.recovery import listed
from backstay.doctor.rule import Advice, Decision, check, manual, rule
from backstay.doctor.subjects.process import REFUSALS
from backstay.doctor.vitals.symptoms import Sign, find_symptoms
from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import NO_COMMAND, OWN, READ_ONLY, Command, advice, on_host, suggest
from backstay.errors.timeouts import is_timeout
from backstay.etcd.connection_options import Endpoint
from backstay.findings.doctor_cluster import (
    ALARM_CORRUPT,
    HASHES_DIFFER,
    MEMBER_LAGS,
    MEMBER_NOT_STARTED,
    MEMBER_SLOW,
    MEMBER_UNREACHABLE,
    MEMBERS_MOVED,
    NO_LEADER,
    NO_QUORUM,
)
from backstay.host.discovery import Installation
from backstay.host.discovery.urls import ADVERTISED, DEFAULT_PEER_URL, host_of, initial_cluster, urls_of
from backstay.host.logs import Log
from backstay.https.loopback import is_loopback
from backstay.recover.host.new_host import is_new
from backstay.text.plural import plural
from backstay.text.values import hex_id
from backstay.verdict.membership import have_equal_hashes, serve_together, serving_clusters, with_equal_data

LAG_LIMIT = 5000

TIMEOUT = "timed out"
"""The prefix of the evidence in a `MEMBER_UNREACHABLE` finding when the member may just be slow."""


@check("members", "member reachability, leader and replication lag")
def members(facts: Facts) -> Iterator[Finding]:
    """Report members that are unreachable, slow, lagging or without a leader."""
    live, silent = facts.live, [peer for peer in facts.peers if not peer.listens]
    statuses = live.statuses if live is not None else []
    for health in live.healths if live is not None else ():
        problem, status, subject = health.problem, health.status, f"member {health.endpoint}"
        if (
            problem is None
            or isinstance(problem, REFUSALS)
            or (status is not None and status.is_learner and status.leader)
        ):
            continue
        has_majority = live is not None and 2 * len(statuses) > len(live.healths)
        kind = MEMBER_UNREACHABLE if status is None else MEMBER_SLOW if status.leader and has_majority else NO_QUORUM
        evidence = problem.why or problem.what
        found = kind.at(subject, f"{TIMEOUT}: {evidence}" if status is None and is_timeout(problem) else evidence)
        yield replace(found, severity=Severity.WARNING) if status is None and _runs(health.endpoint, facts) else found
    for peer in silent:  # Check the peer port, because k0s members accept clients only from their own host.
        if facts.serves and not peer.url and peer.name not in _unstarted(facts):
            yield MEMBER_UNREACHABLE.at(
                f"member {peer.name}", f"its peer port on {peer.host} is not accepting connections"
            )
    if facts.etcd_processes and not statuses and 2 * len(silent) > len(facts.peers):
        # This is only a warning because no member has reported losing its leader. A firewall or high load causes the
        # same symptoms.
        names = listed(("this member", *(peer.name for peer in silent)))
        yield replace(
            NO_QUORUM.at(str(facts.installation), f"{names} are not responding to doctor"), severity=Severity.WARNING
        )
    highest = max((status.raft_applied_index for _, status in statuses), default=0)
    for health, status in statuses:
        if not status.leader:
            yield NO_LEADER.at(f"member {health.endpoint}", "this member reports that it has no leader")
        if (lag := highest - status.raft_applied_index) > LAG_LIMIT:
            yield MEMBER_LAGS.at(
                f"member {health.endpoint}", f"{lag} Raft log entries behind the most up-to-date member"
            )
    for name, host in _unstarted(facts).items():
        yield MEMBER_NOT_STARTED.at(f"member {name}", f"it is registered for {host} but has never started")
    yield from _moved(facts)


@check("hashes", "HashKV consistency between members")
def hashes(facts: Facts) -> Iterator[Finding]:
    """Compare HashKV values among the members of each cluster that is accepting requests."""
    state = state_of(facts)
    for cluster in serving_clusters(state.members):
        groups = with_equal_data(state, cluster)
        hashed = [(group[0].hash, ", ".join(member.url for member in group)) for group in groups]
        known = [(found, urls) for found, urls in hashed if found is not None]
        if len(groups) > 1:
            revision = max((found.revision for found, _ in known), default=0)
            evidence = (
                f"hash {found.value} from {urls}"
                if found.revision == revision
                else f"{urls} only at revision {found.revision}"
                for found, urls in known
            )
            yield HASHES_DIFFER.at(f"revision {revision}", "; ".join(evidence))


def _runs(endpoint: Endpoint, facts: Facts) -> bool:
    """Check whether the member at `endpoint` is known to be running. If such a member does not respond, it is not down,
    only unreachable for `doctor`.
    """
    is_own = facts.installation is not None and endpoint in map(Endpoint.parse, facts.installation.client_urls)
    peers = (peer for peer in facts.peers if peer.url and Endpoint.parse(peer.url) == endpoint)
    return bool(facts.etcd_processes) if is_own else any(peer.listens for peer in peers)


def _unstarted(facts: Facts) -> dict[str, str]:
    """Find the voting members that have never started, and map the name or ID of each to its host.

    In etcd's member list, these are the members that have not published client URLs. If etcd has restarted without
    quorum, it does not return that list, so the discovered peers are used instead.
    """
    if facts.live is not None and facts.live.members:
        new = (one for one in facts.live.members if not (one.name and one.client_urls) and not one.is_learner)
        return {member.name or hex_id(member.member_id): host_of(member.peer_urls[0]) for member in new}
    return {peer.name: peer.host for peer in facts.peers if peer.is_unstarted}


def _moved(facts: Facts) -> Iterator[Finding]:
    stored = facts.stored.members if isinstance(facts.stored, StoredFacts) else ()
    others = {host_of(url) for member in stored if member.id != facts.identity.node_id for url in member.peer_urls}
    named = {host_of(url) for _, url in initial_cluster(facts.flags)} - {
        *map(host_of, urls_of(facts.flags, ADVERTISED))
    }
    is_member = len(stored) > 1 and any(member.id == facts.identity.node_id for member in stored)
    if is_member and named and named.isdisjoint(others) and not any(peer.listens for peer in facts.peers):
        evidence = (
            f"the stored member list has members at {listed(sorted(others))}, but --initial-cluster specifies "
            f"{listed(sorted(named))}"
        )
        yield MEMBERS_MOVED.at(str(facts.data_dir), evidence)


def _describe(facts: Facts) -> str:
    """Describe the loss of quorum: which members are running, which are not responding, and since when there has been
    no leader.
    """
    healths = facts.live.healths if facts.live is not None else ()
    running = [str(health.endpoint) for health in healths if health.status is not None]
    silent = [str(health.endpoint) for health in healths if health.status is None]
    if facts.peers:
        running = ["this member", *(_with_host(peer) for peer in facts.peers if peer.listens)]
        silent = [_with_host(peer) for peer in facts.peers if not peer.listens]
    total, since = len(running) + len(silent), _leaderless_since(facts)
    if total < 2:
        return f"The cluster has lost quorum{since}: too few members are running"
    if 2 * len(running) > total:
        return (
            f"{len(running)} of {total} members are running but have no leader{since}: they may be overloaded or "
            "unable to reach each other"
        )
    answers = f"{listed(running)} {plural(len(running), 'is', 'are')} running, " if running else ""
    needs = f"The cluster needs {total // 2 + 1} of its {total} members"
    has = "has" if (facts.live is not None and facts.live.statuses) or _holds_elections(facts) else "may have"
    # The unresponsive members may have quorum among themselves behind a firewall.
    return (
        f"This member {has} lost quorum{since}. {needs}: {answers}{listed(silent)} {plural(len(silent), 'is', 'are')} "
        "not responding"
    )


def _holds_elections(facts: Facts) -> bool:
    return any("is starting a new election" in line for line in facts.lines)


def _with_host(peer: Peer) -> str:
    return peer.name if peer.host in ("", peer.name) else f"{peer.name} ({peer.host})"


def _leaderless_since(facts: Facts) -> str:
    since = None
    for line, time in zip(facts.lines, facts.log.times if isinstance(facts.log, Log) else (), strict=True):
        if " elected leader " in line:
            since = None
        elif "is starting a new election" in line or "lost leader" in line:
            since = since or time
    return f" (since at least {since:%Y-%m-%d %H:%M} UTC)" if since is not None else ""


@rule(Link.QUORUM, "quorum-lost", NO_QUORUM, NO_LEADER, summary=_describe)
def lost(facts: Facts, proof: Finding) -> Advice:
    """Advise starting the unresponsive members, which restores quorum without data loss."""
    if any(not peer.listens for peer in facts.peers) and 2 * sum(peer.listens for peer in facts.peers) < len(
        facts.peers
    ):
        # The summary already lists the unresponsive members.
        return recovery.ask_the_others(facts)._replace(unknown=None)
    return _inspect_silent_member(facts) or Decision(
        advice(
            "{}wait a minute in case a leader election is in progress; if that does not help, check the firewall. "
            "The log shows which members are not responding",
            recovery.doctor_first(facts),
        ),
        service.etcd_log(facts),
    )


@rule(
    Link.QUORUM,
    "quorum-lost",
    MEMBER_NOT_STARTED,
    needs=(NO_QUORUM,),
    summary=lambda facts: f"{_describe(facts)}. A member was added, but its etcd has never started",
)
def added_member_is_missing(facts: Facts, proof: Finding) -> Advice:
    """Advise starting the newly added member to restore quorum.

    If it cannot connect because the local member's peer URL is localhost, the advice may be to continue without it.
    """
    new = _unstarted(facts)
    host, is_alone = next(iter(new.values())), all(peer.name in new for peer in facts.peers)
    task = f"start etcd on {host} for the first time, with --initial-cluster-state=existing and an empty data directory"
    if not is_alone or not facts.is_recoverable:
        return Decision(
            f"{recovery.doctor_first(facts)}{task}, or restart the other members", service.doctor_on(host, facts)
        )
    stored = facts.stored.members if isinstance(facts.stored, StoredFacts) else ()
    if any(member.peer_urls == (DEFAULT_PEER_URL,) for member in stored if member.name) and not is_loopback(host):
        why = (
            "the new member cannot connect to this member, because this member advertises the default peer URL "
            f"{DEFAULT_PEER_URL}. Running the command below does not delete any keys"
        )
        return recovery.continue_alone(facts, new, note=why)
    return Decision(
        f"{task}; or continue without it: `{recovery.continue_alone(facts, new)}`", service.doctor_on(host, facts)
    )


@rule(Link.MEMBER, "member-unreachable", MEMBER_NOT_STARTED, role=Role.RISK)
def not_started(facts: Facts, proof: Finding) -> Advice:
    """Advise starting or removing the unstarted member. The cluster is working, but tolerates one failure fewer than
    its member count suggests.
    """
    name, host = next(iter(_unstarted(facts).items()))
    task = advice(
        "{}run doctor on {} and follow its advice to start etcd. If that host is not going to join the cluster, "
        "remove it with `sudo backstay recover --leave {}`",
        recovery.doctor_first(facts),
        host,
        name,
    )
    return recovery.other_etcd_first(facts) or Decision(task, service.doctor_on(host, facts))


def _role_of_silence(facts: Facts, proof: Finding) -> Role:
    """Classify an unreachable member for the diagnosis.

    A member that is running but has run out of file descriptors is classified as a timeout. Any other member is only a
    risk if the cluster has a leader and the API server does not use that member. Otherwise, it is a symptom of an
    outage.
    """
    is_running = proof.severity is Severity.WARNING
    if is_running and any(one.sign is Sign.OPEN_FILES for one in find_symptoms(facts.vitals)):
        return Role.TIMEOUT
    has_leader = facts.live is not None and any(status.leader for _, status in facts.live.statuses)
    return Role.RISK if has_leader and not _is_dialled_by_api_server(facts) else Role.SYMPTOM


def _is_dialled_by_api_server(facts: Facts) -> bool:
    """Check whether an unresponsive member is listed in `--etcd-servers`. Not every API server can fail over from an
    unresponsive member.
    """
    settings = facts.api_server.settings if facts.api_server is not None else None
    dialled = set(map(Endpoint.parse, settings.client_urls)) if isinstance(settings, Installation) else set()
    healths = facts.live.healths if facts.live is not None else ()
    return any(health.status is None and health.endpoint in dialled for health in healths)


@rule(Link.MEMBER, "member-unreachable", MEMBER_UNREACHABLE, role=_role_of_silence)
def unreachable(facts: Facts, proof: Finding) -> Advice:
    """Return the advice for an unreachable member, which usually has to be examined on its own host."""
    is_local = facts.options is not None and all(is_loopback(endpoint.host) for endpoint in facts.options.endpoints)
    if is_local and facts.repositories and facts.installation is None and facts.own_answer is None:
        if _has_lost_its_files(facts):
            why = "etcd and its certificates are missing, probably because the node was reset, but this host still has backups"
            return suggest(OWN, "sudo backstay recover", note=why)
        return Decision(
            "start the etcd instance that is configured in backstay.toml, then run doctor again to compare its data "
            "with the backups"
        )
    return _inspect_silent_member(facts) or Decision(
        "there is no response on the port that doctor tried; find out which port etcd is using",
        suggest(READ_ONLY, "sudo ss -ltnp"),
    )


def _has_lost_its_files(facts: Facts) -> bool:
    """Check whether this host has no etcd installation and the configured client certificate is missing."""
    return facts.discovery is not None and is_new(facts.discovery) and facts.lacks_credentials


def _inspect_silent_member(facts: Facts) -> Decision | None:
    if (here := recovery.other_etcd_first(facts)) is not None:
        return here
    healths = facts.live.healths if facts.live is not None else ()
    hosts = [health.endpoint.host for health in healths if health.status is None]
    hosts = [host for host in hosts if host not in ("127.0.0.1", "localhost", "::1", *facts.addresses)]
    if hosts and all(any(peer.host == host and peer.listens for peer in facts.peers) for host in hosts):
        if facts.examined_hosts > len(facts.peers):  # doctor is already running on those hosts.
            task = (
                f"etcd is running on {listed(hosts)} but is unreachable from other hosts; check the firewall and "
                "connections there"
            )
            return Decision(task, on_host(hosts[0], suggest(READ_ONLY, "ss -ltn")))
        task = advice(
            "etcd is running on {} but is unreachable from this host: {}run doctor there or open its client port",
            listed(hosts),
            recovery.doctor_first(facts),
        )
        return Decision(task, _inspect(hosts[0], facts))
    if not (hosts := hosts or [peer.host for peer in facts.peers if not peer.listens]):
        return None
    task = advice(
        "{}run doctor on {} and start etcd there, or check the firewall if etcd is already running. If a host is "
        "lost, replace it with `sudo backstay recover --join URL`",
        recovery.doctor_first(facts),
        listed(hosts),
    )
    silent = [peer.name for peer in facts.peers if not peer.listens]
    if facts.serves and len(silent) == 1:
        task = advice("{} or remove it permanently with `sudo backstay recover --leave {}`", task, silent[0])
    return Decision(task, _inspect(hosts[0], facts))


def _inspect(host: str, facts: Facts) -> Command:
    """Return the command that diagnoses the member on `host`, preferring to run doctor on all hosts.

    A member behind a firewall can still reach a healthy cluster, so running doctor only on its own host would not find
    the problem.
    """
    can_compare = facts.serves and "ssh" not in facts.missing_programs
    return (recovery.doctor_on_all_hosts(facts) if can_compare else NO_COMMAND) or service.doctor_on(host, facts)


def _have_same_data(facts: Facts) -> bool:
    """Check whether every member of a multi-member cluster is healthy and reports the same hash."""
    own, *others = state_of(facts).members
    are_equal = all(other.serves and serve_together(own, other) and have_equal_hashes(own, other) for other in others)
    return own.serves and len(own.lists) == len(others) + 1 > 1 and are_equal


def _summary_of_divergence(facts: Facts) -> str:
    if _have_same_data(facts):
        return "The members are consistent again, but etcd is still rejecting writes"
    return "The members have inconsistent data"


@rule(Link.MEMBER, "members-diverged", HASHES_DIFFER, ALARM_CORRUPT, summary=_summary_of_divergence)
def diverged(facts: Facts, proof: Finding) -> Advice:
    """Return the advice for members with inconsistent data, or for an active CORRUPT alarm."""
    if proof.code == HASHES_DIFFER.code:
        return recovery.restore(facts)
    if _have_same_data(facts):
        return suggest(OWN, "sudo backstay ctl alarm disarm", note="the alarm remains active after the repair")
    return Decision(proof.remedy, suggest(OWN, "sudo backstay ctl endpoint hashkv --cluster -w table"))


@rule(
    Link.QUORUM,
    "deadline-exceeded",
    MEMBER_SLOW,
    role=Role.TIMEOUT,
    summary=lambda facts: "etcd has a leader and quorum, but reads are timing out. The cause is unknown",
)
def slow(facts: Facts, proof: Finding) -> Advice:
    """Suggest checking the host's load, because the collected metrics do not explain why etcd is slow."""
    return Decision(proof.remedy, suggest(READ_ONLY, "top -b -n 1 | head -15"))


moved = manual(
    Link.QUORUM,
    "quorum-lost",
    MEMBERS_MOVED,
    inspect_command=lambda facts: suggest(OWN, "sudo backstay recover --look"),
)
