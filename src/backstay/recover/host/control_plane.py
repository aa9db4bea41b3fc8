"""Stops the whole control plane of this host before any data moves, and starts its components again when the data is in place.

Called by the steps of every plan. Each function may be called again after any interruption.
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
"""An API server that answers within this time has a working etcd. Without etcd, it answers only after two seconds."""

SETTLED_SECONDS = 1.0
"""A static pod counts as stopped when none of its processes has run for this long.

A program that crashes again and again is gone most of the time. It may start once more before the kubelet notices that its
manifest is gone.
"""


def require_restartable(members: Iterable[HostMember]) -> None:
    """Raise `StartPrevented` if a component runs that might not start again."""
    try:
        for member in members:
            member.require_restartable()
    except errors.StartPrevented as problem:
        problem.next_step += "; then rerun the command. To continue anyway, add --skip-preflight"
        raise


def stop(work: Work[HostPlan]) -> Result:
    """Stop everything that writes to etcd, then stop etcd, and wait until all processes are gone."""
    has_clients = _api_server_serves(work.plan)
    members = sorted(work.members(), key=lambda member: STOP_ORDER.index(member.program))
    for member in members:
        work.progress.begin(f"stopping {member.program}", None)
        member.stop()

    kill_at: dict[str, float] = {}
    for member in members:
        if member.terminate():
            kill_at[member.program] = work.clock.monotonic() + GRACE_SECONDS
    if not has_clients:  # an API server without etcd answers nobody, but would take its whole grace period to end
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
    """Stop what has started since the step `stop`: systemd starts its units when the host boots."""
    if any(member.is_running() is not False for member in work.members()):
        stop(work)


def stop_and_hold(work: Work[HostPlan]) -> Result:
    """Stop the control plane, and keep etcd from starting when the host boots."""
    result = stop(work)
    work.etcd.hold()
    return result


def start(work: Work[HostPlan], component: Component) -> None:
    """Let the kubelet or systemd run `component` again."""
    work.progress.begin(f"starting {component.name}", None)
    work.member(component).start()


def start_api_server(work: Work[InstallingPlan], meanwhile: str = "") -> Result:
    """Start the API server, and wait until it is ready. The text `meanwhile` is added to the progress message."""
    plan = work.plan
    component = plan.component(API_SERVER)
    assert component is not None and plan.api_server_port is not None
    start(work, component)
    if plan.unreadable:  # a person has accepted that, so the recovery must be able to end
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
    """Wait until the API server is ready. Raises `ComponentStuck`."""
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
    """Start the controllers. They act on the answers of the API server, so they start last."""
    for name in CONTROLLERS:
        if (component := work.plan.component(name)) is not None:
            start(work, component)
    return {}


def start_all_again(work: Work[HostPlan], left: Collection[str] = ()) -> tuple[str, ...]:
    """Start all components that ran before, in order and without waiting. Returns their names.

    Copies of manifests that were moved aside are put back too, except those named in `left`.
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
    """Put the new directories in the place of the old ones."""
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
    """Give the data directory its owner and mode, but not the other files in it. It may be gone, or somebody has made it anew."""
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
    """Whether somebody removed the new directory while the old one was still in its place.

    By the names alone, this looks like a finished exchange on a host that had no old data.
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
    )  # up to 0.3.0, the journal did not list the old directories


def _is_of_new_member(work: Work[HostPlan], swap: DirectoryExchange) -> bool:
    """Whether the files in etcd's place have the id that this recovery has given to the member."""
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
    """Whether the recovery has moved a directory of the old data."""
    return work.journal.has_begun("exchange") and not all(swap.is_untouched for swap in work.plan.exchanges)


def put_old_data_back(work: Work[HostPlan], *, written_by: str) -> None:
    """Put the old directories back. This also works after a killed or failed recovery, and after a killed rollback.

    The new directories are `written_by` this step. If the old data is still in its place, this function stops no component: a
    component that did not stop during the recovery would not stop now either.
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
    """Give the new directories to the owner of the old data. `data_target` also gets the mode of the old directory."""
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
    """Wait until none of `members` has run for `SETTLED_SECONDS`. Raises `ComponentStuck`."""

    def has_returned() -> bool:
        return any(member.processes() for member in members)

    for _ in poll(work.clock, timeout=work.deadlines.stop):
        if not wait_until(has_returned, work.clock, timeout=SETTLED_SECONDS, interval=0.2):
            return
        for member in members:
            member.wait_stopped(timeout=work.deadlines.stop)
    raise errors.ComponentStuck("the control plane keeps restarting even though its manifests were moved aside")
