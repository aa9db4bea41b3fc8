"""What this host has found about its last backup in each copy."""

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
    """The details of one `Assessment`. `backup` is the id or the file name, once the backup has one."""

    findings: tuple[Finding, ...]
    secrets: int
    """How many Secrets were decrypted."""
    key_files: Mapping[str, str]
    """The kind and the SHA-256 of each stored key, certificate and token, by its path."""
    backup: str = ""
    expected: Mapping[str, UsableFile] = {}
    """The usable files and the `lost` ones, which the next backup should have. Releases up to 0.7.0 have noted none."""
    lost: Mapping[str, datetime] = {}
    """Since when each of these paths is missed."""
    member: str = ""
    """The id of the member that has sent the snapshot; empty if that is unknown."""


def report_file(state_directory: Path, cluster: str, copy: str) -> Path:
    """The place of the report about one copy."""
    return StateDirectory(state_directory).cluster(cluster).assessments / copy


def save_report(file: Path | None, report: AssessmentReport, backup: str) -> None:
    """Replace the report. On a full disk none is left: with the old one, a changed key would make a backup due for ever."""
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
    """None if the file is missing or damaged: the backup itself has the result."""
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
    """The findings, with commands for the reader's shell: a unit needs no sudo, but its administrator does.

    0.7.0 stored only the text of each remedy, as the fourth column of its row.
    """
    rows = fields["findings"]
    remedies = fields.get("remedies") or [[text] for *_, text in rows]
    return tuple(
        Finding(code=code, severity=Severity.WARNING, subject=subject, evidence=evidence, remedy=decode_advice(remedy))
        for (code, subject, evidence, *_), remedy in zip(rows, remedies, strict=True)
    )


def read_newest_report(file: Path | None) -> AssessmentReport | None:
    """The report about this host's last backup in any copy of the cluster. `file` is that of one copy."""
    if file is None:
        return None
    with contextlib.suppress(OSError):
        reports = (path for path in file.parent.iterdir() if not is_temporary(path))
        file = max(reports, key=lambda path: path.stat().st_mtime_ns, default=file)
    return read_report(file)


def read_reports(state_directory: Path, cluster: str) -> dict[str, AssessmentReport]:
    """The reports about `cluster`, by their backups."""
    try:
        files = list(StateDirectory(state_directory).cluster(cluster).assessments.iterdir())
    except OSError:
        return {}
    return {report.backup: report for report in map(read_report, files) if report is not None}


def warnings_about(cluster: str, assessment: Assessment, report: AssessmentReport | None) -> tuple[Finding, ...]:
    """The warnings about one backup, with their details if this host has its `report`."""
    return report.findings if report is not None and report.findings else findings_of(assessment, cluster)
