"""Verifies that etcd serves the snapshot's data, first with an isolated etcd that runs on a copy and then with the
production etcd.

The isolated etcd uses a copy because etcd writes its version, ports and WAL to the data directory, and the production
etcd may be an older version. If etcd's authentication prevents a comparison, the result contains a note instead.
"""

import shutil
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from backstay import errors
from backstay.backups.restore.server_check import ServerAnswer, ask, ask_counts
from backstay.cluster.etcd_binary import EtcdProgram
from backstay.cluster.quarantine import quarantined
from backstay.cluster.start_timeouts import seconds_to_start
from backstay.durable import translated
from backstay.errors import BackstayError
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.host.member.data_dir_swap import remove_tree
from backstay.recover.bootstrap.plan import RecoverPlan
from backstay.recover.host.plan import HostPlan
from backstay.recover.step_context import Work
from backstay.runtime.clock import Clock
from backstay.runtime.wait import poll
from backstay.snapshot.restore import RestoreResult

ANSWER_SECONDS = 2.0
_WANTS_USER = (errors.PermissionDenied, errors.AuthenticationFailed)


@dataclass(frozen=True, slots=True)
class RecoveryProof:
    """The result of verifying a recovery. All `comparisons` matched, and `notes` describes the comparisons that could
    not be made.
    """

    comparisons: tuple[ServerAnswer, ...]
    notes: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Prediction:
    """The responses expected from an etcd that runs on the restored directory."""

    result: RestoreResult
    resources: Mapping[str, int]


def prove_in_quarantine(work: Work[RecoverPlan], program: EtcdProgram, prediction: Prediction) -> RecoveryProof:
    """Test the restored data directory by starting an isolated etcd (`program`) on a copy of it. etcd's responses are
    compared with the expected results in `prediction`.

    Raises errors such as `EtcdDoesNotStart` or `RecoveryUnproven`. The copy is always removed. If this process is
    killed, resuming or rolling back the recovery removes the copy.
    """
    plan = work.plan
    log_path = work.journal.path.with_name("quarantine.log")
    copy = quarantine_directory(plan)
    remove_tree(copy, work.disk)
    try:
        with translated(copy):
            shutil.copytree(plan.data_target, copy)
            if plan.log_target is not None and not plan.log_target.is_relative_to(plan.data_target):
                shutil.copytree(plan.log_target, copy / "member" / "wal")
            elif plan.log_target is not None:
                inside = copy / plan.log_target.relative_to(plan.data_target)
                (copy / "member" / "wal").symlink_to(inside)
        with quarantined(program, copy, log_path, work.clock, name=plan.cluster_name) as etcd:
            login = replace(etcd.options.credentials, user=work.credentials.user, password=work.credentials.password)
            return compare(replace(etcd.options, credentials=login), prediction, work.clock)
    finally:
        remove_tree(copy, work.disk)


def quarantine_directory(plan: RecoverPlan) -> Path:
    """Return the path of the temporary copy on which the isolated test etcd runs."""
    return plan.data_target.with_name(f"{plan.data_target.name}.quarantine")


def compare(
    options: ConnectionOptions, prediction: Prediction, clock: Clock, *, with_hash: bool = True
) -> RecoveryProof:
    """Compare the responses of the etcd at `options` with `prediction`. Raises `RecoveryUnproven` if they differ."""
    try:
        with Client(options, clock=clock) as client:
            compared = (ask if with_hash else ask_counts)(client, prediction.result, prediction.resources)
    except _WANTS_USER as problem:
        return RecoveryProof(
            (), (f"the data in etcd was not compared because etcd requires authentication: {problem}",)
        )
    differing = [answer for answer in compared if not answer.agrees]
    if differing:
        raise errors.RecoveryUnproven(
            "the data in etcd differs from the snapshot",
            where=str(options.endpoints[0]),
            why="; ".join(
                f"{answer.what}: {answer.answered} instead of {answer.predicted}" for answer in differing[:5]
            ),
        )
    return RecoveryProof(compared, ())


def wait_until_serving(work: Work[HostPlan]) -> None:
    """Wait until the production etcd serves a linearizable read. Raises `ComponentStuck` on timeout."""
    timeout = seconds_to_start(work.plan.data_directory, work.deadlines.etcd)
    options = client_options(work)
    options = replace(
        options,
        credentials=options.credentials.without_login(),
        command_timeout_seconds=ANSWER_SECONDS,
        dial_timeout_seconds=ANSWER_SECONDS,
    )
    last_problem = ""
    with Client(options, clock=work.clock) as client:
        for _ in poll(work.clock, timeout=timeout):
            try:
                client.kv.range(b"health", keys_only=True)
                return
            except _WANTS_USER:
                # An authentication error counts as success because etcd confirms quorum before it checks permissions.
                return
            except BackstayError as problem:
                last_problem = str(problem)
    raise errors.ComponentStuck(
        f"etcd did not respond within {timeout:.0f} s of starting",
        where=work.plan.client_url,
        why=last_problem,
        next_step="check etcd's log for the cause and fix it",
    )


def client_options(work: Work[HostPlan]) -> ConnectionOptions:
    """Return the connection options for the production etcd."""
    return work.etcd.connection(work.plan.client_url, work.credentials)
