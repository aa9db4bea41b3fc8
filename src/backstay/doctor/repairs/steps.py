"""Repairs represented as data: lists of typed steps, each of which describes a single change.

This allows a step to be previewed, written to the journal and undone by another process. Because a step can be
interrupted at any point, `apply` and `undo` are idempotent, and `undo` works even if `apply` has not run.
"""

import contextlib
import difflib
import itertools
import os
import re
import signal
import stat
from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, ClassVar, Self

from backstay import errors
from backstay.cluster import api_server
from backstay.cluster.membership import Membership
from backstay.defragment import online
from backstay.durable import Disk, rewrite
from backstay.durable.rename import move
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.etcd.member_addresses import locate_members
from backstay.etcd.messages.transactions import Compare, Operation
from backstay.host import Host
from backstay.host.control_plane import API_SERVER
from backstay.host.discovery import HostFiles
from backstay.host.docker import run_compose, run_docker
from backstay.host.member.find import Members
from backstay.host.member.interface import HostMember
from backstay.host.member.kubelet import Kubelet
from backstay.host.member.unit import UnitMember
from backstay.kube.encryption.configuration import read_configuration
from backstay.kube.encryption.encrypted_values import encrypted_values
from backstay.kube.encryption.shadowed_values import encrypted_again
from backstay.recover.host import kubelet_certificate
from backstay.recover.join.comparison import compare_learner
from backstay.repository.points.companions import CompanionFile
from backstay.runtime import file_status
from backstay.runtime.clock import Clock
from backstay.sources.live import LiveSource
from backstay.text.plural import counted
from backstay.text.typed_json import from_json, to_json
from backstay.text.values import MemberId, hex_id

_SECRET = re.compile(r"((?:password|passwd|secret)\w*[\"']?[=:] *)\S+", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class Machine:
    """The environment in which repair steps run. `options` are used to connect to the etcd members."""

    host: Host
    disk: Disk
    clock: Clock
    options: ConnectionOptions | None
    save_history: online.SaveHistory

    @property
    def members(self) -> Members:
        """The controller for the etcd and control-plane processes on this host."""
        return Members(self.host, disk=self.disk, clock=self.clock)

    def unit(self, name: str) -> UnitMember:
        """Return the controller for the process run by the systemd unit `name`."""
        return self.members.unit(name.removesuffix(".service"), name)

    @property
    def cluster(self) -> ConnectionOptions:
        """The options for connecting to etcd. Raises `NoEtcdFound` if there are none."""
        if self.options is None:
            raise errors.NoEtcdFound("the repair requires a connection to etcd")
        return self.options

    @contextlib.contextmanager
    def membership(self, url: str = "") -> Iterator[Membership]:
        """Open the cluster's membership API through `url`, or through the default endpoints if `url` is empty."""
        options = ConnectionOptions.of([url], self.cluster.credentials) if url else self.cluster
        with Client(options, clock=self.clock) as client:
            yield Membership(
                client=client, clock=self.clock, where=str(options.endpoints[0]), refusal=errors.MembershipStuck
            )


@dataclass(frozen=True)
class Step(ABC):
    """A single change in a repair. Class and field names are stored in journals and must not be renamed."""

    can_be_undone: ClassVar[bool] = True

    @abstractmethod
    def __str__(self) -> str: ...

    @abstractmethod
    def apply(self, machine: Machine) -> None:
        """Apply the change."""

    def undo(self, machine: Machine) -> None:  # noqa: B027 (a step such as a compaction has no way back)
        """Revert the change."""

    def require_unchanged(self) -> None:  # noqa: B027 (only steps that change files can be outdated)
        """Raise `RepairRefused` if the target of this step has been modified by something else."""

    def require_possible(self, machine: Machine) -> None:  # noqa: B027 (a failure of most steps can be undone)
        """Raise an error if this step would fail. This is called for all steps before the first one is applied."""

    def diff(self, *, is_undo: bool = False) -> Iterator[str]:
        """Yield the diff of the text file that this step changes, with secrets masked."""
        return iter(())


@dataclass(frozen=True, slots=True)
class Repair:
    """The steps that fix one problem.

    * `is_safe`: whether `--fix --yes` may apply the repair without `--cause`.
    * `keys_from`: the data directory whose keys etcd must serve afterwards, if it differs from the current one.
    * `moves_data`: whether a step moves one of etcd's data files.
    * `is_requested`: whether the repair only completes a change that the administrator started, and leaves all keys
      accessible. If so, the suggested command skips the confirmation prompt.
    * `prevention`: advice on how to keep the problem from recurring.
    """

    title: str
    steps: tuple[Step, ...]
    is_safe: bool = False
    keys_from: Path | None = None
    moves_data: bool = False
    is_requested: bool = False
    prevention: str = ""

    @property
    def diff(self) -> str:
        """The changes to text files, as a unified diff."""
        return "\n".join(line for step in self.steps for line in step.diff())

    @property
    def is_for_cluster(self) -> bool:
        """Whether the repair is cluster-wide, so that it needs to run on only one host."""
        return all(isinstance(step, Compact | Defragment | RemoveLearner) for step in self.steps)

    @property
    def restarts_api_server(self) -> bool:
        """Whether the repair restarts the API server."""
        return any(
            (isinstance(step, RestartPod) and step.program == API_SERVER)
            or (isinstance(step, RestartUnit) and step.unit == api_server.UNIT)
            for step in self.steps
        )

    @property
    def has_way_back(self) -> bool:
        """Whether the repair has a step, other than a restart, that can be undone."""
        return any(step.can_be_undone and not isinstance(step, Restart) for step in self.steps)

    @property
    def affects_etcd(self) -> bool:
        """Whether the repair may affect the running etcd, so that the result has to be verified."""
        return any(
            not isinstance(step, WriteFile | Move | MakeDirectory | SetAccess | CopyFromContainer)
            for step in self.steps
        )


@dataclass(frozen=True)
class WriteFile(Step):
    """A step that replaces or creates a small file. `before` is None if the file does not exist, and `new_parents` is
    the number of parent directories that must be created.
    """

    what: str
    path: Path
    before: str | None
    after: str
    mode: int = 0o644
    new_parents: int = 0

    @classmethod
    def of(cls, what: str, path: Path, after: str, mode: int = 0o644) -> Self:
        """Create a step that writes the content `after` to `path`."""
        missing = [parent for parent in path.parents if not file_status.exists(parent)]
        return cls(what=what, path=path, before=text_of(path), after=after, mode=mode, new_parents=len(missing))

    def __str__(self) -> str:
        return f"{self.what} in {self.path}"

    def apply(self, machine: Machine) -> None:
        self._write(self.after, machine)

    def undo(self, machine: Machine) -> None:
        self._write(self.before, machine)

    def require_unchanged(self) -> None:
        if text_of(self.path) not in (self.before, self.after):
            raise errors.RepairRefused(
                f"`{self.path}` has been modified since the repair was planned",
                where=str(self.path),
                next_step="make the change manually; if the repair had already started, its journal contains the old "
                "and new file contents",
            )

    def diff(self, *, is_undo: bool = False) -> Iterator[str]:
        if "-----BEGIN" in self.after:
            return
        old = (self.before or "").splitlines()
        new = self.after.splitlines()
        if is_undo:
            old, new = new, old
        for line in difflib.unified_diff(old, new, fromfile=str(self.path), tofile=str(self.path), n=0, lineterm=""):
            yield _SECRET.sub(r"\1***", line)

    def _write(self, text: str | None, machine: Machine) -> None:
        self.require_unchanged()
        if text is None:
            self.path.unlink(missing_ok=True)
            for parent in self.path.parents[: self.new_parents]:
                with contextlib.suppress(OSError):
                    parent.rmdir()
        elif text != text_of(self.path):
            rewrite(machine.disk, self.path, text.encode(errors="surrogateescape"), mode=self.mode)


@dataclass(frozen=True)
class RestoreFile(WriteFile):
    """A step that restores a file from a backup. A newly created file is owned by `uid` and `gid`, where -1 means the
    current user or group.
    """

    uid: int = -1
    gid: int = -1

    @classmethod
    def of_saved(cls, file: CompanionFile, host: HostFiles) -> RestoreFile:
        """Return the step that restores `file` to its original path, with its original owner and mode."""
        listed = file.listed
        text = file.content.decode(errors="surrogateescape")
        step = cls.of("", host.path(listed.path), text, listed.mode & 0o777)
        return replace(step, uid=listed.uid, gid=listed.gid)

    def __str__(self) -> str:
        return super().__str__() if self.what else f"restore {self.path}"

    def apply(self, machine: Machine) -> None:
        super().apply(machine)
        if self.before is None and os.geteuid() == 0:
            os.chown(self.path, self.uid, self.gid, follow_symlinks=False)

    def diff(self, *, is_undo: bool = False) -> Iterator[str]:
        """Yield nothing, because a saved file may contain a secret in any format."""
        return iter(())


@dataclass(frozen=True)
class Move(Step):
    """A step that renames a file or directory within its file system."""

    source: Path
    target: Path

    @classmethod
    def aside(cls, source: Path, target: Path) -> Move:
        """Create a step that moves `source` to `target`, adding a numeric suffix if `target` already exists."""
        return cls(source, free_name(target))

    def __str__(self) -> str:
        return f"move {self.source} to {self.target}"

    def apply(self, machine: Machine) -> None:
        if not os.path.lexists(self.target):
            move(self.source, self.target, machine.disk)

    def undo(self, machine: Machine) -> None:
        if os.path.lexists(self.target):
            if os.path.lexists(self.source):  # Preserve anything that has since been created at the original path.
                move(self.source, free_name(Path(f"{self.target}.undone")), machine.disk)
            move(self.target, self.source, machine.disk)


@dataclass(frozen=True)
class MakeDirectory(Step):
    """A step that creates a directory owned by the etcd user. Undoing the step keeps the directory if it is no longer empty."""

    path: Path
    uid: int
    gid: int

    def __str__(self) -> str:
        return f"create directory {self.path} owned by user {self.uid}"

    def apply(self, machine: Machine) -> None:
        self.path.mkdir(0o700, parents=True, exist_ok=True)
        os.chown(self.path, self.uid, self.gid, follow_symlinks=False)

    def undo(self, machine: Machine) -> None:
        with contextlib.suppress(OSError):
            self.path.rmdir()


@dataclass(frozen=True)
class SetAccess(Step):
    """A step that changes the owner or mode of a file. `before` and `after` are (uid, gid, mode) tuples, in which -1
    leaves the user or group unchanged.
    """

    path: Path
    before: tuple[int, int, int]
    after: tuple[int, int, int]

    @classmethod
    def mode(cls, path: Path, before: int, after: int) -> SetAccess:
        """Create a step that changes only the mode. If `path` is a symlink, the mode of its target is changed."""
        return cls(path=path.resolve(), before=(-1, -1, before), after=(-1, -1, after))

    def __str__(self) -> str:
        old_uid, old_gid, old_mode = self.before
        uid, gid, mode = self.after
        changes = []
        if (uid, gid) != (old_uid, old_gid):
            changes.append(f"change the owner of {self.path} to {uid}:{gid}")
        if mode != old_mode:
            changes.append(f"set the mode of {self.path} to {mode:04o}")
        return " and ".join(changes)

    def apply(self, machine: Machine) -> None:
        self._set(*self.after)

    def undo(self, machine: Machine) -> None:
        self._set(*self.before)

    def _set(self, uid: int, gid: int, mode: int) -> None:
        with contextlib.suppress(FileNotFoundError):  # etcd may have deleted an old WAL segment in the meantime.
            descriptor = os.open(self.path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)
            try:
                os.fchown(descriptor, uid, gid)
                os.fchmod(descriptor, stat.S_IMODE(mode))
            finally:
                os.close(descriptor)


@dataclass(frozen=True)
class Resume(Step):
    """A step that sends SIGCONT to a suspended process."""

    pid: int
    can_be_undone = False

    def __str__(self) -> str:
        return f"resume process {self.pid}"

    def apply(self, machine: Machine) -> None:
        machine.host.signal(self.pid, signal.SIGCONT)


@dataclass(frozen=True)
class StopUnit(Step):
    """A step that stops a systemd unit other than etcd's."""

    unit: str

    def __str__(self) -> str:
        return f"stop {self.unit}"

    def apply(self, machine: Machine) -> None:
        machine.unit(self.unit).stop()

    def undo(self, machine: Machine) -> None:
        machine.unit(self.unit).start_in_background()


@dataclass(frozen=True)
class Restart(Step):
    """A step that restarts a component so that it loads the current files. Undoing the step restarts the component
    again after the files have been reverted.
    """

    def require_restartable(self, machine: Machine) -> None:
        """Raise `StartPrevented` if the component is running but might not start again."""

    def undo(self, machine: Machine) -> None:
        self.apply(machine)


@dataclass(frozen=True)
class RestartUnit(Restart):
    """A step that restarts a systemd unit."""

    unit: str

    def __str__(self) -> str:
        return f"restart {self.unit}"

    def require_restartable(self, machine: Machine) -> None:
        machine.unit(self.unit).require_restartable()

    def apply(self, machine: Machine) -> None:
        machine.unit(self.unit).restart()


@dataclass(frozen=True)
class RestartPod(Restart):
    """A step that restarts the static pod of `program`. `is_changed` indicates that its manifest has changed.

    For etcd, `data_dirs` lists the possible values of its `--data-dir` flag. They identify the right process, so that
    no other etcd is stopped by mistake.
    """

    program: str
    manifest: Path
    is_changed: bool = False
    data_dirs: tuple[str, ...] = ()

    def __str__(self) -> str:
        return f"have the kubelet restart {self.program}"

    def require_restartable(self, machine: Machine) -> None:
        self._member(machine).require_restartable()

    def apply(self, machine: Machine) -> None:
        self._member(machine).restart(is_changed=self.is_changed)

    def _member(self, machine: Machine) -> HostMember:
        return machine.members.static_pod(self.program, self.manifest, self.data_dirs)


@dataclass(frozen=True)
class RenewKubeletCertificate(Step):
    """A step that replaces the kubelet's expired certificate. The old file is kept, but the step cannot be undone: if
    the expired certificate were put back, the kubelet would exit.
    """

    can_be_undone = False

    def __str__(self) -> str:
        return "issue a new client certificate for the kubelet, then restart the kubelet"

    def apply(self, machine: Machine) -> None:
        kubelet_certificate.renew(HostFiles(machine.host.root), machine.clock.now(), machine.disk)
        Kubelet(machine.host, machine.clock).restart()


@dataclass(frozen=True)
class RestartContainer(Restart):
    """A step that restarts a Docker container. If a Compose file is given, Docker recreates the container, so its data
    must be stored on the host.
    """

    name: str
    compose_file: str = ""

    def __str__(self) -> str:
        return f"restart container {self.name}"

    def require_restartable(self, machine: Machine) -> None:
        # With a Compose file, the container is recreated from the new settings, so the current ones are irrelevant.
        if not self.compose_file:
            machine.members.container(self.name).require_restartable()

    def require_possible(self, machine: Machine) -> None:
        if self.compose_file:
            run_compose(machine.host, "-f", self.compose_file, "ps")

    def apply(self, machine: Machine) -> None:
        with contextlib.suppress(errors.HostRefused):  # The next diagnosis will report Docker's error.
            if self.compose_file:
                run_compose(machine.host, "-f", self.compose_file, "up", "-d")
            else:
                machine.members.container(self.name).restart()


@dataclass(frozen=True)
class CopyFromContainer(Step):
    """A step that copies a directory out of a stopped container. Undoing the step keeps the copied directory."""

    name: str
    inside: str
    target: Path

    def __str__(self) -> str:
        return f"copy {self.inside} from container {self.name} to {self.target}"

    def apply(self, machine: Machine) -> None:
        if not file_status.exists(self.target):
            partial = free_name(Path(f"{self.target}.partial"))
            run_docker(machine.host, "cp", "--archive", f"{self.name}:{self.inside}", str(partial))
            move(partial, self.target, machine.disk)


@dataclass(frozen=True)
class SetPeerUrls(Step):
    """A step that changes a member's peer URLs in the cluster's member list."""

    member: int
    before: tuple[str, ...]
    after: tuple[str, ...]

    def __str__(self) -> str:
        return f"change the peer URL of member {hex_id(self.member)} from {','.join(self.before)} to {','.join(self.after)}"

    def apply(self, machine: Machine) -> None:
        with machine.membership() as membership:
            membership.set_peer_urls(MemberId(self.member), self.after, hex_id(self.member))

    def undo(self, machine: Machine) -> None:
        with machine.membership() as membership:
            membership.set_peer_urls(MemberId(self.member), self.before, hex_id(self.member))


@dataclass(frozen=True)
class RemoveLearner(Step):
    """A step that removes a learner that has never started and therefore has no data. Undoing the step adds the learner again."""

    member: int
    peer_urls: tuple[str, ...]

    def __str__(self) -> str:
        return f"remove learner {hex_id(self.member)} at {','.join(self.peer_urls)}, which has never started"

    def apply(self, machine: Machine) -> None:
        with machine.membership() as membership:
            if any(member.member_id == self.member and not member.name for member in membership.members()):
                membership.remove(MemberId(self.member), hex_id(self.member))

    def undo(self, machine: Machine) -> None:
        with machine.membership() as membership:
            membership.add_learner(self.peer_urls, "the learner")


@dataclass(frozen=True)
class Promote(Step):
    """A step that promotes a learner through the voting member at `url`, unless its data is found to differ from the cluster's."""

    member: int
    url: str
    can_be_undone = False

    def __str__(self) -> str:
        return f"promote learner {hex_id(self.member)} to a voting member"

    def apply(self, machine: Machine) -> None:
        with machine.membership(self.url) as membership:
            for member in membership.members():
                if member.member_id == self.member:
                    options = replace(machine.cluster, credentials=machine.cluster.credentials.without_login())
                    for health in locate_members([member], options, machine.clock).values():
                        if difference := compare_learner(membership, options.only(health.endpoint)):
                            raise errors.MembersDisagree(
                                f"the learner is missing some of the cluster's data: {difference}"
                            )
                    membership.promote(member.peer_urls, hex_id(self.member))


@dataclass(frozen=True)
class EncryptAgain(Step):
    """A step that re-encrypts values when two aescbc keys have the same name and the API server would decrypt with the
    wrong one.

    `path` is the EncryptionConfiguration. Each value keeps its content and encryption key, so there is nothing to undo.
    """

    path: Path
    etcd_prefix: str

    def __str__(self) -> str:
        return (
            "re-encrypt the objects that the API server cannot decrypt because two encryption keys have the same "
            "name (each object is re-encrypted with its original key)"
        )

    def apply(self, machine: Machine) -> None:
        decryption = read_configuration(text_of(self.path) or "", str(self.path))
        client = Client(machine.cluster, clock=machine.clock)
        with LiveSource(client) as cluster:
            for resource, item in encrypted_values(cluster, self.etcd_prefix, [decryption]):
                if (value := encrypted_again(decryption, resource, item)) is not None:
                    is_unchanged = Compare.mod_revision(item.key, "=", item.mod_revision)
                    client.kv.txn((is_unchanged,), (Operation.put(item.key, value, lease=item.lease),))


@dataclass(frozen=True)
class Compact(Step):
    """A step that compacts the revision history before `revision`. The current values of keys are not affected."""

    revision: int
    can_be_undone = False

    def __str__(self) -> str:
        return f"compact the history before revision {self.revision}"

    def apply(self, machine: Machine) -> None:
        online.compact(machine.cluster, self.revision, machine.clock, machine.save_history)


@dataclass(frozen=True)
class Defragment(Step):
    """A step that defragments all members, as `backstay defragment` does, and disarms the NOSPACE alarm."""

    members: int
    can_be_undone = False

    def __str__(self) -> str:
        return f"defragment {counted(self.members, 'member')} one at a time and disarm the NOSPACE alarm"

    def require_possible(self, machine: Machine) -> None:
        online.require_permission(machine.cluster, online.plan_round(machine.cluster, machine.clock), machine.clock)

    def apply(self, machine: Machine) -> None:
        planned = online.plan_round(machine.cluster, machine.clock)
        online.run_round(machine.cluster, planned, machine.clock, report=lambda member: None)


_KINDS: Mapping[str, type[Step]] = {
    kind.__name__: kind for base in (Step, Restart, WriteFile) for kind in base.__subclasses__() if kind is not Restart
}


def step_to_json(step: Step) -> dict[str, Any]:
    """Serialise a step for the repair journal."""
    return {"step": type(step).__name__, **to_json(step)}


def step_from_json(stored: Mapping[str, Any]) -> Step:
    """Deserialise a step written by `step_to_json`. Raise `KeyError` or `ValueError` for a step from a newer backstay version."""
    values = dict(stored)
    kind = _KINDS[values.pop("step")]
    return from_json(kind, values)


def text_of(path: Path) -> str | None:
    """Return the exact contents of a file as text, or None if it does not exist."""
    try:
        return path.read_bytes().decode(errors="surrogateescape")
    except FileNotFoundError:
        return None


def free_name(path: Path) -> Path:
    """Return the first of `path`, `path.2`, `path.3` and so on that does not exist."""
    names = itertools.chain([path], (Path(f"{path}.{number}") for number in itertools.count(2)))
    return next(name for name in names if not os.path.lexists(name))
