"""The fact sheet rows for the members: their responses, addresses and peer connections."""

from collections.abc import Iterator
from statistics import median

from backstay.cluster.port_probe import LOSS_ATTEMPTS
from backstay.doctor.facts import Facts
from backstay.doctor.live_facts import Answer, Peer
from backstay.doctor.sheet.cells import Cell, CellDraft, Row, quoted, seconds_text
from backstay.doctor.vitals.episodes import REPEATS, Course
from backstay.doctor.vitals.log_events import EventKind
from backstay.doctor.vitals.member import Vitals
from backstay.doctor.vitals.symptoms import Sign, find_symptoms, settled_at
from backstay.errors.unknown import Unknown
from backstay.etcd.connection_options import share_an_endpoint
from backstay.etcd.health import LAG_LIMIT, EndpointHealth
from backstay.etcd.messages.results import AlarmType, Member, MemberStatus
from backstay.https.loopback import is_loopback
from backstay.text.plural import counted
from backstay.text.values import hex_id
from backstay.verdict.state import ClusterState, MemberState

_SHORT_ID = 6


def own_name(facts: Facts) -> str:
    """Return the name of this host's etcd member, or an empty string if there is none."""
    local = (member.name for member in facts.vitals if member.is_local)
    name = facts.installation.name if facts.installation is not None and facts.has_own_etcd else ""
    return next(local, name)


def _asked(facts: Facts) -> tuple[EndpointHealth, ...]:
    return facts.live.healths if facts.live is not None else ()


def _listed(facts: Facts) -> tuple[Member, ...]:
    return facts.live.members if facts.live is not None else ()


def is_own_host(facts: Facts) -> bool:
    """Check whether `doctor` searched for an etcd on this host and received no response."""
    is_asked_here = all(is_loopback(health.endpoint.host) for health in _asked(facts))
    return facts.discovery is not None and facts.own_answer is None and is_asked_here


def name_of(health: EndpointHealth, facts: Facts, own: str) -> str:
    """Return the name of the fact sheet column for an endpoint."""
    url = [str(health.endpoint)]
    if facts.has_own_etcd and facts.installation is not None and share_an_endpoint(url, facts.installation.client_urls):
        return own
    member_id = health.status.header.member_id if health.status is not None else None
    for member in _listed(facts):
        if member.member_id == member_id or (member_id is None and share_an_endpoint(url, member.client_urls)):
            return member.name or hex_id(member.member_id)
    for peer in facts.peers:
        if peer.url and share_an_endpoint(url, [peer.url]):
            return peer.name
    is_only = len(_asked(facts)) == 1
    return own if is_only and is_own_host(facts) else f"{health.endpoint.host}:{health.endpoint.port}"


def member_cells(facts: Facts, own: str) -> Iterator[Cell]:
    """Yield the cells for the members that were queried and for members known only from this host's files."""
    clusters = {answer.cluster_id for answer in facts.peer_answers}
    if facts.live is not None:
        clusters |= {status.header.cluster_id for _, status in facts.live.statuses}
    for health in _asked(facts):
        name = name_of(health, facts, own)
        yield from _answer(health, name, facts).cells(Row.ETCD, name, is_local=name == own)
        header = health.status.header if health.status is not None else None
        ids = (header.member_id, header.cluster_id) if header is not None else (0, 0)
        address = _address(f"{health.endpoint.host}:{health.endpoint.port}", *ids, are_apart=len(clusters) > 1)
        yield from address.cells(Row.ADDRESS, name, is_local=name == own)
    listed = _listed(facts) if facts.serves else ()
    for peer in facts.peers:
        if listed and not peer.listens and all(member.name != peer.name for member in listed):
            continue  # The peer is no longer a member of the cluster.
        yield from _answer_of_peer(peer).cells(Row.ETCD, peer.name, is_local=False)
        ids = (peer.answer.member_id, peer.answer.cluster_id) if isinstance(peer.answer, Answer) else (0, 0)
        yield from _address(peer.host, *ids, are_apart=len(clusters) > 1).cells(Row.ADDRESS, peer.name, is_local=False)
    readings = {member.name: member for member in facts.vitals}
    for name in dict.fromkeys((own, *readings)):
        draft = _failed_links(facts) if name == own else CellDraft()
        if name in readings:
            _add_connections(draft, readings[name], facts)
        yield from draft.cells(Row.PEERS, name, is_local=name == own)


def link_cells(name: str, member: MemberState) -> list[Cell]:
    """Return a cell that lists the failed connections from a member's host, or an empty list if all succeeded."""
    draft = CellDraft()
    _add_blocked_links(draft, member)
    return draft.cells(Row.PEERS, name)


def silence_cells(host: str, why: str) -> list[Cell]:
    """Return the cell for a host that could not be examined."""
    draft = CellDraft()
    draft.mark(why)
    return draft.cells(Row.SUPERVISOR, host, is_local=False)


def _add_blocked_links(draft: CellDraft, member: MemberState) -> None:
    for link in member.blocked_links:
        draft.mark(f"{link.url}: {quoted(link.why)}")


def _answer(health: EndpointHealth, name: str, facts: Facts) -> CellDraft:
    draft = CellDraft()
    status = health.status
    if status is not None and not status.leader:
        draft.mark("no leader")
    is_refused_as_learner = status is not None and status.is_learner and status.leader
    if health.problem is not None and not is_refused_as_learner:
        draft.mark(quoted(health.problem.why or health.problem.what))
    if status is None:
        return draft
    for alarm in health.alarms:
        draft.mark(f"alarm {alarm.alarm.name if isinstance(alarm.alarm, AlarmType) else alarm.alarm}")
    highest = max(other.raft_applied_index for _, other in facts.live.statuses) if facts.live is not None else 0
    if (lag := highest - status.raft_applied_index) > LAG_LIMIT:
        draft.mark(f"{lag:,} entries behind")
    draft.add(_role(status))
    for member in facts.vitals:
        if member.name == name and member.observation.reads:
            draft.add(f"reads take {seconds_text(median(member.observation.reads))}", is_unusual=member.reads_slowly)
    return draft


def _role(status: MemberStatus) -> str:
    if status.is_learner:
        return "learner"
    if not status.leader:
        return ""
    return "leader" if status.leader == status.header.member_id else "follower"


def _answer_of_peer(peer: Peer) -> CellDraft:
    draft = CellDraft()
    if isinstance(peer.answer, Unknown):
        draft.add(peer.answer.why, is_unusual=not peer.listens or bool(peer.url))
    elif peer.answer.serves:
        draft.add(f"serving revision {peer.answer.revision}")
    else:
        draft.mark("reachable but not serving")
    return draft


def _address(address: str, member_id: int, cluster_id: int, *, are_apart: bool) -> CellDraft:
    """Describe a member's address and ID. The cluster ID is added if the members reported different cluster IDs (`are_apart`)."""
    draft = CellDraft()
    draft.add(address)
    if member_id:
        draft.add(f"ID {hex_id(member_id)[:_SHORT_ID]}")
    if cluster_id and are_apart:
        draft.mark(f"cluster {hex_id(cluster_id)[:_SHORT_ID]}")
    return draft


def _failed_links(facts: Facts) -> CellDraft:
    """Describe the peer connection problems that `doctor` found from this host."""
    draft = CellDraft()
    if isinstance(facts.compared, ClusterState):
        for own in facts.compared.members[:1]:
            _add_blocked_links(draft, own)
    for failed in facts.wrong_certificates:
        draft.mark(f"{failed.url}: {quoted(failed.why)}")
    if not isinstance(facts.lost_connections, Unknown):
        for name, lost in facts.lost_connections.items():
            draft.mark(f"{lost} of {LOSS_ATTEMPTS} packets to {name} were lost" if lost else "")
    for answer in facts.serving_peers[:1]:
        if answer.members and facts.identity.node_id and facts.identity.node_id not in answer.ids:
            draft.mark(f"{answer.name} lists only {', '.join(sorted(answer.names))}")
    if facts.dropping_rule:
        draft.mark(f"its firewall drops new peer connections: {quoted(facts.dropping_rule)}")
    if facts.unused_peer_port is not None:
        draft.mark(f"no connections to port {facts.unused_peer_port}")
    return draft


def _add_connections(draft: CellDraft, member: Vitals, facts: Facts) -> None:
    """Add the peer connection metrics that the member itself reports."""
    if member.reading is None:
        return
    listed = _listed(facts)
    others = {hex_id(one.member_id) for one in listed if one.name} - {member.id}
    connected = others.intersection(member.reading.connected)
    if len(listed) == 1:
        draft.add("none")
    elif len(connected) < len(others):
        draft.mark(f"connected to {len(connected)} of {len(others)}")
    if member.load is not None and member.load.round_trips:
        draft.add(seconds_text(member.load.round_trip_seconds / member.load.round_trips) + " since startup")
    _add_lost_connections(draft, member, facts)
    elections = sum(period.gain.elections for period in member.last_hour)
    is_symptom = any(one.sign is Sign.ELECTIONS for one in find_symptoms(facts.vitals))
    if elections:
        draft.add(f"{counted(elections, 'election')} in the last hour", is_unusual=is_symptom and elections >= REPEATS)


def _add_lost_connections(draft: CellDraft, member: Vitals, facts: Facts) -> None:
    """Add the member's lost peer connections and failed peer messages to the cell.

    Lost connections are shown only if the cluster has a current symptom or an unhealthy member. Those lost before a
    running member last started are ignored.
    """
    is_unusual = any(one.course is not Course.OVER for one in find_symptoms(facts.vitals))
    is_unusual = is_unusual or any(health.problem is not None for health in _asked(facts))
    lost = [event for event in member.events(EventKind.PEER_LOST) if event.time > settled_at(facts.vitals)]
    if lost and is_unusual:
        relevant = [event for event in lost if "became inactive" in event.detail] or lost
        draft.mark(f"{counted(len(lost), 'connection')} lost in the last hour: {quoted(relevant[-1].detail)}")
    if member.watched_load is not None and (failed := member.watched_load.failed_messages):
        draft.add(f"{counted(failed, 'message')} to other members just failed", is_unusual=is_unusual)
