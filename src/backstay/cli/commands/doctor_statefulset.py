"""The `backstay doctor --statefulset` command, which diagnoses etcd in a StatefulSet, prints a row for each pod and can
repair an exceeded storage quota.
"""

from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import asdict

from backstay import errors
from backstay.cli.commands.doctor_hosts import confirm_and_repair, show_diagnosis
from backstay.cli.context import Call
from backstay.cli.options.hosts import administrator_of, caller_of, refuse_other_options
from backstay.cli.options.shared import ask_password
from backstay.cli.options.statefulset import OPTIONS
from backstay.doctor.rule import Check
from backstay.doctor.subjects import quota
from backstay.remote.login import Login
from backstay.remote.repairs import HostRepair, RepairRequest, lock_hosts, plan_repairs
from backstay.remote.statefulset.connection import Target, connect, open_statefulset
from backstay.remote.statefulset.diagnosis import CHECKS, diagnose_statefulset
from backstay.remote.statefulset.replicas import without_pods
from backstay.resolve.connection_options import ConnectionSettings


def examine_statefulset(
    call: Call,
    target: Target,
    checks: Sequence[Check],
    connection: ConnectionSettings,
    *,
    skipped: tuple[str, ...],
    fix: bool,
) -> int:
    """Diagnose the StatefulSet, print the result and return the exit status."""
    refuse_other_options((*OPTIONS, "--only", "--skip", "--user", "--password", "--fix"), "--statefulset")
    if set(checks).isdisjoint(CHECKS):
        known = ", ".join(check.name for check in CHECKS)
        raise errors.Usage(
            "none of these checks applies to pods", next_step=f"with --statefulset, the available checks are {known}"
        )
    connection = ask_password(connection)
    login, names = Login(connection.user, connection.password), [check.name for check in checks]
    with call.progress() as progress, open_statefulset(target, call.environment) as statefulset, ExitStack() as jobs:
        if not statefulset.replicas:
            return show_diagnosis(call, without_pods(target, statefulset), repair=None)
        volumes = jobs.enter_context(connect(target, statefulset, caller_of(call, progress), is_recovery=False))
        hosts, repairs = volumes.hosts, list[HostRepair]()
        if fix and not call.dry_run:
            lock_hosts(hosts, administrator_of(call))
        diagnosis = diagnose_statefulset(volumes, names, login, skipped, call.now().timestamp())
        # Only the quota repair applies to pods, because the other repairs modify files on a host.
        if fix and diagnosis.cause == quota.exceeded.cause:
            request = RepairRequest(checks=tuple(check.name for check in CHECKS), login=login, is_unattended=True)
            planned = plan_repairs(hosts, list(hosts.connected)[:1], request)
            repairs = confirm_and_repair(call, hosts, planned, request, progress)
        if repairs and not call.dry_run:
            diagnosis = diagnose_statefulset(volumes, names, login, skipped, call.now().timestamp())
        elif fix and not repairs:
            call.reporting.note("--fix did not find anything that it can repair")
    return show_diagnosis(call, diagnosis, repairs, repair=asdict(repairs[0]) if repairs else None)
