"""The `backstay doctor --hosts` command, which diagnoses the whole cluster, prints a row for each host and can repair
the hosts under a single plan.
"""

from collections.abc import Iterator, Sequence
from dataclasses import asdict
from pathlib import Path

import click

from backstay.cli.context import Call
from backstay.cli.hangup import outliving_the_terminal
from backstay.cli.options.hosts import administrator_of, connected_hosts, refuse_other_options
from backstay.cli.options.shared import ask_password
from backstay.cli.output.diagnosis import (
    accepted_text,
    background_data,
    background_lines,
    findings_text,
    labelled,
    link_lines,
    links_data,
    next_lines,
    report_no_repair,
    report_unacceptable,
    unknown_lines,
    warning_text,
    with_sheet,
)
from backstay.cli.output.fact_sheet import sheet_data
from backstay.cli.output.findings import findings_plain
from backstay.cli.output.member_state import state_cell
from backstay.cli.output.tables import columns, printable
from backstay.doctor.diagnosis import NONE, UNKNOWN, main_warning
from backstay.doctor.rule import Check
from backstay.doctor.sheet.cells import FactSheet
from backstay.doctor.sheet.relevance import is_needed, step_beside
from backstay.doctor.subjects import quorum, stalls
from backstay.errors import ExitStatus
from backstay.errors.findings import Severity
from backstay.errors.suggest import suggests
from backstay.remote.diagnosis import ClusterDiagnosis, HostDiagnosis, diagnose_cluster
from backstay.remote.hosts import Hosts
from backstay.remote.login import Login
from backstay.remote.repairs import HostRepair, RepairRequest, lock_hosts, plan_repairs, repair_hosts
from backstay.resolve.connection_options import ConnectionSettings
from backstay.resolve.identities import given_identities
from backstay.telemetry import Progress

_INTERNAL_FIELDS = (
    "next_command_by_ssh",
    "needs_other_hosts",
    "seen",
    "vitals",
    "fine",
    "traces",
    "is_unfinished",
    "accepted_codes",
    "fault",
    "links",
    "refusal",
    "sheet",
    "explains",
)
_STATUSES = {Severity.ERROR: ExitStatus.VERIFICATION_FAILED, Severity.WARNING: ExitStatus.WARNINGS}


def examine_hosts(
    call: Call,
    host_names: str,
    checks: Sequence[Check],
    connection: ConnectionSettings,
    *,
    skipped: tuple[str, ...],
    data_dir: Path | None,
    upgrade_to: str,
    fix: bool,
    cause: str,
    identities: tuple[str, ...],
) -> int:
    """Apply any requested repairs, print the cluster diagnosis and return the exit status."""
    refuse_other_options(
        ("--only", "--skip", "--user", "--password", "--data-dir", "--fix", "--cause", "--before-upgrade", "--identity")
    )
    connection = ask_password(connection)
    names = tuple(check.name for check in checks)
    keys = tuple(text for _, text in given_identities(identities, call.environment)) if identities else ()
    login = Login(connection.user, connection.password, keys)
    repairs: list[HostRepair] = []
    with call.progress() as progress, connected_hosts(call, host_names, progress) as hosts:
        if fix and not call.dry_run:
            lock_hosts(hosts, administrator_of(call))
        if fix:
            request = RepairRequest(
                checks=names, skipped=skipped, login=login, data_dir=data_dir, cause=cause, is_unattended=call.yes
            )
            repairs = confirm_and_repair(
                call, hosts, plan_repairs(hosts, list(hosts.connected), request), request, progress
            )
        diagnosis = diagnose_cluster(hosts, names, login, data_dir, skipped, upgrade_to)
    if fix and not repairs:
        report_no_repair(call, cause, diagnosis.cause, has_repair=any(row.repair for row in diagnosis.hosts))
    return show_diagnosis(call, diagnosis, repairs)


def confirm_and_repair(
    call: Call, hosts: Hosts, planned: list[HostRepair], request: RepairRequest, progress: Progress
) -> list[HostRepair]:
    """Print the repair plan, ask for confirmation once and apply the plan. Return the repairs, including their outcomes
    unless this is a dry run.
    """
    progress.finish()
    for repair in planned:
        steps = [f"  {number}. {step}" for number, step in enumerate(repair.steps, start=1)]
        lines = (f"Plan for {repair.host}: {repair.title}", *steps, *repair.diff.splitlines())
        click.echo("\n".join(map(printable, lines)), err=True)
    if not planned or call.dry_run:
        return planned
    call.confirm("Proceed?")
    with outliving_the_terminal():
        return repair_hosts(hosts, planned, request)


def show_diagnosis(call: Call, diagnosis: ClusterDiagnosis, repairs: Sequence[HostRepair] = (), **more: object) -> int:
    """Print the diagnosis and return the exit status. The fields in `more` are added to the JSON output."""
    data = {
        **more,
        "cause": diagnosis.cause,
        "sentence": diagnosis.sentence,
        "decision": diagnosis.decision or None,
        "next_command": str(step_beside(diagnosis.sheet, diagnosis.next_command)),
        "links": links_data(diagnosis.links),
        **background_data(diagnosis.background),
        "sheet": sheet_data(diagnosis.sheet),
        "hosts": [_row_plain(row) for row in diagnosis.hosts],
        "repairs": [asdict(repair) for repair in repairs],
    }
    report_unacceptable(call, {code for row in diagnosis.hosts for code in row.accepted_codes})
    call.show(data, lambda: _text(diagnosis, repairs, verbose=call.reporting.verbose))
    if any(repair.state and repair.state.is_undo for repair in repairs):
        return ExitStatus.VERIFICATION_FAILED
    return _STATUSES.get(diagnosis.severity, ExitStatus.OK)


def _row_plain(row: HostDiagnosis) -> dict[str, object]:
    fields = {name: value for name, value in asdict(row).items() if name not in _INTERNAL_FIELDS}
    return {
        **fields,
        "next_command": str(step_beside(row.sheet, row.next_command)),
        "severity": row.severity.name.lower(),
        "findings": findings_plain(row.findings),
        "accepted": findings_plain(row.accepted),
    }


def _text(diagnosis: ClusterDiagnosis, repairs: Sequence[HostRepair], *, verbose: bool) -> str:
    sheet = diagnosis.sheet
    command = diagnosis.next_command
    is_wanted = is_needed(
        sheet, diagnosis.fault, cause=diagnosis.cause, decision=diagnosis.decision, next_command=command
    )
    has_sheet = verbose or is_wanted
    details = [f"{printable(row.host)}:\n{text}" for row in diagnosis.hosts if verbose and (text := _details(row))]
    rows = [
        (row.host, row.member or "-", state_cell(row.state), row.revision or "-", _problem(row, diagnosis))
        for row in diagnosis.hosts
    ]
    table = columns(("HOST", "MEMBER", "STATE", "REVISION", "PROBLEM"), rows)
    done = [f"{one.host}: {one.state or 'not changed'}: {one.proof}" for one in repairs if one.proof]
    remedy = "" if diagnosis.decision else _remedy_of_warning(diagnosis)
    answer = [line for text in done for line in labelled("DONE", text, 4)]
    answer += _cause_lines(diagnosis, has_sheet=has_sheet)
    advice = [
        *labelled("WARN", _main_warning(diagnosis), 6),
        *labelled("TO DO", remedy, 8),
        *background_lines(diagnosis.background, has_sheet=has_sheet),
        *labelled("TO DO", diagnosis.decision, 8),
        *labelled("NOTE", next((one.prevention for one in repairs if one.prevention), ""), 4),
        *next_lines("" if remedy and suggests(command, "explain") else command, sheet),
    ]
    screen = with_sheet(answer, sheet if has_sheet else FactSheet(), advice, verbose=verbose, taken=len(rows) + 2)
    return "\n\n".join([*details, table, screen])


def _cause_lines(diagnosis: ClusterDiagnosis, *, has_sheet: bool) -> Iterator[str]:
    if diagnosis.cause == UNKNOWN:
        yield from unknown_lines(diagnosis.sentence.replace("unknown (", "", 1).removesuffix(")"), 8)
        return
    yield from labelled("OK" if diagnosis.cause == NONE else "CAUSE", diagnosis.sentence, 8)
    if diagnosis.cause != NONE and not has_sheet:
        yield from link_lines(diagnosis.links, diagnosis.sentence)


def _details(row: HostDiagnosis) -> str:
    accepted = accepted_text(row.accepted_codes, row.accepted, row.findings)
    return "\n".join(filter(None, (findings_text(row.findings, row.explains), accepted)))


def _problem(row: HostDiagnosis, diagnosis: ClusterDiagnosis) -> str:
    """Return the PROBLEM column for a host. If a root cause was found, unrelated warnings are omitted so that they do
    not distract from it.
    """
    is_about_another_member = row.cause == quorum.slow.cause and row.seen is not None and row.seen.serves
    if row.cause != NONE and not is_about_another_member:
        return row.cause
    if diagnosis.cause != NONE:
        return NONE
    # Skip warnings about etcd stalls. They do not indicate a problem on this host, because a stall on this host would
    # already have been returned above as the root cause.
    left_out = {kind.code for kind in stalls.KINDS.values()}
    warning = main_warning(finding for finding in row.findings if finding.code not in left_out)
    return warning.code if warning is not None else NONE


def _remedy_of_warning(diagnosis: ClusterDiagnosis) -> str:
    warning = main_warning(finding for row in diagnosis.hosts for finding in row.findings)
    if warning is None or diagnosis.cause != NONE or suggests(diagnosis.next_command, "deploy"):
        return ""
    return warning.remedy


def _main_warning(diagnosis: ClusterDiagnosis) -> str:
    warning = main_warning(finding for row in diagnosis.hosts for finding in row.findings)
    if warning is None or diagnosis.cause != NONE:
        return ""
    return f"{', '.join(row.host for row in diagnosis.hosts if warning in row.findings)}: {warning_text(warning)}"
