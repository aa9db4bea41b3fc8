"""Stops and starts a control plane whose etcd runs on other hosts. It must be restarted so that it does not serve
cached data from before the recovery.
"""

from collections.abc import Sequence
from pathlib import Path

from backstay.host.control_plane import API_SERVER, Component, Supervisor
from backstay.host.discovery import FilesOfStoppedHost, HostFiles
from backstay.host.member.find import Members
from backstay.host.member.interface import HostMember
from backstay.host.member.static_pod import GRACE_SECONDS
from backstay.recover.host.control_plane import remove_empty, wait_for_api_server
from backstay.recover.host.facts import find_api_server
from backstay.recover.step_context import Deadlines
from backstay.remote.session import Session


class ApiServerHost:
    """Controls the control-plane components on a host that uses an external etcd. All methods are safe to call again
    after an interruption.
    """

    def __init__(self, session: Session, components: Sequence[Component], plan_id: str) -> None:
        self._session = session
        self._components = tuple(
            part for part in components if part.supervisor is Supervisor.STATIC_POD or part.was_running
        )
        pods = [Path(part.place) for part in components if part.supervisor is Supervisor.STATIC_POD]
        self._manifests = pods[0].parent if pods else None
        self._aside = pods[0].parent.with_name(f"backstay-recover-{plan_id}") if pods else None

    @property
    def files(self) -> HostFiles:
        """The host's files, including the manifests that `stop` has moved aside."""
        if self._manifests is None or self._aside is None:
            return HostFiles(self._session.host.root)
        return FilesOfStoppedHost(self._session.host.root, self._manifests, self._aside)

    def require_restartable(self) -> None:
        """Raise `StartPrevented` if a component might not restart after being stopped."""
        for member in self._members():
            member.require_restartable()

    def stop(self) -> None:
        """Stop the API server and the controllers. Raises `ComponentStuck` if they do not stop in time."""
        self._session.watch().begin("stopping the API server and the controllers", None)
        members = self._members()
        for member in members:
            member.stop()
            member.terminate()
        for member in members:
            member.wait_stopped(timeout=Deadlines().stop, kill_after=GRACE_SECONDS)

    def start(self) -> None:
        """Start the components without waiting for them to become ready."""
        for member in reversed(self._members()):
            member.start()
        if self._aside is not None:
            remove_empty(self._aside)

    def wait_ready(self) -> None:
        """Wait for the API server to become ready. Raises `ComponentStuck` on timeout."""
        port, address = find_api_server(HostFiles(self._session.host.root), self._components)
        if port is not None:
            self._session.watch().begin(f"waiting for {API_SERVER}", None)
            wait_for_api_server(port, address, self._session.clock, Deadlines().api_server)

    def _members(self) -> list[HostMember]:
        members = Members(self._session.host, aside=self._aside)
        return [members.of_component(component) for component in self._components]
