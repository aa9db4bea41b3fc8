"""The part of every plan that describes the host: its components, its directories, and the access to its etcd.

Pure. `RecoverPlan`, `JoinPlan` and `StandByPlan` add their own fields. The journal contains the whole plan, so that another
process can resume it; `*_to_json` and `*_from_json` convert a plan for the journal.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from backstay.etcd.connection_options import Credentials
from backstay.host.api_server_readiness import LOOPBACK
from backstay.host.control_plane import Component, Supervisor
from backstay.recover.host.data_dir_swap import DirectoryExchange

ID_FORMAT = "%Y%m%dT%H%M%SZ"
"""The format of a plan's id, which is its start time."""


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

    `data_target` is the new directory, which replaces `data_directory`. If `data_directory` is a mount point, it cannot be renamed,
    so only the directory `member` in it is replaced.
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

    @property
    def seconds(self) -> float:
        """The estimated duration of all steps."""
        return sum(step.seconds for step in self.steps)

    @property
    def credentials(self) -> Credentials:
        """The credentials for this host's etcd."""
        return Credentials(self.authority, self.certificate, self.key)

    def component(self, name: str) -> Component | None:
        """The component with this name; None if this host has no such component."""
        return next((component for component in self.components if component.name == name), None)


def plan_to_json(plan: HostPlan) -> dict[str, Any]:
    """The plan as the journal keeps it."""
    return {name: _plain(value) for name, value in asdict(plan).items()}


def host_from_json(fields: Mapping[str, Any]) -> dict[str, Any]:
    """Convert the fields of `HostPlan` from JSON. Raises `KeyError`, `TypeError` and `ValueError` for invalid fields."""
    values = dict(fields)
    for name in ("host_root", "aside", "data_directory", "data_target"):
        values[name] = Path(values[name])
    for name in ("log_directory", "log_target"):
        values[name] = optional_path(values[name])
    values["components"] = tuple(
        Component(
            component["name"],
            Supervisor(component["supervisor"]),
            component["place"],
            component["was_running"],
            tuple(component["data_directories"]),
        )
        for component in values["components"]
    )
    values["exchanges"] = tuple(
        DirectoryExchange(*(Path(exchange[name]) for name in ("live", "restored", "kept", "rejected")))
        for exchange in values["exchanges"]
    )
    values["owner"] = Owner(**values["owner"])
    values["steps"] = tuple(PlannedStep(**step) for step in values["steps"])
    values["notices"] = tuple(values["notices"])
    return values


def optional_path(text: str | None) -> Path | None:
    """The path in a field that may be empty."""
    return Path(text) if text is not None else None


def _plain(value: object) -> Any:
    if isinstance(value, Path):
        return str(value)
    if isinstance(value, Supervisor):
        return value.value
    if isinstance(value, dict):
        return {name: _plain(element) for name, element in value.items()}
    if isinstance(value, list | tuple):
        return [_plain(element) for element in value]
    return value
