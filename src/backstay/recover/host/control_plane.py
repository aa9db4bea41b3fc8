"""Stops the whole control plane of this host before any data moves, and starts its components again when the data is in place.

Called by the steps of every plan. Each function may be called again after any interruption.
"""

from __future__ import annotations

import itertools
import math
import shutil
import signal
from collections.abc import Collection, Sequence
from pathlib import Path

from backstay import errors
from backstay.durable import translated
from backstay.errors.suggest import READ_ONLY, suggest
from backstay.host import Process, services, static_pods
from backstay.host.api_server_readiness import readiness
from backstay.host.control_plane import (
    API_SERVER,
    CONTROLLERS,
    ETCD,
    STOP_ORDER,
    Component,
    Supervisor,
    is_locked,
    processes_of,
)
from backstay.host.ownership import give_tree
from backstay.recover.host.data_dir_swap import put_in_place, take_out
from backstay.recover.host.plan import HostPlan
from backstay.recover.step_context import Result, Work

CLOSED = (401, 403)
"""The HTTP statuses with which a working API server refuses requests without credentials.

While it starts, an API server also refuses everybody until it has read its roles from etcd. So the answer must stay the same for
`CLOSED_SECONDS`.
"""
CLOSED_SECONDS = 15.0

IN_USE_SECONDS = 1.0
"""An API server that answers within this time has a working etcd. Without etcd, it answers only after two seconds."""

SETTLED_SECONDS = 1.0
"""A static pod counts as stopped when none of its processes has run for this long.

A program that crashes again and again is gone most of the time. It may start once more before the kubelet notices that its
manifest is gone.
"""

LET_GO_SECONDS = 30.0
"""A killed program may lock its files for this long while it waits for a slow disk, even if no list of processes shows it."""

_POLL_SECONDS = 0.1


def stop(work: Work[HostPlan]) -> Result:
    """Stop everything that writes to etcd, then stop etcd, and wait until all processes are gone."""
    plan = work.plan
    port, address = plan.api_server_port, plan.api_server_address
    is_in_use = port is not None and (readiness(port, address, IN_USE_SECONDS) or 500) < 500
    pods = [candidate for candidate in plan.components if candidate.supervisor is Supervisor.STATIC_POD]
    if pods and not plan.aside.exists():
        with translated(plan.aside):
            work.disk.make_directory(plan.aside, 0o700)
            work.disk.sync_directory(plan.aside.parent)
    for component in pods:
        static_pods.take_rivals_away(work.host, component, plan.aside)
    for component in sorted(plan.components, key=lambda candidate: STOP_ORDER.index(candidate.name)):
        work.progress.begin(f"stopping {component.name}", None)
        if component.supervisor is Supervisor.STATIC_POD:
            static_pods.take_away(component, plan.aside)
        else:
            services.stop_unit(work.host, component)
    running = [processes_of(work.host, pod) for pod in pods]
    is_certain = bool(pods) and all(len(processes) <= 1 for processes in running)  # see `_kill`
    is_ours = is_certain and static_pods.end_old_pods(work.host, itertools.chain(*running))
    kill_at = work.clock.monotonic() + static_pods.GRACE_SECONDS if is_ours else math.inf
    for component in plan.components:
        # An API server without etcd answers nobody, but would take its whole grace period to end.
        is_idle = component.name == API_SERVER and not is_in_use
        last = kill_at if component in pods else math.inf
        _wait_gone(work, component, work.clock.monotonic() + SETTLED_SECONDS if is_idle else last)
    _wait_settled(work, pods)
    refuse_locked(work)
    return {}


def stop_and_hold(work: Work[HostPlan]) -> Result:
    """Stop the control plane, and keep systemd from starting the unit of etcd when the host boots."""
    result = stop(work)
    for component in _etcd_units(work.plan):
        services.hold_unit(work.host, component, work.disk)
    return result


def _etcd_units(plan: HostPlan) -> list[Component]:
    return [
        component for component in plan.components if component.supervisor is Supervisor.UNIT and component.name == ETCD
    ]


def start(work: Work[HostPlan], component: Component) -> None:
    """Let the kubelet or systemd run `component` again."""
    work.progress.begin(f"starting {component.name}", None)
    if component.supervisor is Supervisor.STATIC_POD:
        static_pods.put_back(component, work.plan.aside)
    else:
        services.start_unit(work.host, component)


def start_api_server(work: Work[HostPlan], meanwhile: str = "") -> Result:
    """Start the API server, and wait until it is ready. The text `meanwhile` is added to the progress message."""
    component = work.plan.component(API_SERVER)
    assert component is not None and work.plan.api_server_port is not None
    start(work, component)
    work.progress.begin(f"waiting for the API server{meanwhile}", None)
    deadline = work.clock.monotonic() + work.deadlines.api_server
    status: int | None = None
    closed_since: float | None = None
    while work.clock.monotonic() < deadline:
        status = readiness(work.plan.api_server_port, work.plan.api_server_address)
        if status not in CLOSED:
            closed_since = None
        elif closed_since is None:
            closed_since = work.clock.monotonic()
        stays_closed = closed_since is not None and work.clock.monotonic() - closed_since >= CLOSED_SECONDS
        if status == 200 or stays_closed:
            notes = (
                []
                if status == 200
                else [f"/readyz answered {status}: the API server serves; a full check needs credentials"]
            )
            return {"ready_at": work.clock.now().isoformat(), "notes": notes}
        work.clock.sleep(_POLL_SECONDS)
    raise errors.COMPONENT_STUCK.error(
        f"the API server was not ready within {work.deadlines.api_server:.0f} s after its start",
        where=f"https://{work.plan.api_server_address}:{work.plan.api_server_port}/readyz",
        why=f"the API server answers with HTTP status {status}"
        if status is not None
        else "nothing answers at this address",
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
    plan, started = work.plan, []
    for component in reversed(plan.components):
        if component.supervisor is Supervisor.STATIC_POD or component.was_running:
            start(work, component)
            started.append(component.name)
    for component in _etcd_units(plan):
        services.release_unit(work.host, component)
    if pods := [candidate for candidate in plan.components if candidate.supervisor is Supervisor.STATIC_POD]:
        static_pods.put_rivals_back(plan.aside, Path(pods[0].place).parent, left)
    remove_empty(plan.aside)
    return tuple(started)


def exchange(work: Work[HostPlan]) -> Result:
    """Exchange the directories, the log first: etcd founds a new cluster if it finds a database without a log."""
    if any(processes_of(work.host, component) for component in work.plan.components):
        stop(work)  # the host has booted since, and systemd has started its units again
    refuse_locked(work)
    for directory_exchange in reversed(work.plan.exchanges):
        put_in_place(directory_exchange, work.disk)
    remove_empty(work.plan.data_target)
    return {"kept": [str(swap.kept) for swap in work.plan.exchanges if swap.kept.exists()]}


def put_old_data_back(work: Work[HostPlan], made: str) -> None:
    """Put the old directories back. This also works after a killed or failed recovery, and after a killed rollback.

    `made` is the step that creates the new directories. If the old data is still in its place, this function stops no component: a
    component that did not stop during the recovery would not stop now either.
    """
    plan, journal = work.plan, work.journal
    if not journal.has_begun(made) or journal.has_old_data_back:
        return
    has_exchanged = journal.has_begun("exchange") and not all(
        directory_exchange.is_untouched for directory_exchange in plan.exchanges
    )
    if has_exchanged:
        stop(work)
    for swap in plan.exchanges:
        if has_exchanged or not swap.is_done:
            take_out(swap, work.disk)
    journal.add("old-data-back")


def refuse_locked(work: Work[HostPlan]) -> None:
    """Raise `DIRECTORY_IN_USE` if a process still locks the database after `LET_GO_SECONDS`."""
    database = work.plan.data_directory / "member" / "snap" / "db"
    begun = work.clock.monotonic()
    while is_locked(database):
        if work.clock.monotonic() - begun > LET_GO_SECONDS:
            raise errors.DIRECTORY_IN_USE.error(
                f"a process still uses `{work.plan.data_directory}`, although etcd was stopped",
                where=str(database),
                why="the process has locked etcd's database",
                next_step=f"find the process with `{suggest(READ_ONLY, 'sudo fuser {}', database)}` and end it, then continue "
                "with `sudo backstay recover --resume`",
            )
        work.clock.sleep(_POLL_SECONDS)


def give_to_owner(plan: HostPlan, data_target: Path, log_target: Path | None) -> None:
    """Give the new directories to the owner of the old data. `data_target` also gets the mode of the old directory."""
    with translated(data_target):
        for root in (data_target, log_target):
            if root is not None:
                mode = plan.owner.mode if root == data_target else None
                give_tree(root, plan.owner.uid, plan.owner.gid, mode=mode, label=plan.owner.label)


def remove_empty(directory: Path) -> None:
    """Remove `directory` if it is empty."""
    if directory.is_dir() and not directory.is_symlink() and not any(directory.iterdir()):
        shutil.rmtree(directory)


def _wait_settled(work: Work[HostPlan], pods: Sequence[Component]) -> None:
    """Wait until none of `pods` has run for a while."""
    since = work.clock.monotonic()
    while pods and work.clock.monotonic() - since < SETTLED_SECONDS:
        work.clock.sleep(2 * _POLL_SECONDS)
        if returned := next((pod for pod in pods if processes_of(work.host, pod)), None):
            _wait_gone(work, returned)
            since = work.clock.monotonic()


def _kill(work: Work[HostPlan], component: Component, processes: Sequence[Process]) -> None:
    if work.host.containers is not None:
        static_pods.stop_containers(work.host, component, seconds=0)
    elif len(processes) == 1:  # if there are several, backstay does not know which process belongs to this host
        work.host.signal(processes[0].pid, signal.SIGKILL)


def _wait_gone(work: Work[HostPlan], component: Component, kill_at: float = math.inf) -> None:
    """Wait until containers and processes are gone. From the monotonic time `kill_at` on, they are killed.

    After half the time, the container runtime is told to stop the containers that the kubelet leaves running.
    """
    work.progress.begin(f"waiting until {component.name} is gone", None)
    begun = work.clock.monotonic()
    was_helped = False
    while True:
        processes = processes_of(work.host, component)
        contained = component.supervisor is Supervisor.STATIC_POD and static_pods.has_containers(work.host, component)
        if not processes and not contained:
            return
        waited = work.clock.monotonic() - begun
        if work.clock.monotonic() > kill_at:
            _kill(work, component, processes)
        if contained and not was_helped and waited > work.deadlines.stop / 2:
            static_pods.stop_containers(work.host, component)
            was_helped = True
        if waited > work.deadlines.stop:
            pids = ", ".join(f"process {process.pid}" for process in processes) or "its container"
            is_pod = component.supervisor is Supervisor.STATIC_POD
            raise errors.COMPONENT_STUCK.error(
                f"{component.name} did not stop within {work.deadlines.stop:.0f} s",
                where=pids,
                why="its manifest was moved away, but the kubelet has not stopped its container"
                if is_pod
                else "its systemd unit was stopped, but a process still runs",
                next_step=("start the kubelet if it does not run (`systemctl status kubelet`), or " if is_pod else "")
                + "end the process yourself; then continue with `backstay recover --resume`",
            )
        work.clock.sleep(_POLL_SECONDS)
