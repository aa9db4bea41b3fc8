"""Reads the control-plane files in the configured repositories, so that `doctor` can restore files that a host has lost."""

from collections.abc import Collection, Generator, Iterator
from dataclasses import replace

from backstay import errors
from backstay.backups.assessment.last_report import AssessmentReport, read_newest_report, report_file
from backstay.blobs.wrappers.retry import RetryPolicy
from backstay.config.model import Cluster, Form
from backstay.crypto.object_encryption import ObjectClass
from backstay.doctor.saved_backup import SavedBackup
from backstay.repository.lineage.catalogue import DAMAGE, read_catalogue
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.points.companions import CompanionFile, companions_of, contents_of
from backstay.repository.points.reader import PointReader
from backstay.repository.repository import Repository
from backstay.resolve.repositories import Access, opened_repository, state_of
from backstay.resolve.repository_names import Named
from backstay.telemetry import SilentReporter

_RETRY_POLICY = RetryPolicy(attempts=2, total_seconds=5.0)


def last_report(cluster: Cluster, access: Access) -> AssessmentReport | None:
    """Return this host's record of the files in its last backup, excluding those that backstay.toml marks as no longer
    expected.
    """
    report = read_newest_report(report_file(access.state_directory, cluster.name, cluster.repositories[0].name))
    if report is None:
        return None
    expected = {path: file for path, file in report.expected.items() if path not in cluster.given_up}
    return report._replace(expected=expected)


def read_saved_backups(cluster: Cluster, access: Access, silent: Collection[str]) -> Generator[SavedBackup]:
    """Yield the backups that contain control-plane files, newest first within each repository. Corrupt backups and most
    duplicates of a newer backup are skipped.

    The repositories in `silent` are not opened, because their mounts are unresponsive. If a repository is unresponsive
    or unreadable, an error is raised after the backups from the other repositories have been yielded.
    """
    assert access.configuration is not None
    problem: errors.BackstayError | None = None
    for entry in cluster.repositories:
        if entry.form is not Form.REPOSITORY:
            continue
        if entry.name in silent:
            problem = errors.StorageUnreachable(f"the file system of {entry.name} is not responding")
            continue
        named = replace(access, named=Named(entry, access.configuration, access.configuration_file()))
        try:
            with opened_repository(entry.location, named, SilentReporter(), _RETRY_POLICY, read_only=True) as opened:
                yield from _backups_in(opened, entry.name, cluster.name, named)
        except errors.BackstayError as caught:
            problem = caught
    if problem is not None:
        raise problem


def _backups_in(repository: Repository, name: str, cluster: str, access: Access) -> Iterator[SavedBackup]:
    state = state_of(access, repository)
    own_writer = state.signing_key().public if state.has_signing_key() else None
    points = sorted(read_catalogue(repository).of_cluster(cluster), key=lambda point: point.time, reverse=True)
    seen = set()
    for point in points:
        runs = tuple(run.name for run in point.of_kind(ObjectClass.COMPANIONS))
        if not runs or (runs, point.assessment) in seen:
            continue
        seen.add((runs, point.assessment))
        try:
            files = _files_of(repository, point, access)
        except DAMAGE:
            # Skip the corrupt backup, because an older one may contain the same files. `status` reports the
            # corruption.
            continue
        yield SavedBackup(
            repository=name,
            id=point.id,
            time=point.time,
            is_own=point.writer == own_writer,
            assessment=point.assessment,
            files=files,
        )


def _files_of(repository: Repository, point: Manifest, access: Access) -> tuple[CompanionFile, ...] | None:
    try:
        reader = PointReader(repository, point)
        listing = companions_of(reader)
        assert listing is not None
        return tuple(contents_of(reader, listing, access.identities()))
    except errors.KeyUnavailable, errors.CompanionsSealed:
        return None
