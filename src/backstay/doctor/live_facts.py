"""The facts that `doctor` collects by querying etcd members over the network. They are part of `facts.Facts`."""

from dataclasses import dataclass

from backstay.errors.unknown import Maybe
from backstay.etcd.messages.results import Member, MemberStatus
from backstay.text.values import hex_id
lazy from backstay.etcd.health import EndpointHealth


@dataclass(frozen=True, slots=True)
class Answer:
    """A member's response about itself and its cluster. `serves` is true if the member can serve linearizable reads,
    which require quorum.
    """

    name: str
    url: str
    serves: bool
    cluster_id: int
    revision: int
    raft_index: int
    members: tuple[Member, ...]
    member_id: int = 0
    is_proxy: bool = False
    """Whether the requests went through a proxy, which does not reveal the cluster's actual members."""

    @property
    def ids(self) -> frozenset[int]:
        """The IDs of all members of the cluster."""
        return frozenset(member.member_id for member in self.members)

    @property
    def names(self) -> tuple[str, ...]:
        """The names of all members, in the form accepted by `--gone`."""
        return tuple(member.name or hex_id(member.member_id) for member in self.members)

    @property
    def is_restored(self) -> bool:
        """Whether the cluster was created by a restore, judging by a revision that exceeds the Raft index. That is
        impossible without a restore, because each revision requires a Raft log entry.
        """
        return self.raft_index < self.revision


@dataclass(frozen=True, slots=True)
class Peer:
    """Another etcd member. `listens` is true if one of its ports accepts connections. `url` is empty if the member
    accepts only local clients.
    """

    name: str
    host: str
    url: str
    listens: bool
    answer: Maybe[Answer]
    is_unstarted: bool = False
    peer_url: str = ""


@dataclass(frozen=True, slots=True)
class LiveFacts:
    """The health of each member, and the responses from the endpoints that were specified or discovered on this host."""

    healths: tuple[EndpointHealth, ...]
    answers: tuple[Answer, ...] = ()
    was_late: bool = False
    """Whether all members responded, but only after several seconds."""

    @property
    def statuses(self) -> list[tuple[EndpointHealth, MemberStatus]]:
        """The members that returned a status."""
        return [(health, health.status) for health in self.healths if health.status is not None]

    @property
    def members(self) -> tuple[Member, ...]:
        """The member list from the first endpoint that responded, or an empty tuple."""
        return self.answers[0].members if self.answers else ()

    @property
    def serves(self) -> bool:
        """Whether any member serves linearizable reads."""
        return any(health.problem is None for health, _ in self.statuses)

    @property
    def cut_off(self) -> list[EndpointHealth]:
        """The voting members that have no leader while the rest of the cluster is serving requests."""
        voters = ((health, status) for health, status in self.statuses if not status.is_learner)
        return [health for health, status in voters if not status.leader] if self.serves else []
