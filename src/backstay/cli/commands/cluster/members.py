"""`backstay cluster status`, `kill`, `empty` and `down`: inspect a local etcd cluster, simulate member failures, and
stop the cluster.
"""

from pathlib import Path

import click

from backstay.cli.context import Call, own_command
from backstay.cli.grammar import Option
from backstay.cli.options.option_groups import CommandBody, attach
from backstay.cli.options.shared import ask_password, connection_options, switch_option
from backstay.cli.output.tables import columns, printable
from backstay.cluster.local import (
    BreakReport,
    ClusterStatus,
    DownPlan,
    DownReport,
    break_member,
    cluster_status,
    load_cluster,
    plan_down,
    plan_empty,
    plan_kill,
    report_of,
    take_down,
)
from backstay.cluster.local.down import StoppedMember
from backstay.cluster.local.plan import DEFAULT_NAME
from backstay.durable import LocalDisk
from backstay.errors import ExitStatus
from backstay.resolve.connection_options import ConnectionSettings
from backstay.text.values import size_text


def directory_options(function: CommandBody) -> CommandBody:
    """Add the `--directory` and `--name` options to a command. Both default to None."""
    directory = Option(
        ["--directory"],
        type=click.Path(path_type=Path, file_okay=False),
        metavar="DIR",
        help="The directory that contains the data of all members. Default: NAME.cluster.",
    )
    name = Option(["--name"], metavar="NAME", help=f"The name of the cluster. Default: {DEFAULT_NAME}.")
    return attach(function, [directory, name])


def cluster_directory(directory: Path | None, name: str | None) -> Path:
    """Return the cluster's directory, which defaults to `NAME.cluster`."""
    return directory if directory is not None else Path(f"{name or DEFAULT_NAME}.cluster")


@own_command(
    examples="""
    backstay cluster status
    backstay cluster status --directory /var/tmp/three -o json | jq .leader
    """
)
@connection_options
@directory_options
def status(call: Call, *, directory: Path | None, name: str | None, connection: ConnectionSettings) -> int:
    """Show the role, revision, Raft index, lag, size and health of every member.

    The exit status is 0 if all members are healthy, 3 if the cluster is available but some members are not, 12 if the cluster is
    unavailable, and 7 if authentication is enabled and --user was not specified. All connection options except --user and
    --password are ignored.
    """
    cluster = load_cluster(cluster_directory(directory, name))
    settings = ask_password(connection)
    password = (settings.password or "") if settings.user else ""
    status = cluster_status(cluster, call.clock, user=settings.user or "", password=password)
    call.show(status, lambda: status_text(status))
    if status.wants_user:
        return ExitStatus.KEY_OR_PERMISSION
    if not status.serves:
        return ExitStatus.SOURCE_UNREACHABLE
    return ExitStatus.OK if status.is_whole else ExitStatus.WARNINGS


def status_text(status: ClusterStatus) -> str:
    """Format the cluster status as a table of members followed by any problems."""
    table = columns(
        ("MEMBER", "ROLE", "HEALTHY", "REVISION", "INDEX", "LAG", "SIZE", "VERSION", "PID", "ENDPOINT"),
        [
            (
                member.name,
                member.role,
                "yes" if member.healthy else "NO",
                _number(member.revision),
                _number(member.raft_index),
                _number(member.lag),
                size_text(member.database_size) if member.database_size is not None else "-",
                member.version or "-",
                _number(member.pid),
                member.endpoint,
            )
            for member in status.members
        ],
    )
    notes = [f"{member.name}: {member.problem}" for member in status.members if member.problem]
    notes += [f"alarm: {alarm}" for alarm in status.alarms]
    if status.wants_user:
        notes.append("authentication is enabled: add --user root[:PASSWORD] for more details")
    elif not status.serves:
        notes.append("the cluster is unavailable")
    if status.next_step:
        notes.append(f"Next: {status.next_step}")
    return "\n\n".join(part for part in (table, "\n".join(printable(note) for note in notes)) if part)


def _number(value: int | None) -> int | str:
    return "-" if value is None else value


@own_command(
    examples="""
    backstay cluster kill local-2
    backstay cluster status
    backstay cluster up
    """,
    changes=True,
)
@directory_options
@click.argument("member", metavar="MEMBER")
def kill(call: Call, *, member: str, directory: Path | None, name: str | None) -> None:
    """Kill MEMBER (a name or number) immediately, to test how the cluster handles a member failure.

    Only members started by `backstay cluster up` can be killed. Run `backstay cluster up` to restart the member with its existing
    data.
    """
    plan = plan_kill(load_cluster(cluster_directory(directory, name)), member)
    report = report_of(plan) if call.dry_run else break_member(plan, call.clock, LocalDisk())
    call.show(report, lambda: _broken_text(report, is_done=not call.dry_run))


def _broken_text(report: BreakReport, *, is_done: bool) -> str:
    """Describe the planned or completed member failure, its effect on quorum, and the next step."""
    lines = [] if is_done else ["Plan (nothing was changed)", ""]
    if report.pid is not None:
        lines.append(f"{'killed' if is_done else 'would kill'} {report.member}, process {report.pid}")
    if report.moved_to is not None:
        lines.append(f"{'moved' if is_done else 'would move'} {report.data_directory} to {report.moved_to}")
    if report.serves:
        lines.append("The remaining members have quorum, so the cluster stays available.")
    elif report.has_quorum:
        lines.append("Too few members are running for quorum, so the cluster is unavailable until you start them.")
    else:
        lines.append("Too many members have lost their data to reach quorum, so the cluster must be restored.")
    return "\n".join(printable(line) for line in [*lines, f"Next: {report.next_step}"])


@own_command(
    examples="\n    backstay cluster empty local-3 --dry-run\n    backstay cluster empty local-3 --yes\n    # rejoin it "
    "as a new member, which replicates all data\n    backstay cluster up\n    ",
    changes=True,
    asks=True,
)
@directory_options
@click.argument("member", metavar="MEMBER")
def empty(call: Call, *, member: str, directory: Path | None, name: str | None) -> None:
    """Kill MEMBER (a name or number) and move its data aside, to simulate a replaced disk.

    Only data created by `backstay cluster up` can be moved; `cluster down --purge` deletes the moved data. Do not
    restart the member directly, because it no longer has a record of how it voted in leader elections. Instead, run
    `backstay cluster up`, which replaces it with a new member.
    """
    plan = plan_empty(load_cluster(cluster_directory(directory, name)), member)
    if call.dry_run:
        call.show(report_of(plan), lambda: _broken_text(report_of(plan), is_done=False))
        return
    if not call.yes:
        click.echo(_broken_text(report_of(plan), is_done=False) + "\n", err=True)
        call.confirm("Proceed?")
    report = break_member(plan, call.clock, LocalDisk())
    call.show(report, lambda: _broken_text(report, is_done=True))


@own_command(
    examples="""
    backstay cluster down
    backstay cluster down --directory /var/tmp/three --purge --dry-run
    """,
    changes=True,
    asks=True,
)
@directory_options
@switch_option("--purge", help="Delete the cluster's data, certificates and logs.")
def down(call: Call, *, directory: Path | None, name: str | None, purge: bool) -> None:
    """Stop all members with SIGTERM and wait for them to exit. `backstay cluster up` restarts them.

    The command checks each process's start time, so it never signals an unrelated process that has reused the PID. --purge deletes
    only files that the cluster created; a data directory passed to `cluster up --from` is kept.
    """
    plan = plan_down(load_cluster(cluster_directory(directory, name)), purge=purge)
    if call.dry_run:
        planned = _as_report(plan)
        call.show(
            planned, lambda: f"Plan (nothing was changed)\n\n{_ended_text(planned, 'would stop', 'would remove')}"
        )
        return
    if plan.removes and not call.yes:
        click.echo(f"Plan\n\n{_ended_text(_as_report(plan), 'would stop', 'would remove')}\n", err=True)
        call.confirm("Proceed?")
    with call.progress() as progress:
        report = take_down(plan, call.clock, progress)
    call.show(report, lambda: _ended_text(report, "stopped", "removed"))


def _ended_text(report: DownReport, ended: str, removed: str) -> str:
    """Describe which members are stopped and which files are removed or kept. The arguments `ended` and `removed` are
    the verbs to print, so that the same code can describe a plan ("would stop") or a result ("stopped").
    """
    lines = [
        f"{ended} {member.name}, process {member.pid}{' (killed because it did not exit)' if member.was_killed else ''}"
        for member in report.stopped
    ]
    lines += [f"{removed} {path}" for path in report.removed]
    lines += [f"stays: {path}" for path in report.kept]
    return "\n".join(printable(line) for line in lines) or f"no members of {printable(report.name)} are running"


def _as_report(plan: DownPlan) -> DownReport:
    return DownReport(
        plan.cluster.name,
        str(plan.cluster.directory),
        tuple(StoppedMember(name, identity.pid) for name, identity in plan.processes),
        tuple(str(path) for path in plan.removes),
        tuple(str(path) for path in plan.kept),
    )
