"""Takes the two extra backups that accompany a `kube restore`. The first preserves etcd's revision history before the
command searches or prompts. The second saves the state after the restore.
"""

import os
from collections.abc import Callable
from datetime import datetime

from backstay import errors
from backstay.backups.create.create import BackupTarget, create_backup
from backstay.backups.create.live_snapshot import ReadCluster
from backstay.backups.create.settings import BackupOptions, BackupSettings
from backstay.crypto.object_encryption import ObjectClass
from backstay.jobs.backup.manual_backup import BackupRequest, ManualBackup
from backstay.repository.archive.timeline import State
from backstay.repository.lineage.catalogue import read_catalogue
from backstay.repository.lineage.manifest import Manifest
from backstay.repository.points.extra_backups import extra_backups
from backstay.repository.points.selection import LATEST, choose_point
from backstay.repository.repository import Repository
from backstay.resolve.repositories import opened_repository, state_of
from backstay.resolve.sources import Sources, find_repository
from backstay.runtime.clock import SystemClock
from backstay.sources.repository.open import open_state
from backstay.sources.source import Source
from backstay.telemetry import Progress, SilentReporter

IsSameEtcd = Callable[[Source], bool]
"""A function that checks whether a backup comes from the same etcd as the snapshot."""


def back_up_history(
    snapshot: ReadCluster, taken: datetime, source: str, sources: Sources, is_same: IsSameEtcd, progress: Progress
) -> str:
    """Store `snapshot` as an extra backup in the repository `source`. Return the reason if it cannot be stored there,
    or "" on success.

    Errors from opening the repository and from `create_backup` are propagated.
    """
    if (found := find_repository(source, sources.access)) is None:
        return f"`{source}` is not a repository"
    location, _, access = found
    with opened_repository(location, access, SilentReporter()) as repository:
        newest = choose_point(repository, read_catalogue(repository).of_cluster(sources.cluster), LATEST)
        request = BackupRequest(
            location=location, cluster=newest.cluster, connection=sources.connection, ask_password=sources.complete
        )
        settings = ManualBackup(request, access, SilentReporter()).settings
        if obstacle := _obstacle(repository, newest, settings, is_same):
            return obstacle
        target = BackupTarget(repository, state_of(access, repository), settings, SystemClock(), os.urandom)
        create_backup(target, snapshot, BackupOptions(began=taken, is_extra=True), progress)
    return ""


def ends_with_extra_backup(source: str, sources: Sources) -> bool:
    """Check whether `source` is a repository whose newest backup is an extra backup. Errors from opening the repository
    are propagated.
    """
    if (found := find_repository(source, sources.access)) is None:
        return False
    location, _, access = found
    with opened_repository(location, access, SilentReporter(), read_only=True) as repository:
        return bool(extra_backups(repository, read_catalogue(repository).of_cluster(sources.cluster)[-1:]))


def _obstacle(repository: Repository, newest: Manifest, settings: BackupSettings, is_same: IsSameEtcd) -> str:
    """Return the reason why the extra (unscheduled) backup must not be stored, or "" if it may be.

    The user did not request this backup, but it will become the `latest` one. It must therefore come from the same etcd
    as the previous backup, and include control-plane files if that backup did.
    """
    if newest.of_kind(ObjectClass.COMPANIONS) and not settings.companions:
        return (
            "the last backup includes control-plane files, but no backstay.toml enables backing them up (the "
            "`companions` setting) for this etcd"
        )
    try:
        with open_state(repository, State(newest)) as backup:
            return "" if is_same(backup) else "the last backup belongs to a different etcd cluster"
    except errors.KeyUnavailable:
        if settings.configured is None:
            raise
        # This host cannot decrypt the last backup, because another host took it, and so cannot check which cluster it
        # came from. Rely on backstay.toml, which specifies that this etcd is backed up to this repository.
        return ""
