"""Tells the user of a repository about its breaks, because the newest backup may then not be the right one."""

from __future__ import annotations

from collections.abc import Iterable

from backstay.errors.findings import Finding
from backstay.repository.repository import Repository
from backstay.repository.retention.break_holds import Suspicion, break_findings
from backstay.resolve.repositories import Access
from backstay.telemetry import Reporter


def warn_of(breaks: Iterable[Finding], reporter: Reporter) -> None:
    """Print each finding as a warning, with its next step."""
    for finding in breaks:
        reporter.warn(f"{finding.sentence}; {finding.remedy}", code=finding.code)


def warn_of_breaks(
    repository: Repository, access: Access, cluster: str, reporter: Reporter, *, with_deletions: bool = True
) -> None:
    """Print the breaks of `cluster`, or of all clusters, about which nobody has decided. Raises the errors of the storage."""
    found = break_findings(repository, name_of(repository, access), cluster)
    warn_of((finding for finding in found if with_deletions or not isinstance(finding, Suspicion)), reporter)


def name_of(repository: Repository, access: Access) -> str:
    """The repository as the user types it."""
    return access.named.entry.name if access.named is not None else repository.store.location
