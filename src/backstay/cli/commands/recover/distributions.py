"""Implements `backstay recover` for Kubernetes distributions that have their own etcd restore commands.

backstay prepares the restore file or setting and prints the commands, then exits with status 3 because the user still
has to run them. However, a single-controller k0s cluster is normally recovered like any other host when the command
runs interactively or with --apply.
"""

import sys
from collections.abc import Sequence

from backstay import errors
from backstay.cli.context import Call
from backstay.cli.options.shared import Format
from backstay.cli.output.tables import bullets, pairs, printable
from backstay.durable import Disk, rewrite
from backstay.errors import ExitStatus
from backstay.errors.suggest import OWN, Command, advice, suggest
from backstay.host import Host
from backstay.jobs.recovery.host import RecoveryHost
from backstay.recover import RecoverOptions
from backstay.recover.distributions import Distribution, DistributionProcedure, Step, plan_join, prepare
from backstay.recover.host.eligibility import why_k0s_needs_steps
from backstay.recover.host.plan import ID_FORMAT
from backstay.recover.join.decision import printed_join_warnings
from backstay.repository.points.companions import CompanionFile
from backstay.telemetry import Progress

SEVERAL = "this k0s cluster has multiple controllers and cannot be recovered from a single one"


def carries_out(call: Call, here: RecoveryHost, distribution: Distribution, *, applies: bool, is_join: bool) -> bool:
    """Check whether backstay should stop and start the Kubernetes distribution itself instead of printing the steps.

    backstay can do so only for a single-controller k0s cluster. Even then, it requires --apply or an interactive
    session, because scripts written for earlier releases expect the steps to be printed.

    Raise `LayoutUnsupported` if --apply was specified for a cluster that does not support it.
    """
    why = (
        why_k0s_needs_steps(here.discover())
        if distribution is Distribution.K0S
        else "it must be restored with the distribution's commands"
    )
    if why and applies:
        raise errors.LayoutUnsupported(
            f"backstay cannot stop and start {distribution.title} on this host",
            why=why,
            next_step="omit --apply to have backstay prepare the recovery and print the commands",
        )
    if why:
        return False
    state = here.observe()
    names = [member.name for member in state.members] if state is not None else []
    if is_join or len(names) > 1:
        if applies:
            raise needs_all_controllers(SEVERAL, names)
        call.reporting.note(f"you can replace all of the steps below with one command: `{_for_all_hosts(names)}`")
        return False
    if applies or (not call.yes and call.output is Format.TABLE and sys.stdin.isatty() and sys.stdout.isatty()):
        return True
    call.reporting.note("add --apply to have backstay perform this recovery instead of printing the k0s commands")
    return False


def needs_all_controllers(what: str, names: Sequence[str] = ()) -> errors.BackstayError:
    """Return the error for an operation that needs to reach etcd on the other k0s controllers. k0s makes etcd's client
    port accessible only from the local host.
    """
    return errors.LayoutUnsupported(
        what,
        next_step=advice(
            "run `{}` with the names of all controllers, or run `sudo backstay recover --for k0s` to print the k0s commands",
            _for_all_hosts(names),
        ),
    )


def _for_all_hosts(names: Sequence[str]) -> Command:
    return suggest(OWN, "backstay recover --hosts {}", ",".join(sorted(names)) if len(names) > 1 else "LIST")


def prepare_file(
    call: Call,
    distribution: Distribution,
    options: RecoverOptions,
    host: Host,
    disk: Disk,
    progress: Progress,
    *,
    companions: Sequence[CompanionFile] = (),
) -> int:
    """Create the file or directory to restore from, and print the commands to run on each host. `companions` are the
    control-plane files in the backup.
    """
    identifier = call.now().strftime(ID_FORMAT)
    way = prepare(
        distribution, options, companions, host.root, identifier, disk=None if call.dry_run else disk, progress=progress
    )
    progress.finish()
    call.show(way, lambda: _procedure_text(distribution, way, dry_run=call.dry_run))
    return ExitStatus.OK if call.dry_run else ExitStatus.WARNINGS


def prepare_join(call: Call, distribution: Distribution, url: str, here: RecoveryHost, disk: Disk) -> int:
    """Write the settings that this host needs to join the cluster, and print the commands to run."""
    way = plan_join(distribution, url, here.tools.host.root)
    warnings = printed_join_warnings(state, url) if (state := here.observe()) is not None else []
    for warning in warnings:  # Print the warnings before asking for confirmation.
        call.reporting.warn(warning)
    rows: list[tuple[str, object]] = [("Distribution", distribution.title)]
    if way.settings is not None and way.lines:
        rows += [("Settings", way.settings), *(("Would add" if call.dry_run else "Added", line) for line in way.lines)]
        if not call.dry_run:
            call.confirm(f"Add {' and '.join(f'`{line}`' for line in way.lines)} to {way.settings}?")
            rewrite(disk, way.settings, way.content.encode(), mode=0o600)
    result = {
        "distribution": distribution.value,
        "settings": str(way.settings or ""),
        "line": way.lines[0] if way.lines else "`server:` is already set" if way.settings else "",
        "lines": way.lines,
        "steps": way.steps,
        "notes": (*warnings, *way.notes),
    }
    call.show(result, lambda: _text(rows, way.notes, way.steps, dry_run=call.dry_run))
    return ExitStatus.OK if call.dry_run else ExitStatus.WARNINGS


def _procedure_text(distribution: Distribution, way: DistributionProcedure, *, dry_run: bool) -> str:
    is_raised = way.revision_after != way.revision_before
    raised = f"bumped to {way.revision_after}" if is_raised else f"which {distribution.title} bumps automatically"
    rows: list[tuple[str, object]] = [
        ("Distribution", distribution.title),
        ("Would write" if dry_run else "Wrote", way.file),
        ("Revision", f"{way.revision_before}, {raised}"),
    ]
    return _text(rows, way.notes, way.steps, dry_run=dry_run)


def _text(rows: list[tuple[str, object]], notes: Sequence[str], steps: Sequence[Step], *, dry_run: bool) -> str:
    """Format the summary, notes and steps. Each command is on its own line so that it can be copied."""
    heading = "Nothing was written. The commands would be:" if dry_run else "Run these commands in order:"
    typed = (
        printable(f"# {number}. {step.where}: {step.what}") + f"\n{step.command}"
        for number, step in enumerate(steps, 1)
    )
    return "\n\n".join((pairs(rows), *([bullets(notes)] if notes else []), heading, *typed))
