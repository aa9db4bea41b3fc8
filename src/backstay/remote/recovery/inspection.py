"""Read-only checks that run on each host before planning, to report the state of its member and its possible recovery sources."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from enum import Enum
from functools import partial

from backstay import errors
from backstay.cluster.port_probe import Reach, try_ports
from backstay.cluster.start_timeouts import ELECTION_SECONDS, LASTING_SECONDS
from backstay.errors.unknown import Unknown
from backstay.etcd.health import serves_reads
from backstay.formats.membership import Member
from backstay.host.control_plane import is_locked
from backstay.recover import JoinPlan, peers
from backstay.recover.bootstrap.old_cluster import known_members, members_on_disk, stored
from backstay.recover.bootstrap.survivors import (
    IN_USE,
    Survivor,
    inspect_member,
    wal_directory_of,
    why_log_may_be_cut,
)
from backstay.recover.data_stamp import DataStamp, has_other_data, stamp_of
from backstay.recover.host.eligibility import external_etcd
from backstay.recover.host.facts import HostFacts, why_api_server_unready
from backstay.recover.host.new_host import is_new
from backstay.recover.host.reachability import PeerSettings, read_peer_settings
from backstay.recover.host.relocation import node_name
from backstay.recover.observation import ask_own_member, files_of_member, read_own_member
from backstay.recover.sources.comparison import NEEDS_KEY, SourceComparison
from backstay.recover.sources.inventory import Inventory, sources_of, with_values
from backstay.recover.sources.reader import LOCKED
from backstay.recover.sources.unread_storage import first_unread_storage
from backstay.remote.recovery.request import Request, source_request, this_host
from backstay.remote.session import Session
from backstay.runtime.wait import poll
from backstay.verdict.source_options import SourceOptions
from backstay.verdict.state import (
    FIRST_REVISION,
    NO_ENTRY,
    Data,
    DataHash,
    EntryId,
    MemberState,
    Source,
    Status,
    Unfinished,
)


class Role(Enum):
    """The role of a host, based on which components are installed on it."""

    MEMBER = "member"
    API_SERVER = "API server only"
    NEW = "empty host"


@dataclass(frozen=True, slots=True, kw_only=True)
class HostState:
    """The result of `inspect_host` for one host. `line` is the summary that `recover --look` prints, and is set only if
    the host has a member.
    """

    role: Role
    member: MemberState
    settings: PeerSettings
    line: Survivor | None = None
    stamp: DataStamp = DataStamp()  # noqa: RUF009 - immutable

    def __str__(self) -> str:
        member = self.member
        if self.role is not Role.MEMBER:
            return str(self.role.value)
        if member.serves and len(member.lists) <= 1:
            return "running alone"
        return {Data.DAMAGED: "data is corrupt", Data.NONE: "no data"}.get(member.data) or member.status.value


def inspect_host(session: Session, request: Request, name: str) -> HostState:
    """Return this host's role and the state and settings of its member. `name` is the host's name in --hosts.

    Raises `ClusterHealthy` if etcd's health cannot be determined, `RecoveryUnfinished` if an earlier recovery other
    than a join is incomplete, or the same errors as `gather_host`.
    """
    here = this_host(session, request)
    discovery, is_joining = here.discover(), isinstance(here.recovery.stopped(), JoinPlan)
    if not is_joining:
        here.recovery.refuse_unfinished()
    if is_new(discovery) or external_etcd(discovery) is not None:
        member = MemberState(
            host=name, name=node_name(session.host), status=Status.STOPPED, is_examined=True, data=Data.NONE
        )
        role = Role.NEW if is_new(discovery) else Role.API_SERVER
        return HostState(role=role, member=member, settings=PeerSettings(name=member.name))
    here.tools.progress.begin("inspecting etcd", None)
    facts = here.facts()
    stamp, status = stamp_of(facts.data_directory), _watch(session, facts, ELECTION_SECONDS, partial(_may_elect, facts))
    serves = status is Status.SERVES
    line = inspect_member(facts, stands_by=False, progress=here.tools.progress)
    # Check the WAL for completeness only if the member has data. A wiped member's WAL is no evidence that all writes
    # have survived.
    if line.data == IN_USE and stored(facts.data_directory).revision > FIRST_REVISION:
        line = replace(line, has_whole_log=not why_log_may_be_cut(wal_directory_of(facts), may_be_restored=True))
    files = files_of_member(facts.etcd)
    own = ask_own_member(facts.etcd, files, session.clock) if serves else read_own_member(facts.etcd, files)
    is_running = status is not Status.STOPPED
    member = replace(
        own,
        host=name,
        status=Status.SERVES if serves else line.member.status,
        keeps_running=status is Status.RUNS,
        url=facts.join_url,
        lists=own.lists or known_members(facts.etcd, ()),
        data=line.member.data,
        revision=line.revision or own.revision or (stored(facts.data_directory).revision if is_running else 0),
        compact_revision=line.compact_revision,
        log=own.log._replace(has_its_end=line.has_whole_log, lacks_preallocation=line.lacks_preallocation),
        unfinished=Unfinished.JOIN if is_joining and not here.recovery.has_failed_for_good() else None,
    )
    settings = replace(read_peer_settings(facts.etcd, session.host), urls=member.peer_urls)
    return HostState(role=Role.MEMBER, member=member, settings=settings, line=line, stamp=stamp)


def find_refusal(session: Session, request: Request) -> str:
    """Return the reason why this host's API server is not ready even though its etcd member is healthy, or "" if there
    is no problem.
    """
    return why_api_server_unready(this_host(session, request).facts(), session.host, session.clock)


def wait_for_kubectl(session: Session, request: Request, unrouted: str) -> str:
    """Wait for kubectl to work on this host after a recovery, and return the reason if it does not.

    The wait is skipped if kubectl uses the API server address `unrouted`, because the operator has already been warned
    that this address does not reach the cluster.
    """
    return replace(this_host(session, request), unrouted=unrouted).wait_for_kubectl()


def is_serving(session: Session, request: Request, seconds: float) -> bool:
    """Check whether the member is serving requests, waiting up to `seconds`."""
    return _watch(session, this_host(session, request).facts(), seconds) is Status.SERVES


def has_changed(session: Session, request: Request, stamp: DataStamp, was_empty: bool) -> bool:
    """Check whether the member's data has changed since `stamp` was taken."""
    return has_other_data(this_host(session, request).facts().data_directory, stamp, was_empty=was_empty)


def has_gone_back(session: Session, request: Request, stamp: DataStamp, revision: int) -> bool:
    """Check whether the member's database has been replaced since `stamp` was taken, or its revision has dropped below
    `revision`.
    """
    facts = this_host(session, request).facts()
    own = ask_own_member(facts.etcd, files_of_member(facts.etcd), session.clock)
    return stamp_of(facts.data_directory) != stamp or 0 < own.revision < revision


def read_files_of_member(session: Session, request: Request, name: str) -> MemberState:
    """Return the member's current state from its files. etcd is not queried, so a healthy member is reported only as running."""
    facts = this_host(session, request).facts()
    own = read_own_member(facts.etcd, files_of_member(facts.etcd))
    return replace(own, host=name, url=facts.join_url, revision=stored(facts.data_directory).revision)


def read_log_end(session: Session, request: Request) -> EntryId:
    """Return the member's latest Raft log entry."""
    etcd = this_host(session, request).facts().etcd
    return ask_own_member(etcd, files_of_member(etcd), session.clock).log.last


def hash_own_member(session: Session, request: Request, member: MemberState, revision: int) -> DataHash | None:
    """Return the local member's HashKV at `revision`, or None if the member does not provide one."""
    etcd = this_host(session, request).facts().etcd
    return peers.hash_at(revision, replace(member, url=etcd.endpoint), etcd, session.clock)


def ask_members(session: Session, request: Request, members: tuple[Member, ...]) -> tuple[MemberState, ...]:
    """Query `members` from this host. This is used for members on hosts that backstay is not connected to."""
    return peers.ask_members(members, this_host(session, request).facts().etcd, session.clock)


def list_sources(session: Session, request: Request, member: MemberState, reads_values: bool) -> Inventory:
    """List this host's possible recovery sources. The local member's data is listed whenever it can be read. Any other
    source is omitted if a different source on this host already contains its data.

    The etcd values are hashed only if `reads_values` is true. Hashing is slow, and is needed only when the operator has
    to choose a source.
    """
    here = this_host(session, request)
    here.tools.progress.begin("comparing the sources", None)
    with here.chooser(replace(source_request(here), keeps_served_data=member.serves_with_others)) as chooser:
        comparison = chooser.compare(here.facts(), here.recovery.stopped())
        candidates, states = comparison.reader.candidates, comparison.states
        found = sources_of(comparison, candidates, member.host)
        if reads_values:
            found = {with_values(source, comparison, one): one for source, one in found.items()}
        heads = [one for source, one in found.items() if source.state is not None and not source.is_replaced]
        newest = max((states[head].fingerprint.revision for head in heads), default=0)
        older = (one for one, state in states.items() if one not in heads and state.fingerprint.revision < newest)
        sources = [
            replace(source, options=SourceOptions(str(one.files.directory), rolls_forward=True))
            if source.is_own and one.files is not None
            else source
            for source, one in found.items()
        ]
        return Inventory(
            sources=(*sources, *_locked_base(comparison, member, sources)),
            known=tuple(one.shared_name for one in (*states, *comparison.left_out) if one.shared_name),
            dismissed=tuple(one.shared_name for one in (*older, *comparison.left_out) if one.shared_name),
            compared=tuple(one.id for one in candidates if one.id and not one.is_last_resort),
            problems=tuple(
                f"{one.name}: {comparison.problem_of(one)}" for one in {**comparison.unreadable, **comparison.left_out}
            ),
            unread_storage=first_unread_storage(comparison.reader),
            max_key_loss=comparison.max_key_loss,
            settled_revisions=next(
                (comparison.settled_revisions(states[one]) for one in states if comparison.is_own(one)), (0, 0)
            ),
        )


def _locked_base(comparison: SourceComparison, member: MemberState, sources: list[Source]) -> list[Source]:
    """Return a placeholder recovery source if the member's WAL may have to be replayed onto a backup that cannot be
    read without a private key. Otherwise, return an empty list.
    """
    lacks_key = any(isinstance(comparison.reader.known(one), LOCKED) for one in comparison.reader.candidates)
    if not lacks_key or member.log.last == NO_ENTRY or any(source.is_complete for source in sources):
        return []
    return [Source(host=member.host, name="a backup plus the WAL", problem=NEEDS_KEY, log=member.log, is_locked=True)]


def _watch(
    session: Session, facts: HostFacts, seconds: float, is_worth_waiting: Callable[[], bool] = lambda: True
) -> Status:
    """Poll the member for up to `seconds` until it serves requests or exits. Returns `RUNS` if it does neither."""
    endpoint, began = facts.etcd.endpoint, session.clock.monotonic()
    for _ in poll(session.clock, timeout=seconds):
        if not is_locked(facts.data_directory / "member/snap/db") and not peers.accepts(endpoint):
            return Status.STOPPED
        answer = serves_reads(peers.with_short_deadline([endpoint], facts.etcd.credentials), clock=session.clock)
        if isinstance(answer, Unknown):
            raise errors.ClusterHealthy(
                "cannot determine whether etcd is healthy, so it was not stopped",
                where=endpoint,
                why=answer.why,
                next_step="run `sudo backstay doctor`",
            )
        if answer:
            return Status.SERVES
        if session.clock.monotonic() - began >= LASTING_SECONDS and not is_worth_waiting():
            break
    return Status.RUNS


def _may_elect(facts: HostFacts) -> bool:
    """Check whether the members could elect a leader. If they cannot, waiting for an election would only prolong the
    outage.

    An election requires a majority of the voting members to be listening on their peer URLs. The result is True without
    a check if there is only one voting member, or if etcd has its own network namespace.
    """
    voters = [member for member in members_on_disk(facts.etcd) if not member.is_learner]
    if len(voters) < 2 or facts.etcd.has_own_network:
        return True
    attempts = try_ports([url for member in voters for url in member.peer_urls], resolves_like_etcd=True)
    listening = {url for url, attempt in attempts.items() if attempt.reach is Reach.ACCEPTED}
    return 2 * sum(not listening.isdisjoint(member.peer_urls) for member in voters) > len(voters)
