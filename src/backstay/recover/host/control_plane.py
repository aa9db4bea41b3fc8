"""Stops this host's control plane before any data is moved, and restarts its components once the new data is in place.

The steps of every recovery plan call these functions. Each function can safely be called again after an interruption.
"""

import math
import os
import stat
from collections.abc import Collection, Iterable, Sequence
from pathlib import Path

from backstay import errors
from backstay.durable import Disk, make_parents, translated
from backstay.host.api_server_readiness import Refusals, readiness
from backstay.host.control_plane import API_SERVER, CONTROLLERS, STOP_ORDER, Component, Supervisor
from backstay.host.member import hold_file
from backstay.host.member.data_dir_swap import DirectoryExchange, RestoredDataLost, take_out
from backstay.host.member.interface import HostMember
from backstay.host.member.static_pod import GRACE_SECONDS, put_copies_back
from backstay.host.ownership import give_tree
from backstay.recover.bootstrap.old_cluster import stored
from backstay.recover.bootstrap.plan import RecoverPlan, cluster_of
from backstay.recover.bootstrap.survivors import end_of_log, wal_directory_of
from backstay.recover.host.new_host import InstallingPlan
from backstay.recover.host.plan import HostPlan
from backstay.recover.states import Event, State
from backstay.recover.step_context import Result, Work
from backstay.runtime import file_status
from backstay.runtime.clock import Clock
from backstay.runtime.wait import poll, wait_until

IN_USE_SECONDS = 1.0
"""The timeout for checking whether the API server has a working etcd. Without etcd, the API server takes two seconds to
respond.
"""

SETTLED_SECONDS = 1.0
"""The time for which a static pod must have no running processes to be considered stopped.

A process in a crash loop is down most of the time, and may start once more before the kubelet notices that its manifest
has been removed.
"""


def require_restartable(members: Iterable[HostMember]) -> None:
    """Raise `StartPrevented` if a running component might fail to restart after being stopped."""
    try:
        for member in members:
            member.require_restartable()
    except errors.StartPrevented as problem:
        problem.next_step += "; then rerun the command. To continue anyway, add --skip-preflight"
        raise


def stop(work: Work[HostPlan]) -> Result:
    """Stop the components that write to etcd, then stop etcd and wait for all of their processes to exit."""
    has_clients = _api_server_serves(work.plan)
    members = sorted(work.members(), key=lambda member: STOP_ORDER.index(member.program))
    for member in members:
        work.progress.begin(f"stopping {member.program}", None)
        member.stop()

    kill_at: dict[str, float] = {}
    for member in members:
        if member.terminate():
            kill_at[member.program] = work.clock.monotonic() + GRACE_SECONDS
    # Kill the API server early if it has no working etcd. In that state it is not serving clients, but it would take
    # its entire grace period to exit.
    if not has_clients:
        kill_at[API_SERVER] = work.clock.monotonic() + SETTLED_SECONDS

    for member in members:
        work.progress.begin(f"waiting for {member.program} to stop", None)
        kill_after = kill_at.get(member.program, math.inf) - work.clock.monotonic()
        member.wait_stopped(timeout=work.deadlines.stop, kill_after=kill_after)
    if work.plan.manifests is not None:
        _wait_settled(work, members)
    work.etcd.wait_unlocked(work.plan.data_directory)
    return {"old": [str(swap.live) for swap in work.plan.renames if file_status.exists(swap.live)]}


def stop_again(work: Work[HostPlan]) -> None:
    """Stop any components that have started since the `stop` step, for example because systemd started them after a reboot."""
    if any(member.is_running() is not False for member in work.members()):
        stop(work)


def stop_and_hold(work: Work[HostPlan]) -> Result:
    """Stop the control plane and prevent etcd from starting at boot."""
    result = stop(work)
    work.etcd.hold()
    return result


def start(work: Work[HostPlan], component: Component) -> None:
    """Start `component` through its supervisor, such as the kubelet or systemd."""
    work.progress.begin(f"starting {component.name}", None)
    work.member(component).start()


def start_api_server(work: Work[InstallingPlan], meanwhile: str = "") -> Result:
    """Start the API server and wait until it is ready, unless the operator has accepted that some data cannot be
    decrypted. `meanwhile` is appended to the progress message.
    """
    plan = work.plan
    component = plan.component(API_SERVER)
    assert component is not None and plan.api_server_port is not None
    start(work, component)
    # Do not wait for readiness, because the operator has accepted that some data is unreadable and the recovery must
    # still finish.
    if plan.unreadable:
        return {
            "notes": [f"the API server may not become ready because it cannot read {line}" for line in plan.unreadable]
        }
    work.progress.begin(f"waiting for the API server{meanwhile}", None)
    certificate = work.member(component).admin_certificate()
    return wait_for_api_server(
        plan.api_server_port, plan.api_server_address, work.clock, work.deadlines.api_server, certificate
    )


def wait_for_api_server(
    port: int, address: str, clock: Clock, timeout: float, certificate: Path | None = None
) -> Result:
    """Wait until the API server is ready. If it keeps responding that `/readyz` requires credentials, return a note
    instead. Raises `ComponentStuck` on timeout.
    """
    status: int | None = None
    refusals = Refusals()
    for elapsed in poll(clock, timeout=timeout):
        status = readiness(port, address, certificate=certificate)
        if status == 200:
            return {"notes": []}
        refusals.record(status, elapsed)
        if refusals.have_lasted:
            return {
                "notes": [
                    f"/readyz returned {status}: the API server is responding, but a full check requires credentials"
                ]
            }
    raise errors.ComponentStuck(
        f"the API server did not become ready within {timeout:.0f} s of starting",
        where=f"https://{address}:{port}/readyz",
        why=f"the API server returned HTTP status {status}" if status else "no response from this address",
    )


def start_controllers(work: Work[HostPlan]) -> Result:
    """Start the controllers. They are started last because they act on the data that the API server returns."""
    for name in CONTROLLERS:
        if (component := work.plan.component(name)) is not None:
            start(work, component)
    return {}


def start_all_again(work: Work[HostPlan], left: Collection[str] = ()) -> tuple[str, ...]:
    """Start the static pods, StatefulSet pods and other previously running components in order, without any health
    checks, and return their names.

    Duplicate manifests that were moved aside are also moved back, except for those listed in `left`.
    """
    plan = work.plan
    started = []
    for component in reversed(plan.components):
        if component.supervisor in (Supervisor.STATIC_POD, Supervisor.STATEFULSET) or component.was_running:
            start(work, component)
            started.append(component.name)
    work.etcd.release()
    if plan.manifests is not None:
        put_copies_back(plan.aside, plan.manifests, exclude=left)
    remove_empty(plan.aside)
    return tuple(started)


def exchange(work: Work[HostPlan]) -> Result:
    """Replace the old data directories with the new ones."""
    plan = work.plan
    for swap in plan.renames:
        if _has_lost_new_directory(work, swap):
            raise RestoredDataLost.of(swap)
    stop_again(work)
    if plan.exchanges[0].parts:
        _open_to_etcd(plan, work.disk)
    work.etcd.exchange_data(plan.data_directory, plan.exchanges)
    remove_empty(plan.data_target)
    return {"kept": [str(swap.kept) for swap in plan.exchanges if file_status.exists(swap.kept)]}


def _open_to_etcd(plan: HostPlan, disk: Disk) -> None:
    """Set the owner and permissions of the data directory without changing the files in it. The directory may have been
    deleted or recreated in the meantime.
    """
    directory = plan.data_directory
    owner = plan.owner
    with translated(directory):
        if not file_status.exists(directory):
            make_parents(disk, directory)
            disk.make_directory(directory, owner.mode)
            disk.sync_directory(directory.parent)
        if not any(directory.iterdir()):
            give_tree(directory, owner.uid, owner.gid, mode=owner.mode, label=owner.label)
        status = directory.stat()
        if (status.st_uid, status.st_gid) != (owner.uid, owner.gid):
            os.chown(directory, owner.uid, owner.gid)
        if stat.S_IMODE(status.st_mode) != owner.mode:
            directory.chmod(owner.mode)


def _has_lost_new_directory(work: Work[HostPlan], swap: DirectoryExchange) -> bool:
    """Check whether the new data directory was deleted before it could be swapped with the old one.

    On disk, this looks the same as a completed swap on a host that had no old data. The recovery journal is used to
    distinguish the two cases.
    """
    if work.journal.result("exchange") is not None:
        return False
    stopped = work.journal.result("stop")
    if stopped is None or not swap.is_done or file_status.exists(swap.kept):
        return False
    if "old" in stopped:
        return str(swap.live) in stopped["old"]
    return file_status.exists(swap.live) and not _is_of_new_member(
        work, swap
    )  # Journals written by backstay 0.3.0 and earlier do not list the old directories.


def _is_of_new_member(work: Work[HostPlan], swap: DirectoryExchange) -> bool:
    """Check whether etcd's data directory may belong to the member that this recovery created."""
    plan = work.plan
    if isinstance(plan, RecoverPlan):
        member: int = cluster_of(plan).members[0].id
    elif added := work.journal.result("add"):
        member = int(added["member"], 16)
    else:
        return False
    log = wal_directory_of(plan)
    if log.is_relative_to(swap.live):
        return end_of_log(log).owner.node_id == member
    has_database = file_status.exists(plan.data_directory / "member/snap/db")
    return not has_database or any(listed.id == member for listed in stored(plan.data_directory).members)


def has_exchanged(work: Work[HostPlan]) -> bool:
    """Check whether the recovery has moved any of the old data directories."""
    return work.journal.has_begun("exchange") and not all(swap.is_untouched for swap in work.plan.exchanges)


def put_old_data_back(work: Work[HostPlan], *, written_by: str) -> None:
    """Move the original data directories back into place. This also works after a failed or interrupted recovery, and
    after an interrupted rollback.

    `written_by` is the name of the recovery step that creates the new directories.

    The control-plane components are stopped only if the directory swap has begun. Otherwise, a component that failed to
    stop during the recovery would also make the rollback fail.
    """
    if not work.journal.has_begun(written_by) or work.journal.state is State.OLD_DATA_BACK:
        return
    is_exchanged = has_exchanged(work)
    if is_exchanged:
        stop(work)
    for swap in work.plan.exchanges:
        present = (one for one in swap.renames if not _has_lost_new_directory(work, one))
        take_out(swap, work.disk, only=[one for one in present if is_exchanged or not one.is_done])
        hold_file.remove(swap.rejected, work.disk)
    work.journal.advance(Event.PUT_OLD_DATA_BACK)


def give_to_owner(plan: HostPlan, data_target: Path, log_target: Path | None) -> None:
    """Give the new data and WAL directories the owner in `plan.owner`, which is normally the owner of the old data. The
    data directory also gets the permissions in `plan.owner`.
    """
    owner = plan.owner
    with translated(data_target):
        give_tree(data_target, owner.uid, owner.gid, mode=owner.mode, label=owner.label)
        if log_target is not None:
            give_tree(log_target, owner.uid, owner.gid, mode=None, label=owner.label)


def remove_empty(directory: Path) -> None:
    """Remove `directory` if it is empty."""
    if file_status.is_dir(directory) and not file_status.is_symlink(directory) and not any(directory.iterdir()):
        directory.rmdir()


def _api_server_serves(plan: HostPlan) -> bool:
    if plan.api_server_port is None:
        return False
    status = readiness(plan.api_server_port, plan.api_server_address, IN_USE_SECONDS)
    return status is not None and status < 500


def _wait_settled(work: Work[HostPlan], members: Sequence[HostMember]) -> None:
    """Wait until none of `members` has had a running process for `SETTLED_SECONDS`. Raises `ComponentStuck` on timeout."""

    def has_returned() -> bool:
        return any(member.processes() for member in members)

    for _ in poll(work.clock, timeout=work.deadlines.stop):
        if not wait_until(has_returned, work.clock, timeout=SETTLED_SECONDS, interval=0.2):
            return
        for member in members:
            member.wait_stopped(timeout=work.deadlines.stop)
    raise errors.ComponentStuck("the control plane keeps restarting even though its manifests were moved aside")
