"""Chooses the member of a running cluster for a snapshot, and the members to compare it with.

The command line and jobs use this module. It changes nothing in the cluster, and closes all connections at the end of the
`with` block.
"""

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace

from backstay.errors import BackstayError
from backstay.etcd import Client
from backstay.etcd.connection_options import ConnectionOptions, Endpoint
from backstay.etcd.health import EndpointHealth, choose_snapshot_member, health_of
from backstay.etcd.messages.results import MemberStatus
from backstay.runtime.clock import Clock
from backstay.snapshot.save.hash_check import HashSource, answers_only_of
from backstay.snapshot.save.save import SnapshotSource
from backstay.text.values import MemberId


@dataclass(frozen=True, slots=True)
class ChosenMember:
    """The member to copy, its status, and a sentence that explains the choice (`why`)."""

    source: SnapshotSource
    endpoint: Endpoint
    why: str
    status: MemberStatus
    healths: tuple[EndpointHealth, ...]
    members_unknown: BackstayError | None = None
    """The error if the list of the other members could not be read."""


class _Clients:
    """One client per member, opened when it is first needed and closed together."""

    def __init__(self, options: ConnectionOptions, clock: Clock) -> None:
        self._options = options
        self._clock = clock
        self._clients: dict[Endpoint, Client] = {}

    def of(self, endpoint: Endpoint) -> Client:
        if endpoint not in self._clients:
            self._clients[endpoint] = Client(self._options.only(endpoint), clock=self._clock)
        return self._clients[endpoint]

    def hashes(self, endpoint: Endpoint, member_id: MemberId) -> HashSource:
        client = self.of(endpoint)
        return HashSource(str(endpoint), member_id, client.maintenance.hash_kv, client)

    def close(self) -> None:
        for client in self._clients.values():
            client.close()


@contextmanager
def running_source(
    options: ConnectionOptions,
    *,
    clock: Clock,
    with_others: bool = True,
    is_named: bool = True,
    sender: Endpoint | None = None,
) -> Iterator[ChosenMember]:
    """Choose a member among the endpoints of `options`. The snapshot can then be compared with all other members.

    If none of them has a quorum, the other members are tried, unless the endpoint `is_named`: then the user wants this copy.
    With a `sender`, that member is chosen. Raises `NoHealthyEndpoint`, or the error of the only endpoint.
    """
    with contextlib.closing(_Clients(options, clock)) as clients:
        healths = health_of([clients.of(endpoint) for endpoint in dict.fromkeys(options.endpoints)])
        choice = choose_snapshot_member(healths)
        voters, unknown = _voters(clients.of(choice.endpoint), healths)
        if sender is not None:
            choice = choose_snapshot_member(health_of([clients.of(sender)]))
        elif choice.health.read_revision is None:
            # Ask again: an election may be over, and a balancer may lead to another member.
            asked = [choice.endpoint, *(voters.values() if with_others and not is_named else ())]
            answers = health_of([clients.of(endpoint) for endpoint in dict.fromkeys(asked)])
            if serving := [health for health in answers if _serves_same_cluster(health, _status(choice.health))]:
                choice = choose_snapshot_member(serving)
        status, read = _status(choice.health), choice.health.read_revision
        own = status.header.member_id
        others = [clients.hashes(endpoint, member_id) for member_id, endpoint in voters.items() if member_id != own]
        compared = (replace(other, ask=answers_only_of(other.member_id, other.ask)) for other in others)
        source = SnapshotSource(
            stream=clients.of(choice.endpoint).maintenance.snapshot,
            hashes=clients.hashes(choice.endpoint, own),
            etcd_version=status.version,
            others=tuple(compared) if with_others else (),
            cluster_id=status.header.cluster_id,
            revision=read or status.header.revision,
            has_quorum=read is not None,
            is_alone=not others and unknown is None,
        )
        yield ChosenMember(source, choice.endpoint, choice.why, status, healths, unknown if with_others else None)


def _status(health: EndpointHealth) -> MemberStatus:
    assert health.status is not None, "only a member that has answered is chosen"
    return health.status


def _serves_same_cluster(health: EndpointHealth, known: MemberStatus) -> bool:
    """An address may have gone to another etcd. An emptied one even has the same ids, but a lower revision."""
    if health.status is None or health.read_revision is None or health.is_corrupt:
        return False
    return health.status.header.cluster_id == known.header.cluster_id and health.read_revision >= known.header.revision


def _voters(
    client: Client, healths: Sequence[EndpointHealth]
) -> tuple[Mapping[MemberId, Endpoint], BackstayError | None]:
    """The voting members that have an address, and the error if the list of members could not be read.

    Each member is asked at the endpoint that the user specified, or else at the first client URL that the member publishes.
    """
    statuses = {health.endpoint: health.status for health in healths if health.status is not None}
    passed_over = {status.header.member_id for status in statuses.values() if status.is_learner}
    endpoints: dict[MemberId, Endpoint] = {}
    for endpoint, status in statuses.items():
        if status.header.member_id not in passed_over:
            endpoints.setdefault(status.header.member_id, endpoint)
    unknown: BackstayError | None = None
    try:
        # A serializable read, because a cluster without a quorum needs its snapshot most.
        for member in client.cluster.members(linearizable=False).members:
            if member.member_id not in (*passed_over, *endpoints) and not member.is_learner and member.client_urls:
                endpoints.setdefault(member.member_id, Endpoint.parse(member.client_urls[0]))
    except BackstayError as problem:
        unknown = problem
    return endpoints, unknown
