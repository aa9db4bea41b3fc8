"""Reads the backup status of a single repository and prints its warnings."""

from dataclasses import replace

from backstay import errors
from backstay.backups.agent.status import ClusterStatus
from backstay.cli.output.backups import report_other_clusters
from backstay.cli.output.reporter import Reporting
from backstay.errors.suggest import advice
from backstay.jobs.status.repository import read_status
from backstay.resolve.repositories import Access
from backstay.resolve.retention_policy import with_entry_of
from backstay.runtime.workers import outcome
from backstay.telemetry import SilentReporter
lazy from backstay.jobs.status.configured import configured_statuses
lazy from backstay.jobs.status.plain import read_plain_status


def repository_statuses(location: str, cluster: str, access: Access, reporting: Reporting) -> list[ClusterStatus]:
    """Return the status of each cluster in a repository. Errors from reading the repository are propagated.

    If backstay.toml configures additional repositories for a cluster, the cluster's status takes them into account, but
    they are not listed.
    """
    named = with_entry_of(location, access).named
    configured = [] if named is None else named.configuration.clusters_of(named.entry.name)
    try:
        status = read_status(location, cluster, access, reporting, without=[one.name for one in configured])
    except errors.RepositoryMissing:
        plain = outcome(lambda: read_plain_status(location, cluster, access))
        if not plain or isinstance(plain, errors.BackstayError):
            raise
        return _with_promises(plain, location, cluster, access)
    report_other_clusters(status.catalogue, cluster, reporting)
    if status.notice:
        reporting.warn(
            advice(
                "{}; to list these backups, run `backstay list REPO --expired`; to keep them, run `backstay "
                "retention undelete REPO --all --reason TEXT`",
                status.notice,
            )
        )
    return _with_promises(status.clusters, location, cluster, access)


def _with_promises(statuses: list[ClusterStatus], location: str, cluster: str, access: Access) -> list[ClusterStatus]:
    access = with_entry_of(location, access)
    if (named := access.named) is None:
        return statuses
    verdicts = {found.cluster: found for found in statuses}
    for configured in named.configuration.clusters_of(named.entry.name):
        if cluster in ("", configured.name):
            (whole,) = configured_statuses([named.file], configured.name, 1.0, access, SilentReporter())
            own = tuple(copy for copy in whole.copies if copy.name == named.entry.name)
            verdicts[configured.name] = replace(whole, copies=own)
    return [verdicts[name] for name in sorted(verdicts)]
