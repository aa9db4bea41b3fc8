"""`backstay doctor --statefulset`: one diagnosis with a row for each pod, and the repair of a full quota."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict

import click

from backstay import errors
from backstay.cli.commands.doctor_hosts import show_diagnosis
from backstay.cli.context import Call
from backstay.cli.options.hosts import caller_of, refuse_other_options
from backstay.cli.options.shared import ask_password
from backstay.cli.options.statefulset import OPTIONS
from backstay.cli.output.tables import bullets
from backstay.doctor.rule import Check
from backstay.doctor.subjects import quota
from backstay.errors import ExitStatus
from backstay.remote.login import Login
from backstay.remote.statefulset.connection import Target, connect
from backstay.remote.statefulset.diagnosis import CHECKS, diagnose_statefulset, free_space
from backstay.resolve.connection_options import ConnectionSettings


def examine_statefulset(
    call: Call, target: Target, checks: Sequence[Check], connection: ConnectionSettings, *, verbose: bool, fix: bool
) -> int:
    """Show the diagnosis, and return the exit status."""
    refuse_other_options((*OPTIONS, "--only", "--skip", "--user", "--password", "--fix"), "--statefulset")
    if set(checks).isdisjoint(CHECKS):
        known = ", ".join(check.name for check in CHECKS)
        raise errors.USAGE.error(
            "none of these checks applies to pods", next_step=f"with --statefulset, the checks are {known}"
        )
    connection = ask_password(connection)
    login, names = Login(connection.user, connection.password), [check.name for check in checks]
    with call.progress() as progress, connect(target, caller_of(call, progress), lends_etcd=False) as volumes:
        diagnosis = diagnose_statefulset(volumes, names, login)
        host = next(iter(volumes.hosts.connected.values()))
        repair = host.call(free_space, login, True) if fix and diagnosis.cause == quota.exceeded.cause else None
        progress.finish()
        if repair is not None:
            click.echo(f"Plan: {repair.title}\n{bullets(repair.steps)}\nThese steps cannot be undone.\n", err=True)
        elif fix:
            call.reporting.note("--fix has nothing to repair here")
        if repair is not None and not call.dry_run:
            call.confirm("Do this now?")
            repair = host.call(free_space, login, False)
            diagnosis = diagnose_statefulset(volumes, names, login)
    if repair is not None and repair.state is not None:
        call.reporting.note(f"{repair.state}: {repair.proof}")
    status = show_diagnosis(call, diagnosis, verbose=verbose, repair=asdict(repair) if repair else None)
    return ExitStatus.VERIFICATION_FAILED if repair and repair.state and repair.state.is_undo else status
