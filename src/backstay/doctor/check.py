"""The type of a check: it examines the facts about one subject and returns findings.

A check reports everything that it finds, and never raises. If it cannot examine something, it reports a note. It only uses the
facts, because everything slow or unreliable was done while gathering them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

from backstay.doctor.facts import Facts
from backstay.errors import findings
from backstay.errors.findings import Finding, Severity

Examine = Callable[[Facts], Iterable[Finding]]

CHECK_NOT_RUN = findings.declare(
    "check-not-run",
    Severity.NOTE,
    "doctor has skipped a check, because it could not read a file or reach a server that the check needs.",
    "run `sudo backstay doctor` on the host where etcd runs; if etcd's data is in an unusual directory, add "
    "--data-dir DIR",
)


class Check(NamedTuple):
    """`name` is the value for --only and --skip; `subject` describes the check to people."""

    name: str
    subject: str
    examine: Examine


def run_checks(checks: Iterable[Check], facts: Facts) -> tuple[Finding, ...]:
    """All findings of `checks`, the most severe first. Findings of equal severity stay in the order of the checks."""
    found = [finding for check in checks for finding in check.examine(facts)]
    return tuple(sorted(found, key=lambda finding: -finding.severity))
