"""Queries the state of cluster members on their client port, or on their peer port if the client port is not reachable
from this host.

`doctor` and `recover` use this module to check other hosts. The queries are read-only, and only `client_hash_at` raises
connection errors.
"""

import socket
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from urllib.parse import urlsplit

from backstay import errors
from backstay.cluster.hash_check import REFUSED_AND_ALIVE
from backstay.cluster.start_timeouts import LASTING_SECONDS, lasts
from backstay.errors import BackstayError
from backstay.errors.suggest import advice
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions, Credentials, Endpoint
from backstay.etcd.health import EndpointHealth, check_health, serves_reads
from backstay.etcd.member_addresses import own_urls_first
from backstay.etcd.messages import results
from backstay.etcd.messages.results import AlarmType
from backstay.etcd.peer_api import ask_peer, hash_of_peer
from backstay.formats.membership import Member
from backstay.host.discovery import Installation
from backstay.host.discovery.urls import host_of
from backstay.https.loopback import is_loopback
from backstay.runtime import file_status
from backstay.runtime.clock import Clock
from backstay.text.values import MemberId, Revision
from backstay.verdict.membership import name_of
from backstay.verdict.state import DataHash, EntryId, MemberState, RaftLog, Status

ASK_SECONDS = 3.0
HASH_SECONDS = 10.0
_CLIENT_PORT = 2379
_FINAL_CHECK_SECONDS = 1.0


def ask_members(members: Sequence[Member], etcd: Installation, clock: Clock) -> tuple[MemberState, ...]:
    """Query all of `members` concurrently with `ask_member`."""
    with ThreadPoolExecutor(len(members) or 1, thread_name_prefix="backstay-members") as pool:
        return tuple(pool.map(lambda member: ask_member(member, etcd, clock), members))


def ask_member(member: Member, etcd: Installation, clock: Clock) -> MemberState:
    """Return the state of a member on another host, using the credentials of the local installation `etcd`.

    A member that accepts connections but does not respond is polled for a while, because a crash-looping etcd also
    listens briefly.
    """
    url, silent = client_url_of(member, etcd), unasked(member, etcd)
    urls = list(filter(None, (url, *member.peer_urls)))
    with ThreadPoolExecutor(len(urls) or 1, thread_name_prefix="backstay-ports") as pool:
        listening = [one for one, listens in zip(urls, pool.map(accepts, urls), strict=True) if listens]
    if not listening:
        return silent
    began = clock.monotonic()
    answer = ask_client_port(silent, etcd.credentials, clock) if url in listening else _ask_peer_port(silent, etcd)
    if answer is not None:
        return answer
    # Count the time already spent waiting for a response.
    rest = LASTING_SECONDS - (clock.monotonic() - began)
    keeps_listening = lasts(lambda: any(map(accepts, listening)), clock, seconds=max(rest, _FINAL_CHECK_SECONDS))
    return replace(silent, status=Status.RUNS) if keeps_listening else silent


def unasked(member: Member, etcd: Installation) -> MemberState:
    """Return the state of a remote member that has not responded."""
    return MemberState(
        host=name_of(member),
        name=name_of(member),
        status=Status.SILENT,
        url=client_url_of(member, etcd),
        peer_urls=member.peer_urls,
        id=member.id,
        is_learner=member.is_learner,
    )


def ask_client_port(member: MemberState, credentials: Credentials, clock: Clock) -> MemberState | None:
    """Query `member` at its client URL and return its updated state, or None if it does not respond."""
    options = with_short_deadline([member.url], credentials)
    try:
        (health,) = check_health(options, clock=clock)
    except BackstayError:
        return None
    is_refused = isinstance(health.problem, REFUSED_AND_ALIVE)
    if health.status is None and not is_refused:  # Authentication requests time out without quorum.
        return ask_client_port(member, credentials.without_login(), clock) if credentials.user else None
    serves = serves_reads(options, clock=clock) is True if is_refused else health.problem is None
    member = replace(
        member,
        status=Status.SERVES if serves else Status.RUNS,
        keeps_running=not serves,
        refusal=refusal_of(health),
    )
    if (status := health.status) is not None:
        member = replace(
            member,
            id=status.header.member_id,
            cluster_id=status.header.cluster_id,
            revision=status.header.revision,
            is_learner=status.is_learner,
            log=RaftLog(EntryId(status.raft_term, status.raft_index)),
        )
    with suppress(BackstayError), Client(options, clock=clock) as client:  # Learners reject member list requests.
        answer = client.cluster.members(linearizable=False)
        return replace(
            member, lists=as_stored(answer.members), id=answer.header.member_id, cluster_id=answer.header.cluster_id
        )
    return member


def as_stored(members: Iterable[results.Member]) -> tuple[Member, ...]:
    """Convert the members in an API response to the form in which etcd's database stores them."""
    return tuple(Member(one.member_id, one.peer_urls, one.name, one.client_urls, one.is_learner) for one in members)


def refusal_of(health: EndpointHealth) -> str:
    """Return a message listing the alarms that make a member reject writes, or "" if it has no alarms."""
    alarms = ", ".join(sorted({AlarmType(alarm.alarm).name for alarm in health.alarms}))
    return f"etcd is rejecting writes because of an active alarm: {alarms}" if alarms else ""


def hash_at(revision: int, member: MemberState, etcd: Installation, clock: Clock) -> DataHash | None:
    """Return a healthy member's hash at `revision`, or None if that revision has been compacted or the member does not respond."""
    if member.url:
        options = replace(with_short_deadline([member.url], etcd.credentials), long_timeout_seconds=HASH_SECONDS)
        try:
            with Client(options, clock=clock) as client:
                return client_hash_at(revision, client)
        except BackstayError as problem:
            if not isinstance(problem, REFUSED_AND_ALIVE):
                return None
    answers = (hash_of_peer(url, _peer_credentials(etcd), revision) for url in member.peer_urls)
    return next((DataHash(*answer) for answer in answers if answer is not None), None)


def client_hash_at(revision: int, client: Client) -> DataHash | None:
    """Return a member's hash at `revision` like `hash_at`, but propagate client errors.

    A linearizable read is performed first so that a member that is merely lagging catches up to `revision`. If the
    member is still behind, the result contains its current revision and a placeholder hash.
    """
    newest = client.kv.range(b"health", keys_only=True).header.revision
    if newest < revision:
        return DataHash(newest, -1, 0)
    with suppress(errors.RevisionCompacted):
        answer = client.maintenance.hash_kv(Revision(revision))
        return DataHash(revision, answer.compact_revision, answer.hash)
    # After a restore, the current revision equals the compact revision, and some etcd releases refuse to hash that
    # revision by number. Request the hash of the latest revision instead.
    answer = client.maintenance.hash_kv()
    return DataHash(revision, answer.compact_revision, answer.hash) if answer.revision == revision else None


def client_url_of(member: Member, etcd: Installation) -> str:
    """Return the advertised client URL of another member, or a guess based on its peer address and this host's client
    port.

    Returns "" if there is no URL or if it would point to the local member, as with k0s, where every member advertises
    127.0.0.1.
    """
    own = [*etcd.client_urls, *filter(None, etcd.flags.get("advertise-client-urls", "").split(","))]
    hosts = [urlsplit(url).hostname or "" for url in member.peer_urls]
    if member.client_urls:
        url = own_urls_first(member.client_urls, member.peer_urls)[0]
    elif not hosts or (
        all(is_loopback(urlsplit(url).hostname or "") for url in own) and not all(map(is_loopback, hosts))
    ):
        return ""
    else:
        url = str(replace(Endpoint.parse(etcd.endpoint), host=hosts[0]))
    return url if url not in own else ""


def join_url_of(member: MemberState) -> str:
    """Return the URL to pass to --join for a healthy member. If the member accepts only local clients, the URL is built
    from its peer address and serves only to identify the host.
    """
    if member.url or not member.peer_urls:
        return member.url
    return str(replace(Endpoint.parse(member.peer_urls[0]), port=_CLIENT_PORT))


def all_hosts_first(members: Iterable[Member | MemberState]) -> str:
    """Suggest running `recover --hosts` on the hosts of `members`. The text is the first part of an error hint. Return
    "" if there are fewer than two distinct hosts.
    """
    hosts = sorted({host_of(member.peer_urls[0]) for member in members if member.peer_urls})
    return use_all_hosts(",".join(hosts) if len(hosts) > 1 else "")


def use_all_hosts(hosts: str) -> str:
    """Suggest running `recover --hosts` on `hosts`. The text is the first part of an error hint. Return "" if `hosts` is empty."""
    return (
        advice("`backstay recover --hosts {}` does all of this in one command. If SSH is not available, ", hosts)
        if hosts
        else ""
    )


def with_short_deadline(urls: Iterable[str], credentials: Credentials) -> ConnectionOptions:
    """Return connection options with a timeout of a few seconds, because the member may be down."""
    options = ConnectionOptions.of(urls, credentials)
    return replace(options, dial_timeout_seconds=ASK_SECONDS, command_timeout_seconds=ASK_SECONDS)


def accepts(url: str) -> bool:
    """Check whether a process is listening at `url`. This is faster than using an etcd client, which retries until its
    deadline. For a Unix socket, check only that the file exists.
    """
    endpoint = Endpoint.parse(url)
    if endpoint.is_unix:
        return file_status.exists(Path(endpoint.host))
    try:
        socket.create_connection((endpoint.host, endpoint.port), timeout=ASK_SECONDS).close()
    except OSError:
        return False
    return True


def waits_for_quorum(peer_urls: Iterable[str], etcd: Installation) -> bool:
    """Check whether the member responds at `peer_urls` but cannot serve reads. Returns False if this cannot be determined."""
    answers = (ask_peer(url, _peer_credentials(etcd)) for url in peer_urls)
    return any(answer is not None and answer.serves is False for answer in answers)


def _ask_peer_port(member: MemberState, etcd: Installation) -> MemberState | None:
    """Query `member` on its peer port and return its state, or None unless it is serving requests.

    A response alone is not enough, because a crash-looping etcd also returns its member list briefly.
    """
    for url in member.peer_urls:
        if (answer := ask_peer(url, _peer_credentials(etcd))) is not None and answer.serves:
            own = next((listed.id for listed in answer.members if url in listed.peer_urls), MemberId(0))
            return replace(
                member, status=Status.SERVES, url="", id=own, cluster_id=answer.cluster_id, lists=answer.members
            )
    return None


def _peer_credentials(etcd: Installation) -> Credentials:
    cacert, cert, key = (
        str(etcd.paths.get(flag, "")) for flag in ("peer-trusted-ca-file", "peer-cert-file", "peer-key-file")
    )
    return Credentials(cacert=cacert, cert=cert, key=key)
