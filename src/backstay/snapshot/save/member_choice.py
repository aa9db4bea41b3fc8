"""Select the member of a running cluster to snapshot, and the members to compare it with.

This module is used by the CLI and by jobs. It does not modify the cluster, and it closes all connections at the end of
the `with` block.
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
    """The member selected for a snapshot, with its status and the reason for the choice (`why`)."""

    source: SnapshotSource
    endpoint: Endpoint
    why: str
    status: MemberStatus
    healths: tuple[EndpointHealth, ...]
    members_unknown: BackstayError | None = None
    """The error that prevented the member list from being read, if any."""


class _Clients:
    """A pool of clients, one per endpoint, that are opened lazily and closed together."""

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
    """Select a member to snapshot from the endpoints in `options`. If `with_others` is true, also prepare to compare it
    with the other voting members.

    If none of the endpoints has quorum and `with_others` is true, the other members are tried too, unless the user
    specified the endpoints explicitly (`is_named`). If `sender` is given, that member is used.

    Raises `NoHealthyEndpoint` if no endpoint is usable. If there is only one endpoint, its own error is raised instead.
    """
    with contextlib.closing(_Clients(options, clock)) as clients:
        healths = health_of([clients.of(endpoint) for endpoint in dict.fromkeys(options.endpoints)])
        choice = choose_snapshot_member(healths)
        voters, unknown = _voters(clients.of(choice.endpoint), healths)
        if sender is not None:
            choice = choose_snapshot_member(health_of([clients.of(sender)]))
        elif choice.health.read_revision is None:
            # Retry, because an election may have finished or a load balancer may route to a different member.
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
    """Check whether an endpoint is healthy and still serves the same cluster.

    The address may have been reassigned to another etcd. The revision is checked too, because an etcd whose data has
    been wiped has the same IDs as before but a lower revision.
    """
    if health.status is None or health.read_revision is None or health.is_corrupt:
        return False
    return health.status.header.cluster_id == known.header.cluster_id and health.read_revision >= known.header.revision


def _voters(
    client: Client, healths: Sequence[EndpointHealth]
) -> tuple[Mapping[MemberId, Endpoint], BackstayError | None]:
    """Return the endpoints of the voting members, and the error if the member list could not be read.

    Each member is contacted at the endpoint that the user specified, or otherwise at its first advertised client URL.
    Members without an address are omitted.
    """
    statuses = {health.endpoint: health.status for health in healths if health.status is not None}
    passed_over = {status.header.member_id for status in statuses.values() if status.is_learner}
    endpoints: dict[MemberId, Endpoint] = {}
    for endpoint, status in statuses.items():
        if status.header.member_id not in passed_over:
            endpoints.setdefault(status.header.member_id, endpoint)
    unknown: BackstayError | None = None
    try:
        # Use a serializable read so that this still works without quorum, when a snapshot is needed most.
        for member in client.cluster.members(linearizable=False).members:
            if member.member_id not in (*passed_over, *endpoints) and not member.is_learner and member.client_urls:
                endpoints.setdefault(member.member_id, Endpoint.parse(member.client_urls[0]))
    except BackstayError as problem:
        unknown = problem
    return endpoints, unknown
