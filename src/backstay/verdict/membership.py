"""Determines which members are serving as one cluster, and which hosts belong to that cluster.

Matching names, IDs or URLs do not show that two members belong together if etcd chose those values by default. Every
restore without flags produces the same values, and a member whose disk was wiped gets its old ID again.
"""

from collections.abc import Callable, Iterable

from backstay.formats.membership import Member
from backstay.history.relation import Relation, compare
from backstay.snapshot.restore.members import DEFAULT_PEER_URLS
from backstay.text.values import hex_id
from backstay.verdict.state import ClusterState, MemberState, Source
from backstay.verdict.verdicts import Members


def name_of(member: Member) -> str:
    """Return a member's name, or its ID if the member has not started yet."""
    return member.name or hex_id(member.id)


def serving_clusters(members: Iterable[MemberState]) -> list[Members]:
    """Group the members that are serving requests by cluster, largest cluster first."""
    return _grouped((member for member in members if member.serves), serve_together)


def serve_together(one: MemberState, other: MemberState) -> bool:
    """Check whether `one` and `other` are two different members of the same cluster. Return True if either member list
    is unknown. Unknown member IDs are not checked.
    """
    if not (one.lists and other.lists):
        return True
    if one.cluster_id != other.cluster_id or (one.id and one.id == other.id):
        return False
    if one.id and other.id and not (is_listed_by(one, other) and is_listed_by(other, one)):
        return False
    has_common_id = not {member.id for member in one.lists}.isdisjoint(member.id for member in other.lists)
    return has_common_id and not set(map(name_of, one.lists)).isdisjoint(map(name_of, other.lists))


def serving_without(member: MemberState, members: Iterable[MemberState]) -> Members:
    """Return the other members that are serving requests, excluding any that serve in the same cluster as `member`."""
    others = (other for other in members if other is not member and other.serves)
    return tuple(other for other in others if not (member.serves and serve_together(member, other)))


def is_listed_by(member: MemberState, other: MemberState) -> bool:
    """Check whether Raft considers `member` to be part of the same cluster as `other`."""
    return member.cluster_id == other.cluster_id and any(listed.id == member.id for listed in other.lists)


def with_equal_data(state: ClusterState, cluster: Members) -> list[Members]:
    """Group the members of a running cluster by the data that they contain, largest group first."""
    return _grouped(cluster, lambda one, other: not _have_other_data(state, one, other))


def members_with(state: ClusterState, source: Source) -> Members:
    """Return the members that have the same data as `source`. A member qualifies if it serves that data as part of the
    same cluster, or if its files match the source.
    """
    groups = (group for cluster in serving_clusters(state.members) for group in with_equal_data(state, cluster))
    together = next((group for group in groups if source.is_own and state.member_on(source.host) in group), ())

    def has_copy(member: MemberState) -> bool:
        data = state.data_of(member)
        return (
            data is not None
            and source.state is not None
            and compare(data.fingerprint, source.fingerprint) is Relation.SAME
        )

    return tuple(member for member in state.members if member in together or has_copy(member))


def have_equal_hashes(one: MemberState, other: MemberState) -> bool | None:
    """Check whether two members have the same data by comparing their HashKV values. Return None if the hashes are not
    comparable.

    All members are asked for the hash at the same revision. If they respond with different revisions, one of them is
    missing writes, so the result is False. Hashes with different compact revisions are not comparable, because HashKV
    also covers old values.
    """
    if one.hash is None or other.hash is None:
        return None
    if one.hash.revision != other.hash.revision:
        return False
    return one.hash.value == other.hash.value if one.hash.compact_revision == other.hash.compact_revision else None


def is_majority(group: Members) -> bool:
    """Check whether the members in `group` form a quorum of their cluster."""
    voters = sum(not listed.is_learner for listed in group[0].lists)
    return 2 * sum(not member.is_learner for member in group) > voters


def can_be_joined(group: Members) -> bool:
    """Check whether a new member could join these members. This requires the member list to contain the peer URLs on
    which they actually listen.

    A restore without flags registers its member at localhost, where a joining member could never reach it.
    """
    listed = ((member, entry) for member in group for entry in member.lists if entry.id == member.id)
    return all(not member.peer_urls or set(member.peer_urls) & set(entry.peer_urls) for member, entry in listed)


def find_stranger(state: ClusterState, first: MemberState, source: Source | None) -> MemberState | None:
    """Return a member whose data belongs to a different cluster than the member `first` and the recovery source, or
    None if there is no such member.

    This prevents data loss if the operator specifies the wrong host by mistake.
    """
    addresses = {member.host: _addresses(member.lists, member.peer_urls) for member in state.members}
    ours = addresses[first.host] | _addresses(source.members if source else ())
    for _ in addresses:
        ours.update(*(known for known in addresses.values() if known & ours))
    suspects = (member for member in state.members if member.is_examined and member.lists and member is not first)
    for member in suspects:
        if not (state.is_empty(member) or addresses[member.host] & ours or _was_restored_from(state, member, first)):
            return member
    return None


def _have_other_data(state: ClusterState, one: MemberState, other: MemberState) -> bool:
    """Check whether two serving members are known to have different data.

    If a member does not provide a hash, for example because of a timeout, the records in its data files are compared
    instead.
    """
    if (are_equal := have_equal_hashes(one, other)) is not None:
        return not are_equal
    sources = filter(None, (state.data_of(one), state.data_of(other)))
    read = [data.state for data in sources if data.state and data.fingerprint.records and not data.state.is_partial]
    return len(read) > 1 and read[0].relation_to(read[1]) in (Relation.DIVERGED, Relation.UNRELATED)


def _addresses(members: Iterable[Member], own: Iterable[str] = ()) -> set[str]:
    """Return the peer URLs that can identify a cluster. etcd's default URL is excluded because every restore without
    flags uses it.
    """
    return {*own, *(url for member in members for url in member.peer_urls)} - {DEFAULT_PEER_URLS}


def _was_restored_from(state: ClusterState, member: MemberState, first: MemberState) -> bool:
    """Check whether `member` was restored without flags from the data of the member `first`.

    After such a restore, the member list contains only etcd's default peer URL. Comparing the data is then the only way
    to tell which cluster the member came from.
    """
    theirs, ours = state.data_of(member), state.data_of(first)
    if _addresses(member.lists) or theirs is None or theirs.state is None or ours is None or ours.state is None:
        return False
    return theirs.state.relation_to(ours.state) not in (Relation.UNRELATED, Relation.UNKNOWN)


def _grouped(members: Iterable[MemberState], fit: Callable[[MemberState, MemberState], bool]) -> list[Members]:
    """Partition `members` into groups in which every pair satisfies `fit`, largest group first."""
    groups: list[list[MemberState]] = []
    for member in members:
        group = next((group for group in groups if all(fit(member, other) for other in group)), None)
        if group is None:
            groups.append([member])
        else:
            group.append(member)
    return sorted(map(tuple, groups), key=len, reverse=True)
