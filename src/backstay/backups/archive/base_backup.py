"""Makes the backups that the archive needs. They are ordinary backups of the running cluster."""

from __future__ import annotations

from datetime import timedelta
from pathlib import Path

from backstay.backups.create import create as create_backup
from backstay.backups.create.changed_records import Computing
from backstay.backups.create.create import BackupOptions, BackupReport
from backstay.backups.create.host_state import WriterState
from backstay.backups.create.live_snapshot import saved_cluster
from backstay.durable import LocalDisk, scratch_directory
from backstay.etcd.connection_options import ConnectionOptions
from backstay.policy.key_loss import MAX_KEY_LOSS
from backstay.repository.points.incremental import BaseRule
from backstay.repository.repository import Entropy, Repository
from backstay.runtime.clock import Clock
from backstay.snapshot.opened import open_file
from backstay.telemetry import SilentProgress


def make_base(
    repository: Repository,
    state: WriterState,
    cluster: str,
    options: ConnectionOptions,
    *,
    clock: Clock,
    entropy: Entropy,
    scratch: Path,
    differs: str = "",
    waits_for_archive: bool = False,
    is_full: bool = False,
    max_key_loss: float = MAX_KEY_LOSS,
) -> BackupReport:
    """Back up the cluster, in a new lineage if its history `differs` from that of the last backup.

    With `waits_for_archive`, the backup gets all records since the last one. The follower must be running in another thread.
    With `is_full`, the backup uses no file of earlier backups.

    Raises the errors of reading the cluster, and the errors of `backups.create.create`.
    """
    create_backup.trusted_key(repository, state)  # check the key first, because reading the cluster may take minutes
    taken, silent = clock.now(), SilentProgress()
    rule = BaseRule(max_age=timedelta(0)) if is_full else BaseRule(is_readable=True)
    with (
        scratch_directory(scratch) as scratch_dir,
        Computing() as computing,
        saved_cluster(options, scratch_dir, disk=LocalDisk(), clock=clock, progress=silent, computing=computing) as (
            saved,
            described,
        ),
        open_file(saved.path) as store,
    ):
        return create_backup.run(
            repository, store, BackupOptions(cluster, described, rule=rule, max_key_loss=max_key_loss), state,
            clock=clock, entropy=entropy, spill=scratch_dir, progress=silent, proven=saved.hash_kv, taken=taken,
            computing=computing, waits_for_archive=waits_for_archive, differs=differs,
        )  # fmt: skip
