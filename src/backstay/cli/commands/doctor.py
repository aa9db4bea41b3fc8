"""The `backstay doctor` command, which diagnoses etcd on this host, reports the root cause and the next step, and
optionally repairs the problem.
"""

import sys
from dataclasses import replace
from pathlib import Path

import click

from backstay import errors
from backstay.cli import invocation
from backstay.cli.context import Call, own_command
from backstay.cli.hangup import outliving_the_terminal
from backstay.cli.options.hosts import hosts_option
from backstay.cli.options.packed_snapshots import downloading, unpacking_options
from backstay.cli.options.shared import ask_password, connection_options, given_flags
from backstay.cli.options.statefulset import statefulset_options
from backstay.cli.output import diagnosis as output
from backstay.cli.output.diagnosis import report_no_repair
from backstay.cli.output.findings import exit_status
from backstay.cli.output.sudo import as_typed
from backstay.cli.output.tables import printable
from backstay.cluster.flag_table import minor_of
from backstay.doctor.checks import ALL
from backstay.doctor.diagnosis import CAUSES
from backstay.doctor.probes.gather import Search
from backstay.doctor.repairs.executor import Executor, Plan, RepairResult
from backstay.doctor.rule import Check
from backstay.doctor.subjects import releases
from backstay.durable import LocalDisk
from backstay.errors import ExitStatus
from backstay.findings.catalogue import catalogue
from backstay.host import LocalHost
from backstay.jobs.recovery.doctor_search import host_to_examine, search_for
from backstay.jobs.recovery.repair import DoctorJob
from backstay.recover.bootstrap.survivors import parse as parse_survivor
from backstay.recover.lock import refuse_other_administrator
from backstay.resolve.clusters import host_root
from backstay.resolve.connection_options import ConnectionSettings
from backstay.runtime.machine import SYSTEM_STATE
from backstay.snapshot.opened import Unpacking
from backstay.telemetry import Progress, SilentProgress
lazy from backstay.cli.commands.doctor_hosts import examine_hosts
lazy from backstay.cli.commands.doctor_statefulset import examine_statefulset
lazy from backstay.remote.statefulset.connection import Target

NAMES = {check.name: check for check in ALL}


@own_command(
    examples="""
    sudo backstay doctor
    sudo backstay doctor --fix
    sudo backstay doctor --undo
    backstay doctor --hosts cp1,cp2,cp3
    backstay doctor --hosts cp1,cp2,cp3 --fix
    backstay doctor --statefulset shop/etcd
    sudo backstay doctor -o json | jq -r .cause
    backstay doctor --verbose --only space,certificates
    backstay doctor --data-dir /var/lib/etcd
    backstay doctor --snapshot backup.db
    sudo backstay doctor --before-upgrade 3.6
    """,
    changes=True,
    asks=True,
)
@connection_options
@hosts_option
@statefulset_options
@click.option(
    "--only", default="", metavar="CHECKS", help=f"Run only these checks (comma-separated): {', '.join(NAMES)}."
)
@click.option(
    "--skip",
    default="",
    metavar="CHECKS",
    help="Skip these checks or warning codes (comma-separated).",
)
@click.option(
    "--data-dir",
    type=click.Path(path_type=Path),
    help="Check only this data directory. With --hosts, or on a host with several etcd instances, this option "
    "selects the instance that uses the directory.",
)
@click.option("--snapshot", type=click.Path(), help="Check only this snapshot file.")
@click.option(
    "--backups",
    type=click.Path(path_type=Path),
    multiple=True,
    help="Also check the backups in this directory. Repeatable.",
)
@click.option(
    "--seen",
    multiple=True,
    metavar="LINE",
    help="A summary of another host's etcd data, as printed by `backstay recover --look` on that host. It is used to "
    "compare the members' data. May be repeated.",
)
@click.option(
    "--probe", is_flag=True, help="Also measure fsync latency on the data disk (writes and removes one small file)."
)
@click.option(
    "--before-upgrade",
    metavar="RELEASE",
    default="",
    help="List anything that would block an upgrade to this etcd version.",
)
@click.option(
    "--fix",
    is_flag=True,
    help="Repair the root cause of the diagnosed problem, after showing the plan and asking for confirmation.",
)
@click.option(
    "--cause",
    default="",
    help="Limit --fix to this root cause. Specify the `cause` value from the output of `backstay doctor -o json`.",
)
@click.option("--undo", is_flag=True, help="Undo the last repair.")
@unpacking_options
@downloading("snapshot")
def command(
    call: Call,
    *,
    host_names: str | None,
    statefulset: Target | None,
    only: str,
    skip: str,
    data_dir: Path | None,
    snapshot: Path | None,
    backups: tuple[Path, ...],
    seen: tuple[str, ...],
    probe: bool,
    before_upgrade: str,
    fix: bool,
    cause: str,
    undo: bool,
    identity: tuple[str, ...],
    unpacking: Unpacking,
    connection: ConnectionSettings,
) -> int:
    """Diagnose etcd on this host and suggest the next step.

    This command works even if the API server and etcd are down. It does not change anything unless you pass --fix or --undo.

    If etcd is running but slow, doctor analyses etcd's metrics and the last hour of logs to identify the slow member
    and the cause.

    With --fix, doctor backs up the affected files or data and then applies the repair. Where possible, it compares the
    etcd keys before and after the repair. If etcd ends up in a worse state, the repair is undone.

    Without --cause, `--fix --yes` performs only two repairs: reclaiming space after a NOSPACE alarm, and fixing the
    permissions of the etcd data and private keys. With --hosts, all hosts are repaired one at a time under a single
    plan. If the repair restores a file from a backup that this host cannot decrypt, add --identity.

    The exit status is 0 if no problems are found, 3 for warnings and 4 for errors. After --fix, it reflects a new diagnosis. To
    suppress a warning permanently, add its code to the cluster's `accept_warnings` setting in backstay.toml.

    To check scheduled backups, use `backstay status`.
    """
    _refuse_wrong_usage(before_upgrade, fix=fix, cause=cause, undo=undo)
    skipped = _skipped_codes(skip)
    output.report_unacceptable(call, skipped)
    checks = (releases.upgrade,) if before_upgrade else selected(only, skip)
    if statefulset is not None:
        return examine_statefulset(call, statefulset, checks, connection, skipped=skipped, fix=fix)
    if host_names is not None:
        return examine_hosts(
            call,
            host_names,
            checks,
            connection,
            skipped=skipped,
            data_dir=data_dir,
            upgrade_to=before_upgrade,
            fix=fix,
            cause=cause,
            identities=identity,
        )
    environment, survivors = call.environment, tuple(map(parse_survivor, seen))
    host = LocalHost(host_root(environment)) if snapshot or data_dir else host_to_examine(connection, environment)
    if (fix or undo) and not call.dry_run:
        refuse_other_administrator(host)
        invocation.current().log.keep(host.path(SYSTEM_STATE), "repair")
    if snapshot is None and sys.stdin.isatty():
        connection = ask_password(connection)
    is_debug = "true" in given_flags(click.get_current_context()).get("debug", ())

    def search(progress: Progress) -> Search:
        found = search_for(connection, data_dir, snapshot, backups, host, environment, identities=identity)
        if is_debug and found.discovery is not None:
            found = replace(found, looked_at=(*found.looked_at, *found.discovery.looked_at))
        reading = replace(unpacking, progress=progress)
        return replace(found, unpacking=reading, probe=probe, upgrade_to=before_upgrade, seen=survivors)

    job = DoctorJob(
        host=host,
        disk=LocalDisk(),
        clock=call.clock,
        environment=environment,
        reporter=call.reporting,
        search=search,
        checks=checks,
        skipped=skipped,
    )
    with call.progress() as progress:
        facts, diagnosis = job.examine(progress)
    output.report_unacceptable(call, facts.accepted_codes)
    executor = job.executor(facts, SilentProgress())
    plan = Plan(executor.last().repair, Executor.undo) if undo else None
    if fix and (plan := executor.plan(facts, diagnosis, cause=cause, is_unattended=call.yes)) is None:
        report_no_repair(call, cause, diagnosis.cause, has_repair=diagnosis.repair is not None)
    outcome = None
    if plan is not None:
        click.echo(output.plan_text(plan.repair, diagnosis, is_undo=undo), err=True)
    warning = executor.undo_warning(facts) if undo else ""
    if warning:
        click.echo(f"Warning: {printable(warning)}", err=True)
    if plan is not None and not call.dry_run:
        call.confirm("Proceed?")
        with outliving_the_terminal(), call.progress() as progress:
            outcome = plan.carry_out(job.executor(facts, progress))
            facts, diagnosis = job.examine(progress)
    # Adapt the suggested command to the user's current shell, but only if doctor examined the local host. Otherwise,
    # the command will be run on a different machine.
    if host.root == Path("/"):
        diagnosis = replace(diagnosis, next_command=as_typed(diagnosis.next_command, environment))
    call.show(
        output.as_data(facts, checks, diagnosis, plan.repair if plan is not None else None, outcome)
        | {"warning": warning or None},
        lambda: output.as_text(
            facts,
            diagnosis,
            outcome,
            verbose=is_debug or call.reporting.verbose,
            prevention=plan.repair.prevention if plan is not None else "",
        ),
    )
    status = exit_status(diagnosis.findings)
    if outcome is not None and fix and outcome.state.is_undo:
        return ExitStatus.VERIFICATION_FAILED
    if outcome is not None and outcome.state is RepairResult.NOT_UNDONE:
        return max(status, ExitStatus.WARNINGS)
    return status


def selected(only: str, skip: str) -> tuple[Check, ...]:
    """Return the checks selected by --only and --skip. Raise `Usage` if --only contains an unknown check name."""
    wanted = _names_in(only)
    unwanted = _names_in(skip)
    if unknown := [name for name in wanted if name not in NAMES]:
        raise errors.Usage(
            f"unknown doctor check {unknown[0]!r}", next_step=f"the available checks are {', '.join(NAMES)}"
        )
    return tuple(check for check in ALL if (not wanted or check.name in wanted) and check.name not in unwanted)


def _skipped_codes(skip: str) -> tuple[str, ...]:
    """Return the finding codes listed in --skip. Raise `Usage` if an entry is neither a finding code nor a check name."""
    codes = tuple(name for name in _names_in(skip) if name not in NAMES)
    if unknown := [code for code in codes if code not in catalogue()]:
        raise errors.Usage(
            f"unknown doctor check or warning code {unknown[0]!r}",
            next_step=f"use -v to see the code of each warning; the available checks are {', '.join(NAMES)}",
        )
    return codes


def _names_in(text: str) -> list[str]:
    return [name for part in text.split(",") if (name := part.strip())]


def _refuse_wrong_usage(before_upgrade: str, *, fix: bool, cause: str, undo: bool) -> None:
    if before_upgrade and minor_of(before_upgrade) is None:
        raise errors.Usage(
            f"{before_upgrade!r} is not a valid etcd version", next_step="specify a version such as 3.6 or 3.6.16"
        )
    if fix and undo:
        raise errors.Usage("--fix and --undo cannot be used together", next_step="specify only one of them")
    if cause and not fix:
        raise errors.Usage("--cause requires --fix", next_step="add --fix")
    if cause and cause not in CAUSES:
        raise errors.Usage(
            f"{cause!r} is not a valid value for --cause", next_step=f"the valid causes are {', '.join(sorted(CAUSES))}"
        )
