"""Findings, the results of checks. Each kind is declared once with its severity, meaning and remedy.

A check returns all its findings as data; it never stops at the first problem and never prints. The renderer chooses a table or
JSON, and one function turns findings into an exit status. The codes are a stable API, explained by `backstay explain CODE`.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import IntEnum

from backstay.errors.suggest import advice
from backstay.runtime.quick_dataclass import dataclass


class Severity(IntEnum):
    """How serious a finding is; severities can be compared."""

    NOTE = 1
    WARNING = 2
    ERROR = 3

    def __str__(self) -> str:
        return self.name.lower()


@dataclass(frozen=True, slots=True)
class FindingKind:
    """One declared finding. `remedy` is a template for `advice`."""

    code: str
    severity: Severity
    meaning: str
    remedy: str

    @property
    def headline(self) -> str:
        """The first sentence of the meaning, without its full stop."""
        return self.meaning.partition(". ")[0].rstrip(".")

    def at(self, subject: str, evidence: str, *, offset: int | None = None, remedy: str = "") -> Finding:
        """This finding about `subject`, with the observed facts as `evidence`."""
        return Finding(self.code, self.severity, subject, evidence, remedy or advice(self.remedy), offset)


@dataclass(frozen=True, slots=True)
class Finding:
    """One result of a check. `offset` is the position in the file, if there is one."""

    code: str
    severity: Severity
    subject: str
    evidence: str
    remedy: str
    offset: int | None = None

    @property
    def sentence(self) -> str:
        """The finding without its severity and code, for use after a word such as `warning:`."""
        return f"{self.subject}: {self.evidence}"

    def __str__(self) -> str:
        return f"{self.severity} {self.code}: {self.sentence}"


_catalogue: dict[str, FindingKind] = {}


def declare(code: str, severity: Severity, meaning: str, remedy: str) -> FindingKind:
    """Add a finding to the catalogue. The module with the check calls this when it is imported."""
    kind = FindingKind(code, severity, meaning, remedy)
    if code in _catalogue:
        raise ValueError(f"finding code {code!r} is declared twice")
    _catalogue[code] = kind
    return kind


def catalogue() -> dict[str, FindingKind]:
    """Every finding declared by the modules imported so far, by code."""
    return dict(_catalogue)


def worst(findings: Iterable[Finding]) -> Severity | None:
    """The highest severity in `findings`; None if there are none."""
    return max((finding.severity for finding in findings), default=None)
