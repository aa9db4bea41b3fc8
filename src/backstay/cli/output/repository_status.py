"""Reads the state of one repository, and prints its notes and warnings. `status` and the console use it."""

from __future__ import annotations

from backstay.agent.status import ClusterStatus
from backstay.cli.output.backups import say_other_clusters
from backstay.cli.output.reporter import Reporting
from backstay.errors.suggest import advice
from backstay.resolve.repositories import Access
from backstay.resolve.repository_status import read_status


def repository_statuses(location: str, cluster: str, access: Access, reporting: Reporting) -> list[ClusterStatus]:
    """All clusters with backups in one repository, without their promises."""
    status = read_status(location, cluster, access, reporting)
    say_other_clusters(status.catalogue, cluster, reporting)
    if status.notice:
        reporting.warn(
            advice(
                "{}; to see these backups, run `backstay list REPO --expired`; to keep them, run `backstay retention "
                "undelete REPO --all --reason TEXT`",
                status.notice,
            )
        )
    return status.clusters
