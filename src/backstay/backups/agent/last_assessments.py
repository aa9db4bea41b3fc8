"""The assessments of the last backups in all copies of a cluster, for `status`."""

from collections.abc import Mapping, Sequence

from backstay.backups.agent.destination import CopyState
from backstay.backups.assessment.findings import describe
from backstay.backups.assessment.last_report import AssessmentReport, warnings_about
from backstay.errors.findings import Finding
from backstay.findings.backup_contents import BACKUP_DIVERGED


def assessment_findings(
    cluster: str, states: Sequence[CopyState], reports: Mapping[str, AssessmentReport], reported: Sequence[Finding]
) -> list[Finding]:
    """Each warning once for all copies, unless it is `told` already."""
    found = {
        (finding.code, finding.subject): finding
        for state in states
        for finding in warnings_about(cluster, state.assessment, reports.get(state.last_written))
    }
    known = {(finding.code, finding.subject) for finding in reported}
    return [finding for key, finding in found.items() if key not in known]


def divergence_findings(
    cluster: str, states: Sequence[CopyState], reports: Mapping[str, AssessmentReport], differences: Mapping[str, float]
) -> list[Finding]:
    """A warning for each member that has sent the last backup of a copy, and has differed from other members since.

    `differences` has the time at which each member last did so. Nobody knows when that began, so the backup may be affected.
    """
    senders = set()
    for state in states:
        report = reports.get(state.last_written)
        if report is None or report.member not in differences:
            continue
        if state.newest is None or state.newest.timestamp() <= differences[report.member]:
            senders.add(report.member)
    return [
        BACKUP_DIVERGED.at(
            cluster,
            f"the last backup was taken from member {member}, whose data was inconsistent with the other members",
        )
        for member in sorted(senders)
    ]


def describe_newest(states: Sequence[CopyState], reports: Mapping[str, AssessmentReport]) -> str:
    """The assessment in the copy with the newest backup; empty if there is none."""
    by_time = {state.newest: state for state in states if state.newest is not None}
    if not by_time:
        return ""
    newest = by_time[max(by_time)]
    report = reports.get(newest.last_written)
    return describe(newest.assessment, 0 if report is None else report.secrets)
