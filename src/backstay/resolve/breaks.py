"""Warn the user when the newest backup may not be the right one to restore. This is the case if etcd has lost data (a
history break), or if the backup is an extra one that was taken after an incident.
"""

import os
from collections.abc import Iterable, Sequence

from backstay.durable.state_directory import StateDirectory
from backstay.errors.findings import Finding
from backstay.history.holds import LossFinding, warnings_among
from backstay.history.repository_holds import hold_findings
from backstay.repository.lineage.catalogue import read_catalogue, readable_facts
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.points.name_conflicts import name_conflicts
from backstay.repository.repository import Repository
from backstay.resolve.repositories import Access, state_of
from backstay.resolve.repository_names import configured_cluster
from backstay.runtime.clock import SystemClock
from backstay.telemetry import Reporter
from backstay.text.escapes import escaped
lazy from backstay.backups.deletions.lacks import deletion_notices, doubt_about_extra_backup
lazy from backstay.backups.deletions.scanner import read_log
lazy from backstay.findings.repositories import NAME_SHARED
lazy from backstay.formats.deletion import MassDeletion
lazy from backstay.history.events import joined
lazy from backstay.repository.archive.timeline import State
lazy from backstay.repository.points.extra_backups import extra_backups
lazy from backstay.resolve.saved_states import naming_last_states


def warn_of(breaks: Iterable[Finding], reporter: Reporter) -> None:
    """Print each finding or event as a warning, with its next step."""
    if not (findings := list(breaks)):
        return
    for finding in joined(findings, SystemClock().now()):
        reporter.warn(f"{finding.sentence}; {finding.remedy}", code=finding.code)


def warn_of_breaks(
    repository: Repository, access: Access, cluster: str, reporter: Reporter, *, with_deletions: bool = True
) -> None:
    """Warn about the unresolved history breaks of `cluster`, or of all clusters if it is empty. Breaks caused by
    deleted keys are omitted if `with_deletions` is False. Storage errors are propagated.
    """

    def find_deletion(name: str, backup: str) -> MassDeletion | None:
        return state_of(access, repository).deletion_after(name, backup)

    found = warnings_among(hold_findings(repository, name_of(repository, access), cluster, find_deletion))
    found = [finding for finding in found if with_deletions or not _is_deletion(finding)]
    if any(map(_is_deletion, found)) and (configured := configured_cluster(access.named, cluster)) is not None:
        found = list(naming_last_states(found, configured, access))
    warn_of(found, reporter)


def warn_if_extra(repository: Repository, newest: Manifest, access: Access, reporter: Reporter) -> None:
    """Warn if `newest` is an extra (unscheduled) backup that may have been taken after a deletion and may therefore not
    contain the deleted data. Storage errors are propagated.
    """
    if extra_backups(repository, [newest]):
        deletions = read_log(access.state_directory, newest.cluster).deletions
        if warning := doubt_about_extra_backup(repository, newest, deletions):
            reporter.warn(warning)


def warn_of_deletions(repository: Repository, state: State, access: Access, reporter: Reporter) -> None:
    """Warn if the restore point `state` was taken after a deletion and therefore does not contain the deleted objects.
    Only deletions that this host has recorded are considered. Storage errors are propagated.
    """
    point = state.point
    if not os.path.exists(StateDirectory(access.state_directory).cluster(point.cluster).deletions):
        return
    deletions = read_log(access.state_directory, point.cluster).deletions
    if deletions and (facts := readable_facts(repository, point)) is not None:
        points = read_catalogue(repository).points
        for notice in deletion_notices(deletions, points, point, state.revision or facts.revision):
            reporter.warn(notice)


def _is_deletion(finding: Finding) -> bool:
    return isinstance(finding, LossFinding) and finding.kept is not None and finding.kept.is_deletion


def name_of(repository: Repository, access: Access) -> str:
    """Return the repository's configured name, or its location if it has no name."""
    return access.named.entry.name if access.named is not None else repository.store.location


def warn_of_shared_names(repository: Repository, points: Sequence[Manifest], reporter: Reporter) -> None:
    """Warn if two clusters use the same name. Backups that the given identities cannot decrypt are not compared."""
    for name, clusters in name_conflicts(repository, points).items():
        reporter.warn(
            escaped(
                f"two clusters are storing backups under the same name ({name}): {clusters}; rename one of them in "
                "its backstay.toml"
            ),
            code=NAME_SHARED.code,
        )
