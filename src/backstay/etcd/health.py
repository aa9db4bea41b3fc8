"""Check the health of each endpoint and choose the member to take a snapshot from.

All checks are read-only.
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
"""How many Raft entries a member may lag behind the highest applied index and still be considered up to date."""

_HEALTH_KEY = b"health"
_PARALLEL = 8


@dataclass(frozen=True, slots=True)
class EndpointHealth:
    """The health of an endpoint. `status` is `None` if the status request failed.

    `problem` is the error from the first check that failed: the status request, a linearizable read (which requires
    quorum) or the alarm list.
    """

    endpoint: Endpoint
    status: MemberStatus | None = None
    alarms: tuple[Alarm, ...] = ()
    problem: errors.BackstayError | None = None
    read_revision: int | None = None
    """The revision confirmed by the linearizable read, or `None` if there is none."""

    @property
    def is_healthy(self) -> bool:
        """Whether the read succeeded and no member has an alarm, as in `etcdctl endpoint health`."""
        return self.problem is None and not self.alarms

    @property
    def is_corrupt(self) -> bool:
        """Whether a CORRUPT alarm is active for this member."""
        if self.status is None:
            return False
        own = self.status.header.member_id
        return any(alarm.alarm == AlarmType.CORRUPT and alarm.member_id == own for alarm in self.alarms)


@dataclass(frozen=True, slots=True)
class SnapshotChoice:
    """The member chosen for a snapshot, with a user-facing explanation of the choice."""

    health: EndpointHealth
    why: str

    @property
    def endpoint(self) -> Endpoint:
        """The endpoint of the chosen member."""
        return self.health.endpoint


def check_health(options: ConnectionOptions, *, clock: Clock | None = None) -> tuple[EndpointHealth, ...]:
    """Check all endpoints in `options` concurrently and return their health in the same order.

    Only client configuration errors are raised: `CredentialsUnreadable` and `CredentialsInvalid`.
    """
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(Client(options.only(endpoint), clock=clock)) for endpoint in options.endpoints]
        return health_of(clients)


def serves_reads(options: ConnectionOptions, *, clock: Clock | None = None) -> Maybe[bool]:
    """Check whether the member in `options` serves linearizable reads. Return `Unknown` if there is a TLS or
    certificate error.

    No password is needed, because etcd confirms quorum before it checks the permissions for a read.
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
    """Like `check_health`, but use an existing client for each endpoint. The clients are left open."""
    with ThreadPoolExecutor(min(_PARALLEL, len(clients)), thread_name_prefix="backstay-health") as pool:
        return tuple(pool.map(_check, clients))


def _check(client: Client) -> EndpointHealth:
    """Check one endpoint by requesting its status, a linearizable read and its alarms."""
    (endpoint,) = client.options.endpoints
    status: MemberStatus | None = None
    revision: int | None = None
    try:
        status = client.maintenance.status()
        try:
            revision = client.kv.range(_HEALTH_KEY, keys_only=True).header.revision
        except errors.PermissionDenied:  # A permission error shows that the member has quorum and is up to date.
            revision = client.maintenance.status().header.revision
        return EndpointHealth(endpoint, status, client.maintenance.alarms(), read_revision=revision)
    except errors.CredentialsUnreadable, errors.CredentialsInvalid:
        raise  # This is a client problem, not an endpoint problem.
    except errors.BackstayError as problem:
        return EndpointHealth(endpoint, status, (), problem, revision)


def choose_snapshot_member(healths: Sequence[EndpointHealth]) -> SnapshotChoice:
    """Choose the best member for a snapshot: an up-to-date healthy follower, otherwise the leader, otherwise any member
    that responds.

    Learners and members with a CORRUPT alarm are skipped, and lagging members are avoided. If quorum is lost, the
    member with the highest applied index is chosen, because its data is what an administrator needs for a recovery.
    `why` explains the choice.

    If no member is suitable, raise `NoHealthyEndpoint` with the result from each endpoint. If there is only one
    endpoint and its check failed, raise that error instead.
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
