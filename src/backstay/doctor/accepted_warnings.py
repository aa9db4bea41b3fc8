"""Suppression of warnings with `accept_warnings` in backstay.toml or with `doctor --skip CODE`."""

from collections.abc import Collection

from backstay.errors.findings import Finding, Severity
from backstay.findings.catalogue import catalogue

NEVER_ACCEPTED = {
    "it reports a failed backup": (
        *("backup-failing", "attempt-failed", "run-killed", "unit-failed", "host-silent", "trouble-open"),
        *("copy-behind", "copy-unreachable", "archive-behind", "archive-failing"),
        *("backup-unreadable", "backup-incomplete", "backup-diverged", "keys-changed", "snapshot-stale"),
        "member-outvoted",
    ),
    "it reports lost data": (
        *("history-break", "keys-gone", "backup-ahead", "backup-uncompared"),
        *("points-vanished", "points-disputed", "archive-gap"),
    ),
    "it means that alerts are not being delivered": ("alert-unresolved",),
    "it means that doctor could not run a check": (
        "check-not-run",
        "checks-unfinished",
        "permission-missing",
        "mount-silent",
    ),
}
"""Finding codes that cannot be suppressed even though they are not errors, grouped by reason."""


def why_not_acceptable(code: str) -> str:
    """Return the reason why findings with `code` cannot be suppressed, or an empty string if they can.

    The severity is taken from the catalogue rather than from the finding, because `doctor` displays backup errors as
    warnings.
    """
    kind = catalogue().get(code)
    if kind is None:
        return "it is not a known warning code"
    if kind.severity is Severity.ERROR:
        return "it is an error"
    return next((reason for reason, codes in NEVER_ACCEPTED.items() if code in codes), "")


def acceptable(codes: Collection[str]) -> set[str]:
    """Return the subset of `codes` that can be suppressed."""
    return {code for code in codes if not why_not_acceptable(code)}


def is_accepted(finding: Finding, codes: Collection[str]) -> bool:
    """Check whether `finding` is suppressed by the user's accepted `codes`."""
    return finding.severity is not Severity.ERROR and finding.code in acceptable(codes)
