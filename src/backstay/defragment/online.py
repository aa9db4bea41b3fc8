"""Defragment a running cluster, one member at a time.

etcd keeps defragmenting even after its client has timed out. The next member therefore starts only after the previous
one has reported success and is serving reads again. A timeout aborts the whole round.

Two concurrent rounds would make two members unavailable, so `run_round` holds a lock: the key `LOCK`, attached to a
lease. If etcd is out of space, that key cannot be written, so the round runs without the lock.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from backstay import errors
from backstay.cluster.start_timeouts import WITHOUT_LEADER
from backstay.defragment.leadership import hand_over
from backstay.defragment.plan import Round, Turn, round_of
from backstay.defragment.room import disk_space, require_room_for_copy
from backstay.defragment.rules import DiskSpace, Rules, Skip, reason_to_skip, require_safe
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.etcd.member_addresses import locate_members
from backstay.etcd.messages.results import AlarmType, Member
from backstay.etcd.messages.transactions import Compare, Operation
from backstay.etcd.recipes.session import Session
from backstay.runtime.clock import Clock
from backstay.runtime.wait import poll, retry

LOCK = b"/backstay/maintenance"
WAIT_SECONDS = 600.0
CATCHING_UP_SECONDS = 60.0
_LEASE_SECONDS = 60
_POLL_SECONDS = 0.5
_READ_KEY = b"health"
_UNKNOWN_OUTCOMES = (errors.DeadlineExceeded, errors.StreamBroken, errors.EndpointUnreachable)

SaveHistory = Callable[[ConnectionOptions, int], None]
"""A callback that saves the changes up to a revision before a compaction discards them permanently. It may raise
`CompactionRefused`.
"""


@dataclass(frozen=True, slots=True)
class Defragmented:
    """The result of defragmenting one member: its database size in bytes before and after, and how long it was unavailable."""

    name: str
    endpoint: str
    before: int
    after: int
    seconds: float
    new_leader: str = ""
    """The member to which leadership was transferred before defragmenting, if any."""


def plan_round(options: ConnectionOptions, clock: Clock) -> Round:
    """Plan a defragmentation round over all members of the cluster. Raise `DefragmentRefused` if a member is unhealthy;
    connection errors are propagated.
    """
    with Client(options, clock=clock) as client:
        try:
            members = client.cluster.members().members
        except errors.BackstayError as problem:
            if isinstance(problem, WITHOUT_LEADER):
                # If the cluster has no leader, try planning with a non-linearizable member list. This raises a more
                # helpful error, which identifies the unhealthy member.
                _planned(client.cluster.members(linearizable=False).members, options, clock)
            raise
    return _planned(members, options, clock)


def _planned(members: Sequence[Member], options: ConnectionOptions, clock: Clock) -> Round:
    located = locate_members(members, options, clock)
    silent = [member for member in members if member.member_id not in located]
    if silent:
        raise errors.DefragmentRefused(
            "cannot defragment the cluster because a member is unhealthy",
            where=silent[0].name or "a new member",
            why="it does not have a TLS endpoint"
            if silent[0].client_urls
            else "the member was added to the cluster but never started",
        )
    return round_of(members, [located[member.member_id] for member in members])


def require_permission(options: ConnectionOptions, planned: Round, clock: Clock) -> None:
    """Raise `PermissionDenied` unless the user is allowed to defragment.

    A successful compaction would not show this, because any user can compact. The check calls HashKV instead, which
    requires the root role just as defragmentation does.
    """
    with Client(options.only(planned.turns[0].endpoint), clock=clock) as client:
        client.maintenance.hash_kv()


def compact(options: ConnectionOptions, revision: int, clock: Clock, save_history: SaveHistory) -> None:
    """Call `save_history` and then compact the revision history before `revision`. This does not affect the current
    values of keys. It is not an error if the history has already been compacted.
    """
    save_history(options, revision)
    with Client(options, clock=clock) as client, suppress(errors.RevisionCompacted):
        client.kv.compact(revision, physical=True)


def _turn_of(
    options: ConnectionOptions,
    planned: Round,
    turn: Turn,
    clock: Clock,
    *,
    must_follow: bool,
    require_lock: Callable[[], None],
    rules: Rules | None = None,
) -> Defragmented:
    """Defragment one member. `planned` must be an up-to-date plan for the cluster.

    A leader first tries to transfer leadership, unless the cluster is out of space or too busy with writes. With
    `must_follow`, the transfer is attempted even in a busy cluster, and a member that remains the leader is not
    defragmented.
    """
    require_lock()
    successor = hand_over(options, planned, turn, clock, must_follow=must_follow) if turn.is_leader else ""
    if successor:
        present = _wait_for_all(options, clock)
        if rules is not None:
            require_safe(present, rules)
        require_lock()
    return replace(_defragment(options, turn, clock, must_follow=must_follow), new_leader=successor)


def _defragment(options: ConnectionOptions, turn: Turn, clock: Clock, *, must_follow: bool) -> Defragmented:
    """Defragment one member and wait until it serves reads again. Raise `DefragmentUnfinished` if it does not recover."""
    begun = clock.monotonic()
    with Client(replace(options.only(turn.endpoint), long_timeout_seconds=WAIT_SECONDS), clock=clock) as client:
        status = client.maintenance.status()
        if must_follow and status.is_leader:
            raise errors.DefragmentRefused(
                f"member {turn.name} cannot be defragmented while it is the leader, because this host cannot check "
                "its disk space",
                where=str(turn.endpoint),
            )
        if turn.member_id not in (None, status.header.member_id):
            raise errors.DefragmentRefused(
                f"a different member is now responding at the address of {turn.name}",
                where=str(turn.endpoint),
                next_step="specify each member's address with --endpoints instead of a load balancer address",
            )
        try:
            client.maintenance.defragment(timeout_seconds=WAIT_SECONDS)
        except _UNKNOWN_OUTCOMES as problem:
            raise _unfinished(turn, f"the member may still be defragmenting: {problem.what}") from problem
        last_response = clock.monotonic()
        for _ in poll(clock, timeout=begun + 2 * WAIT_SECONDS - clock.monotonic(), interval=_POLL_SECONDS):
            after = _size_when_serving(client)
            if after is not None:
                return Defragmented(turn.name, str(turn.endpoint), turn.size, after, clock.monotonic() - begun)
            # This host cannot take backups or send alerts while it waits. Give up early if the member stops responding
            # to status requests.
            with suppress(errors.BackstayError):
                client.maintenance.status()
                last_response = clock.monotonic()
            if clock.monotonic() - last_response > CATCHING_UP_SECONDS:
                raise _unfinished(turn, "the member has finished but is now unreachable")
    raise _unfinished(turn, "the member has finished but is not serving reads")


def _wait_for_all(options: ConnectionOptions, clock: Clock) -> Round:
    """Wait until all members are healthy and return their current state. A member that was just defragmented may need
    time to catch up.
    """
    return retry(
        lambda: plan_round(options, clock),
        clock,
        on=(errors.BackstayError,),
        timeout=CATCHING_UP_SECONDS,
        interval=_POLL_SECONDS,
    )


def _unfinished(turn: Turn, why: str) -> errors.BackstayError:
    return errors.DefragmentUnfinished(
        f"member {turn.name} has not become healthy again since its defragmentation started",
        where=str(turn.endpoint),
        why=f"{why}; the remaining members were not defragmented",
    )


def _size_when_serving(client: Client) -> int | None:
    try:
        client.kv.range(_READ_KEY, count_only=True)
        return client.maintenance.status().database_size_bytes
    except errors.BackstayError:
        return None


def _disarm(options: ConnectionOptions, clock: Clock) -> int:
    """Disarm the NOSPACE alarms so that the cluster accepts writes again, and return the number of alarms."""
    with Client(options, clock=clock) as client:
        raised = client.maintenance.alarms(AlarmType.NOSPACE)
        for alarm in raised:
            client.maintenance.deactivate_alarm(alarm.member_id, AlarmType.NOSPACE)
    return len(raised)


def run_round(
    options: ConnectionOptions,
    planned: Round,
    clock: Clock,
    *,
    report: Callable[[Defragmented], None],
    save_history: SaveHistory | None = None,
    root: Path | None = None,
    rules: Rules | None = None,
    skip: Callable[[Turn, Skip], None] = lambda turn, why: None,
) -> int:
    """Defragment the members, calling `report` after each one, and return the number of alarms that were disarmed.

    If `save_history` is given, the round starts with a compaction. `root` is this host's root directory, used to check
    the disk space of local members. Scheduled rounds pass `rules`, and `skip` is called for each member that the rules
    exclude.

    This function can raise `ClusterBusy`, `CompactionRefused`, `TargetFull`, `DefragmentRefused` and
    `DefragmentUnfinished`.
    """
    if rules is not None:
        require_safe(planned, rules)
    with _alone(options, planned, clock) as require_lock:
        if save_history is not None:
            require_permission(options, planned, clock)
            compact(options, planned.revision, clock, save_history)
        waiting = {turn.member_id for turn in planned.turns}
        without_space: set[int | None] = set()
        while waiting:
            # Plan again so that the leader is still defragmented last if leadership has changed.
            present = _wait_for_all(options, clock)
            turn = next((turn for turn in present.turns if turn.member_id in waiting), None)
            if turn is None:
                break
            waiting.remove(turn.member_id)
            must_follow = False
            if rules is not None:
                require_safe(present, rules)
                space = DiskSpace.UNKNOWN if root is None else disk_space(turn, root)
                if why := reason_to_skip(turn, space, rules, members=len(present.turns)):
                    skip(turn, why)
                    if space is DiskSpace.LACKING:
                        without_space.add(turn.member_id)
                    continue
                must_follow = space is DiskSpace.UNKNOWN
            elif root is not None:
                with Client(options.only(turn.endpoint), clock=clock) as member:
                    require_room_for_copy(member, root)
            # A member whose disk is almost full must not become the leader.
            eligible = replace(present, turns=tuple(one for one in present.turns if one.member_id not in without_space))
            report(
                _turn_of(
                    options, eligible, turn, clock, must_follow=must_follow, require_lock=require_lock, rules=rules
                )
            )
        return _disarm(options, clock) if planned.has_no_space else 0


@contextmanager
def _alone(options: ConnectionOptions, planned: Round, clock: Clock) -> Iterator[Callable[[], None]]:
    """Hold the cluster-wide defragmentation lock. Yield a function that raises `DefragmentRefused` if the lock has been
    lost.

    The lock is not taken during a NOSPACE alarm, because its key cannot be written.
    """
    if planned.has_no_space:
        yield lambda: None
        return
    # Connect to all members so that the lease can be renewed while one member is blocked.
    every_member = replace(options, endpoints=tuple(turn.endpoint for turn in planned.turns))
    with Client(every_member, clock=clock) as client, Session(client, ttl_seconds=_LEASE_SECONDS) as session:
        free = Compare.version(LOCK, "=", 0)
        if not client.kv.txn((free,), (Operation.put(LOCK, b"defragment", lease=session.lease_id),)).succeeded:
            raise errors.ClusterBusy(
                "another process is defragmenting this cluster", where=LOCK.decode(),
                why=f"that process holds the defragmentation lock (etcd key {LOCK.decode()})",
                next_step="wait for the other process to finish; if that process was killed, the lock will expire "
                "after one minute",
            )  # fmt: skip

        def require_lock() -> None:
            if [item.lease for item in client.kv.range(LOCK).items] != [session.lease_id]:
                raise errors.DefragmentRefused(
                    "the defragmentation lock in etcd was lost, so the remaining members were not defragmented",
                    where=LOCK.decode(),
                    next_step="check that no other process is defragmenting this cluster, then try again",
                )

        yield require_lock
