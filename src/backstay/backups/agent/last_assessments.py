"""The assessments of the last backups in all copies of a cluster, for `status`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from backstay.backups.agent.destination import CopyState
from backstay.backups.assessment.findings import describe
from backstay.backups.assessment.last_report import AssessmentReport, warnings_about
from backstay.errors.findings import Finding


def assessment_findings(
    cluster: str, states: Sequence[CopyState], reports: Mapping[str, AssessmentReport], told: Sequence[Finding]
) -> list[Finding]:
    """Each warning once for all copies, unless it is `told` already."""
    found = {
        (finding.code, finding.subject): finding
        for state in states
        for finding in warnings_about(cluster, state.assessment, reports.get(state.last_written))
    }
    known = {(finding.code, finding.subject) for finding in told}
    return [finding for key, finding in found.items() if key not in known]


def describe_newest(states: Sequence[CopyState], reports: Mapping[str, AssessmentReport]) -> str:
    """The assessment in the copy with the newest backup; empty if there is none."""
    by_time = {state.newest: state for state in states if state.newest is not None}
    if not by_time:
        return ""
    newest = by_time[max(by_time)]
    report = reports.get(newest.last_written)
    return describe(newest.assessment, 0 if report is None else report.secrets)
