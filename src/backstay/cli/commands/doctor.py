"""`backstay doctor`: find out what is wrong with the etcd of this host, and name one cause and the next command."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import click

from backstay import errors
from backstay.cli.context import Call, own_command
from backstay.cli.options.packed_snapshots import downloading, unpacking_options
from backstay.cli.options.shared import connection_options, given_flags
from backstay.cli.output.findings import exit_status, findings_plain, findings_table
from backstay.cli.output.json_yaml import Plain
from backstay.cli.output.line_wrap import paragraph
from backstay.cli.output.sudo import as_typed
from backstay.doctor import repair
from backstay.doctor.check import Check, run_checks
from backstay.doctor.checks import ALL, mounts, upgrade
from backstay.doctor.checks.installation import NO_INSTALLATION
from backstay.doctor.diagnosis import Diagnosis, diagnose, diagnose_upgrade
from backstay.doctor.etcd_flags import minor_of
from backstay.doctor.facts import Facts
from backstay.doctor.gather import Search, gather
from backstay.errors.findings import Finding
from backstay.host import LocalHost, silent_mounts
from backstay.recover.bootstrap.survivors import parse as parse_survivor
from backstay.resolve.clusters import host_root
from backstay.resolve.connection_options import ConnectionSettings
from backstay.resolve.doctor_search import search_for
from backstay.snapshot.opened import Unpacking
from backstay.text.plural import counted

NAMES = {check.name: check for check in ALL}


@own_command(
    examples="""
    sudo backstay doctor
    sudo backstay doctor -o json | jq -r .cause
    backstay doctor --only space,certificates
    backstay doctor --data-dir /var/lib/etcd
    backstay doctor --snapshot backup.db
    sudo backstay doctor --before-upgrade 3.6
    sudo backstay doctor --fix
    """,
    changes=True,
    asks=True,
)
@connection_options
@click.option(
    "--only", default="", metavar="CHECKS", help=f"Run only these checks, comma-separated: {', '.join(NAMES)}."
)
@click.option("--skip", default="", metavar="CHECKS", help="Run all checks except these, comma-separated.")
@click.option("--data-dir", type=click.Path(path_type=Path), help="Look only at this data directory.")
@click.option("--snapshot", type=click.Path(), help="Look only at this snapshot.")
@click.option(
    "--backups",
    type=click.Path(path_type=Path),
    multiple=True,
    help="Also check the backups in this directory; may be repeated.",
)
@click.option(
    "--seen",
    multiple=True,
    metavar="LINE",
    help="The line that `backstay recover --look` printed on another host; may be repeated.",
)
@click.option("--probe", is_flag=True, help="Also measure fsync on the data disk (writes and removes one small file).")
@click.option(
    "--before-upgrade", metavar="RELEASE", default="", help="List what prevents an upgrade to this release of etcd."
)
@click.option("--fix", is_flag=True, help="Plan safe repairs, and carry them out after you confirm.")
@unpacking_options
@downloading("snapshot")
def command(
    call: Call,
    *,
    only: str,
    skip: str,
    data_dir: Path | None,
    snapshot: Path | None,
    backups: tuple[Path, ...],
    seen: tuple[str, ...],
    probe: bool,
    before_upgrade: str,
    fix: bool,
    unpacking: Unpacking,
    connection: ConnectionSettings,
) -> int:
    """Find out what is wrong with the etcd of this host, and what to do next.

    The command works even if the API server and etcd are down. It changes nothing without --fix, which can compact, defragment
    and clear alarms when the disk has space again, and correct the permissions of data and keys.

    The exit status is 0 when nothing is wrong, 3 with warnings, and 4 with errors.
    """
    if before_upgrade and minor_of(before_upgrade) is None:
        raise errors.USAGE.error(
            f"{before_upgrade!r} is not a release of etcd", next_step="write the release as 3.6 or 3.6.16"
        )
    checks = (upgrade.CHECK,) if before_upgrade else selected(only, skip)
    clock = call.clock
    host = LocalHost(host_root(call.environment))
    silent = silent_mounts.find(host.path("/proc/mounts"))
    environment = call.environment  # `look` may run on a thread without the context of click
    progress = call.reporting.watch()

    def look() -> tuple[Search, tuple[str, ...], Facts]:
        search, notes = search_for(connection, data_dir, snapshot, backups, probe, host.root, environment)
        search = replace(search, unpacking=replace(unpacking, progress=progress), upgrade_to=before_upgrade)
        search = replace(search, seen=tuple(map(parse_survivor, seen)), silent_mounts=silent)
        return search, notes, replace(gather(search, host, clock, progress), silent_mounts=silent)

    try:
        found = silent_mounts.unless_stuck(look) if silent else look()
    finally:
        progress.finish()
    search, notes, facts = found or (Search(), (), Facts(clock.now(), silent_mounts=silent, is_blocked=True))
    if "true" in given_flags(click.get_current_context()).get("debug", ()) and search.discovery is not None:
        notes = (*notes, *search.discovery.looked_at)
    checks = (mounts.CHECK,) if facts.is_blocked else checks
    findings = run_checks(checks, facts)
    diagnosis = diagnose_upgrade(findings, facts) if before_upgrade and found else diagnose(findings, facts)
    if host.root == Path("/"):  # otherwise the user types the next command on another machine
        diagnosis = replace(diagnosis, next_command=as_typed(diagnosis.next_command, call.environment))
    steps = repair.plan(findings, facts, search.options, clock) if fix else ()
    call.show(
        as_data(facts, checks, findings, diagnosis, steps, notes),
        lambda: as_text(facts, checks, findings, diagnosis, notes),
    )
    if fix:
        carry_out(steps, call)
    return exit_status(findings)


def selected(only: str, skip: str) -> tuple[Check, ...]:
    """The checks that the flags select. Raises `USAGE` for an unknown name."""
    wanted, unwanted = _names(only), _names(skip)
    unknown = [name for name in (*wanted, *unwanted) if name not in NAMES]
    if unknown:
        raise errors.USAGE.error(f"doctor has no check {unknown[0]!r}", next_step=f"the checks are {', '.join(NAMES)}")
    return tuple(check for check in ALL if (not wanted or check.name in wanted) and check.name not in unwanted)


def carry_out(steps: Sequence[repair.Repair], call: Call) -> None:
    """Show the plan, ask the user, and carry out the repairs."""
    if not steps:
        click.echo("--fix cannot safely repair any of these problems.", err=True)
        return
    click.echo("\nPlan:", err=True)
    for number, step in enumerate(steps, start=1):
        click.echo(f"  {number}. {step.title}", err=True)
    if call.dry_run:
        return
    call.confirm("Do this now?")
    for step in steps:
        call.reporting.note(f"{step.title}: {step.act()}")


def as_data(
    facts: Facts,
    checks: Sequence[Check],
    findings: Sequence[Finding],
    diagnosis: Diagnosis,
    steps: Sequence[repair.Repair],
    notes: Sequence[str],
) -> dict[str, Plain]:
    """The report for JSON and YAML. Scripts rely on the names of its fields."""
    return {
        "cause": diagnosis.cause,
        "sentence": diagnosis.sentence,
        "next_command": diagnosis.next_command,
        "explains": list(diagnosis.explains),
        "installation": str(facts.installation) if facts.installation is not None else None,
        "data_dir": str(facts.data_dir) if facts.data_dir is not None else None,
        "looked_at": list(notes),
        "checks": [check.name for check in checks],
        "findings": findings_plain(findings),
        "plan": [step.title for step in steps],
    }


def as_text(
    facts: Facts, checks: Sequence[Check], findings: Sequence[Finding], diagnosis: Diagnosis, notes: Sequence[str]
) -> str:
    """The report for people: the searched places, the findings, the cause, and last the next command."""
    head = "\n".join(paragraph(f"Looked at: {note}") for note in notes)
    if diagnosis.cause == NO_INSTALLATION.code and not facts.unreadable:  # a host without etcd needs no findings
        parts = [head] if len(notes) > 1 else []
    else:
        parts = [
            head,
            findings_table(findings) or f"Ran {counted(len(checks), 'check')}, and found no problem.",
        ]
    cause = paragraph(f"CAUSE: {diagnosis.sentence}")
    if diagnosis.next_command:
        cause += f"\nNEXT:  {diagnosis.next_command}"
    return "\n\n".join(part for part in (*parts, cause) if part)


def _names(text: str) -> tuple[str, ...]:
    return tuple(name for part in text.split(",") if (name := part.strip()))
