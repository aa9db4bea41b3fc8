"""The input and result types that the distribution-specific recovery modules share."""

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
    """A Kubernetes distribution that has its own etcd restore procedure."""

    K3S = "k3s"
    RKE2 = "rke2"
    K0S = "k0s"
    OPENSHIFT = "openshift"
    TALOS = "talos"

    @property
    def title(self) -> str:
        """The distribution's name with its official capitalisation."""
        return {"rke2": "RKE2", "openshift": "OpenShift", "talos": "Talos"}.get(self.value, self.value)


@dataclass(frozen=True, slots=True)
class Step:
    """A command for the operator to run, and the host to run it on. `what` explains the command or describes what to wait for."""

    where: str
    command: str
    what: str


@dataclass(frozen=True, slots=True)
class DistributionProcedure:
    """A restore procedure for the operator: the commands to run (`steps`), the file or directory that they use (`file`)
    and notes to read first (`notes`).
    """

    distribution: str
    file: str
    revision_before: int
    revision_after: int
    keys: int
    steps: tuple[Step, ...]
    notes: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class JoinProcedure:
    """The commands that join this host to a cluster.

    Before the commands are run, a configuration file must be updated. `settings` is its path, `content` is its complete
    new content, and `lines` contains only the added lines.
    """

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
    """The input for planning a distribution's restore. `id` makes its file names unique, and `source` is the backup
    file or directory.

    * `nodes`: the control-plane hosts. The data is restored on the first one.
    * `companions`: the backup's control-plane files, if any.
    * `is_on_node`: false if this host is not, or not yet, a node of the distribution.
    * `has_own_log`: true if the data includes the WAL of this host's member. This host's files then match the data, and
      the backup's files are outdated.
    * `has_key`: checks whether an etcd key exists in the data.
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
        """Return the control-plane files that a backup of this host would currently include."""
        found, _ = collect_available(self.files.root, (self.distribution.value,), ())
        return found.files if found is not None else ()

    def absent_encryption(self, restored: str) -> list[str]:
        """Return a warning for each EncryptionConfiguration that is in the backup but missing on this host. Files whose
        path contains the substring `restored` are skipped.
        """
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
        """Return the error for a restore that cannot start because the files described by `what` are missing."""
        return errors.CompanionsMissing(
            f"restoring {self.distribution.title} requires {what}, which are missing from both the backup and this host",
            where=str(self.source),
            next_step=f"run the command on a control-plane host that still has {what}. Otherwise, specify "
            f"{own_backup}, or a backup taken with `{fragment('--with-companions {}', self.distribution.value)}`",
        )


@dataclass(frozen=True, slots=True)
class RestoreProcedure:
    """A distribution-specific restore plan. `write` creates `target` from the prepared snapshot file."""

    target: Path
    write: Callable[[Path, Disk], None]
    steps: Sequence[Step]
    notes: Sequence[str] = ()


def copy_file(source: Path, target: Path, disk: Disk) -> None:
    """Copy a file durably. The copy is readable only by its owner."""
    with translated(source), source.open("rb") as content, durable_file(disk, target) as file:
        while chunk := content.read(_CHUNK_BYTES):
            file.write([chunk])


def move_aside_command(path: str) -> Command:
    """Return a command that renames a directory, for use where the distribution's documentation says to delete it."""
    return suggest(ROUTINE, "sudo mv {} {}.before-recover-$(date +%s)", path, path)


def in_url(host: str) -> str:
    """Format a hostname or IP address for use in a URL, enclosing IPv6 addresses in brackets."""
    return f"[{host}]" if ":" in host else host


def flags(words: Sequence[str]) -> Command:
    """Format arguments to append to a command, each quoted and preceded by a space. Unlike other values that are
    inserted into a command, these arguments may be options.
    """
    return Command("".join(f" {quoted(word)}" for word in words))
