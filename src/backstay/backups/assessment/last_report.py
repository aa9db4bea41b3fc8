"""What this host has found about its last backup in each copy."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.backups.assessment.findings import findings_of
from backstay.durable import LocalDisk, write_durable
from backstay.durable.state_directory import StateDirectory
from backstay.errors.findings import Finding, Severity
from backstay.formats.assessment import Assessment


class AssessmentReport(NamedTuple):
    """The details of one `Assessment`. `backup` is the id or the file name, once the backup has one."""

    findings: tuple[Finding, ...]
    secrets: int
    """How many Secrets were decrypted."""
    key_files: Mapping[str, str]
    """The kind and the SHA-256 of each stored key, certificate and token, by its path."""
    backup: str = ""


def report_file(state_directory: Path, cluster: str, copy: str) -> Path:
    """The place of the report about one copy."""
    return StateDirectory(state_directory).cluster(cluster).assessments / copy


def save_report(file: Path | None, report: AssessmentReport, backup: str) -> None:
    """Replace the report. On a full disk none is left: with the old one, a changed key would make a backup due for ever."""
    if file is None:
        return
    findings = [[one.code, one.subject, one.evidence, one.remedy] for one in report.findings]
    content = json.dumps({**report._asdict(), "findings": findings, "backup": backup}).encode()
    with contextlib.suppress(OSError, errors.BackstayError):
        file.unlink(missing_ok=True)
        file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_durable(LocalDisk(), file, content, mode=0o600)


def read_report(file: Path) -> AssessmentReport | None:
    """None if the file is missing or damaged: the backup itself has the result."""
    try:
        fields = json.loads(file.read_bytes())
        findings = tuple(
            Finding(code=code, severity=Severity.WARNING, subject=subject, evidence=evidence, remedy=remedy)
            for code, subject, evidence, remedy in fields["findings"]
        )
        return AssessmentReport(findings, int(fields["secrets"]), dict(fields["key_files"]), str(fields["backup"]))
    except (OSError, ValueError, KeyError, TypeError):
        return None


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
