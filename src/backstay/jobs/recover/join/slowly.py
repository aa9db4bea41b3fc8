"""Starts the etcd of a joining member without time limits, and restores the limits when it has copied everything.

Called by `steps`. In a static pod, etcd first runs from a copy of its manifest that has no probes. When etcd has copied everything,
the original manifest replaces this copy, and the kubelet restarts etcd. The restart does not put the quorum at risk, because the
new member has no vote yet. Each function may run again after any interruption.
"""

from __future__ import annotations

from collections.abc import Callable

from backstay import errors
from backstay.cluster import static_pods
from backstay.cluster.control_plane import ETCD, Component, Supervisor, processes_of
from backstay.cluster.membership import Membership
from backstay.cluster.patience import newest_write
from backstay.cluster.start_limits import lift_timeout, restore_timeout
from backstay.etcd.client import Client
from backstay.etcd.discovery import HostFiles
from backstay.jobs.recover.founding.old_cluster import with_short_deadline
from backstay.jobs.recover.host import control
from backstay.jobs.recover.join.plan import JoinPlan
from backstay.jobs.recover.work import Work

RESTART_SECONDS = 60.0
"""The longest wait for the restart of etcd. The kubelet reads its manifests at least every twenty seconds."""
_POLL_SECONDS = 0.2


def start_and_copy(
    work: Work[JoinPlan], component: Component, membership: Membership, look: Callable[[], None]
) -> None:
    """Start etcd, and return when it has copied everything and runs with its usual limits.

    While etcd copies in a static pod, `look` is called repeatedly. It raises an error if waiting is useless.
    """
    if component.supervisor is Supervisor.UNIT:
        _start_unit(work, component)
        return
    if not static_pods.run_without_probes(component, work.plan.aside, work.disk):
        control.start(work, component)
        return
    work.progress.begin("waiting until etcd has copied everything", None)
    _wait_copied(work, membership, look)
    before = {process.pid for process in processes_of(work.host, component)}
    control.start(work, component)
    deadline = work.clock.monotonic() + RESTART_SECONDS
    while (
        before & {process.pid for process in processes_of(work.host, component)} and work.clock.monotonic() < deadline
    ):
        work.clock.sleep(_POLL_SECONDS)


def restore_limits(work: Work[JoinPlan]) -> None:
    """Restore the start timeout of the unit, for a join that is undone. `control` puts manifests back."""
    component = work.plan.component(ETCD)
    if component is not None and component.supervisor is Supervisor.UNIT:
        _restore_timeout(work, component)


def _start_unit(work: Work[JoinPlan], component: Component) -> None:
    """Start the unit without a timeout. systemd reports the start when etcd is ready, and then etcd has copied everything."""
    lift_timeout(HostFiles(work.host.root), component.place, work.disk)
    _reload(work)
    try:
        control.start(work, component)
    finally:
        _restore_timeout(work, component)


def _restore_timeout(work: Work[JoinPlan], component: Component) -> None:
    if restore_timeout(HostFiles(work.host.root), component.place):
        _reload(work)


def _reload(work: Work[JoinPlan]) -> None:
    if work.host.units is not None:
        work.host.units.reload()


def _wait_copied(work: Work[JoinPlan], membership: Membership, look: Callable[[], None]) -> None:
    wanted = membership.client.maintenance.status().raft_applied_index

    def has_copied() -> bool:
        with Client(with_short_deadline([work.plan.client_url], work.plan.credentials), clock=work.clock) as client:
            return client.maintenance.status().raft_applied_index >= wanted

    def wait() -> None:
        look()
        raise errors.CLUSTER_UNAVAILABLE.error("the new member has not copied all data yet")

    membership.until(
        has_copied, wait, f"copying to {work.plan.cluster_name}", lambda: newest_write(work.plan.data_directory)
    )
