"""Summarise the assessment of the latest backup at each of a cluster's destinations, for `backstay status`."""

from collections.abc import Mapping, Sequence

from backstay.backups.agent.destination import CopyState
from backstay.backups.assessment.findings import describe
from backstay.backups.assessment.last_report import AssessmentReport, warnings_about
from backstay.errors.findings import Finding
from backstay.findings.backup_contents import BACKUP_DIVERGED


def assessment_findings(
    cluster: str, states: Sequence[CopyState], reports: Mapping[str, AssessmentReport], reported: Sequence[Finding]
) -> list[Finding]:
    """Return the assessment warnings, deduplicated across destinations. Findings that are already in `reported` are omitted."""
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
    """Warn if a destination's last backup was taken from a member that was later found to be inconsistent with the
    other members. Returns one warning per member.

    `differences` maps each member to the last time it was inconsistent. The backup may be affected because it is not
    known when the inconsistency began.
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
    """Describe the assessment of the newest backup across all destinations, or return an empty string if there is no backup."""
    by_time = {state.newest: state for state in states if state.newest is not None}
    if not by_time:
        return ""
    newest = by_time[max(by_time)]
    report = reports.get(newest.last_written)
    return describe(newest.assessment, 0 if report is None else report.secrets)
