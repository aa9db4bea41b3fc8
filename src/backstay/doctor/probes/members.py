"""Query the etcd members with short timeouts, both at the configured endpoints and on other hosts.

The current member list does not include members that a recovery left behind, so other hosts are also discovered from
this host's settings, database, API server, last recovery and latest backups.
"""

import contextlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from pathlib import Path

from backstay import errors
from backstay.cluster.port_probe import Reach, try_ports
from backstay.doctor.facts import Facts, OtherEtcd, StoredFacts
from backstay.doctor.live_facts import Answer, LiveFacts, Peer
from backstay.doctor.probes import machine
from backstay.doctor.probes.deadline import Probes
from backstay.errors import BackstayError
from backstay.errors.unknown import Maybe, Unknown, known
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions, Endpoint
from backstay.etcd.health import EndpointHealth, check_health
from backstay.etcd.member_addresses import own_urls_first
from backstay.etcd.messages.results import Member as ListedMember
from backstay.formats.membership import Member
from backstay.history.fingerprint import Fingerprint, fingerprint_of
from backstay.history.heads import KnownState
from backstay.host import Host
from backstay.host.discovery import Installation, InstallationKind
from backstay.host.discovery.urls import ADVERTISED, DEFAULT_PEER_URL, host_of, urls_of
from backstay.recover import JoinPlan
from backstay.recover.bootstrap.old_cluster import known_members, members_on_disk, present_store, still_belongs
from backstay.recover.observation import blocked_links_to, files_of_member, observe_cluster, read_member, with_data
from backstay.recover.peers import accepts, ask_member, client_hash_at, client_url_of
from backstay.recover.states import (
    State,
)
from backstay.runtime.clock import Clock
from backstay.snapshot.opened import open_file
from backstay.text.values import MemberId
from backstay.verdict.membership import name_of, serve_together
from backstay.verdict.state import HERE, ClusterState, DataHash, RaftLog, Source, Status
from backstay.verdict.table import decide
lazy from backstay.doctor.cluster_state import members_of
lazy from backstay.doctor.subjects.process import REFUSALS

DIAL_SECONDS = 2.0
COMMAND_SECONDS = 3.0
HASH_SECONDS = 10.0
LATE_SECONDS = 1.5

type HealthCheck = Callable[[ConnectionOptions, Clock], tuple[EndpointHealth, ...]]

_STARTED = (InstallationKind.STATIC_POD, InstallationKind.SYSTEMD, InstallationKind.CONTAINER)
"""The kinds of installation for which other etcd instances on this host are assessed. An installation of any other kind
may be no more than leftover files.
"""


def ask(options: ConnectionOptions, clock: Clock, check: HealthCheck | None = None) -> LiveFacts:
    """Query the endpoints and then the other members in their member list, using the same credentials."""
    options = hurried(options)
    check = check or _healths
    begun = clock.monotonic()
    try:
        healths = check(options, clock)
    except BackstayError as problem:  # The client's own credentials are invalid.
        return LiveFacts(tuple(_if_listening(EndpointHealth(one, problem=problem)) for one in options.endpoints))
    healths = tuple(_if_listening(health) for health in healths)
    answers = [answer for health in healths if (answer := _answer(str(health.endpoint), health, options, clock))]
    asked = {health.status.header.member_id for health in healths if health.status is not None}
    listed = [member for answer in answers[:1] for member in answer.members]
    # With k0s, every member advertises 127.0.0.1:2379, which reaches only this host's member.
    own = {url for member in listed if member.member_id in asked for url in member.client_urls}
    firsts = (url for member in listed for url in own_urls_first(member.client_urls, member.peer_urls)[:1])
    urls = [url for url in firsts if url not in own]
    if others := tuple(endpoint for endpoint in map(Endpoint.parse, urls) if endpoint not in options.endpoints):
        healths += check(replace(options, endpoints=others), clock)
    was_late = clock.monotonic() - begun >= LATE_SECONDS and all(health.status for health in healths)
    return LiveFacts(healths, tuple(answers), was_late=was_late)


def _if_listening(health: EndpointHealth) -> EndpointHealth:
    """Replace a credentials error with a connection error if nothing is listening on the endpoint. Invalid credentials
    fail before a connection is attempted, which would hide the real problem.
    """
    is_own_fault = isinstance(health.problem, errors.CredentialsUnreadable | errors.CredentialsInvalid)
    if not is_own_fault or health.endpoint.is_unix:
        return health
    url = str(health.endpoint)
    attempt = try_ports([url], resolves_like_etcd=True).get(url)
    if attempt is None or attempt.reach is Reach.ACCEPTED:
        return health
    return replace(health, problem=errors.EndpointUnreachable(f"cannot connect to {url}", why=attempt.why))


def without_answer(options: ConnectionOptions, why: str) -> LiveFacts:
    """Return facts that mark every endpoint as timed out, for use when the probe has failed."""
    problem = errors.DeadlineExceeded("the member did not respond", why=why)
    return LiveFacts(tuple(EndpointHealth(endpoint, problem=problem) for endpoint in options.endpoints))


def hashes(facts: Facts, clock: Clock) -> Mapping[str, DataHash]:
    """Return the HashKV of each healthy member at the highest of their revisions. Client errors are propagated."""
    serving = [(health, status) for health, status in facts.live.statuses if not health.problem] if facts.live else []
    if not serving or facts.options is None:
        return {}
    options = hurried(facts.options)
    revision = max(status.header.revision for _, status in serving)

    def hash_of(endpoint: Endpoint) -> tuple[str, DataHash | None]:
        with Client(options.only(endpoint), clock=clock) as client:
            return str(endpoint), client_hash_at(revision, client)

    with ThreadPoolExecutor(len(serving), thread_name_prefix="backstay-hashes") as pool:
        found = pool.map(hash_of, (health.endpoint for health, _ in serving))
        return {endpoint: hashed for endpoint, hashed in found if hashed is not None}


def compare_data(facts: Facts, clock: Clock) -> ClusterState | None:
    """Compare this member's data with the data of any members that form a working cluster without it.

    If this member is part of a working cluster, also test its connections to the other members. A firewall may be
    blocking one direction, which does not stop etcd from working.

    Return None if there is nothing to compare and no connection is blocked.
    """
    etcd = facts.installation
    if etcd is None or etcd.data_dir is None or facts.unreadable:
        return None
    if facts.options is not None:
        etcd = replace(etcd, credentials=facts.options.credentials.with_defaults(etcd.credentials))
    own, *others = members_of(facts)
    together = [other for other in others if own.serves and other.serves and serve_together(own, other)]
    own = replace(own, blocked_links=tuple(blocked_links_to(together, etcd)))
    state = with_data((own, *others), etcd, clock, facts.last_backups)
    return state if state.sources or state.members[0].log != RaftLog() or own.blocked_links else None


def decide_on_other_etcds(facts: Facts, clock: Clock) -> tuple[OtherEtcd, ...]:
    """Assess the health of each other etcd instance that this host starts. Return an empty tuple if the user selected a
    specific instance.
    """
    found, etcd = facts.discovery, facts.installation
    if found is None or etcd is None or found.is_selected or facts.unreadable:
        return ()
    others = [other for other in found.others_than(etcd) if other.is_enabled and other.kind in _STARTED]
    with ThreadPoolExecutor(len(others) or 1, thread_name_prefix="backstay-other-etcds") as pool:
        return tuple(pool.map(lambda other: OtherEtcd(other, decide(observe_cluster(other, clock))), others))


def own_sources(facts: Facts) -> ClusterState | None:
    """Return the state of this member's files and of its latest backup, so that the two can be compared as restore
    sources.

    Return None if either is unavailable. Also return None if the comparison is not needed, because other members are
    serving requests or `recover` would make the comparison itself.
    """
    etcd, backup = facts.installation, facts.newest_backup
    has_own = isinstance(facts.stored, StoredFacts) and facts.stored.source is not None
    if (
        etcd is None
        or backup is None
        or not has_own
        or facts.serving_peers
        or (facts.is_recoverable and not facts.named_backups)
    ):
        return None
    member, own = read_member(members_of(facts)[0], files_of_member(etcd))
    saved = Fingerprint(revision=backup.revision or 0)
    # The file may be compressed or encrypted.
    with contextlib.suppress(BackstayError), open_file(backup.path) as snapshot:
        saved = fingerprint_of(snapshot)
    sources = [Source(host=HERE, name=str(backup.path), state=KnownState(fingerprint=saved))]
    return ClusterState(members=(member,), sources=(*([Source.of_member(HERE, own)] if own else []), *sources))


def ask_peers(facts: Facts, probes: Probes, host: Host, clock: Clock) -> tuple[Peer, ...]:
    """Query the members on other hosts and return them sorted by name. All requests share the deadline of `probes`."""
    etcd = facts.installation
    if etcd is None or etcd.data_dir is None or facts.unreadable:
        return ()

    def asked(members: Iterable[Member]) -> list[Peer]:
        started = [(member, probes.start("a member", partial(_ask_peer, member, etcd, clock))) for member in members]
        results = ((member, probe.result()) for member, probe in started)
        return [_peer(member, etcd, found.why) if isinstance(found, Unknown) else found for member, found in results]

    present = probes.start("the members", partial(_in_data, etcd, etcd.data_dir, clock))
    recovered = probes.start("the last recovery", partial(_of_last_recovery, host, clock), calls_program=True)
    in_data = present.result()
    in_data = known_members(etcd, ()) if isinstance(in_data, Unknown) else in_data
    listed = _elsewhere([*in_data, *_of_api_server(facts, etcd), *known(recovered.result())], etcd, ())
    peers = asked(listed)
    # Also try the members in etcd's configuration. The member list in the data may have outdated addresses, or each
    # host may have restored a backup independently.
    configured = _elsewhere(known_members(etcd, ()), etcd, listed)
    unlisted = [peer for peer in asked(configured) if peer.listens]
    if unlisted and not any(peer.listens for peer in peers):
        peers = unlisted
    else:
        peers += [peer for peer in unlisted if any(_share_cluster_id(peer.answer, other.answer) for other in peers)]
    # If the disk was wiped, the backups may be the only record of the other members.
    remembered = _elsewhere(facts.remembered_members, etcd, [*listed, *configured])
    runs_alone = bool(remembered) and len(in_data) <= 1 and accepts(etcd.endpoint)
    present_names = set(map(name_of, facts.remembered_members)) - facts.former_members
    waiting = [
        peer
        for peer in asked(remembered)
        if isinstance(peer.answer, Answer)
        and still_belongs(peer.answer.names, etcd.name, present_names, is_alone=runs_alone)
    ]
    peers += waiting
    configured += [member for member in remembered if any(peer.name == name_of(member) for peer in waiting)]
    # A new or wiped host knows only some of the members, so get the rest from a healthy member's list.
    serving = [peer.answer for peer in peers if isinstance(peer.answer, Answer) and peer.answer.serves]
    reported = [Member(m.member_id, m.peer_urls, m.name, m.client_urls) for one in serving[:1] for m in one.members]
    peers += asked(_elsewhere(reported, etcd, [*listed, *configured]))
    return tuple(sorted(peers, key=lambda peer: peer.name))


def _in_data(etcd: Installation, data_dir: Path, clock: Clock) -> tuple[Member, ...]:
    """Return the members listed in etcd's data, falling back to the members in its configuration.

    If the data lists only one member, that member is normally omitted because it is assumed to be this host. It is
    returned if the configuration lists it too, because it may then be on another host.
    """
    present = present_store(etcd, data_dir, clock).members or members_on_disk(etcd)
    urls = {url for member in present for url in member.peer_urls}
    return known_members(etcd, present) or tuple(m for m in known_members(etcd, ()) if urls & {*m.peer_urls})


def _of_api_server(facts: Facts, etcd: Installation) -> Iterator[Member]:
    settings = facts.api_server.settings if facts.api_server is not None else None
    here = {"localhost", *map(host_of, etcd.client_urls)}
    urls = settings.client_urls if isinstance(settings, Installation) else ()
    return (Member(MemberId(0), (), url, (url,)) for url in urls if host_of(url) not in here)


def _of_last_recovery(host: Host, clock: Clock) -> tuple[Member, ...]:
    """Return the members recorded by the last recovery.

    This may be the only record of the other members, because they are listed neither in the manifest that the recovery
    modified nor on a wiped disk.
    """
    recovery = machine.last_recovery(host, clock)
    plan = recovery.plan if recovery is not None and recovery.state is not State.ROLLED_BACK else None
    urls = [(host_of(url), url) for url in plan.endpoints] if isinstance(plan, JoinPlan) else []
    urls += [(other.name, other.url) for other in recovery.expected] if recovery is not None else []
    return tuple(Member(MemberId(0), (), name, (url,)) for name, url in urls if url)


def _elsewhere(members: Iterable[Member], etcd: Installation, without: Iterable[Member]) -> list[Member]:
    """Return the `members` other than this member and those in `without`, omitting duplicates. Entries with the same
    name or address are treated as the same member.

    Learners that have never started are omitted because they have neither data nor a vote.
    """
    own_peers = urls_of(etcd.flags, ADVERTISED) or [DEFAULT_PEER_URL]
    seen = {etcd.name, *own_peers, *(mark for member in without for mark in _marks(member, etcd))}
    found = []
    for member in (member for member in members if not member.is_unstarted_learner):
        marks = _marks(member, etcd)
        if seen.isdisjoint(marks) and (member.peer_urls or client_url_of(member, etcd)):
            found.append(member)
        seen |= marks
    return found


def _marks(member: Member, etcd: Installation) -> set[str]:
    return {member.name, client_url_of(member, etcd), *member.peer_urls} - {""}


def _ask_peer(member: Member, etcd: Installation, clock: Clock) -> Peer:
    found = ask_member(member, etcd, clock)
    if found.serves or found.cluster_id:
        listed = tuple(ListedMember(m.id, m.name, m.peer_urls, m.client_urls, m.is_learner) for m in found.lists)
        answer = Answer(
            found.name,
            found.url,
            found.serves,
            found.cluster_id,
            found.revision,
            found.log.last.index,
            listed,
            found.id,
        )
        return replace(_peer(member, etcd, ""), listens=True, answer=answer)
    why = f"its {'client' if found.url else 'peer'} port is not accepting connections"
    if found.status is Status.RUNS and not found.url:
        why = "it only serves clients on its own host"
    if found.status is Status.RUNS and found.url and accepts(found.url):
        why = "it accepts connections but does not respond"
    return replace(_peer(member, etcd, why), listens=found.status is Status.RUNS)


def _peer(member: Member, etcd: Installation, why: str) -> Peer:
    url, name = client_url_of(member, etcd), name_of(member)
    host = host_of(next(iter(member.peer_urls), url))
    return Peer(
        name,
        host,
        url,
        False,
        Unknown(f"the state of {name}", why, is_of_peers=True),
        is_unstarted=not member.name,
        peer_url=next(iter(member.peer_urls), ""),
    )


def _share_cluster_id(one: Maybe[Answer], other: Maybe[Answer]) -> bool:
    """Check whether two responses come from separate clusters that have the same cluster ID.

    A host with a different cluster ID is not of interest, because it was probably removed from this cluster and
    repurposed.
    """
    if isinstance(one, Unknown) or isinstance(other, Unknown):
        return False
    are_apart = one.ids.isdisjoint(other.ids) or set(one.names).isdisjoint(other.names)
    return one.cluster_id == other.cluster_id and bool(one.members and other.members) and are_apart


def hurried(options: ConnectionOptions) -> ConnectionOptions:
    """Return `options` with the short timeouts used for probes."""
    return replace(
        options,
        dial_timeout_seconds=min(options.dial_timeout_seconds, DIAL_SECONDS),
        command_timeout_seconds=min(options.command_timeout_seconds, COMMAND_SECONDS),
        long_timeout_seconds=HASH_SECONDS,
    )


def _healths(options: ConnectionOptions, clock: Clock) -> tuple[EndpointHealth, ...]:
    """Check the health of the endpoints, retrying once if a stall or an election may have affected the first attempt."""
    healths = check_health(options, clock=clock)
    return check_health(options, clock=clock) if any(map(_may_be_stalled, healths)) else healths


def _may_be_stalled(health: EndpointHealth) -> bool:
    if health.status is None:  # The kernel accepts connections even while the process is paused.
        return not isinstance(health.problem, REFUSALS) and accepts(str(health.endpoint))
    if health.problem is None:
        return not health.status.leader
    return bool(health.status.leader) and not health.status.is_learner


def _answer(name: str, health: EndpointHealth, options: ConnectionOptions, clock: Clock) -> Answer | None:
    if health.status is None:
        return None
    header, members = health.status.header, ()
    answer = Answer(
        name,
        name,
        not health.problem,
        header.cluster_id,
        header.revision,
        health.status.raft_index,
        members,
        header.member_id,
    )
    with contextlib.suppress(BackstayError), Client(options.only(health.endpoint), clock=clock) as client:
        listed = client.cluster.members(linearizable=False).members
        # `etcd grpc-proxy` lists itself as a member without an ID.
        is_proxy = any(not member.member_id for member in listed)
        return replace(answer, is_proxy=True) if is_proxy else replace(answer, members=listed)
    return answer  # A learner does not return the member list.
