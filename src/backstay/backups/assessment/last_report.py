"""Store the detailed assessment of this host's last backup to each destination."""

import contextlib
import json
from collections.abc import Mapping
from datetime import datetime
from pathlib import Path
from typing import Any, NamedTuple

from backstay import errors
from backstay.durable import LocalDisk, is_temporary, rewrite
from backstay.durable.state_directory import StateDirectory
from backstay.errors.findings import Finding, Severity
from backstay.errors.suggest import decode_advice, encode_advice
from backstay.formats.assessment import Assessment
lazy from backstay.backups.assessment.findings import findings_of
lazy from backstay.backups.companions.paths import UsableFile


class AssessmentReport(NamedTuple):
    """The detailed results of the checks on a backup, which an `Assessment` summarises. `backup` is the backup's ID or
    file name, or empty until one has been assigned.
    """

    findings: tuple[Finding, ...]
    secrets: int
    """The number of Secrets that were decrypted."""
    key_files: Mapping[str, str]
    """The kind and SHA-256 of each backed-up key, certificate and token, by path."""
    backup: str = ""
    expected: Mapping[str, UsableFile] = {}
    """The control-plane files that the next backup should contain: the usable files in this backup, and the files that
    have gone missing (`lost`). Empty in reports written by backstay 0.7.0 or earlier.
    """
    lost: Mapping[str, datetime] = {}
    """The time at which each missing file was first found to be missing, by path."""
    member: str = ""
    """The ID of the member that the snapshot was taken from, or empty if unknown."""


def report_file(state_directory: Path, cluster: str, copy: str) -> Path:
    """Return the path of the assessment report for one destination."""
    return StateDirectory(state_directory).cluster(cluster).assessments / copy


def save_report(file: Path | None, report: AssessmentReport, backup: str) -> None:
    """Save the results of the checks on a backup.

    If the new report cannot be written, the old one is deleted. Each run compares the host's key files with the report,
    so an outdated report could trigger another backup on every run.
    """
    if file is None:
        return
    findings = [[one.code, one.subject, one.evidence] for one in report.findings]
    fields = {
        **report._asdict(),
        "findings": findings,
        "remedies": [encode_advice(one.remedy) for one in report.findings],
        "backup": backup,
        "expected": {path: usable._asdict() for path, usable in report.expected.items()},
        "lost": {path: since.isoformat() for path, since in report.lost.items()},
    }
    try:
        file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        rewrite(LocalDisk(), file, json.dumps(fields).encode(), mode=0o600)
    except OSError, errors.BackstayError:
        with contextlib.suppress(OSError):
            file.unlink()


def read_report(file: Path) -> AssessmentReport | None:
    """Read an assessment report. Returns None if the file is missing or corrupt, since the overall result is also
    stored in the backup.
    """
    try:
        fields = json.loads(file.read_bytes())
        return AssessmentReport(
            findings=_read_findings(fields),
            secrets=int(fields["secrets"]),
            key_files=dict(fields["key_files"]),
            backup=str(fields["backup"]),
            expected={
                path: UsableFile(one["kind"], one["identity"]) for path, one in fields.get("expected", {}).items()
            },
            lost={path: datetime.fromisoformat(since) for path, since in fields.get("lost", {}).items()},
            member=str(fields.get("member", "")),
        )
    except OSError, ValueError, KeyError, TypeError, AttributeError:
        return None


def _read_findings(fields: Mapping[str, Any]) -> tuple[Finding, ...]:
    """Decode the stored findings. Remedies are rendered for the current shell, because an administrator needs sudo
    where a systemd unit does not.

    Version 0.7.0 stored only the remedy text, in the fourth column of each row.
    """
    rows = fields["findings"]
    remedies = fields.get("remedies") or [[text] for *_, text in rows]
    return tuple(
        Finding(code=code, severity=Severity.WARNING, subject=subject, evidence=evidence, remedy=decode_advice(remedy))
        for (code, subject, evidence, *_), remedy in zip(rows, remedies, strict=True)
    )


def read_newest_report(file: Path | None) -> AssessmentReport | None:
    """Read the report for this host's most recent backup of the cluster, across all destinations. `file` is the report
    path of any one destination.
    """
    if file is None:
        return None
    with contextlib.suppress(OSError):
        reports = (path for path in file.parent.iterdir() if not is_temporary(path))
        file = max(reports, key=lambda path: path.stat().st_mtime_ns, default=file)
    return read_report(file)


def read_reports(state_directory: Path, cluster: str) -> dict[str, AssessmentReport]:
    """Return the assessment reports for `cluster`, keyed by backup ID or file name."""
    try:
        files = list(StateDirectory(state_directory).cluster(cluster).assessments.iterdir())
    except OSError:
        return {}
    return {report.backup: report for report in map(read_report, files) if report is not None}


def warnings_about(cluster: str, assessment: Assessment, report: AssessmentReport | None) -> tuple[Finding, ...]:
    """Return the warnings for a backup, with details if this host has the backup's `report`."""
    return report.findings if report is not None and report.findings else findings_of(assessment, cluster)
