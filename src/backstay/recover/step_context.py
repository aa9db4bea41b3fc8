"""The context passed to each recovery step. A step is an idempotent function that returns a result for later steps."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from backstay.durable import Disk
from backstay.etcd.connection_options import NO_CREDENTIALS, Credentials
from backstay.host import Host
from backstay.host.control_plane import ETCD, Component
from backstay.host.discovery import FilesOfStoppedHost
from backstay.host.member.find import Members
from backstay.host.member.interface import HostMember
from backstay.recover.host.plan import HostPlan
from backstay.recover.host.saved_pki import SavedPki
from backstay.recover.journal import RecoveryJournal
from backstay.runtime.clock import Clock
from backstay.snapshot.opened import Unpacking
from backstay.snapshot.restore import SourceFacts
from backstay.telemetry import Progress


@dataclass(frozen=True, slots=True)
class Deadlines:
    """Timeouts in seconds. The kubelet gives a pod 30 s to terminate and rescans its manifests every 20 s."""

    stop: float = 150.0
    etcd: float = 180.0
    api_server: float = 240.0


@dataclass(frozen=True, slots=True)
class Work[P_co: HostPlan]:
    """The context of a recovery step. `source` is None after a resume, because only the process that created the plan
    examined the snapshot.
    """

    plan: P_co
    journal: RecoveryJournal
    host: Host
    disk: Disk
    clock: Clock
    progress: Progress
    deadlines: Deadlines
    source: SourceFacts | None = None
    built: Path | None = None
    """The new data directory, if this process wrote it before the journal was created."""
    unpacking: Unpacking | None = None
    credentials: Credentials = NO_CREDENTIALS

    def members(self) -> list[HostMember]:
        """Return objects for inspecting and controlling the plan's components."""
        members = self._members()
        return [members.of_component(component) for component in self.plan.components]

    def member(self, component: Component) -> HostMember:
        """Return the object for inspecting and controlling `component`."""
        return self._members().of_component(component)

    @property
    def etcd(self) -> HostMember:
        """The local etcd. If it is not a component of the plan, the operator must stop and start it manually."""
        component = self.plan.component(ETCD)
        if component is None:
            return self._members().unmanaged((str(self.plan.data_directory),))
        return self.member(component)

    @property
    def pki(self) -> SavedPki:
        """The cluster's certificates and keys from the backup, which may replace different ones on this host."""
        manifests = self.plan.manifests
        files = None if manifests is None else FilesOfStoppedHost(self.host.root, manifests, self.plan.aside)
        return SavedPki(self.host, self.journal.path.parent, self.disk, files)

    def _members(self) -> Members:
        return Members(self.host, disk=self.disk, clock=self.clock, aside=self.plan.aside)


Result = Mapping[str, Any]
Act = Callable[[Work[Any]], Result]
