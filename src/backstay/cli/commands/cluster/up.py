"""`backstay cluster up`: start a real etcd cluster on this machine, either empty or from a backup or data directory."""

import os
import random
from collections.abc import Mapping
from pathlib import Path

import click
from click.core import ParameterSource

from backstay.cli.commands.cluster.members import cluster_directory, directory_options
from backstay.cli.context import Call, own_command
from backstay.cli.options.packed_snapshots import downloading, unpacking_options
from backstay.cli.options.shared import ask_password, connection_options, switch_option
from backstay.cli.output.tables import bullets, columns, pairs, printable
from backstay.cluster.etcd_binary import EtcdProgram, cached_etcds, find_etcd
from backstay.cluster.local import UpOptions, UpPlan, UpReport, bring_up, plan_up
from backstay.cluster.local.plan import DEFAULT_MEMBERS
from backstay.cluster.local.up import UpTools
from backstay.durable import LocalDisk
from backstay.errors.suggest import OWN, READ_ONLY, suggest
from backstay.resolve.connection_options import ConnectionSettings
from backstay.runtime import file_status
from backstay.snapshot.opened import Unpacking
from backstay.snapshot.opened.downloads import shown


@own_command(
    examples="\n    backstay cluster up\n    backstay cluster up --members 3 --tls --directory /var/tmp/three\n    # "
    "start a three-member cluster from a backup\n    backstay cluster up --from backup.db --name rehearsal\n    # "
    "expand the data directory of a stopped `backstay serve` to three members\n    backstay cluster up --from "
    "/var/lib/store --members 3\n    ",
    changes=True,
    asks=True,
)
@connection_options
@directory_options
@click.option("--members", type=int, metavar="N", help=f"The number of members. Default: {DEFAULT_MEMBERS}.")
@click.option(
    "--from",
    "source",
    type=click.Path(readable=False),
    metavar="DIR|FILE",
    help="The snapshot file or stopped member's data directory to start from. A data directory is not copied: the "
    "first member modifies it in place.",
)
@switch_option(
    "--tls",
    help="Use TLS and require peer and client certificates. TLS is enabled by default when --from is a snapshot; use "
    "--tls=false to disable it.",
)
@click.option(
    "--etcd",
    type=click.Path(path_type=Path, readable=False),
    metavar="FILE",
    help="The etcd binary to run. Default: `etcd` on the PATH.",
)
@unpacking_options
@downloading("source", chooses=True)
def command(
    call: Call,
    *,
    directory: Path | None,
    name: str | None,
    members: int | None,
    source: Path | None,
    tls: bool,
    etcd: Path | None,
    unpacking: Unpacking,
    connection: ConnectionSettings,
) -> None:
    """Start a real etcd cluster on this machine's loopback interface. The cluster keeps running after the command exits.

    The command waits until all members serve the same data. If --from specifies a data directory, the first member starts from it,
    and the others join one at a time as learners and are promoted once they have caught up. Rerun the command to restart a stopped
    cluster or to continue after an interruption. All connection options except --user and --password are ignored.

    To run a single member without an etcd binary, use `backstay serve`.
    """
    environment = call.environment
    cluster_dir = cluster_directory(directory, name)
    settings = ask_password(connection)
    user, password = settings.user or "", (settings.password or "") if settings.user else ""
    program = (
        _program(etcd, environment)
        if etcd is not None or not file_status.exists(cluster_dir / "cluster.json")
        else None
    )
    is_tls_given = click.get_current_context().get_parameter_source("tls") is not ParameterSource.DEFAULT
    options = UpOptions(
        cluster_dir, program, name, members, source, tls if is_tls_given else None, user, password, unpacking
    )
    progress = call.reporting.watch()
    try:
        plan = plan_up(options, random.SystemRandom(), progress)
        if call.dry_run:
            progress.finish()
            call.show(plan, lambda: f"Plan (nothing was changed)\n\n{plan_text(plan)}")
            return
        if plan.changes_source and not call.yes:
            progress.finish()
            click.echo(f"Plan\n\n{plan_text(plan)}\n", err=True)
            call.confirm("Proceed?")
        tools = UpTools(LocalDisk(), call.clock, progress, os.urandom, unpacking)
        report = bring_up(plan, tools, user=user, password=password)
    except KeyboardInterrupt:
        progress.finish()
        stop = suggest(OWN, "backstay cluster down --directory {}", cluster_dir)
        call.reporting.warn(f"interrupted: rerun the command to continue, or run `{stop}` to stop all members")
        raise
    finally:
        progress.finish()
    call.show(report, lambda: report_text(report))


def _program(named: Path | None, environment: Mapping[str, str]) -> EtcdProgram | None:
    """Find the etcd binary. Use `named` if given, then the first etcd on PATH, then the newest one installed by
    `tools/peers` for tests.
    """
    cache = environment.get("BACKSTAY_PEERS")
    base = environment.get("XDG_CACHE_HOME") or f"{environment.get('HOME') or '~'}/.cache"
    peers = Path(cache) if cache else Path(base) / "backstay" / "peers"
    return find_etcd(named.absolute() if named else None, environment.get("PATH", ""), cached_etcds(peers.expanduser()))


def plan_text(plan: UpPlan) -> str:
    """Format the plan as human-readable text."""
    cluster = plan.cluster
    head = pairs(
        [
            ("Cluster", f"{cluster.name} in {cluster.directory}"),
            ("etcd", f"{cluster.program.version}, {cluster.program.path}"),
            ("Source", shown(cluster.source) if cluster.source else "none (starts empty)"),
        ]
    )
    members = columns(
        ("MEMBER", "ENDPOINT", "PEER", "DIRECTORY"),
        [(member.name, member.client_url, member.peer_url, member.data_directory) for member in cluster.members],
    )
    steps = "\n".join(f"  {number}. {printable(step)}" for number, step in enumerate(plan.steps, start=1))
    parts = [head, members, f"Steps:\n{steps}"]
    if plan.notices:
        parts.append("Note:\n" + bullets(plan.notices))
    return "\n\n".join(parts)


def report_text(report: UpReport) -> str:
    """Format a summary of the running cluster, followed by commands that the user can copy."""
    cluster = report.cluster
    count = len(cluster.members)
    agreement = "not checked, because authentication is enabled and --user was not specified"
    if report.hash is not None:
        agreement = f"{report.hash} at revision {report.revision}, identical on {count} of {count} members"
        agreement += " and in the source" if report.is_proven else ""
    head = pairs(
        [
            ("Cluster", f"{cluster.name} in {cluster.directory}"),
            ("etcd", cluster.program.version),
            ("HashKV", agreement),
            ("Seconds", f"{report.seconds:.1f}"),
        ]
    )
    members = columns(
        ("MEMBER", "ENDPOINT", "DIRECTORY"),
        [(member.name, member.client_url, member.data_directory) for member in cluster.members],
    )
    exports = "\n".join(suggest(READ_ONLY, "export {}={}", name, value) for name, value in report.environment.items())
    status = suggest(OWN, "backstay cluster status --directory {}", cluster.directory)
    after = f"Then: {status}\n      {suggest(OWN, 'backstay cluster down --directory {}', cluster.directory)}"
    return "\n\n".join([head, members, exports, after])
