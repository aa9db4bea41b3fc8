"""`backstay recover` for distributions that have their own commands to reset etcd.

backstay only prepares the file or the setting, and prints the commands for the reset. The exit status is 3,
because the user has to type these commands.
"""

from __future__ import annotations

from pathlib import Path

from backstay import errors
from backstay.cli.context import Call
from backstay.cli.output.tables import columns, pairs
from backstay.durable import Disk, rewrite, translated
from backstay.errors import ExitStatus
from backstay.host import Host
from backstay.host.discovery import discover
from backstay.host.service_commands import manager_of
from backstay.recover import RecoverOptions
from backstay.recover.distributions import (
    Distribution,
    DistributionProcedure,
    Step,
    joining_steps,
    name_of_host,
    node_of,
    prepare,
    server_line,
    server_of,
)
from backstay.recover.host.plan import ID_FORMAT
from backstay.telemetry import Progress

_STATE = "/var/lib/backstay"


def prepare_file(
    call: Call, distribution: Distribution, options: RecoverOptions, host: Host, disk: Disk, progress: Progress
) -> int:
    """Create the file for the reset, and print the commands for each host."""
    name = f"reset-{call.now().strftime(ID_FORMAT)}.db"
    target = Path.cwd() / name if distribution is Distribution.TALOS else host.path(f"{_STATE}/{name}")
    if not call.dry_run and distribution is not Distribution.OPENSHIFT and not target.parent.exists():
        with translated(target.parent):
            disk.make_directory(target.parent, 0o700)
    way = prepare(
        distribution,
        options.snapshot,
        target,
        writes=not call.dry_run,
        skip_hash_check=options.skip_hash_check,
        unpacking=options.unpacking,
        disk=disk,
        progress=progress,
        server=server_of(distribution, host.root),
        here=name_of_host(discover(host.root), host.root),
        services=manager_of(host.root),
    )
    progress.finish()
    call.show(way, lambda: _procedure_text(way))
    return ExitStatus.OK if call.dry_run else ExitStatus.WARNINGS


def prepare_join(call: Call, distribution: Distribution, url: str, host: Host, disk: Disk) -> int:
    """Write `server:` into the settings of this server, and print the commands."""
    if distribution not in (Distribution.K3S, Distribution.RKE2):
        raise errors.LAYOUT_UNSUPPORTED.error(
            f"--join is not needed with {distribution.value}: members join the cluster by themselves",
            next_step="wait until this host has joined the cluster",
        )
    settings = host.path(f"/etc/rancher/{distribution.value}/config.yaml")
    with translated(settings):
        before = settings.read_text(encoding="utf-8") if settings.exists() else ""
    server = server_of(distribution, host.root)
    after = server_line(distribution, url, before, server)
    steps = joining_steps(distribution, url, server, node_of(server, host.root), manager_of(host.root))
    if after is not None and not call.dry_run:
        call.confirm(f"Write `{after.splitlines()[-1]}` into {settings}?")
        rewrite(disk, settings, after.encode(), mode=0o600)
    line = after.splitlines()[-1] if after is not None else "it already has `server:`"
    result = {"distribution": distribution.value, "settings": str(settings), "line": line, "steps": steps}
    call.show(result, lambda: f"{pairs([('Settings', settings), ('Line', line)])}\n\n{_steps_text(steps)}")
    return ExitStatus.OK if call.dry_run else ExitStatus.WARNINGS


def _procedure_text(way: DistributionProcedure) -> str:
    rows: list[tuple[str, object]] = [("Distribution", way.distribution)]
    if way.file:
        rows += [("File", way.file), ("Revision", f"{way.revision_before}, raised to {way.revision_after}")]
    return f"{pairs(rows)}\n\nNow type, in this order:\n\n{_steps_text(way.steps)}"


def _steps_text(steps: tuple[Step, ...]) -> str:
    return columns(("HOST", "COMMAND", ""), [(step.where, step.command, f"# {step.what}") for step in steps])
