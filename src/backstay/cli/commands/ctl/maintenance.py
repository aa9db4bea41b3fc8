"""Commands for etcd's Maintenance service (`backstay ctl endpoint`, `ctl alarm`, `ctl downgrade` and `ctl defrag`),
plus `ctl version`.
"""

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import backstay
from backstay import errors
from backstay.cli.commands.ctl.decorator import (
    Ctl,
    arguments,
    bad_arguments,
    ctl_command,
    error_message,
    flag,
    number,
    print_line,
)
from backstay.cli.error_handler import EtcdctlFailure
from backstay.cli.options.shared import EtcdFormat
from backstay.cli.output.etcdctl import golang
from backstay.cli.output.etcdctl.cluster import alarms_answer, downgrade_answer
from backstay.cli.output.etcdctl.endpoints import Health, hash_answer, health_answer, status_answer, unhealthy_lines
from backstay.etcd.client import Client
from backstay.etcd.messages import methods
from backstay.etcd.pb import rpc_pb2 as rpc
from backstay.text.plural import counted

_PARALLEL = 8
_HEALTH_KEY = b"health"
_ALARM_NAMES = {rpc.NOSPACE: "NOSPACE", rpc.CORRUPT: "CORRUPT"}


CLUSTER_HELP = "Use the endpoints of all members instead of --endpoints."


@ctl_command(
    examples="""
    backstay ctl endpoint health
    backstay ctl endpoint health --cluster -w table
    """
)
@arguments("")
@flag("--cluster", help=CLUSTER_HELP)
def health(*, ctl: Ctl, words: tuple[str, ...], cluster: bool) -> None:
    """Check that each endpoint can serve a linearizable read and has no active alarms."""
    ctl.require(EtcdFormat.SIMPLE, EtcdFormat.JSON, EtcdFormat.TABLE, EtcdFormat.FIELDS, EtcdFormat.YAML)
    with (
        ctl.endpoint_clients(of_cluster=cluster or ctl.asks_cluster) as clients,
        ThreadPoolExecutor(_PARALLEL, thread_name_prefix="backstay-health") as pool,
    ):
        healths = list(pool.map(_health, clients))
    ctl.show(health_answer(healths))
    unhealthy = unhealthy_lines(healths)
    if unhealthy:
        if ctl.form is EtcdFormat.SIMPLE:
            print_line("\n".join(unhealthy), err=True)
        raise EtcdctlFailure("unhealthy cluster", 1)


@ctl_command(
    examples="""
    backstay ctl endpoint status -w table
    backstay ctl endpoint status --cluster -w json
    """
)
@arguments("")
@flag("--cluster", help=CLUSTER_HELP)
def status(*, ctl: Ctl, words: tuple[str, ...], cluster: bool) -> int:
    """Print the status of each endpoint.

    Each line contains the following fields: endpoint, ID, version, storage version, database size, size in use, percentage not in
    use, quota, is leader, is learner, Raft term, Raft index, applied index, errors, downgrade target version and downgrade enabled.
    """
    answers, failed = _of_each(
        ctl, cluster or ctl.asks_cluster, "status", lambda client: client.exchange(methods.STATUS, rpc.StatusRequest())
    )
    ctl.show(status_answer(answers, is_hex=ctl.is_hex))
    return 1 if failed else 0


@ctl_command(
    examples="""
    backstay ctl endpoint hashkv --cluster
    backstay ctl endpoint hashkv --rev 4711 -w json
    """
)
@arguments("")
@flag("--cluster", help=CLUSTER_HELP)
@number("--rev", help="Hash the history up to this revision; 0 means the latest.")
def hashkv(*, ctl: Ctl, words: tuple[str, ...], cluster: bool, rev: int) -> None:
    """Print the hash of each endpoint's keys. Members with identical data have the same hash, provided that the revision and the
    compact revision are the same.
    """
    answers, failed = _of_each(
        ctl,
        cluster or ctl.asks_cluster,
        "hash",
        lambda client: client.exchange(methods.HASH_KV, rpc.HashKVRequest(revision=rev)),
    )
    ctl.show(hash_answer(answers, is_hex=ctl.is_hex))
    if failed is not None:
        raise EtcdctlFailure(error_message(failed), 1) from failed


@ctl_command(
    changes=True,
    examples="""
    backstay ctl --endpoints 127.0.0.1:2379 defrag
    backstay ctl defrag --cluster --dry-run
    """,
)
@arguments("")
@flag("--cluster", help=CLUSTER_HELP)
def defrag(*, ctl: Ctl, words: tuple[str, ...], cluster: bool) -> int:
    """Defragment each endpoint in turn. A member does not serve requests while it is being defragmented."""
    failures = 0
    with ctl.endpoint_clients(of_cluster=cluster) as clients:
        if ctl.dry_run:
            ctl.plan(f"defragment {', '.join((text for text, _ in clients))}, one at a time")
            return 0
        for text, client in clients:
            begun = time.monotonic()
            try:
                ctl.defragment(client)
            except errors.BackstayError as problem:
                failures += 1
                took = golang.duration(time.monotonic() - begun)
                print_line(
                    f"Failed to defragment etcd member[{text}]. took {took}. ({error_message(problem)})", err=True
                )
            else:
                print_line(
                    f"Finished defragmenting etcd member[{text}]. took {golang.duration(time.monotonic() - begun)}"
                )
    return 1 if failures else 0


def _of_each[Response](
    ctl: Ctl, of_cluster: bool, what: str, ask: Callable[[Client], Response]
) -> tuple[list[tuple[str, Response]], errors.BackstayError | None]:
    """Query each endpoint and return the responses and the last error. Errors are printed as they occur."""
    answers: list[tuple[str, Response]] = []
    failed = None
    with ctl.endpoint_clients(of_cluster=of_cluster) as clients:
        for text, client in clients:
            try:
                client.log_in()
                answers.append((text, ask(client)))
            except errors.BackstayError as problem:
                failed = problem
                print_line(f"Failed to get the {what} of endpoint {text} ({error_message(problem)})", err=True)
    return answers, failed


def _health(endpoint_client: tuple[str, Client]) -> Health:
    text, client = endpoint_client
    begun = time.monotonic()
    try:
        client.log_in()
        begun = time.monotonic()
        client.exchange(methods.RANGE, rpc.RangeRequest(key=_HEALTH_KEY))
    except errors.BackstayError as problem:
        # A permission error counts as healthy, because etcd can only deny permission if it has quorum.
        if not isinstance(problem, errors.PermissionDenied):
            return Health(text, time.monotonic() - begun, error_message(problem))
    took = time.monotonic() - begun
    try:
        alarms = client.exchange(methods.ALARM, rpc.AlarmRequest(action=rpc.AlarmRequest.GET)).alarms
    except errors.BackstayError:
        return Health(text, took, "Unable to fetch the alarm list")
    if alarms:
        names = "".join(f"{_ALARM_NAMES.get(alarm.alarm, 'UNKNOWN')} " for alarm in alarms)
        return Health(text, took, f"Active Alarm(s): {names}")
    return Health(text, took)


SPOKEN_RELEASE, API_VERSION = "3.7.3", "3.7"
"""The etcdctl release and API version whose commands and output `backstay ctl` reproduces."""

_FORMS = (EtcdFormat.SIMPLE, EtcdFormat.JSON, EtcdFormat.PROTOBUF, EtcdFormat.YAML)


@ctl_command(examples="backstay ctl alarm list")
@arguments("")
def list_alarms(*, ctl: Ctl, words: tuple[str, ...]) -> None:
    """List all active alarms and the members that they affect."""
    if words:
        bad_arguments("alarm list command accepts no arguments")
    with ctl.client() as client:
        response = client.exchange(methods.ALARM, rpc.AlarmRequest(action=rpc.AlarmRequest.GET))
    ctl.show(alarms_answer(response, is_hex=ctl.is_hex))


@ctl_command(changes=True, examples="backstay ctl alarm disarm")
@arguments("")
def disarm(*, ctl: Ctl, words: tuple[str, ...]) -> None:
    """Clear all alarms and print the ones that were cleared."""
    if words:
        bad_arguments("alarm disarm command accepts no arguments")
    cleared = rpc.AlarmResponse()
    ctl.require(EtcdFormat.SIMPLE, EtcdFormat.JSON, EtcdFormat.FIELDS, EtcdFormat.PROTOBUF, EtcdFormat.YAML)
    with ctl.client() as client:
        raised = client.exchange(methods.ALARM, rpc.AlarmRequest(action=rpc.AlarmRequest.GET)).alarms
        if ctl.dry_run:
            ctl.plan(f"clear {counted(len(raised), 'alarm')}")
            return
        for alarm in raised:
            request = rpc.AlarmRequest(action=rpc.AlarmRequest.DEACTIVATE, memberID=alarm.memberID, alarm=alarm.alarm)
            cleared.alarms.extend(client.exchange(methods.ALARM, request).alarms)
    ctl.show(alarms_answer(cleared, is_hex=ctl.is_hex))


@ctl_command(examples="backstay ctl downgrade validate 3.6")
@arguments("VERSION")
def validate_downgrade(*, ctl: Ctl, words: tuple[str, ...]) -> None:
    """Check whether the cluster can be downgraded to VERSION, the previous minor release."""
    _downgrade(ctl, rpc.DowngradeRequest.VALIDATE, "validate", _version(words))


@ctl_command(changes=True, examples="backstay ctl downgrade enable 3.6 --dry-run")
@arguments("VERSION")
def enable_downgrade(*, ctl: Ctl, words: tuple[str, ...]) -> None:
    """Prepare the cluster for the downgrade to VERSION."""
    _downgrade(ctl, rpc.DowngradeRequest.ENABLE, "enable", _version(words))


@ctl_command(changes=True, examples="backstay ctl downgrade cancel")
@arguments("")
def cancel_downgrade(*, ctl: Ctl, words: tuple[str, ...]) -> None:
    """Cancel a downgrade that is in progress."""
    _downgrade(ctl, rpc.DowngradeRequest.CANCEL, "cancel", "")


@ctl_command(examples="backstay ctl version")
@arguments("")
def version(*, ctl: Ctl, words: tuple[str, ...]) -> None:
    """Print the equivalent etcdctl version, the API version and the backstay version."""
    print_line(
        f"etcdctl version: {SPOKEN_RELEASE}\nAPI version: {API_VERSION}\nbackstay version: {backstay.__version__}"
    )


def _version(words: tuple[str, ...]) -> str:
    if not words:
        bad_arguments("TARGET_VERSION not provided")
    if len(words) > 1:
        bad_arguments("too many arguments")
    if not words[0]:
        bad_arguments("target version not provided")
    return words[0]


def _downgrade(ctl: Ctl, action: rpc.DowngradeRequest.DowngradeAction, did: str, version: str) -> None:
    request = rpc.DowngradeRequest(action=action, version=version)
    with ctl.client() as client:
        response = ctl.change(
            client, methods.DOWNGRADE, request, f"{did} the downgrade {version}".strip(), forms=_FORMS
        )
    if response is not None:
        ctl.show(downgrade_answer(did, response))
