"""The facts that the module of a distribution gets, and the procedure that it returns."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum
from pathlib import Path
from typing import NamedTuple

from backstay import errors
from backstay.backups.companions.collect import collect_available
from backstay.backups.companions.paths import ENCRYPTION
from backstay.durable import Disk, durable_file, translated
from backstay.errors import BackstayError
from backstay.errors.suggest import ROUTINE, Command, advice, fragment, quoted, suggest
from backstay.host.discovery import EtcdHost, HostFiles
from backstay.repository.points.companions import CompanionFile
from backstay.runtime.machine import SYSTEM_STATE

STATE = SYSTEM_STATE
_CHUNK_BYTES = 4 << 20


class Distribution(Enum):
    """A distribution that restores its etcd itself."""

    K3S = "k3s"
    RKE2 = "rke2"
    K0S = "k0s"
    OPENSHIFT = "openshift"
    TALOS = "talos"

    @property
    def title(self) -> str:
        """The name as the distribution writes it."""
        return {"rke2": "RKE2", "openshift": "OpenShift", "talos": "Talos"}.get(self.value, self.value)


@dataclass(frozen=True, slots=True)
class Step:
    """A command, and the host on which to type it. `what` explains the command, or says what to wait for."""

    where: str
    command: str
    what: str


@dataclass(frozen=True, slots=True)
class DistributionProcedure:
    """The commands to type (`steps`), the file or folder that they need (`file`), and what to know beforehand (`notes`)."""

    distribution: str
    file: str
    revision_before: int
    revision_after: int
    keys: int
    steps: tuple[Step, ...]
    notes: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class JoinProcedure:
    """The commands with which this host joins a cluster. First, `settings` must get the `content` with the new `lines`."""

    steps: tuple[Step, ...]
    notes: tuple[str, ...] = ()
    settings: Path | None = None
    lines: tuple[str, ...] = ()
    content: str = ""


class Node(NamedTuple):
    """A control-plane host."""

    name: str
    address: str


@dataclass(frozen=True, slots=True)
class Reset:
    """One restore. `id` makes the names of its files unique, and `source` is the backup's own file or directory.

    The first of `nodes` gets the data. `companions` are those of the backup; empty if it has none. `is_on_node` is false if this
    host does not belong to the distribution, or not yet. `has_own_log` is true if the data ends with the log of this host's
    member: then the files of this host belong to the data, and those of the backup are outdated. `has_key` looks into the data.
    """

    distribution: Distribution
    id: str
    source: Path
    companions: Sequence[CompanionFile]
    nodes: Sequence[Node]
    files: HostFiles
    discovery: EtcdHost
    is_on_node: bool
    has_own_log: bool
    has_key: Callable[[bytes], bool]

    def companions_of_host(self) -> Sequence[CompanionFile]:
        """The files that a backup of this host would store now."""
        found, _ = collect_available(self.files.root, (self.distribution.value,), ())
        return found.files if found is not None else ()

    def absent_encryption(self, restored: str) -> list[str]:
        """A note for each EncryptionConfiguration that this host lacks, unless its path contains `restored`."""
        paths = (file.listed.path for file in self.companions if file.listed.kind == ENCRYPTION)
        return [
            advice(
                "the API server requires {}, which is missing on this host. Before you start the API server, extract "
                "the file from the backup with `backstay restore REPO --companions DIR`",
                path,
            )
            for path in paths
            if restored not in path and not self.files.may_exist(path)
        ]

    def lacks(self, what: str, own_backup: str) -> BackstayError:
        """The error for a restore that cannot begin without `what`."""
        return errors.CompanionsMissing(
            f"restoring {self.distribution.title} requires {what}, which are missing from both the backup and this host",
            where=str(self.source),
            next_step=f"run the command on a control-plane host that still has {what}. Otherwise, specify "
            f"{own_backup}, or a backup taken with `{fragment('--with-companions {}', self.distribution.value)}`",
        )


@dataclass(frozen=True, slots=True)
class RestoreProcedure:
    """The plan of a distribution. `write` creates `target` from a finished snapshot file."""

    target: Path
    write: Callable[[Path, Disk], None]
    steps: Sequence[Step]
    notes: Sequence[str] = ()


def copy_file(source: Path, target: Path, disk: Disk) -> None:
    """Copy a file durably; only its owner may read the copy."""
    with translated(source), source.open("rb") as content, durable_file(disk, target) as file:
        while chunk := content.read(_CHUNK_BYTES):
            file.write([chunk])


def move_aside_command(path: str) -> Command:
    """The command that renames a directory which a guide tells people to delete."""
    return suggest(ROUTINE, "sudo mv {} {}.before-recover-$(date +%s)", path, path)


def in_url(host: str) -> str:
    """A name or an address as a part of a URL."""
    return f"[{host}]" if ":" in host else host


def flags(words: Sequence[str]) -> Command:
    """Words of another command line, each quoted and after a blank. Unlike other values, they may be options."""
    return Command("".join(f" {quoted(word)}" for word in words))
