"""Collects the status of the clusters in one repository, without checking them against configured objectives."""

from collections.abc import Collection
from typing import NamedTuple

from backstay import errors
from backstay.backups.agent.destination import CopyState
from backstay.backups.agent.repository_state import HostView, recent_entries, repository_state
from backstay.backups.agent.status import ClusterStatus, judge
from backstay.backups.agent.status_facts import CopyStatus
from backstay.backups.retention.confirmed_marks import confirmed_marks
from backstay.backups.retention.policy_check import notice, read_marked_points
from backstay.history.repository_holds import hold_findings
from backstay.policy.three_two_one import CopyStorage
from backstay.repository.lineage.catalogue import Catalogue, read_catalogue
from backstay.repository.notes.verification_results import read_facts
from backstay.resolve.repositories import Access, opened_repository, state_of
from backstay.resolve.retention_policy import max_key_loss_of, with_entry_of
from backstay.runtime.clock import SystemClock
from backstay.telemetry import Reporter


class RepositoryStatus(NamedTuple):
    """The status of each cluster in a repository, the repository's catalogue, and an optional notice about backups that
    will be deleted.
    """

    clusters: list[ClusterStatus]
    catalogue: Catalogue
    notice: str


def unconfigured_copy(location: str, answer: CopyState | errors.BackstayError) -> CopyStatus:
    """Build the status of a repository that is not in backstay.toml from its state, or from the error that occurred
    while reading it.
    """
    place = CopyStorage("", "", object_store=False, plain=False)
    state, failure = (None, answer) if isinstance(answer, errors.BackstayError) else (answer, None)
    return CopyStatus(name=location, form="repository", location=location, place=place, state=state, failure=failure)


def read_status(
    location: str, cluster: str, access: Access, reporter: Reporter, *, without: Collection[str] = ()
) -> RepositoryStatus:
    """Return the backup status of each cluster in one repository, without checking objectives such as the RPO. The
    clusters listed in `without` are skipped, because the caller evaluates them itself.
    """
    now = SystemClock().now()
    with opened_repository(location, access, reporter, reads_only_new=True) as repository:
        catalogue, facts = read_catalogue(repository).require_intact(), read_facts(repository)
        state = state_of(access, repository)
        reported = notice(repository, catalogue, state.own_marks(), confirmed_marks(access.state_directory))
        going = read_marked_points(repository, catalogue)
        configured = with_entry_of(location, access)
        found = []
        names = {point.cluster for point in (*catalogue.points, *going) if cluster in ("", point.cluster)}
        for name in sorted(names.difference(without)):
            host = HostView(
                name=location,
                cluster=name,
                max_key_loss=max_key_loss_of(configured, name),
                remembered=state.last_backups(name).read(),
                spare_lineages=(),
                breaks=hold_findings(repository, location, name, state.deletion_after),
                recent=recent_entries(repository, name, now),
                upkeep=None,
            )
            copy = unconfigured_copy(location, repository_state(repository, catalogue, facts, host, now))
            found.append(judge(name, None, [copy], now))
    return RepositoryStatus(found, catalogue, reported)
