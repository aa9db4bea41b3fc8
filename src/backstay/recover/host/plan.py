"""The host-specific fields that all recovery plans share: the components, directories and etcd connection details.

This module has no side effects. `RecoverPlan`, `JoinPlan` and `StandByPlan` add their own fields. The whole plan is
stored in the journal so that another process can resume it, so new fields need defaults and existing fields must not be
renamed or removed.
"""

from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path

from backstay.etcd.connection_options import Credentials
from backstay.host.api_server_readiness import LOOPBACK
from backstay.host.control_plane import Component, Supervisor
from backstay.host.member.data_dir_swap import DirectoryExchange
from backstay.recover.states import NEW_HOST_STEP

ID_FORMAT = "%Y%m%dT%H%M%SZ"
"""The format of a plan ID, which is the plan's start time."""


class PkiAction(StrEnum):
    """The action that a recovery takes if the host's CAs or service account signing key differ from the backup."""

    NONE = ""
    RESTORE = "restore"
    KEEP = "keep"
    """Keep the host's current keys. The keys from the backup are saved next to the recovery journal, and `doctor`
    reminds the operator that they are there.
    """
    KEEP_ROTATED = "keep-rotated"
    """Keep the host's keys because the cluster rotated them after the backup, so clients are not locked out."""
    ASK = "ask"
    """The operator has not chosen yet. A plan with this action can be displayed but not executed."""

    @property
    def stores_keys(self) -> bool:
        """Whether this action stores the CAs and keys from the backup next to the recovery journal."""
        return self in (PkiAction.RESTORE, PkiAction.KEEP)


@dataclass(frozen=True, slots=True)
class PlannedStep:
    """A step in a recovery plan. `seconds` is its estimated duration."""

    name: str
    title: str
    seconds: float


@dataclass(frozen=True, slots=True)
class Owner:
    """The owner, group and permissions of a directory. `label` is its SELinux label, or empty if it has none."""

    uid: int
    gid: int
    mode: int
    label: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class HostPlan:
    """The fields that all recovery plans share.

    * `cluster_name` is the name of this host's etcd member.
    * `aside` is the directory that holds the manifests while the control plane is stopped.
    * `data_target` is the directory to which the new data is first written.
    * `exchanges` are the directory swaps that then move the data to `data_directory`.
    """

    id: str
    began: str
    host_root: Path
    cluster_name: str
    client_url: str
    authority: str
    certificate: str
    key: str
    components: tuple[Component, ...]
    api_server_port: int | None
    aside: Path
    data_directory: Path
    data_target: Path
    log_directory: Path | None
    log_target: Path | None
    exchanges: tuple[DirectoryExchange, ...]
    owner: Owner
    steps: tuple[PlannedStep, ...]
    notices: tuple[str, ...]
    api_server_address: str = LOOPBACK
    routine_notices: tuple[str, ...] = ()
    """The entries of `notices` that are informational and should not affect the operator's decision."""
    situation: str = ""
    """A one-sentence description of the problem, without a final full stop."""
    has_database: bool = True
    """Whether the old data directory contains a database file."""

    @property
    def seconds(self) -> float:
        """The estimated total duration of the steps, in seconds."""
        return sum(step.seconds for step in self.steps)

    @property
    def is_for_new_host(self) -> bool:
        """Whether the plan installs the control plane on a new host."""
        return any(step.name == NEW_HOST_STEP for step in self.steps)

    @property
    def credentials(self) -> Credentials:
        """The TLS credentials for this host's etcd. Passwords are never stored in a plan."""
        return Credentials(cacert=self.authority, cert=self.certificate, key=self.key)

    @property
    def manifests(self) -> Path | None:
        """The kubelet's manifest directory, or None if no component is a static pod."""
        pods = (component for component in self.components if component.supervisor is Supervisor.STATIC_POD)
        return next((Path(pod.place).parent for pod in pods), None)

    @property
    def start_command(self) -> str:
        """The command that the operator runs to start etcd after the recovery, or an empty string if the plan starts etcd."""
        return next((part.place for part in self.components if part.supervisor is Supervisor.PERSON), "")

    @property
    def renames(self) -> tuple[DirectoryExchange, ...]:
        """The individual directory swaps, one for each directory that the plan renames."""
        return tuple(one for exchange in self.exchanges for one in exchange.renames)

    def after_exchange(self, path: Path) -> Path:
        """Return the location of `path` after the directory swap. A path inside an old directory moves with that directory."""
        for exchange in self.exchanges:
            has_moved = any(path.resolve().is_relative_to(one.live) for one in exchange.renames)
            if has_moved or path.resolve() == exchange.live:
                return exchange.kept / path.resolve().relative_to(exchange.live)
        return path

    def component(self, name: str) -> Component | None:
        """Return the component with this name, or None if the host does not have it."""
        return next((component for component in self.components if component.name == name), None)
