"""Commands for etcd's leases, locks and elections: `backstay ctl lease`, `ctl lock` and `ctl elect`.

Lease IDs are hexadecimal.
"""

import contextlib
from collections.abc import Iterator

from backstay import errors
from backstay.cli.commands.ctl.decorator import (
    BAD_ARGUMENTS,
    BAD_CONNECTION,
    Ctl,
    arguments,
    bad_arguments,
    ctl_command,
    etcd_message,
    flag,
    number,
    print_line,
)
from backstay.cli.commands.ctl.kv import hex_argument
from backstay.cli.commands.ctl.signals import interruptible, terminable, uninterrupted
from backstay.cli.commands.ctl.watch import run_program
from backstay.cli.error_handler import EtcdctlFailure
from backstay.cli.options.shared import EtcdFormat
from backstay.cli.output.etcdctl import golang
from backstay.cli.output.etcdctl.kv import (
    grant_answer,
    keep_alive_answer,
    leases_answer,
    range_answer,
    revoke_answer,
    time_to_live_answer,
)
from backstay.etcd.client import Client
from backstay.etcd.messages import methods
from backstay.etcd.messages.results import Header
from backstay.etcd.pb import kv_pb2 as kv
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.etcd.recipes.lock_and_election import Candidate, Leaders
from backstay.etcd.recipes.session import DEFAULT_TTL_SECONDS, RETRY_SECONDS, Session
from backstay.etcd.threads import pause
from backstay.runtime.clock import SystemClock
from backstay.runtime.wait import poll

_BAD_ID = "bad lease ID arg"
NOT_FOUND = "etcdserver: requested lease not found"


@ctl_command(changes=True, examples="backstay ctl lease grant 60")
@arguments("TTL")
def grant(*, ctl: Ctl, words: tuple[str, ...]) -> None:
    """Create a lease that expires after TTL seconds unless it is renewed."""
    if len(words) != 1:
        bad_arguments("lease grant command needs TTL argument")
    try:
        ttl = golang.integer(words[0])
    except ValueError as problem:
        raise EtcdctlFailure(f"bad TTL ({problem})", BAD_ARGUMENTS) from None
    with ctl.client() as client, _failing("failed to grant lease"):
        response = ctl.change(
            client, methods.LEASE_GRANT, rpc.LeaseGrantRequest(TTL=ttl), f"grant a lease with a TTL of {ttl} seconds"
        )
    if response is not None:  # fmt: skip
        ctl.show(grant_answer(response, is_hex=ctl.is_hex))


@ctl_command(changes=True, examples="backstay ctl lease revoke 7dbd9c1e0a2f4b11")
@arguments("LEASE")
def revoke(*, ctl: Ctl, words: tuple[str, ...]) -> None:
    """Revoke LEASE and delete the keys attached to it."""
    if len(words) != 1:
        bad_arguments("lease revoke command needs 1 argument")
    lease = hex_argument(words[0], _BAD_ID)
    with ctl.client() as client, _failing("failed to revoke lease"):
        plan = f"revoke the lease {words[0]} and delete its keys"
        response = ctl.change(client, methods.LEASE_REVOKE, rpc.LeaseRevokeRequest(ID=lease), plan)
    if response is not None:
        ctl.show(revoke_answer(lease, response, is_hex=ctl.is_hex))


@ctl_command(failure=BAD_CONNECTION, examples="backstay ctl lease timetolive 7dbd9c1e0a2f4b11 --keys")
@arguments("LEASE")
@flag("--keys", "with_keys", help="Also list the keys attached to the lease.")
def time_to_live(*, ctl: Ctl, words: tuple[str, ...], with_keys: bool) -> None:
    """Print the granted and remaining TTL of LEASE."""
    if len(words) != 1:
        bad_arguments("lease timetolive command needs lease ID as argument")
    lease = hex_argument(words[0], _BAD_ID)
    with ctl.client() as client:
        response = client.exchange(methods.LEASE_TIME_TO_LIVE, rpc.LeaseTimeToLiveRequest(ID=lease, keys=with_keys))
    ctl.show(time_to_live_answer(response, is_hex=ctl.is_hex, with_keys=with_keys))


@ctl_command(failure=BAD_CONNECTION, examples="backstay ctl lease list")
@arguments("")
def list_leases(*, ctl: Ctl, words: tuple[str, ...]) -> None:
    """List all active leases."""
    with ctl.client() as client:
        response = client.exchange(methods.LEASE_LEASES, rpc.LeaseLeasesRequest())
    ctl.show(leases_answer(response, is_hex=ctl.is_hex))


@ctl_command(
    failure=BAD_CONNECTION,
    examples="""
    backstay ctl lease keep-alive 7dbd9c1e0a2f4b11
    backstay ctl lease keep-alive --once 7dbd9c1e0a2f4b11
    """,
)
@arguments("LEASE")
@flag("--once", help="Renew the lease once and exit.")
def keep_alive(*, ctl: Ctl, words: tuple[str, ...], once: bool) -> None:
    """Keep renewing LEASE until it expires or is revoked, or the command is interrupted."""
    if len(words) != 1:
        bad_arguments("lease keep-alive command needs lease ID as argument")
    lease = hex_argument(words[0], _BAD_ID)
    with interruptible(), ctl.client() as client:
        response = client.lease.renew(lease)
        while response.TTL > 0:
            ctl.show(keep_alive_answer(response, is_hex=ctl.is_hex))
            if once:
                return
            response = _renew_later(client, response)
    if once:
        raise EtcdctlFailure(NOT_FOUND, BAD_CONNECTION)
    if ctl.form is EtcdFormat.SIMPLE:
        print_line(f"lease {lease & 0xFFFFFFFFFFFFFFFF:016x} expired or revoked.")


def _renew_later(client: Client, last: rpc.LeaseKeepAliveResponse) -> rpc.LeaseKeepAliveResponse:
    """Wait for a third of the lease's TTL and then renew it. Transient errors are retried until the lease may have expired."""
    pause(last.TTL / 3)
    for _ in poll(SystemClock(), timeout=last.TTL * 2 / 3, interval=RETRY_SECONDS):
        try:
            return client.lease.renew(last.ID, timeout_seconds=last.TTL / 3)
        except errors.BackstayError as problem:
            if not problem.kind.retryable:
                raise
    return client.lease.renew(last.ID)


@contextlib.contextmanager
def _failing(what: str) -> Iterator[None]:
    """Prefix etcd's error messages with `what`, as etcdctl does."""
    try:
        yield
    except errors.BackstayError as problem:
        reason = etcd_message(problem)
        if reason is None:
            raise
        raise EtcdctlFailure(f"{what} ({reason})", 1) from problem


LOCK_TTL_SECONDS = 10


@ctl_command(
    examples="""
    backstay ctl lock migration
    backstay ctl lock migration --ttl 30 -- sh -c 'echo held as $ETCD_LOCK_KEY'
    """
)
@arguments("NAME [-- PROGRAM [ARGS]...]")
@number(
    "--ttl",
    default=LOCK_TTL_SECONDS,
    help="The TTL of the lock in seconds. If this command is killed, the lock expires within this time.",
)
def lock(*, ctl: Ctl, words: tuple[str, ...], ttl: int) -> int:
    """Acquire the lock NAME and hold it until interrupted, or while PROGRAM runs.

    ETCD_LOCK_KEY and ETCD_LOCK_REV are set in PROGRAM's environment, and the command exits with PROGRAM's exit status. As with
    etcdctl, sending a signal to this command does not stop PROGRAM, and the lock is held until PROGRAM exits. If the command
    receives a signal while waiting for the lock, it exits with status 1.
    """
    if not words:
        bad_arguments("lock takes a lock name argument and an optional command to execute")
    name, *program = words
    with ctl.client() as client, _elected(client, name, b"", ttl) as (candidate, header):
        if not program:
            _hold(ctl, candidate, "session expired")
            return 0
        candidate.session.on_lost(
            lambda: print_line(f"warning: the lock {name} was lost, but the program is still running", err=True)
        )
        variables = {"ETCD_LOCK_KEY": golang.text_of(candidate.key), "ETCD_LOCK_REV": str(header.revision)}
        with uninterrupted():
            failure = run_program(tuple(program), variables)
            candidate.session.close()
    if failure is not None:
        raise EtcdctlFailure(failure.why, failure.status)
    return 0


@ctl_command(
    examples="""
    backstay ctl elect scheduler host-1
    backstay ctl elect --listen scheduler
    """
)
@arguments("ELECTION [PROPOSAL]")
@flag("--listen", "-l", help="Observe the election and print each new leader, without participating.")
def elect(*, ctl: Ctl, words: tuple[str, ...], listen: bool) -> int:
    """Campaign in ELECTION with the value PROPOSAL. Once elected, remain the leader until interrupted."""
    if not 1 <= len(words) <= 2:
        bad_arguments("elect takes one election name argument and an optional proposal argument")
    if len(words) == 1 and not listen:
        bad_arguments("no proposal argument but -l not set")
    if len(words) == 2 and listen:
        bad_arguments("proposal given but -l is set")
    with ctl.client() as client:
        if listen:
            _listen(ctl, client, words[0])
            return 0
        with _elected(client, words[0], golang.bytes_of(words[1]), DEFAULT_TTL_SECONDS) as (candidate, _):
            _hold(ctl, candidate, "elect: session expired")
    return 0


def _listen(ctl: Ctl, client: Client, election: str) -> None:
    with contextlib.suppress(KeyboardInterrupt), terminable():
        for header, leader in Leaders(client, golang.bytes_of(election)):
            if leader is not None:
                response = rpc.RangeResponse(kvs=[kv.KeyValue(**leader._asdict())])
                response.header.MergeFrom(rpc.ResponseHeader(**header._asdict()))
                ctl.show(range_answer(response, is_hex=ctl.is_hex))


@contextlib.contextmanager
def _elected(client: Client, name: str, value: bytes, ttl_seconds: int) -> Iterator[tuple[Candidate, Header]]:
    """Hold a lock or leadership for the duration of the `with` block. A signal received while waiting is treated as a
    failure, because exit status 0 would imply that the lock was acquired.
    """
    with terminable(), Session(client, ttl_seconds=ttl_seconds) as session:
        candidate = Candidate(session, golang.bytes_of(name))
        try:
            header = candidate.enter(value)
        except KeyboardInterrupt:
            raise EtcdctlFailure("context canceled", 1) from None
        yield candidate, header


def _hold(ctl: Ctl, candidate: Candidate, lost: str) -> None:
    """Print the candidate's key and wait for a signal. If the session is lost first, raise an error with the message `lost`."""
    with contextlib.suppress(KeyboardInterrupt):
        response = candidate.session.client.exchange(methods.RANGE, rpc.RangeRequest(key=candidate.key))
        if not response.kvs:
            raise EtcdctlFailure("lock lost on init", 1)
        ctl.show(range_answer(response, is_hex=ctl.is_hex))
        candidate.session.wait_lost()
        raise EtcdctlFailure(lost, 1)
