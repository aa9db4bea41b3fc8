"""Gathers information from the cluster for a join, and rejects a join that is invalid or would put the cluster at risk.
The checks are needed because a three-member cluster cannot tolerate another failure until the join has finished.

This module is read-only.
"""

import contextlib
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from backstay import errors
from backstay.cluster.hash_check import agreed
from backstay.cluster.start_timeouts import WITHOUT_LEADER, after_election
from backstay.errors import BackstayError
from backstay.errors.suggest import OWN, Command, advice, fragment, suggest
from backstay.etcd.client import Client
from backstay.etcd.connection_options import NO_CREDENTIALS, ConnectionOptions, Credentials
from backstay.etcd.health import EndpointHealth
from backstay.etcd.member_addresses import locate_members
from backstay.etcd.messages.results import Member
from backstay.etcd.services.cluster import MemberList
from backstay.host import Host
from backstay.host.discovery import HostFiles
from backstay.recover.bootstrap.old_cluster import OldCluster, find_old_cluster, stored
from backstay.recover.host.facts import HostFacts, gather_host
from backstay.recover.host.new_host import FilesOfNewHost
from backstay.recover.host.plan import HostPlan
from backstay.recover.host.reachability import (
    PeerSettings,
    find_obstacles,
    handshake_obstacles,
    read_peer_settings,
    refuse_unreachable,
)
from backstay.recover.observation import ask_own_member, files_of_member, with_data
from backstay.recover.peers import accepts, as_stored, ask_client_port, with_short_deadline
from backstay.recover.standby import StandByPlan
from backstay.recover.votes import voter_of
from backstay.runtime.clock import Clock
from backstay.telemetry import Progress
from backstay.text.plural import counted
from backstay.text.values import ClusterId, hex_id
from backstay.verdict.guard import members_to_confirm
from backstay.verdict.membership import serve_together
from backstay.verdict.state import MemberState, Status
from backstay.verdict.writes import has_voted_for


@dataclass(frozen=True, slots=True)
class JoinOptions:
    """The user's options for joining a cluster.

    `founder` is the ID of a member that the cluster must contain, which ensures that the host joins the right cluster.
    `replaces` is the name of the old member that this host replaces, if the names differ.
    """

    url: str
    founder: str = ""
    data_dir: Path | None = None
    replaces: str = ""
    skip_preflight: bool = False
    credentials: Credentials = NO_CREDENTIALS
    new_files: FilesOfNewHost | None = None
    is_guarded: bool = True
    """Whether to check that replacing this member does not lose data. False if a multi-host recovery has already
    checked all members.
    """
    endpoints: tuple[str, ...] = ()
    """Additional endpoints for members that this host cannot reach at their advertised addresses."""
    gone: tuple[str, ...] = ()
    """The members of the old cluster that will not join."""


@dataclass(frozen=True, slots=True, kw_only=True)
class JoinFacts(HostFacts):
    """Information about a host and the cluster that it will join. `members` is the cluster's member list, and
    `replaced` is the member that will be removed.
    """

    url: str
    founder: str
    cluster_id: ClusterId
    members: tuple[Member, ...]
    replaced: Member | None
    old: OldCluster
    why_healthy: str
    """The reason why the user must confirm by typing the name of this host's member, or an empty string if no
    confirmation is needed.
    """
    endpoints: tuple[str, ...] = ()
    """The endpoints at which the other members responded."""
    new_files: FilesOfNewHost | None = None
    staged: FilesOfNewHost | None = None
    """The files to install when the host joins the cluster: either the files for a new host (`new_files`) or an
    EncryptionConfiguration with additional keys.
    """
    gone: tuple[str, ...] = ()


def gather_join(
    options: JoinOptions, host: Host, clock: Clock, progress: Progress, stopped: HostPlan | None = None
) -> JoinFacts:
    """Inspect the host and query the cluster. `stopped` is the plan that put this host on standby, if any.

    Raises `FounderUnknown`, `HostBound`, `JoinRefused`, `MembersDisagree`, `Usage`, a connection error or any error
    from `gather_host`.
    """
    host_facts = gather_host(
        options.data_dir,
        host,
        clock,
        stopped,
        skip_preflight=options.skip_preflight,
        new_files=options.new_files,
        credentials=options.credentials,
    )
    progress.begin("querying the members", None)
    credentials = host_facts.etcd.credentials
    if options.new_files is not None:
        credentials = options.new_files.credentials(credentials)
    answer = _ask_cluster(options, credentials, clock)
    waits = isinstance(stopped, StandByPlan) and not stopped.leaving
    _refuse_stranger(options, answer.members, waits=waits)
    _refuse_old_cluster(options, answer.members, host, host_facts)
    old = find_old_cluster(host_facts, (), (), clock)
    replaced = _member_to_replace(options, old, answer.members)
    if options.new_files is not None and replaced is not None and any(map(accepts, replaced.peer_urls)):
        raise errors.JoinRefused(
            f"this new host would replace {replaced.name}, but that member is still running",
            where=", ".join(replaced.peer_urls),
            next_step="give this host a unique name and address, or add it with `kubeadm join --control-plane`",
        )
    others = tuple(
        member
        for member in answer.members
        if member is not replaced and set(member.peer_urls).isdisjoint(old.own.peer_urls)
    )
    if not others:
        raise errors.JoinRefused(
            "this host is the only member of the cluster at this URL",
            where=options.url,
            why="to join, this host must replicate all data from another member",
            next_step=advice(
                "check that the --join URL points to a cluster running on another host. To recover a single-member "
                "cluster, run `sudo backstay recover` without --join"
            ),
        )
    _refuse_halving(replaced, others)
    healths = _refuse_at_risk(others, (options.url, *options.endpoints), credentials, clock)
    cluster = [
        PeerSettings(name=other.name, urls=other.peer_urls, version=health.status.version if health.status else "")
        for other, health in zip(others, healths, strict=True)
    ]
    own = replace(read_peer_settings(host_facts.etcd, host, options.new_files), urls=old.own.peer_urls)
    obstacles = find_obstacles(cluster, [own], clock.now()) or list(
        handshake_obstacles(cluster, host_facts.etcd, options.new_files or HostFiles(host.root))
    )
    warnings = refuse_unreachable(obstacles, skip=options.skip_preflight, kind=errors.JoinRefused)
    host_facts = replace(host_facts, warnings=(*host_facts.warnings, *warnings))
    return JoinFacts(
        **{name: getattr(host_facts, name) for name in HostFacts.__dataclass_fields__},
        url=options.url,
        founder=options.founder,
        cluster_id=answer.header.cluster_id,
        members=answer.members,
        replaced=replaced,
        old=old,
        endpoints=tuple(str(health.endpoint) for health in healths),
        new_files=options.new_files,
        gone=options.gone,
        why_healthy=_why_guarded(host_facts, healths, answer.members, clock, has_voted=bool(options.founder))
        if options.is_guarded
        else "",
    )


def refuse_healthy_member(facts: JoinFacts, cluster_name: str) -> None:
    """Protect this host's member from being replaced by mistake. Raise `ClusterHealthy` if the join needs confirmation,
    for example because the member is serving requests. The user can override the check by typing the member's name.
    """
    if facts.why_healthy and cluster_name != facts.cluster_name:
        raise errors.ClusterHealthy(
            f"member `{facts.cluster_name}` either is healthy or has data that is missing from the rest of the cluster",
            where=facts.etcd.endpoint,
            why=facts.why_healthy,
            next_step=f"to replace its data anyway, add {fragment('--cluster-name {}', facts.cluster_name)}",
        )


def _ask_cluster(options: JoinOptions, credentials: Credentials, clock: Clock) -> MemberList:
    """Fetch the cluster's member list with a linearizable read."""
    try:
        with Client(with_short_deadline([options.url], credentials), clock=clock) as client:
            return after_election(client.cluster.members, clock)
    except BackstayError as problem:
        raise _no_answer_error(options, problem) from problem


def _no_answer_error(options: JoinOptions, problem: BackstayError) -> BackstayError:
    """Return the error to raise if the member list cannot be fetched, for example because the cluster has no quorum."""
    if isinstance(problem, WITHOUT_LEADER):
        return errors.JoinRefused(
            "the cluster has no quorum, so it cannot accept a new member",
            where=options.url,
            why=problem.why or problem.what,
            next_step=advice(
                "start the stopped members. If too many members are permanently lost, create a new cluster: run "
                "`sudo backstay recover --look` on each remaining host, then create the cluster on the host that "
                "prints the highest `last=` value. For the full procedure, see docs/guide/votes-by-hand.md"
            ),
        )
    return problem


def _refuse_stranger(options: JoinOptions, members: Sequence[Member], *, waits: bool) -> None:
    known = ", ".join(f"{member.name or 'not started'} {hex_id(member.member_id)}" for member in members)
    if options.founder and options.founder not in {hex_id(member.member_id) for member in members}:
        raise errors.FounderUnknown(
            f"the cluster at this URL is not the recovered cluster: it has no member with ID {options.founder}",
            where=options.url,
            why=f"its member names and IDs are: {known}",
            next_step="check --join and --founder; copy the command from the recovery report on the first recovered host",
        )
    if waits and not options.founder:
        raise errors.FounderUnknown(
            "--founder is required: specify the ID of a member of the recovered cluster",
            where="--founder",
            why=f"{options.url} may still belong to the old cluster, which this host must not join; its members are {known}",
        )


def _refuse_old_cluster(options: JoinOptions, members: Sequence[Member], host: Host, host_facts: HostFacts) -> None:
    """Raise `HostBound` if this host tries to rejoin the old cluster while it is on standby, waiting for another host
    to bootstrap a new cluster.
    """
    founder = voter_of(host, host_facts.cluster_name, host_facts.data_directory).founder
    old = set(stored(host_facts.data_directory).ids.values())
    if founder and (left := [member for member in members if member.member_id in old]):
        raise errors.HostBound(
            f"this host must not join the old cluster, because it was told (with --stand-by) to wait for {founder} to "
            "create a new one",
            where=options.url,
            why=f"this URL points to the old cluster: member {left[0].name} still has its old ID, whereas a recovered "
            "cluster would have new member IDs",
            next_step=f"wait until {founder} has created the new cluster, then run the join command shown at the end "
            "of its recovery report",
        )


def _member_to_replace(options: JoinOptions, old: OldCluster, members: Sequence[Member]) -> Member | None:
    """Return the old member that this host replaces, or None if there is none. A learner that was added for this host
    but has not started yet does not count as an old member.
    """
    own_urls = set(old.own.peer_urls)
    own = next((member for member in members if own_urls & set(member.peer_urls)), None)
    if own is not None:
        return None if own.is_learner and not own.name else own
    name = options.replaces or old.own.name
    named = next((member for member in members if member.name == name), None)
    # The ID matches, so this is the same host at a new address.
    if named is not None and named.member_id == old.own.id:
        return named
    if named is not None and not options.replaces:
        raise errors.JoinRefused(
            f"the cluster already has a member named `{name}` at a different address",
            where=", ".join(named.peer_urls),
            why=f"the etcd member on this host is also named `{name}`, but its address is {', '.join(old.own.peer_urls)}",
            next_step=f"if this host replaces that member, add {fragment('--replaces {}', name)}; otherwise, change "
            "etcd's --name on this host",
        )
    if named is None and options.replaces:
        raise errors.Usage(
            f"the cluster has no member named `{name}`",
            where="--replaces",
            why=f"its members are {', '.join(member.name or hex_id(member.member_id) for member in members)}",
        )
    return named


def _leave_command(member: Member) -> Command:
    return suggest(OWN, "sudo backstay recover --leave {}", member.name or hex_id(member.member_id))


def _refuse_halving(replaced: Member | None, others: Sequence[Member]) -> None:
    """Raise `JoinRefused` if the cluster has only two voting members and one of them is this host's old member.

    Joining starts by stopping the old member. The remaining member would then have no quorum, so it could not remove
    the old member from the cluster.
    """
    if (
        replaced is not None
        and not replaced.is_learner
        and len([member for member in others if not member.is_learner]) == 1
    ):
        raise errors.JoinRefused(
            f"the old member {replaced.name} must be removed from the cluster before this host can join",
            where=", ".join(replaced.peer_urls),
            why="the cluster has only two voting members. Joining would stop the old member, so the cluster would "
            "lose quorum and could no longer add or remove members",
            next_step=f"remove the old member while both members are running: `{_leave_command(replaced)}`; then "
            "retry the join",
        )


def _refuse_at_risk(
    others: Sequence[Member], urls: Sequence[str], credentials: Credentials, clock: Clock
) -> list[EndpointHealth]:
    """Raise an error if another member is unhealthy, is not a voter or is found to have different data. Returns their
    health check results.
    """
    located = locate_members(others, with_short_deadline(urls, credentials), clock)
    unstarted = [other for other in others if other.member_id not in located]
    learners = [other for other in others if other.is_learner]
    if unstarted or learners:
        candidate = (unstarted or learners)[0]
        raise errors.JoinRefused(
            f"another member is still joining the cluster: {candidate.name or candidate.peer_urls[0]}",
            where=candidate.peer_urls[0],
            next_step="wait until `backstay ctl member list` shows that member as started and no longer a learner, "
            "then rerun this command. If the member's join was interrupted, finish the join on that host. If that "
            f"host is lost, remove the member by running `{_leave_command(candidate)}` on a healthy host",
        )
    healths = [located[other.member_id] for other in others]
    silent = [
        (member, health.problem) for member, health in zip(others, healths, strict=True) if health.problem is not None
    ]
    if silent:
        member, problem = silent[0]
        raise errors.JoinRefused(
            f"member {member.name} is not responding, so the cluster could lose quorum if this host joined now",
            where=str(located[member.member_id].endpoint),
            why=str(problem),
            next_step=f"repair {member.name}, or permanently remove it by running `{_leave_command(member)}` on a "
            "healthy host; then retry the join",
        )
    with contextlib.ExitStack() as opened:
        clients = {
            other.name: opened.enter_context(
                Client(ConnectionOptions((located[other.member_id].endpoint,), credentials), clock=clock)
            )
            for other in others
        }
        agreed(clients, clock, ", ".join(clients))
    return healths


def _why_guarded(
    facts: HostFacts, others: Sequence[EndpointHealth], members: Sequence[Member], clock: Clock, *, has_voted: bool
) -> str:
    """Return the reason why replacing this host's member needs confirmation, for which the user must type the member's
    name. Return an empty string if no confirmation is needed. `others` are the members of the cluster being joined.
    """
    etcd = facts.etcd
    own = replace(ask_own_member(etcd, files_of_member(etcd), clock), has_voted=has_voted)
    url = str(others[0].endpoint)
    serving = MemberState(host=url, name=url, status=Status.SERVES, url=url, lists=as_stored(members))
    if has_voted_for(own, serving) and not own.serves:
        return ""
    state = with_data((own, ask_client_port(serving, etcd.credentials, clock) or serving), etcd, clock)
    if not members_to_confirm(state, state.members[:1], kept=state.members[1:]):
        return ""
    if not own.serves:
        return "this member acknowledged writes that the rest of the cluster does not have"
    if serve_together(*state.members):
        return "it is serving read requests"
    return f"it is running as a separate cluster with {counted(own.revision, 'revision')}"
