"""etcd's Lease service, and the locks and elections that use it: `backstay ctl lease`, `ctl lock` and `ctl elect`.

Ids are written in hex.
"""

from __future__ import annotations

import contextlib
import time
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
    say,
)
from backstay.cli.commands.ctl.kv import hex_argument
from backstay.cli.commands.ctl.signals import interruptible, terminable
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
from backstay.etcd.pb import kv_pb2 as kv
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.etcd.recipes.lock_and_election import DEFAULT_TTL_SECONDS, Candidate, Session, leaders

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
            client, methods.LEASE_GRANT, rpc.LeaseGrantRequest(TTL=ttl), f"grant a lease of {ttl} seconds"
        )
    if response is not None:  # fmt: skip
        ctl.show(grant_answer(response, is_hex=ctl.is_hex))


@ctl_command(changes=True, examples="backstay ctl lease revoke 7dbd9c1e0a2f4b11")
@arguments("LEASE")
def revoke(*, ctl: Ctl, words: tuple[str, ...]) -> None:
    """End LEASE now, and delete its keys."""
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
@flag("--keys", "with_keys", help="List its keys.")
def time_to_live(*, ctl: Ctl, words: tuple[str, ...], with_keys: bool) -> None:
    """Print the granted and the remaining time of LEASE."""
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
@flag("--once", help="Renew it once and end.")
def keep_alive(*, ctl: Ctl, words: tuple[str, ...], once: bool) -> None:
    """Renew LEASE, over and over until it ends or the command is interrupted."""
    if len(words) != 1:
        bad_arguments("lease keep-alive command needs lease ID as argument")
    lease = hex_argument(words[0], _BAD_ID)
    with interruptible(), ctl.client() as client:
        while True:
            response = client.lease.renew(lease)
            if response.TTL <= 0:
                break
            ctl.show(keep_alive_answer(response, is_hex=ctl.is_hex))
            if once:
                return
            time.sleep(response.TTL / 3)
    if once:
        raise EtcdctlFailure(NOT_FOUND, BAD_CONNECTION)
    if ctl.form is EtcdFormat.SIMPLE:
        say(f"lease {lease & 0xFFFFFFFFFFFFFFFF:016x} expired or revoked.")


@contextlib.contextmanager
def _failing(what: str) -> Iterator[None]:
    """Put `what` before the message of an error from etcd, as etcdctl does."""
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
@number("--ttl", default=LOCK_TTL_SECONDS, help="If this command is killed, the lock expires within INT seconds.")
def lock(*, ctl: Ctl, words: tuple[str, ...], ttl: int) -> int:
    """Hold the lock NAME until interrupted, or while PROGRAM runs.

    PROGRAM gets ETCD_LOCK_KEY and ETCD_LOCK_REV in its environment. The exit status is that of PROGRAM.
    """
    if not words:
        bad_arguments("lock takes a lock name argument and an optional command to execute")
    name, *program = words
    with ctl.client() as client, terminable(), Session(client, ttl_seconds=ttl) as session:
        candidate = Candidate(session, golang.bytes_of(name))
        try:
            header = candidate.enter()
            if program:
                variables = {"ETCD_LOCK_KEY": golang.text_of(candidate.key), "ETCD_LOCK_REV": str(header.revision)}
                return _status_of(run_program(tuple(program), variables))
            _show_own(ctl, client, candidate)
            _hold(session, "session expired")
        except KeyboardInterrupt:
            return 0
        finally:
            candidate.leave()
    return 0


@ctl_command(
    examples="""
    backstay ctl elect scheduler host-1
    backstay ctl elect --listen scheduler
    """
)
@arguments("ELECTION [PROPOSAL]")
@flag("--listen", "-l", help="Only print the leaders as they change.")
def elect(*, ctl: Ctl, words: tuple[str, ...], listen: bool) -> int:
    """Enter ELECTION with the value PROPOSAL. Once elected, lead until interrupted."""
    if not 1 <= len(words) <= 2:
        bad_arguments("elect takes one election name argument and an optional proposal argument")
    if len(words) == 1 and not listen:
        bad_arguments("no proposal argument but -l not set")
    if len(words) == 2 and listen:
        bad_arguments("proposal given but -l is set")
    name = golang.bytes_of(words[0])
    with ctl.client() as client, terminable():
        try:
            if listen:
                for header, leader in leaders(client, name):
                    response = rpc.RangeResponse(kvs=[kv.KeyValue(**leader._asdict())])
                    response.header.MergeFrom(rpc.ResponseHeader(**header._asdict()))
                    ctl.show(range_answer(response, is_hex=ctl.is_hex))
            else:
                _lead(ctl, client, name, golang.bytes_of(words[1]))
        except KeyboardInterrupt:
            return 0
    return 0


def _lead(ctl: Ctl, client: Client, name: bytes, proposal: bytes) -> None:
    with Session(client, ttl_seconds=DEFAULT_TTL_SECONDS) as session:
        candidate = Candidate(session, name)
        try:
            candidate.enter(proposal)
            _show_own(ctl, client, candidate)
            _hold(session, "elect: session expired")
        finally:
            candidate.leave()


def _show_own(ctl: Ctl, client: Client, candidate: Candidate) -> None:
    response = client.exchange(methods.RANGE, rpc.RangeRequest(key=candidate.key))
    if not response.kvs:
        raise EtcdctlFailure("lock lost on init", 1)
    ctl.show(range_answer(response, is_hex=ctl.is_hex))


def _hold(session: Session, lost: str) -> None:
    """Wait for an interruption, or for the loss of the session."""
    session.ended.wait()
    raise EtcdctlFailure(lost, 1)


def _status_of(why: str) -> int:
    """The exit status of a program that ran with the lock. Errors are printed like in etcdctl."""
    if not why:
        return 0
    _, is_status, number = why.partition("exit status ")
    raise EtcdctlFailure(why, int(number) if is_status else 1)
