"""Queries all hosts and builds the cluster state from their responses, without changing anything."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from backstay.formats.membership import Member
from backstay.history.heads import contained_in
from backstay.history.relation import Relation
from backstay.policy.key_loss import MAX_KEY_LOSS
from backstay.recover.sources.choice import OtherHostSources
from backstay.recover.sources.inventory import Inventory, merge, name_with_host
from backstay.remote.hosts import Hosts
from backstay.remote.links import with_blocked_links
from backstay.remote.recovery.inspection import (
    HostState,
    Role,
    ask_members,
    find_refusal,
    hash_own_member,
    inspect_host,
    list_sources,
    read_log_end,
)
from backstay.remote.recovery.request import Request
from backstay.verdict.membership import name_of, serving_clusters
from backstay.verdict.sources import has_overruled, replaces_salvage, usable_sources
from backstay.verdict.state import ClusterState, MemberState


@dataclass(frozen=True, slots=True)
class Observation:
    """The information collected from all hosts: their members and, once loaded, their recovery sources.

    `elsewhere` contains the members that a running cluster lists but that are not on any of `hosts`.
    """

    hosts: Mapping[str, HostState]
    elsewhere: tuple[MemberState, ...]
    inventories: Mapping[str, Inventory] = field(default_factory=dict)

    def having(self, *roles: Role) -> list[MemberState]:
        """Return the members of the hosts that have one of `roles`."""
        return [host.member for host in self.hosts.values() if host.role in roles]

    @property
    def state(self) -> ClusterState:
        """The cluster state on which the diagnosis (`decide`) is based. If a new host has the same name as an existing
        member, it takes that member's place.
        """
        members = self.having(Role.MEMBER, Role.NEW)
        names = {member.name for member in members}
        configured = {inventory.max_key_loss for inventory in self.inventories.values()} - {MAX_KEY_LOSS}
        return ClusterState(
            members=(*members, *(member for member in self.elsewhere if member.name not in names)),
            sources=merge(self.inventories.values()),
            has_all_sources=bool(self.inventories),
            max_key_loss=min(configured, default=MAX_KEY_LOSS),
        )

    def seen_from(self, founder: str) -> OtherHostSources:
        """Summarise the other hosts' data for `founder`, the host that creates the new cluster. That host uses the
        summary to report the data loss and to record which sources the recovery abandons.
        """
        state, others = self.state, [found for host, found in self.inventories.items() if host != founder]
        of_members = [source for source in state.sources if source.is_own and source.state is not None]
        result = OtherHostSources(
            compared=tuple(sorted({name for inventory in others for name in inventory.compared})),
            highest_revision=max((source.fingerprint.revision for source in of_members), default=0),
        )
        own = next((source for source in of_members if source.host == founder), None)
        if own is None or own.state is None:
            return result
        relations = {
            state.member_on(other.host).name: Relation.AHEAD
            if has_overruled(own, other) or replaces_salvage(state, own, other)
            else own.state.relation_to(other.state)
            for other in of_members
            if other is not own and other.state is not None
        }
        result = replace(
            result,
            agreeing=tuple(name for name, found in relations.items() if found.contains or found is Relation.BEHIND),
            disagreeing=tuple(
                name for name, found in relations.items() if found in (Relation.DIVERGED, Relation.UNRELATED)
            ),
        )
        usable = usable_sources(state)
        contained = contained_in(own.state, [source.state for source in usable if source.state is not None])
        if lacking := [source for source in usable if source.host != founder and source.state not in contained]:
            return replace(
                result, why_not_newest=f"{name_with_host(lacking[0])} has data that is missing from the result"
            )
        unread = {source.shared_name for source in self.inventories[founder].sources if source.state is None}
        return replace(result, contained=tuple(sorted({name for other in others for name in other.known} & unread)))


def observe_members(hosts: Hosts, request: Request) -> Observation:
    """Collect the state of every host's member, without reading recovery sources. Errors from the hosts are propagated."""
    found = hosts.run(lambda host: host.call(inspect_host, request, host.name))
    members = [state.member for state in found.values() if state.role is Role.MEMBER]
    elsewhere: dict[str, MemberState] = {}
    for cluster in serving_clusters(members):
        found |= _with_hashes(hosts, request, {member.host: found[member.host] for member in cluster})
        if unmatched := tuple(
            entry for entry in cluster[0].lists if not any(is_entry_of(entry, one) for one in members)
        ):
            answers = hosts[cluster[0].host].call(ask_members, request, unmatched)
            elsewhere |= {one.name: replace(one, host=f"the host running {one.name}") for one in answers}
    # Check the API servers only if all members are healthy, because they are not expected to be ready otherwise.
    if members and all(member.serves for member in members):
        found |= _with_refusals(hosts, request, {member.host: found[member.host] for member in members})
    else:
        found |= _with_later_logs(hosts, request, {one.host: found[one.host] for one in members if one.serves})
    linked = with_blocked_links(hosts, [found[member.host].member for member in members], request.data_dir)
    found |= {member.host: replace(found[member.host], member=member) for member in linked}
    return Observation(found, tuple(elsewhere.values()))


def with_sources(
    seen: Observation, hosts: Hosts, request: Request, names: list[str], *, reads_values: bool = False
) -> Observation:
    """List the recovery sources on the named hosts, and return the observation `seen` with these sources added. Members
    that are serving requests are read last, because they are still receiving writes.
    """
    inventories = dict(seen.inventories)
    for serves in (False, True):
        wanted = [name for name in names if seen.hosts[name].member.serves is serves]
        inventories |= hosts.run(
            lambda host: host.call(list_sources, request, seen.hosts[host.name].member, reads_values), wanted
        )
    return replace(seen, inventories=inventories)


def is_entry_of(entry: Member, member: MemberState) -> bool:
    """Check whether `entry` in a cluster's member list refers to the same host as `member`."""
    return name_of(entry) == member.name or not set(entry.peer_urls).isdisjoint(member.peer_urls)


def _with_hashes(hosts: Hosts, request: Request, cluster: Mapping[str, HostState]) -> dict[str, HostState]:
    """Ask each member of a running cluster to hash its data at the highest revision that any member reported, and
    return the updated states.

    A member that is lagging may have no hash. The result is empty if there is nothing to compare.
    """
    revision = max(state.member.revision for state in cluster.values())
    if len(cluster) < 2 or not revision:
        return {}
    hashes = hosts.run(lambda host: host.call(hash_own_member, request, cluster[host.name].member, revision), cluster)
    return {name: replace(state, member=replace(state.member, hash=hashes[name])) for name, state in cluster.items()}


def _with_later_logs(hosts: Hosts, request: Request, serving: Mapping[str, HostState]) -> dict[str, HostState]:
    """Query the healthy members again for their last Raft log entry, and return the updated states.

    The slowest member responded last to the first query, when the log had already grown. Without a second query, it
    would appear to be ahead of the others.
    """
    ends = hosts.run(lambda host: host.call(read_log_end, request), serving)
    logs = {name: one.member.log._replace(last=max(one.member.log.last, ends[name])) for name, one in serving.items()}
    return {name: replace(one, member=replace(one.member, log=logs[name])) for name, one in serving.items()}


def _with_refusals(hosts: Hosts, request: Request, serving: Mapping[str, HostState]) -> dict[str, HostState]:
    """Return the `serving` members that have no alarm, each updated with the status of its API server."""
    unalarmed = {name: state for name, state in serving.items() if not state.member.refusal}
    refusals = hosts.run(lambda host: host.call(find_refusal, request), unalarmed)
    return {name: replace(one, member=replace(one.member, refusal=refusals[name])) for name, one in unalarmed.items()}
