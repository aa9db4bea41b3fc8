"""Records a `kube restore` in the audit log, with the number of objects but without their names."""

from contextlib import suppress
from datetime import datetime

from backstay import errors
from backstay.config.model import Cluster
from backstay.jobs.backup.audit_record import record_action
from backstay.jobs.undelete.request import RestoreRequest
from backstay.repository.record.entries import Entry, Kind
from backstay.resolve.repositories import Access
from backstay.resolve.repository_names import configured_cluster
from backstay.resolve.retention_policy import with_entry_of
from backstay.resolve.sources import find_repository
from backstay.telemetry import Reporter


def record_restore(request: RestoreRequest, objects: int, result: str, time: datetime, reporter: Reporter) -> None:
    """Record the restore in the audit log of the cluster whose backup was read.

    If that cluster is not configured and this host has exactly one configured cluster, that one is used instead. This
    fallback does not apply with `--into-other-cluster`.
    """
    access = request.kube.sources.access
    clusters: list[Cluster] = []
    with suppress(errors.BackstayError):
        access, clusters = _restored_cluster(request)
    record_action(Entry(kind=Kind.OBJECT_RESTORE, time=time, result=result, count=objects), clusters, access, reporter)


def _restored_cluster(request: RestoreRequest) -> tuple[Access, list[Cluster]]:
    sources = request.kube.sources
    if (found := find_repository(request.source, sources.access)) is not None:
        location, _, access = found
        access = with_entry_of(location, access)
        if (cluster := configured_cluster(access.named, sources.cluster)) is not None:
            return access, [cluster]
    configuration = sources.access.find_configuration()
    if configuration is None or len(configuration.clusters) != 1 or request.into_other_cluster:
        return sources.access, []
    return sources.access, list(configuration.clusters.values())
