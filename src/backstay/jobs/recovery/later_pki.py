"""Restores the saved PKI keys after a recovery that kept the host's keys. etcd's data is not modified.

Components are restarted in place, without moving their manifests. If the command is interrupted, rerunning it completes
the work.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from backstay import errors
from backstay.errors.suggest import advice
from backstay.host.control_plane import API_SERVER, Component, Supervisor, is_locked
from backstay.host.discovery import HostFiles
from backstay.host.member.find import Members
from backstay.host.member.kubelet import Kubelet
from backstay.jobs.recovery.executor import HostEnding
from backstay.jobs.recovery.host import RecoveryHost
from backstay.recover import RecoveryTools
from backstay.recover.bootstrap.old_cluster import stored
from backstay.recover.host.control_plane import require_restartable, wait_for_api_server
from backstay.recover.host.facts import find_api_server
from backstay.recover.host.saved_pki import SavedPki, awaited_pki
from backstay.recover.lock import exclusive
from backstay.verdict.membership import name_of


@dataclass(frozen=True, slots=True, kw_only=True)
class PkiPlan:
    """A plan to restore the saved PKI keys on `hosts` and restart their control planes."""

    hosts: tuple[str, ...]
    omissions: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class PkiReport:
    """The result of restoring the saved PKI keys on `hosts`. `problem` describes the cluster's health afterwards, and
    is empty if it is healthy.
    """

    hosts: tuple[str, ...]
    backups: tuple[str, ...]
    notes: tuple[str, ...]
    problem: str
    omissions: tuple[str, ...] = ()


class PkiJob:
    """A job that restores the saved PKI keys on one host and restarts its control-plane `components`."""

    def __init__(self, pki: SavedPki, components: Sequence[Component], tools: RecoveryTools) -> None:
        self._pki = pki
        self._tools = tools
        self._components = tuple(
            one for one in components if one.supervisor is Supervisor.STATIC_POD or one.was_running
        )
        members = Members(tools.host, disk=tools.disk, clock=tools.clock)
        self._members = [members.of_component(component) for component in self._components]

    def check(self) -> None:
        """Raise `StartPrevented` if a component might fail to restart, unless the preflight checks are skipped."""
        if not self._tools.skip_preflight:
            require_restartable(self._members)

    def install(self) -> None:
        """Replace the host's CAs and keys with the saved ones."""
        self._tools.progress.begin("restoring the saved CAs and keys", None)
        self._pki.install(self._tools.clock)

    def restart(self) -> None:
        """Restart each component so that it loads the restored keys, and wait for the API server. Raises `ComponentStuck`."""
        host = self._tools.host
        clock = self._tools.clock
        progress = self._tools.progress
        for member in self._members:
            progress.begin(f"restarting {member.program}", None)
            member.restart()
        # The kubelet would otherwise back off before restarting an exited container.
        Kubelet(host, clock).forget_old_pods()
        port, address = find_api_server(HostFiles(host.root), self._components)
        if port is not None:
            progress.begin(f"waiting for {API_SERVER}", None)
            wait_for_api_server(port, address, clock, self._tools.deadlines.api_server)
        self._pki.finish()


def only_pki_is_missing(here: RecoveryHost) -> SavedPki | None:
    """Return the backed-up PKI keys if restoring them is the only step left in this host's recovery. Return None if no
    keys are needed, or if etcd's data must be restored too.
    """
    tools = here.tools
    if here.recovery.stopped() is not None or (pki := awaited_pki(tools.host, tools.disk, tools.clock.now())) is None:
        return None
    directory = here.recovery.data_directory()
    runs = directory is None or is_locked(directory / "member/snap/db")
    return pki if runs or pki.has_begun else None


def plan_on_this_host(here: RecoveryHost, pki: SavedPki) -> tuple[PkiPlan, PkiJob]:
    """Plan the restore of the saved PKI keys on this host.

    Raises `MembersUnaccounted` if the cluster has several members, and `StartPrevented` if a preflight check fails.
    """
    facts = here.facts()
    if len(members := stored(facts.data_directory).members) > 1:
        raise errors.MembersUnaccounted(
            "the keys must be changed on all hosts at once; otherwise, a client could be accepted by one API server "
            "and rejected by another",
            next_step=advice(
                "run `backstay recover --hosts {} --pki restore`", ",".join(sorted(map(name_of, members)))
            ),
        )
    job = PkiJob(pki, facts.components, here.tools)
    job.check()
    return PkiPlan(hosts=(facts.cluster_name,), omissions=pki.change(here.tools.clock.now()).omitted), job


def restore_on_this_host(here: RecoveryHost, plan: PkiPlan, job: PkiJob) -> PkiReport:
    """Restore the saved PKI keys on this host, then take a backup because the newest one contains the keys that were
    just replaced.
    """
    with exclusive(here.tools.host, here.tools.disk):
        job.install()
        job.restart()
    ending = HostEnding(here)
    access = here.check_client_access()
    problem = ending.problem(access)
    backups, notes = ending.back_up()
    return PkiReport(
        hosts=plan.hosts,
        backups=backups,
        notes=tuple(notes),
        problem=problem,
        omissions=(*plan.omissions, *access.redirects),
    )
