"""Brings up a local cluster by creating it, resuming an interrupted start or restarting it.

Each step is skipped if it is already complete, so `bring_up` handles all three cases. If it fails, the members that it
started keep running; `down` stops them, and another `up` resumes.
"""

import contextlib
import fcntl
import os
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import datetime

from backstay import errors
from backstay.cluster.certificates import PkiOptions, make_plan, write_certificates
from backstay.cluster.hash_check import HashPromise, agreed
from backstay.cluster.local import grow
from backstay.cluster.local.cluster_json import FILE_NAME, LocalCluster, Origin, encode_cluster
from backstay.cluster.local.grow_source import close_gaps, promise_of
from backstay.cluster.local.members import Starter
from backstay.cluster.local.next_command import whole_members
from backstay.cluster.local.plan import UpPlan, targets_of
from backstay.durable import Disk, require_room, translated, write_durable
from backstay.durable.room import LOG_FILE_BYTES
from backstay.runtime import file_status
from backstay.runtime.clock import Clock
from backstay.snapshot import restore as snapshot_restore
from backstay.snapshot.opened import Unpacking
from backstay.telemetry import Progress

DIRECTORY_MODE = 0o700


@dataclass(frozen=True, slots=True)
class UpTools:
    """The dependencies needed to start a local cluster."""

    disk: Disk
    clock: Clock
    progress: Progress
    entropy: Callable[[int], bytes]
    unpacking: Unpacking | None = None


@dataclass(frozen=True, slots=True)
class UpReport:
    """The result of starting a local cluster.

    `hash` is the HashKV that all members report at `revision`, or None if etcd requires authentication. `is_proven` is
    True if it was verified to match the source.
    """

    cluster: LocalCluster
    revision: int | None
    hash: int | None
    is_proven: bool
    began: datetime
    seconds: float
    environment: dict[str, str]


def bring_up(plan: UpPlan, tools: UpTools, *, user: str = "", password: str = "") -> UpReport:
    """Start the cluster described by `plan`.

    Raise `EtcdDoesNotStart`, `ClusterNotReady`, `MembersDisagree` or `ClusterBusy` on failure. Errors from restoring
    and writing files are propagated.
    """
    cluster, clock = plan.cluster, tools.clock
    began, start = clock.now(), clock.monotonic()
    if plan.is_new:
        _require_room_for_servers(cluster)
        with translated(cluster.directory):
            if not file_status.is_dir(cluster.directory):
                tools.disk.make_directory(cluster.directory, DIRECTORY_MODE)
                tools.disk.sync_directory(cluster.directory.parent)
    with exclusive(cluster):
        if plan.is_new and cluster.origin is Origin.DIRECTORY:
            # Repair version gaps before writing cluster.json, because a resumed command starts etcd immediately.
            close_gaps(cluster.members[0].data_directory)
        if plan.is_new:
            write_durable(tools.disk, cluster.directory / FILE_NAME, encode_cluster(cluster))
        if cluster.is_tls:
            tools.progress.begin("generating certificates", None)
            write_certificates(make_plan(PkiOptions(cluster.pki), began), tools.disk, tools.entropy)
        restored = _restored(cluster, tools)
        if plan.is_new:
            _require_room_for_servers(cluster)
        promise = plan.promise or restored
        starter = Starter(cluster, tools.disk, clock, tools.progress, user, password)
        if cluster.origin is Origin.DIRECTORY:
            grow.grow(starter)
        else:
            whole = whole_members(cluster)
            for member in whole:
                starter.start(member, cluster.initial_cluster, "new")
            for member in whole:
                starter.wait_until_serving(member)
        for member in cluster.members:
            if file_status.exists(cluster.emptied_file(member)):
                grow.rejoin(starter, member)
                starter.wait_until_serving(member)
                with translated(cluster.emptied_file(member)):
                    cluster.emptied_file(member).unlink()
        tools.progress.begin("comparing the members", None)
        answered = _agreed(starter, promise)
    return UpReport(
        cluster,
        answered.revision if answered is not None else None,
        answered.hash if answered is not None else None,
        answered is not None and promise is not None,
        began,
        round(clock.monotonic() - start, 3),
        cluster.environment(),
    )


@contextlib.contextmanager
def exclusive(cluster: LocalCluster) -> Iterator[None]:
    """Lock the cluster so that other commands cannot start or stop it during the `with` block. Raise `ClusterBusy` if
    it is already locked.
    """
    with translated(cluster.directory):
        descriptor = os.open(cluster.directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise errors.ClusterBusy(
                f"another backstay command is using the cluster in `{cluster.directory}`", where=str(cluster.directory)
            ) from None
        yield
    finally:
        os.close(descriptor)


def _require_room_for_servers(cluster: LocalCluster) -> None:
    """Check that there is enough disk space for the members, because etcd does not check this itself. Each member
    allocates two WAL files, and each joining member receives a copy of the database.
    """
    needed = len(cluster.members) * 2 * LOG_FILE_BYTES
    database = cluster.members[0].data_directory / "member" / "snap" / "db"
    if cluster.origin is Origin.DIRECTORY and file_status.is_file(database):
        needed += (len(cluster.members) - 1) * database.stat().st_size
    require_room(cluster.directory, needed, "the new members")


def _restored(cluster: LocalCluster, tools: UpTools) -> HashPromise | None:
    """If the source is a snapshot file, restore the members' data directories unless they already exist. Return the
    HashKV value that etcd should report for the restored data, or None if nothing was restored.
    """
    if file_status.exists(cluster.data):
        return None
    if cluster.origin is not Origin.FILE:
        with translated(cluster.data):
            tools.disk.make_directory(cluster.data, DIRECTORY_MODE)
        return None
    assert cluster.source is not None
    new, targets = targets_of(cluster)
    with snapshot_restore.open_source(cluster.source, skip_hash_check=False, unpacking=tools.unpacking) as store:
        facts = snapshot_restore.examine(store, skip_hash_check=False, progress=tools.progress)
        plan = snapshot_restore.make_plan(facts, snapshot_restore.Changes(), new, targets)
        snapshot_restore.restore(
            store, plan, new, targets, disk=tools.disk, progress=tools.progress, parent=cluster.data
        )
    return promise_of(cluster.members[0].data_directory, cluster.program)


def _agreed(starter: Starter, promise: HashPromise | None) -> HashPromise | None:
    """Return the HashKV that all members report, or None if etcd requires authentication. Raise `MembersDisagree` if
    they differ.
    """
    cluster = starter.cluster
    with contextlib.ExitStack() as opened:
        clients = {member.name: opened.enter_context(starter.client(member)) for member in cluster.members}
        return agreed(clients, starter.clock, str(cluster.directory), promise)
