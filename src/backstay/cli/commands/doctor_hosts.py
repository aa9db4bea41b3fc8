"""`backstay doctor --hosts`: one diagnosis of the cluster, with a row for each host."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict

from backstay.cli.context import Call
from backstay.cli.options.hosts import connected_hosts, refuse_other_options
from backstay.cli.options.shared import ask_password
from backstay.cli.output.diagnosis import labelled
from backstay.cli.output.findings import findings_plain, findings_table
from backstay.cli.output.tables import columns, printable
from backstay.doctor.diagnosis import NONE
from backstay.doctor.rule import Check
from backstay.errors import ExitStatus
from backstay.errors.findings import Severity
from backstay.remote.diagnosis import ClusterDiagnosis, HostDiagnosis, diagnose_cluster
from backstay.remote.login import Login
from backstay.resolve.connection_options import ConnectionSettings

_STATUSES = {Severity.ERROR: ExitStatus.VERIFICATION_FAILED, Severity.WARNING: ExitStatus.WARNINGS}


def examine_hosts(
    call: Call, host_names: str, checks: Sequence[Check], connection: ConnectionSettings, *, verbose: bool
) -> int:
    """Show the diagnosis, and return the exit status."""
    refuse_other_options(("--only", "--skip", "--user", "--password"))
    connection = ask_password(connection)
    with call.progress() as progress, connected_hosts(call, host_names, progress) as hosts:
        names = tuple(check.name for check in checks)
        diagnosis = diagnose_cluster(hosts, names, Login(connection.user, connection.password))
    return show_diagnosis(call, diagnosis, verbose=verbose)


def show_diagnosis(call: Call, diagnosis: ClusterDiagnosis, *, verbose: bool, **more: object) -> int:
    """Returns the exit status. The JSON also has the fields in `more`."""
    data = {
        **more,
        "cause": diagnosis.cause,
        "sentence": diagnosis.sentence,
        "decision": diagnosis.decision or None,
        "next_command": str(diagnosis.next_command),
        "hosts": [_row_plain(row) for row in diagnosis.hosts],
    }
    call.show(data, lambda: _text(diagnosis, verbose=verbose))
    return _STATUSES.get(diagnosis.severity, ExitStatus.OK)


def _row_plain(row: HostDiagnosis) -> dict[str, object]:
    fields = {
        name: value for name, value in asdict(row).items() if name not in ("next_command_by_ssh", "needs_other_hosts")
    }
    return {**fields, "severity": row.severity.name.lower(), "findings": findings_plain(row.findings)}


def _text(diagnosis: ClusterDiagnosis, *, verbose: bool) -> str:
    details = [
        f"{printable(row.host)}:\n{findings_table(row.findings)}" for row in diagnosis.hosts if verbose and row.findings
    ]
    rows = [(row.host, row.member or "-", row.state, row.revision or "-", _problem(row)) for row in diagnosis.hosts]
    label = "OK" if diagnosis.cause == NONE else "CAUSE"
    answer = [*labelled(label, diagnosis.sentence, 6), *labelled("TO DO", diagnosis.decision, 4)]
    if diagnosis.next_command:
        answer.append(f"NEXT:  {diagnosis.next_command}")
    return "\n\n".join([*details, columns(("HOST", "MEMBER", "STATE", "REVISION", "PROBLEM"), rows), "\n".join(answer)])


def _problem(row: HostDiagnosis) -> str:
    if row.cause != NONE:
        return row.cause
    return next((finding.code for finding in row.findings if finding.severity is not Severity.NOTE), NONE)
