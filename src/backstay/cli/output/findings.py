"""Findings as a table and as plain data, and the exit status that follows from them.

The most severe findings come first; findings of the same severity keep their order. Each remedy is printed once per code, below
the table.
"""

from collections.abc import Iterable

from backstay.cli.output.line_wrap import is_screen, paragraph
from backstay.cli.output.tables import columns, printable
from backstay.errors import ExitStatus
from backstay.errors.findings import Finding, Severity, worst
lazy from backstay.cli.output.json_yaml import Plain

HEADER = ("SEVERITY", "CODE", "SUBJECT", "EVIDENCE")


def findings_table(findings: Iterable[Finding]) -> str:
    """A table of the findings, with the remedy for each code below it; an empty text without findings.

    Evidence is too long for a row on a terminal, so each finding is a paragraph there.
    """
    ordered = sorted(findings, key=lambda finding: -finding.severity)
    if not ordered:
        return ""
    rows = [(str(finding.severity).upper(), finding.code, _subject(finding), finding.evidence) for finding in ordered]
    remedies = dict.fromkeys((finding.code, finding.remedy) for finding in ordered if finding.remedy)
    if is_screen():
        sentences = (f"{severity}: {subject}: {evidence} [{code}]" for severity, code, subject, evidence in rows)
        lines = [*(paragraph(printable(sentence)) for sentence in sentences), ""]
    else:
        lines = [columns(HEADER, rows), ""]
    lines += [paragraph(f"{code}: {printable(remedy)}") for code, remedy in remedies]
    return "\n".join(lines).rstrip("\n")


def findings_plain(findings: Iterable[Finding]) -> list[Plain]:
    """The findings for JSON and YAML, in the order in which they were found."""
    return [
        {
            "severity": str(finding.severity),
            "code": finding.code,
            "subject": finding.subject,
            "evidence": finding.evidence,
            "remedy": finding.remedy,
            "offset": finding.offset,
        }
        for finding in findings
    ]


def _subject(finding: Finding) -> str:
    if finding.offset is None or f"offset {finding.offset}" in finding.subject:
        return finding.subject
    return f"{finding.subject} (offset {finding.offset})"


def exit_status(findings: Iterable[Finding]) -> ExitStatus:
    """`VERIFICATION_FAILED` if there is an error, `WARNINGS` if there is only a warning, else `OK`."""
    severity = worst(findings)
    if severity is Severity.ERROR:
        return ExitStatus.VERIFICATION_FAILED
    if severity is Severity.WARNING:
        return ExitStatus.WARNINGS
    return ExitStatus.OK
