"""Test a backup and restore in a temporary repository, for `run --test` when no drill is performed.

An agent has no private key, so the temporary repository uses newly generated keys. It is deleted together with the
snapshot.
"""

import random

from backstay.backups.agent.repository_destination import Tools
from backstay.backups.create.create import BackupTarget, create_backup
from backstay.backups.create.host_state import WriterState
from backstay.backups.create.init import InitOptions, found
from backstay.backups.create.live_snapshot import ReadCluster
from backstay.backups.create.settings import BackupOptions, BackupSettings
from backstay.backups.restore.drill import MEMBER_NAME
from backstay.backups.restore.restore import DataDirOptions, RestoredPoint, plan_restore, restore
from backstay.blobs.local import LocalStore
from backstay.crypto.key_slots import identity_of
from backstay.durable import LocalDisk
from backstay.durable.nameless_file import DrillDisk
from backstay.repository.points.reader import PointReader
from backstay.repository.repository import open_repository
from backstay.snapshot.restore import Target, new_cluster
from backstay.telemetry import SilentProgress

_NAME = "test"


def restore_as_test(source: ReadCluster, tools: Tools) -> RestoredPoint:
    """Back up `source` to a temporary repository, verify the backup and restore it to an anonymous file. Errors from
    any step are propagated.
    """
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
    state = WriterState(directory / "state", repository.id, disk, made.writer)
    target = BackupTarget(repository, state, BackupSettings(_NAME), tools.clock, tools.entropy)
    report = create_backup(target, source, BackupOptions(), SilentProgress())
    point = PointReader(repository, report.point.manifest)
    with DrillDisk() as nameless:
        member = Target(MEMBER_NAME, directory / "data")
        options = DataDirOptions(cluster=new_cluster(), targets=(member,))
        plan = plan_restore(point, member.directory, directory=options)
        return restore(point, plan, disk=nameless, clock=tools.clock, entropy=tools.entropy, progress=SilentProgress())
