"""Restores the cluster that a run has just read, from a backup in a temporary repository: for `run --test`.

An agent cannot read its own repositories, because it has no identity. So this repository has new keys, and is deleted with the
snapshot.
"""

from __future__ import annotations

import random

from backstay.backups.agent.repository_destination import Tools
from backstay.backups.create import create as create_backup
from backstay.backups.create.create import BackupOptions
from backstay.backups.create.host_state import WriterState
from backstay.backups.create.init import InitOptions, found
from backstay.backups.create.live_snapshot import ReadCluster
from backstay.backups.restore.restore import RestoredPoint, plan_restore, restore
from backstay.blobs.local import LocalStore
from backstay.crypto.key_slots import identity_of
from backstay.durable import LocalDisk
from backstay.repository.points.reader import PointReader
from backstay.repository.repository import open_repository
from backstay.snapshot.opened import open_file
from backstay.telemetry import SilentProgress

_NAME = "test"


def restore_as_test(source: ReadCluster, tools: Tools) -> RestoredPoint:
    """Back up `source`, verify the backup, and restore it to a file. Raises the errors of all these steps."""
    directory = source.scratch / _NAME
    operator = identity_of(tools.entropy(32))
    disk = LocalDisk()
    (directory / "repository").mkdir(parents=True)
    store = LocalStore(directory / "repository")
    made = found(
        store,
        InitOptions(_NAME, ((_NAME, operator.public),)),
        clock=tools.clock,
        entropy=tools.entropy,
        random_source=random.Random(),
    )
    repository = open_repository(store, (operator,))
    with open_file(source.path) as opened:
        report = create_backup.run(
            repository,
            opened,
            BackupOptions(_NAME, source.described),
            WriterState(directory / "state", repository.id, disk, made.writer),
            clock=tools.clock,
            entropy=tools.entropy,
            spill=source.scratch,
            progress=SilentProgress(),
            proven=source.saved.hash_kv,
            computing=source.computing,
        )
    point = PointReader(repository, report.point.manifest)
    return restore(
        point,
        plan_restore(point, directory / "restored.db"),
        disk=disk,
        clock=tools.clock,
        entropy=tools.entropy,
        progress=SilentProgress(),
    )
