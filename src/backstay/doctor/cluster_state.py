"""Pure conversion of the facts collected by `doctor` on one host into the cluster state used for the health assessment."""

from collections.abc import Mapping
from dataclasses import replace

from backstay.doctor.facts import EarlierHistory, Facts, StoredFacts
from backstay.doctor.live_facts import Answer, Peer
from backstay.errors.unknown import Unknown, known
from backstay.etcd.connection_options import Endpoint
from backstay.formats.membership import Member
from backstay.host.discovery.urls import ADVERTISED, urls_of
from backstay.verdict.membership import have_equal_hashes, name_of, serve_together
from backstay.verdict.state import HERE, ClusterState, Data, MemberState, RaftLog, Source, Status, at_revision


def state_of(facts: Facts) -> ClusterState:
    """Return the cluster state as observed by `doctor`, with this host's member first.

    If a probe has compared the members' data, the state includes the results. Otherwise, each member's data is
    described only by the revision that the member reported.
    """
    members = _as_listed(members_of(facts))
    compared = facts.compared if isinstance(facts.compared, ClusterState) else ClusterState(members=())
    read = {member.host: member for member in compared.members}
    read |= _with_common_revision(members, read)
    members = [_as_read(member, read.get(member.host), members[0]) for member in members]
    unread = (member for member in members if member.serves and member.revision and compared.data_of(member) is None)
    return ClusterState(
        members=tuple(members),
        sources=(
            *compared.sources,
            *(Source.of_member(member.host, at_revision(member.revision)) for member in unread),
        ),
    )


def members_of(facts: Facts) -> list[MemberState]:
    """Return all known members: this host's member, its peers and any other members that were queried. A member with
    two addresses is included only once.
    """
    own, live = _own_member(facts), facts.live
    others = {_address(peer.url) or peer.name: _of_peer(peer) for peer in facts.peers}
    answers = {_address(answer.url): answer for answer in live.answers} if live is not None else {}
    for health in live.healths if live is not None else ():
        url, status = str(health.endpoint), health.status
        if url == _address(own.url) or (
            status is None and facts.options is not None and health.endpoint in facts.options.endpoints[:1]
        ):
            continue
        if url not in others or (status is not None and not others[url].id):
            member = others.get(url) or MemberState(host=url, name=url, status=Status.SILENT, url=url)
            if status is not None:
                answer = Answer(url, url, not health.problem, status.header.cluster_id, status.header.revision, 0, ())
                member = _with_answer(member, answers.get(url, answer))
                member = replace(member, id=status.header.member_id, is_learner=status.is_learner)
            others[url] = member
    hashes = {} if isinstance(facts.hashes, Unknown) else {_address(url): found for url, found in facts.hashes.items()}
    members = [replace(own, hash=hashes.get(_address(own.url)))]
    for url, member in others.items():
        if not any(_are_one(member, other) for other in members):
            members.append(replace(member, hash=hashes.get(url)))
    return members


def _as_listed(members: list[MemberState]) -> list[MemberState]:
    """Reconcile `members` with the member list reported by this host's member, which is the first entry. If that member
    is not healthy, return `members` unchanged.

    Members that are in etcd's list but could not be queried are added. Unreachable hosts that are not in the list are
    removed, even if an old setting still mentions them. If etcd has lost data, its list cannot be trusted, so no hosts
    are removed.
    """
    own, *others = members
    if not own.serves or not own.lists:
        return members
    entries = [entry for entry in own.lists if entry.id != own.id]
    kept = []
    for member in others:
        entry = next((entry for entry in entries if _stands_for(member, entry)), None)
        if entry is not None or member.is_running or own.open_break:
            kept.append(replace(member, is_learner=entry.is_learner) if entry is not None else member)
    unasked = (
        MemberState(host=name_of(entry), name=name_of(entry), status=Status.SILENT, is_learner=entry.is_learner)
        for entry in entries
        if not any(_stands_for(member, entry) for member in others)
    )
    return [own, *kept, *unasked]


def _stands_for(member: MemberState, entry: Member) -> bool:
    if member.id:
        return member.id == entry.id
    return member.name == name_of(entry) or (
        bool(member.url) and _address(member.url) in map(_address, entry.client_urls)
    )


def _address(url: str) -> str:
    return str(Endpoint.parse(url)) if url else ""


def _own_member(facts: Facts) -> MemberState:
    stored = facts.stored if isinstance(facts.stored, StoredFacts) else None
    member = MemberState(
        host=HERE,
        name=facts.installation.name if facts.installation is not None else "this member",
        status=Status.RUNS if facts.etcd_processes else Status.STOPPED,
        is_examined=True,
        peer_urls=tuple(urls_of(facts.flags, ADVERTISED)),
        id=facts.identity.node_id,
        cluster_id=facts.identity.cluster_id,
    )
    if stored is not None:
        data = Data.NONE if facts.has_no_data else Data.DAMAGED if stored.is_damaged else Data.WHOLE
        member = replace(member, data=data, lists=stored.members, revision=stored.revision or 0)
    if (answer := facts.own_answer) is None or facts.live is None:
        return member
    status = facts.live.statuses[0][1]
    breaks = (
        [facts.earlier.why]
        if isinstance(facts.earlier, EarlierHistory) and not facts.earlier.suspected
        else [one.evidence for one in known(facts.breaks)]
    )
    return replace(
        _with_answer(member, answer),
        id=status.header.member_id,
        is_learner=status.is_learner,
        open_break=next(iter(breaks), "") if answer.serves else "",
    )


def _of_peer(peer: Peer) -> MemberState:
    member = MemberState(
        host=peer.name, name=peer.name, status=Status.RUNS if peer.listens else Status.SILENT, url=peer.url
    )
    return _with_answer(member, peer.answer) if isinstance(peer.answer, Answer) else member


def _with_answer(member: MemberState, answer: Answer) -> MemberState:
    return replace(
        member,
        status=Status.SERVES if answer.serves else Status.RUNS,
        url=answer.url,
        id=answer.member_id,
        cluster_id=answer.cluster_id,
        revision=answer.revision,
        lists=tuple(Member(m.member_id, m.peer_urls, m.name, m.client_urls, m.is_learner) for m in answer.members),
        peer_urls=member.peer_urls
        or next((m.peer_urls for m in answer.members if m.member_id == answer.member_id), ()),
    )


def _with_common_revision(members: list[MemberState], read: Mapping[str, MemberState]) -> dict[str, MemberState]:
    """Copy a member's recomputed hash to the other members that have the same data.

    To compare another cluster with this host, the probe asks one member of that cluster for its hash at this host's
    revision. The remaining members still have their original hashes, so they would wrongly appear to differ from that
    member.
    """
    serving = [member for member in members if member.serves and member.host in read]
    rehashed = [member for member in serving if read[member.host].hash != member.hash]
    return {
        member.host: replace(read[member.host], hash=read[equal.host].hash)
        for equal in rehashed
        for member in serving
        if member.hash is not None and serve_together(member, equal) and have_equal_hashes(member, equal) is not False
    }


def _as_read(member: MemberState, read: MemberState | None, own: MemberState) -> MemberState:
    """Return a member's state with the probe results in `read` merged into it.

    If this host has lost its data and the member has started as a new single-member cluster, assume that the member has
    lost its data too.
    """
    if read is not None:
        member = replace(member, hash=read.hash, log=read.log, revision=read.revision or member.revision)
        member = replace(member, open_break=member.open_break or read.open_break, blocked_links=read.blocked_links)
    is_new = len(member.lists) == 1 and member.log != RaftLog() and member.log.last.index >= member.revision
    return replace(member, open_break=member.open_break or own.open_break) if is_new else member


def _are_one(member: MemberState, other: MemberState) -> bool:
    """Check whether two entries describe the same member.

    Comparing IDs is not enough, because hosts that each restored a backup separately have identical IDs. They differ
    only in the names in their member lists, so these names are compared too.
    """
    has_same_names = not (member.lists and other.lists) or {m.name for m in member.lists} == {
        m.name for m in other.lists
    }
    answers = member.status is not Status.SILENT and other.status is not Status.STOPPED
    return (
        answers
        and bool(member.id)
        and (member.id, member.cluster_id) == (other.id, other.cluster_id)
        and has_same_names
    )
