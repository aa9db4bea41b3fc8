"""The part of every plan that describes the host: its components, its directories, and the access to its etcd.

Pure. `RecoverPlan`, `JoinPlan` and `StandByPlan` add their own fields. The journal contains the whole plan, so that another
process can resume it. So a new field needs a default, and no field may be renamed or removed.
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
"""The format of a plan's id, which is its start time."""


class PkiAction(StrEnum):
    """What a recovery does if the host has other CAs or keys for tokens than the backup."""

    NONE = ""
    RESTORE = "restore"
    KEEP = "keep"
    """The saved keys wait beside the journal, and `doctor` reminds of them."""
    KEEP_ROTATED = "keep-rotated"
    """The same cluster has got other keys since, so nobody is locked out."""
    ASK = "ask"
    """The operator has not decided yet. Such a plan is shown, but never carried out."""

    @property
    def stores_keys(self) -> bool:
        """Whether the saved keys are written beside the journal."""
        return self in (PkiAction.RESTORE, PkiAction.KEEP)


@dataclass(frozen=True, slots=True)
class PlannedStep:
    """One step. `seconds` is an estimate."""

    name: str
    title: str
    seconds: float


@dataclass(frozen=True, slots=True)
class Owner:
    """The owner, group and mode of a directory. `label` is its SELinux label; empty if there is none."""

    uid: int
    gid: int
    mode: int
    label: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class HostPlan:
    """The fields that all plans share. `cluster_name` is the name of this host's member. While the control plane is stopped, its
    manifests are in the directory `aside`.

    `data_target` is the new data directory, from which the `exchanges` move the data into `data_directory`.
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
    """Those `notices` that cannot change a person's answer."""
    situation: str = ""
    """What is wrong, in one sentence without its full stop."""
    has_database: bool = True
    """Whether the old data directory has a database."""

    @property
    def seconds(self) -> float:
        """The estimated duration of all steps."""
        return sum(step.seconds for step in self.steps)

    @property
    def is_for_new_host(self) -> bool:
        """Whether it installs the control plane."""
        return any(step.name == NEW_HOST_STEP for step in self.steps)

    @property
    def credentials(self) -> Credentials:
        """The certificates for this host's etcd. A plan never has a password."""
        return Credentials(cacert=self.authority, cert=self.certificate, key=self.key)

    @property
    def manifests(self) -> Path | None:
        """The kubelet's directory; None if no component is a static pod."""
        pods = (component for component in self.components if component.supervisor is Supervisor.STATIC_POD)
        return next((Path(pod.place).parent for pod in pods), None)

    @property
    def start_command(self) -> str:
        """The command with which a person starts etcd afterwards; empty if the plan starts it."""
        return next((part.place for part in self.components if part.supervisor is Supervisor.PERSON), "")

    @property
    def renames(self) -> tuple[DirectoryExchange, ...]:
        """An exchange for each directory that the plan renames."""
        return tuple(one for exchange in self.exchanges for one in exchange.renames)

    def after_exchange(self, path: Path) -> Path:
        """Where `path` is after the exchange. If it was inside an old directory, it has moved with that directory."""
        for exchange in self.exchanges:
            has_moved = any(path.resolve().is_relative_to(one.live) for one in exchange.renames)
            if has_moved or path.resolve() == exchange.live:
                return exchange.kept / path.resolve().relative_to(exchange.live)
        return path

    def component(self, name: str) -> Component | None:
        """The component with this name; None if this host has no such component."""
        return next((component for component in self.components if component.name == name), None)
