"""Checks the health of each endpoint, and chooses the member from which to take a snapshot.

The checks never change anything.
"""

import contextlib
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace

from backstay import errors
from backstay.errors.unknown import Maybe, Unknown
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions, Endpoint
from backstay.etcd.messages.results import Alarm, AlarmType, MemberStatus
from backstay.runtime.clock import Clock
from backstay.text.plural import counted
from backstay.text.values import hex_id

LAG_LIMIT = 1000
"""If a member's applied index is lower than the highest applied index by more than this number, the member is not up to date."""

_HEALTH_KEY = b"health"
_PARALLEL = 8


@dataclass(frozen=True, slots=True)
class EndpointHealth:
    """The health of one endpoint. `status` is None if it did not answer the status call.

    `problem` is the error of the first failed check: the status, a linearizable read (which needs a quorum), or the alarms.
    """

    endpoint: Endpoint
    status: MemberStatus | None = None
    alarms: tuple[Alarm, ...] = ()
    problem: errors.BackstayError | None = None
    read_revision: int | None = None
    """The revision of the linearizable read; None if it has failed."""

    @property
    def is_healthy(self) -> bool:
        """The result of `etcdctl endpoint health`: the read works, and no member has an alarm."""
        return self.problem is None and not self.alarms

    @property
    def is_corrupt(self) -> bool:
        """Whether a CORRUPT alarm names this member."""
        if self.status is None:
            return False
        own = self.status.header.member_id
        return any(alarm.alarm == AlarmType.CORRUPT and alarm.member_id == own for alarm in self.alarms)


@dataclass(frozen=True, slots=True)
class SnapshotChoice:
    """The member to copy, and the reason as a sentence for users."""

    health: EndpointHealth
    why: str

    @property
    def endpoint(self) -> Endpoint:
        """Where the member listens."""
        return self.health.endpoint


def check_health(options: ConnectionOptions, *, clock: Clock | None = None) -> tuple[EndpointHealth, ...]:
    """The health of every endpoint of `options`, in their order; all are checked at the same time.

    Raises only errors of the client's own configuration: `CredentialsUnreadable`, `CredentialsInvalid`.
    """
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(Client(options.only(endpoint), clock=clock)) for endpoint in options.endpoints]
        return health_of(clients)


def serves_reads(options: ConnectionOptions, *, clock: Clock | None = None) -> Maybe[bool]:
    """Whether the member at `options` serves linearizable reads. Unknown if the certificates do not fit.

    This needs no password: etcd confirms its quorum before it checks the permissions for a read.
    """
    try:
        with Client(replace(options, credentials=options.credentials.without_login()), clock=clock) as client:
            client.kv.range(_HEALTH_KEY, keys_only=True)
    except errors.PermissionDenied, errors.AuthenticationFailed:
        return True
    except (errors.EndpointTls, errors.CredentialsInvalid, errors.CredentialsUnreadable) as problem:
        return Unknown(what=f"whether {options.endpoints[0]} is accepting requests", why=str(problem))
    except errors.BackstayError:
        return False
    return True


def health_of(clients: Sequence[Client]) -> tuple[EndpointHealth, ...]:
    """Like `check_health`, with an open client for each endpoint; the clients stay open."""
    with ThreadPoolExecutor(min(_PARALLEL, len(clients)), thread_name_prefix="backstay-health") as pool:
        return tuple(pool.map(_check, clients))


def _check(client: Client) -> EndpointHealth:
    """The health of one endpoint: its status, a linearizable read, and the alarms."""
    (endpoint,) = client.options.endpoints
    status: MemberStatus | None = None
    revision: int | None = None
    try:
        status = client.maintenance.status()
        try:
            revision = client.kv.range(_HEALTH_KEY, keys_only=True).header.revision
        except errors.PermissionDenied:  # if etcd can refuse the read, it has a quorum, and has caught up
            revision = client.maintenance.status().header.revision
        return EndpointHealth(endpoint, status, client.maintenance.alarms(), read_revision=revision)
    except errors.CredentialsUnreadable, errors.CredentialsInvalid:
        raise  # a problem of this client, not of the endpoint
    except errors.BackstayError as problem:
        return EndpointHealth(endpoint, status, (), problem, revision)


def choose_snapshot_member(healths: Sequence[EndpointHealth]) -> SnapshotChoice:
    """The best member to copy: a healthy follower that is up to date, else the leader, else any member that answers.

    Learners, members with a CORRUPT alarm, and members far behind are skipped. Without a quorum, the member with the highest
    applied index is chosen, and `why` says so: in that case an administrator needs exactly this copy. Raises
    `NoHealthyEndpoint` with the answer of each endpoint.
    """
    answering = [health for health in healths if health.status is not None and not health.is_corrupt]
    voters = [health for health in answering if health.status is not None and not health.status.is_learner]
    serving = [health for health in voters if health.problem is None]
    if not voters:
        raise _none_fit(healths)
    highest = max(_applied(health) for health in voters)
    if serving:
        close = [health for health in serving if highest - _applied(health) <= LAG_LIMIT]
        followers = [health for health in close if health.status is not None and not health.status.is_leader]
        if followers:
            best = max(followers, key=_applied)
            return SnapshotChoice(
                best,
                f"{_name(best)} is a healthy follower{_lag(best, highest)}; using a follower avoids extra load on "
                "the leader",
            )
        leaders = [health for health in close if health.status is not None and health.status.is_leader]
        if leaders:
            alone = " and the only endpoint specified" if len(healths) == 1 else "; no healthy follower is up to date"
            return SnapshotChoice(leaders[0], f"{_name(leaders[0])} is the leader{alone}")
        best = max(serving, key=_applied)
        return SnapshotChoice(
            best,
            f"{_name(best)} is {highest - _applied(best)} entries behind, but is the most up-to-date member that can "
            "serve reads",
        )
    best = max(voters, key=_applied)
    text = best.problem.why or best.problem.what if best.problem is not None else "no response"
    return SnapshotChoice(
        best,
        f"no member is serving reads ({text}); {_name(best)} has applied the most entries but may be missing the latest writes",
    )


def _applied(health: EndpointHealth) -> int:
    return health.status.raft_applied_index if health.status is not None else -1


def _lag(health: EndpointHealth, highest: int) -> str:
    behind = highest - _applied(health)
    return f" ({counted(behind, 'entry', 'entries')} behind)" if behind else ""


def _name(health: EndpointHealth) -> str:
    member = f" (member {hex_id(health.status.header.member_id)})" if health.status is not None else ""
    return f"{health.endpoint}{member}"


def _none_fit(healths: Sequence[EndpointHealth]) -> errors.BackstayError:
    if len(healths) == 1 and healths[0].problem is not None:
        return healths[0].problem
    text = []
    for health in healths:
        if health.is_corrupt:
            verdict = "etcd has raised a CORRUPT alarm for this member"
        elif health.status is not None and health.status.is_learner:
            verdict = "this member is a learner and cannot provide snapshots"
        elif health.problem is not None:
            verdict = health.problem.why or health.problem.what
        else:
            verdict = "no response"
        text.append(f"{health.endpoint}: {verdict}")
    return errors.NoHealthyEndpoint("no member can provide a snapshot", why="; ".join(text))
