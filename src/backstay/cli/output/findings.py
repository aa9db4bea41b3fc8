"""Formats findings as a table or structured data, and derives an exit status from them.

The table lists the most severe findings first, otherwise preserving their order. Remedies are printed below the table
with their codes, without duplicates.
"""

from collections.abc import Iterable

from backstay.cli.output.line_wrap import is_screen, paragraph
from backstay.cli.output.tables import columns, printable
from backstay.errors import ExitStatus
from backstay.errors.findings import Finding, Severity, worst
lazy from backstay.cli.output.json_yaml import Plain

HEADER = ("SEVERITY", "CODE", "SUBJECT", "EVIDENCE")


def findings_table(findings: Iterable[Finding]) -> str:
    """Format the findings as a table followed by the remedy for each code. Return an empty string if there are no
    findings.

    On a terminal, each finding is printed as a paragraph because the evidence is too long for a table row.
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
    """Return the findings as plain data for JSON and YAML output, in the order in which they were found."""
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
    """Return `VERIFICATION_FAILED` if any finding is an error, `WARNINGS` if the worst is a warning, and `OK` otherwise."""
    severity = worst(findings)
    if severity is Severity.ERROR:
        return ExitStatus.VERIFICATION_FAILED
    if severity is Severity.WARNING:
        return ExitStatus.WARNINGS
    return ExitStatus.OK
