"""Runs on each host before the plan: the state of its member, and the sources that it could recover from. Changes nothing."""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import Enum

from backstay import errors
from backstay.cluster.start_timeouts import ELECTION_SECONDS
from backstay.errors.unknown import Unknown
from backstay.etcd.health import serves_reads
from backstay.formats.membership import Member
from backstay.history.fingerprint_file import encode_fingerprint
from backstay.host.control_plane import is_locked
from backstay.recover import JoinPlan
from backstay.recover.bootstrap.old_cluster import (
    accepts,
    known_members,
    name_of,
    own_member,
    present_store,
    with_short_deadline,
)
from backstay.recover.bootstrap.survivors import (
    DAMAGED,
    IN_USE,
    NONE,
    Survivor,
    look,
    uncommitted_entries,
    wal_directory_of,
    why_log_may_be_cut,
)
from backstay.recover.host.eligibility import external_etcd
from backstay.recover.host.facts import HostFacts
from backstay.recover.host.new_host import is_new
from backstay.recover.host.relocation import node_name
from backstay.recover.log_end import last_entry
from backstay.recover.sources.candidate import Candidate, Kind
from backstay.recover.sources.choice import options_of, row_of
from backstay.recover.sources.comparison import Comparison
from backstay.recover.sources.reader import LOCKED
from backstay.recover.sources.source_options import SourceOptions
from backstay.remote.recovery.choice import Inventory, LockedSource, Offer
from backstay.remote.recovery.request import Request, ThisHost
from backstay.remote.session import Session
from backstay.runtime.wait import poll


class Role(Enum):
    """What is installed on a host."""

    MEMBER = "member"
    API_SERVER = "API server only"
    NEW = "empty host"


@dataclass(frozen=True, slots=True, kw_only=True)
class HostState:
    """`members` are those that its etcd or its files list, and `silent` the names of those at whose address nothing listens."""

    role: Role
    name: str
    line: Survivor | None = None
    serves: bool = False
    is_joining: bool = False
    url: str = ""
    peer_urls: tuple[str, ...] = ()
    members: tuple[Member, ...] = ()
    silent: tuple[str, ...] = ()

    def __str__(self) -> str:
        if self.line is None:
            return self.role.value
        if self.serves:
            return "serves" if len(self.members) > 1 else "serves alone"
        return {IN_USE: "does not serve", DAMAGED: "data is damaged", NONE: "no data"}.get(self.line.data, "down")

    @property
    def cluster(self) -> frozenset[int]:
        """Equal for all hosts that serve together."""
        return frozenset(member.id for member in self.members) if self.serves else frozenset()


def inspect_host(session: Session, request: Request) -> HostState:
    """Raises `RECOVERY_UNFINISHED`, `CLUSTER_HEALTHY` if it is unknown whether etcd serves, and as `gather_host` does."""
    here = ThisHost(session, request)
    is_joining = isinstance(here.stopped, JoinPlan)
    if not is_joining:  # a join cannot be finished once its cluster is lost
        here.recovery.refuse_unfinished()
    if is_new(here.discovery) or external_etcd(here.discovery) is not None:
        return HostState(role=Role.NEW if is_new(here.discovery) else Role.API_SERVER, name=node_name(session.host))
    here.progress.begin("examining etcd", None)
    facts = here.facts()
    serves = _serves(session, facts, ELECTION_SECONDS)
    line = look(facts, stands_by=False, progress=here.progress)
    if line.data == IN_USE:
        line = replace(line, has_whole_log=not why_log_may_be_cut(wal_directory_of(facts), may_be_restored=True))
    members = present_store(facts.etcd, facts.data_directory, session.clock).members or known_members(facts.etcd, ())
    return HostState(
        role=Role.MEMBER,
        name=facts.cluster_name,
        line=line,
        serves=serves,
        is_joining=is_joining,
        url=facts.join_url,
        peer_urls=own_member(facts.etcd, members).peer_urls,
        members=members,
        silent=tuple(name_of(member) for member in members if serves and not any(map(accepts, member.peer_urls))),
    )


def is_serving(session: Session, request: Request, patience: float) -> bool:
    """Whether the member serves, now or within these seconds."""
    return _serves(session, ThisHost(session, request).facts(), patience)


def list_sources(session: Session, request: Request) -> Inventory:
    """The sources that no other source of this host contains, and the member's own data."""
    here = ThisHost(session, request)
    here.progress.begin("comparing the sources", None)
    with here.chooser() as chooser:
        comparison = chooser.compare(here.facts(), here.stopped)
        candidates = comparison.reader.candidates
        usual = [candidate for candidate in candidates if not candidate.is_last_resort]
        heads = comparison.heads(usual) or comparison.heads(candidates)
        states = comparison.states
        own = [one for one in states if comparison.is_own(one) and one not in comparison.unreadable]
        newest = max((states[head].fingerprint.revision for head in heads), default=0)
        older = (one for one, state in states.items() if one not in heads and state.fingerprint.revision < newest)
        locked = (
            one
            for one in comparison.unreadable
            if comparison.is_locked(one) and one not in states and not one.successor
        )
        return Inventory(
            offers=tuple(_offer(comparison, one, is_head=one in heads) for one in dict.fromkeys((*own, *heads))),
            known=tuple(one.shared_name for one in (*states, *comparison.left_out) if one.shared_name),
            dismissed=tuple(one.shared_name for one in (*older, *comparison.left_out) if one.shared_name),
            locked=tuple(
                LockedSource(one.name, one.shared_name, is_archive=one.kind is Kind.ARCHIVE) for one in locked
            ),
            lacks_key=any(isinstance(comparison.reader.known(one), LOCKED) for one in candidates),
            compared=tuple(one.id for one in usual if one.id),
            problems=tuple(
                f"{one.name}: {comparison.problem_of(one)}" for one in {**comparison.unreadable, **comparison.left_out}
            ),
        )


def _offer(comparison: Comparison, candidate: Candidate, *, is_head: bool) -> Offer:
    state, row = comparison.states[candidate], row_of(comparison, candidate)
    offer = Offer(
        row=row,
        options=options_of(comparison, candidate),
        shared_name=candidate.shared_name,
        fingerprint=b"".join(encode_fingerprint(state.fingerprint)),
        is_head=is_head,
        is_locked=comparison.is_locked(candidate),
        is_last_resort=candidate.is_last_resort,
        is_set_aside=candidate.is_set_aside,
        is_backup=state.is_backup,
        is_before_loss=state.is_before_loss,
        is_partial=state.is_partial,
        is_doubtful=state.is_doubtful,
    )
    if candidate.files is None or not comparison.is_own(candidate) or candidate in comparison.reader.alternatives:
        return offer
    reading = comparison.reader.read(candidate)
    return replace(
        offer,
        options=SourceOptions(str(candidate.files.directory), rolls_forward=True),
        last_entry=last_entry(reading.store, candidate.files),
        uncommitted=uncommitted_entries(candidate.files.log),
        is_complete=not reading.why_incomplete,
    )


def _serves(session: Session, facts: HostFacts, patience: float) -> bool:
    endpoint = facts.etcd.endpoint
    for _ in poll(session.clock, timeout=patience):
        if not is_locked(facts.data_directory / "member/snap/db") and not accepts(endpoint):
            break
        answer = serves_reads(with_short_deadline([endpoint], facts.etcd.credentials), clock=session.clock)
        if isinstance(answer, Unknown):
            raise errors.CLUSTER_HEALTHY.error(
                "it is unknown whether etcd serves, so backstay has not stopped it",
                where=endpoint,
                why=answer.why,
                next_step="run `sudo backstay doctor`",
            )
        if answer:
            return True
    return False
