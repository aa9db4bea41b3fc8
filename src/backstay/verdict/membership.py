"""Which members serve together, and which hosts belong to the cluster.

Names, ids and URLs that etcd computes or sets by default prove nothing: each restore without flags gets the same ones, and an
emptied member computes its old id again.
"""

from collections.abc import Callable, Iterable

from backstay.formats.membership import Member
from backstay.history.relation import Relation, compare
from backstay.snapshot.restore.members import DEFAULT_PEER_URLS
from backstay.text.values import hex_id
from backstay.verdict.state import ClusterState, MemberState, Source
from backstay.verdict.verdicts import Members


def name_of(member: Member) -> str:
    """The name of a member, or its id if it has not started yet."""
    return member.name or hex_id(member.id)


def serving_clusters(members: Iterable[MemberState]) -> list[Members]:
    """The members that serve, by cluster. The largest cluster comes first."""
    return _grouped((member for member in members if member.serves), serve_together)


def serve_together(one: MemberState, other: MemberState) -> bool:
    """Whether the two are different members of one list. A list or an id that is unknown contradicts nothing."""
    if not (one.lists and other.lists):
        return True
    if one.cluster_id != other.cluster_id or (one.id and one.id == other.id):
        return False
    if one.id and other.id and not (is_listed_by(one, other) and is_listed_by(other, one)):
        return False
    has_common_id = not {member.id for member in one.lists}.isdisjoint(member.id for member in other.lists)
    return has_common_id and not set(map(name_of, one.lists)).isdisjoint(map(name_of, other.lists))


def serving_without(member: MemberState, members: Iterable[MemberState]) -> Members:
    """Those of `members` that serve without `member`."""
    others = (other for other in members if other is not member and other.serves)
    return tuple(other for other in others if not (member.serves and serve_together(member, other)))


def is_listed_by(member: MemberState, other: MemberState) -> bool:
    """Whether raft takes `member` for a member of the cluster of `other`."""
    return member.cluster_id == other.cluster_id and any(listed.id == member.id for listed in other.lists)


def with_equal_data(state: ClusterState, cluster: Members) -> list[Members]:
    """The members of one serving cluster, by their data. The largest group comes first."""
    return _grouped(cluster, lambda one, other: not _have_other_data(state, one, other))


def members_with(state: ClusterState, source: Source) -> Members:
    """The members that have the data of `source`: those that serve it together, and those whose files have the same."""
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
    """Whether two members have the same data, by their HashKV; None if the hashes cannot be compared.

    All members are asked for one revision. So a member that answers with another one lacks writes. HashKV also covers old values,
    so it differs between members that have not made the same compaction yet.
    """
    if one.hash is None or other.hash is None:
        return None
    if one.hash.revision != other.hash.revision:
        return False
    return one.hash.value == other.hash.value if one.hash.compact_revision == other.hash.compact_revision else None


def is_majority(group: Members) -> bool:
    """Whether these members are enough to keep their cluster running."""
    voters = sum(not listed.is_learner for listed in group[0].lists)
    return 2 * sum(not member.is_learner for member in group) > voters


def can_be_joined(group: Members) -> bool:
    """Whether the cluster lists these members at the addresses at which they listen.

    A restore without flags lists its member at localhost. A joining member could never connect to it.
    """
    listed = ((member, entry) for member in group for entry in member.lists if entry.id == member.id)
    return all(not member.peer_urls or set(member.peer_urls) & set(entry.peer_urls) for member, entry in listed)


def find_stranger(state: ClusterState, first: MemberState, source: Source | None) -> MemberState | None:
    """A member with data that does not belong to the cluster of `first` and `source`. A mistyped host must not lose its data."""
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
    """Whether two serving members are proven to differ.

    A member may give no hash, for example because that takes too long. Then the records in its files decide.
    """
    if (are_equal := have_equal_hashes(one, other)) is not None:
        return not are_equal
    sources = filter(None, (state.data_of(one), state.data_of(other)))
    read = [data.state for data in sources if data.state and data.fingerprint.records and not data.state.is_partial]
    return len(read) > 1 and read[0].relation_to(read[1]) in (Relation.DIVERGED, Relation.UNRELATED)


def _addresses(members: Iterable[Member], own: Iterable[str] = ()) -> set[str]:
    """The peer URLs that can identify a cluster. etcd's default cannot, because every restore without flags has it."""
    return {*own, *(url for member in members for url in member.peer_urls)} - {DEFAULT_PEER_URLS}


def _was_restored_from(state: ClusterState, member: MemberState, first: MemberState) -> bool:
    """Whether `member` is a restored copy of the data of `first`.

    A restore without flags lists only the default address. Then only its data shows where it belongs.
    """
    theirs, ours = state.data_of(member), state.data_of(first)
    if _addresses(member.lists) or theirs is None or theirs.state is None or ours is None or ours.state is None:
        return False
    return theirs.state.relation_to(ours.state) not in (Relation.UNRELATED, Relation.UNKNOWN)


def _grouped(members: Iterable[MemberState], fit: Callable[[MemberState, MemberState], bool]) -> list[Members]:
    """`members` in groups within which all `fit` each other, the largest group first."""
    groups: list[list[MemberState]] = []
    for member in members:
        group = next((group for group in groups if all(fit(member, other) for other in group)), None)
        if group is None:
            groups.append([member])
        else:
            group.append(member)
    return sorted(map(tuple, groups), key=len, reverse=True)
