"""A repair is data: a list of typed steps, which hold the state before and after.

So a step can be shown, written to the journal, and undone by another process. A step may have been interrupted at any moment, so
`apply` and `undo` can be repeated, and `undo` also works if `apply` has not run.
"""

from __future__ import annotations

import contextlib
import difflib
import itertools
import os
import re
import shutil
import signal
import stat
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping
from dataclasses import asdict, dataclass, fields
from pathlib import Path
from typing import Any, ClassVar

from backstay import errors
from backstay.defragment import online
from backstay.durable import Disk, rewrite
from backstay.durable.rename import move
from backstay.errors import BackstayError
from backstay.etcd.client import Client
from backstay.etcd.connection_options import ConnectionOptions
from backstay.host import Host, Process, UnitControl, UnitState, static_pods
from backstay.host.commands import run_command
from backstay.runtime.clock import Clock
from backstay.text.plural import counted
from backstay.text.values import hex_id

END_SECONDS = 90.0
"""For a process to end. The kubelet may need 20 seconds to notice a changed manifest, and gives a container 30 more."""

_POLL_SECONDS = 0.1
_SECRET = re.compile(r"((?:password|passwd|secret)\w*[\"']?[=:] *)\S+", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class Machine:
    """What the steps work on. `options` connect to the members."""

    host: Host
    disk: Disk
    clock: Clock
    options: ConnectionOptions | None

    @property
    def units(self) -> UnitControl:
        """The service manager. Raises `HOST_REFUSED` if there is none."""
        if self.host.units is None:
            raise errors.HOST_REFUSED.error("cannot start or stop a unit", why="systemd does not run on this host")
        return self.host.units

    @property
    def cluster(self) -> ConnectionOptions:
        """The options. Raises `NO_ETCD_FOUND` if there are none."""
        if self.options is None:
            raise errors.NO_ETCD_FOUND.error("the repair needs a connection to etcd")
        return self.options


@dataclass(frozen=True)
class Step(ABC):
    """One change. Its class and its fields are stored in journals, so their names must stay."""

    can_be_undone: ClassVar[bool] = True

    @abstractmethod
    def __str__(self) -> str: ...

    @abstractmethod
    def apply(self, machine: Machine) -> None:
        """Make the change."""

    def undo(self, machine: Machine) -> None:  # noqa: B027 (a step such as a compaction has no way back)
        """Take the change back."""

    def require_unchanged(self) -> None:  # noqa: B027 (only steps that change files can be outdated)
        """Raise `REPAIR_REFUSED` if somebody else has changed what this step changes."""

    def diff(self, *, is_undo: bool = False) -> Iterator[str]:
        """The lines that this step changes in a text file, without secrets."""
        return iter(())


@dataclass(frozen=True, slots=True)
class Repair:
    """The steps against one cause. `--fix --yes` makes a repair that `is_safe` even if its cause is not named.

    `keys_from` is the data directory whose keys etcd must serve afterwards, if that is not etcd's present one.
    """

    title: str
    steps: tuple[Step, ...]
    is_safe: bool = False
    keys_from: Path | None = None

    @property
    def diff(self) -> str:
        """The changes of text files as a unified diff."""
        return "\n".join(line for step in self.steps for line in step.diff())

    @property
    def affects_etcd(self) -> bool:
        """Whether etcd runs differently afterwards, so that there is something to prove."""
        return any(
            not isinstance(step, WriteFile | Move | MakeDirectory | SetAccess | CopyFromContainer)
            for step in self.steps
        )


@dataclass(frozen=True)
class WriteFile(Step):
    """Replace or create a small file. `before` is None if it does not exist; then `new_parents` of its parents do not either."""

    what: str
    path: Path
    before: str | None
    after: str
    mode: int = 0o644
    new_parents: int = 0

    @classmethod
    def of(cls, what: str, path: Path, after: str, mode: int = 0o644) -> WriteFile:
        """The step that gives `path` this content."""
        return cls(what, path, text_of(path), after, mode, sum(not parent.exists() for parent in path.parents))

    def __str__(self) -> str:
        return f"{self.what} in {self.path}"

    def apply(self, machine: Machine) -> None:
        self._write(self.after, machine)

    def undo(self, machine: Machine) -> None:
        self._write(self.before, machine)

    def require_unchanged(self) -> None:
        if text_of(self.path) not in (self.before, self.after):
            raise errors.REPAIR_REFUSED.error(
                f"somebody has changed `{self.path}` since the repair was planned",
                where=str(self.path),
                next_step="make the change by hand; if the repair had begun, its journal has the old and the new text",
            )

    def diff(self, *, is_undo: bool = False) -> Iterator[str]:
        if "-----BEGIN" not in self.after:
            before, after, name = (self.before or "").splitlines(), self.after.splitlines(), str(self.path)
            before, after = (after, before) if is_undo else (before, after)
            lines = difflib.unified_diff(before, after, name, name, n=0, lineterm="")
            yield from (_SECRET.sub(r"\1***", line) for line in lines)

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
class Move(Step):
    """Rename a file or directory within its file system."""

    source: Path
    target: Path

    @classmethod
    def aside(cls, source: Path, target: Path) -> Move:
        """Move `source` to `target`, or to the first free name after it."""
        return cls(source, _free_name(target))

    def __str__(self) -> str:
        return f"move {self.source} to {self.target}"

    def apply(self, machine: Machine) -> None:
        if not os.path.lexists(self.target):
            move(self.source, self.target, machine.disk)

    def undo(self, machine: Machine) -> None:
        if os.path.lexists(self.target):
            if os.path.lexists(self.source):  # what was created in its place since then is kept too
                move(self.source, _free_name(Path(f"{self.target}.undone")), machine.disk)
            move(self.target, self.source, machine.disk)


@dataclass(frozen=True)
class MakeDirectory(Step):
    """Create a directory for etcd's user. An undo leaves it if it is no longer empty."""

    path: Path
    uid: int
    gid: int

    def __str__(self) -> str:
        return f"create the directory {self.path} for the user {self.uid}"

    def apply(self, machine: Machine) -> None:
        self.path.mkdir(0o700, parents=True, exist_ok=True)
        os.chown(self.path, self.uid, self.gid, follow_symlinks=False)

    def undo(self, machine: Machine) -> None:
        with contextlib.suppress(OSError):
            self.path.rmdir()


@dataclass(frozen=True)
class SetAccess(Step):
    """Change the owner or the mode of one file. `before` and `after` are user, group and mode; -1 keeps a user or group."""

    path: Path
    before: tuple[int, int, int]
    after: tuple[int, int, int]

    @classmethod
    def mode(cls, path: Path, before: int, after: int) -> SetAccess:
        """The step that changes only the mode. If `path` is a link, this is the mode of its target."""
        return cls(path.resolve(), (-1, -1, before), (-1, -1, after))

    def __str__(self) -> str:
        uid, gid, mode = self.after
        owner = f"give {self.path} to {uid}:{gid}" if self.before[:2] != self.after[:2] else ""
        return " and ".join(
            filter(None, (owner, f"set the mode of {self.path} to {mode:04o}" * (mode != self.before[2])))
        )

    def apply(self, machine: Machine) -> None:
        self._set(*self.after)

    def undo(self, machine: Machine) -> None:
        self._set(*self.before)

    def _set(self, uid: int, gid: int, mode: int) -> None:
        with contextlib.suppress(FileNotFoundError):  # etcd deletes old parts of its log
            descriptor = os.open(self.path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)
            try:
                os.fchown(descriptor, uid, gid)
                os.fchmod(descriptor, stat.S_IMODE(mode))
            finally:
                os.close(descriptor)


@dataclass(frozen=True)
class Resume(Step):
    """Let a process continue that a signal has suspended."""

    pid: int
    can_be_undone = False

    def __str__(self) -> str:
        return f"resume the process {self.pid}"

    def apply(self, machine: Machine) -> None:
        machine.host.signal(self.pid, signal.SIGCONT)


@dataclass(frozen=True)
class StopUnit(Step):
    """Stop a unit other than etcd's."""

    unit: str

    def __str__(self) -> str:
        return f"stop {self.unit}"

    def apply(self, machine: Machine) -> None:
        machine.units.stop(self.unit)

    def undo(self, machine: Machine) -> None:
        _start(machine.units, self.unit)


@dataclass(frozen=True)
class Restart(Step):
    """Let a program start again with the files as they are now. An undo does that too, after it has put the files back."""

    def undo(self, machine: Machine) -> None:
        self.apply(machine)


@dataclass(frozen=True)
class RestartUnit(Restart):
    """Restart a systemd unit."""

    unit: str

    def __str__(self) -> str:
        return f"restart {self.unit}"

    def apply(self, machine: Machine) -> None:
        if (units := machine.host.units) is not None:  # otherwise the next diagnosis says how to start etcd
            units.reload()
            if units.state(self.unit) not in (UnitState.INACTIVE, UnitState.ABSENT):
                units.stop(self.unit)
            if units.state(self.unit) is not UnitState.ABSENT:
                _start(units, self.unit)


@dataclass(frozen=True)
class RestartPod(Restart):
    """Restart the static pod of `program`; `is_changed` if its manifest has changed.

    For etcd, `data_dirs` are the ways to write its --data-dir, so that no other etcd is ended.
    """

    program: str
    manifest: Path
    is_changed: bool = False
    data_dirs: tuple[str, ...] = ()

    def __str__(self) -> str:
        return f"let the kubelet restart {self.program}"

    def apply(self, machine: Machine) -> None:
        host, running = machine.host, self._processes(machine.host)
        if self.is_changed:
            age = machine.clock.now().timestamp() - self.manifest.stat().st_mtime if self.manifest.exists() else 0.0
            running = [process for process in running if (process.started_seconds_ago or 0.0) > age]
        if self.is_changed or not running:
            is_told = static_pods.end_old_pods(host, running)
        else:
            is_told = True
            for process in running:
                host.signal(process.pid, signal.SIGTERM)
        seconds = static_pods.GRACE_SECONDS if is_told else END_SECONDS
        _wait(machine.clock, lambda: not any(host.is_running(process.pid) for process in running), seconds)
        for process in running if is_told else ():
            if host.is_running(process.pid):
                host.signal(process.pid, signal.SIGKILL)

    def _processes(self, host: Host) -> list[Process]:
        own = (process for process in host.processes() if not process.is_workload)
        named = (process for process in own if Path(process.arguments[0]).name == self.program)
        return [process for process in named if not self.data_dirs or process.setting("data-dir", "") in self.data_dirs]


@dataclass(frozen=True)
class RestartContainer(Restart):
    """Restart a container of docker. With a compose file, docker creates it again, so its data must be on the host."""

    name: str
    compose_file: str = ""

    def __str__(self) -> str:
        return f"restart the container {self.name}"

    def apply(self, machine: Machine) -> None:
        words = ("compose", "-f", self.compose_file, "up", "-d") if self.compose_file else ("restart", self.name)
        with contextlib.suppress(errors.HostRefused):  # the next diagnosis has docker's error
            _docker(machine.host, *words)


@dataclass(frozen=True)
class CopyFromContainer(Step):
    """Copy a directory out of a container that does not run. An undo keeps the copy."""

    name: str
    inside: str
    target: Path

    def __str__(self) -> str:
        return f"copy {self.inside} out of the container {self.name} to {self.target}"

    def apply(self, machine: Machine) -> None:
        if not self.target.exists():
            partial = _free_name(Path(f"{self.target}.partial"))
            _docker(machine.host, "cp", "--archive", f"{self.name}:{self.inside}", str(partial))
            move(partial, self.target, machine.disk)


@dataclass(frozen=True)
class SetPeerUrls(Step):
    """Change the address of a member in the cluster's list of members."""

    member: int
    before: tuple[str, ...]
    after: tuple[str, ...]

    def __str__(self) -> str:
        return f"change the peer URL of the member {hex_id(self.member)} from {','.join(self.before)} to {','.join(self.after)}"

    def apply(self, machine: Machine) -> None:
        with Client(machine.cluster, clock=machine.clock) as client:
            client.cluster.update(self.member, self.after)

    def undo(self, machine: Machine) -> None:
        with Client(machine.cluster, clock=machine.clock) as client:
            client.cluster.update(self.member, self.before)


@dataclass(frozen=True)
class RemoveLearner(Step):
    """Remove a learner that has never started, and so has no data. An undo adds it again."""

    member: int
    peer_urls: tuple[str, ...]

    def __str__(self) -> str:
        return f"remove the learner {hex_id(self.member)} at {','.join(self.peer_urls)}, which has never started"

    def apply(self, machine: Machine) -> None:
        with Client(machine.cluster, clock=machine.clock) as client:
            if any(m.member_id == self.member and not m.name for m in client.cluster.members().members):
                client.cluster.remove(self.member)

    def undo(self, machine: Machine) -> None:
        with Client(machine.cluster, clock=machine.clock) as client:
            if not any({*member.peer_urls} & {*self.peer_urls} for member in client.cluster.members().members):
                client.cluster.add(self.peer_urls, is_learner=True)


@dataclass(frozen=True)
class Promote(Step):
    """Let the voter at `url` make a learner a voter too. etcd refuses that until the learner has all data."""

    member: int
    url: str
    can_be_undone = False

    def __str__(self) -> str:
        return f"make the learner {hex_id(self.member)} a voting member"

    def apply(self, machine: Machine) -> None:
        with Client(ConnectionOptions.of([self.url], machine.cluster.credentials), clock=machine.clock) as client:
            if any(
                member.member_id == self.member and member.is_learner for member in client.cluster.members().members
            ):
                client.cluster.promote(self.member)


@dataclass(frozen=True)
class Compact(Step):
    """Remove the history before a revision. Every key keeps its present value."""

    revision: int
    can_be_undone = False

    def __str__(self) -> str:
        return f"compact the history before revision {self.revision}"

    def apply(self, machine: Machine) -> None:
        online.compact(machine.cluster, self.revision, machine.clock)


@dataclass(frozen=True)
class Defragment(Step):
    """Defragment all members, as `backstay defragment` does, and disarm the alarm NOSPACE."""

    members: int
    can_be_undone = False

    def __str__(self) -> str:
        return f"defragment {counted(self.members, 'member')}, one at a time, and disarm the NOSPACE alarm"

    def apply(self, machine: Machine) -> None:
        planned = online.plan_round(machine.cluster, machine.clock)
        for turn in planned.turns:
            online.take_turn(machine.cluster, planned, turn, machine.clock)
        online.disarm(machine.cluster, machine.clock)


_KINDS: Mapping[str, type[Step]] = {kind.__name__: kind for kind in (*Step.__subclasses__(), *Restart.__subclasses__())}


def step_to_json(step: Step) -> dict[str, Any]:
    """A step as it is stored in the journal."""
    values = {name: str(value) if isinstance(value, Path) else value for name, value in asdict(step).items()}
    return {"step": type(step).__name__, **values}


def step_from_json(stored: Mapping[str, Any]) -> Step:
    """The reverse of `step_to_json`. Raises `KeyError` for a step of another release."""
    kind = _KINDS[stored["step"]]
    values = ((field.type, stored[field.name]) for field in fields(kind))
    return kind(*(Path(v) if name == "Path" else tuple(v) if isinstance(v, list) else v for name, v in values))


def text_of(path: Path) -> str | None:
    """The exact content of a file; None if it does not exist."""
    try:
        return path.read_bytes().decode(errors="surrogateescape")
    except FileNotFoundError:
        return None


def _free_name(path: Path) -> Path:
    names = itertools.chain([path], (Path(f"{path}.{number}") for number in itertools.count(2)))
    return next(name for name in names if not os.path.lexists(name))


def _wait(clock: Clock, is_done: Callable[[], bool], seconds: float = END_SECONDS) -> None:
    deadline = clock.monotonic() + seconds
    while not is_done() and clock.monotonic() < deadline:
        clock.sleep(_POLL_SECONDS)


def _start(units: UnitControl, unit: str) -> None:
    """systemctl waits until etcd has a quorum, which may never come. The proof of the repair waits instead, and says why."""

    def start() -> None:
        with contextlib.suppress(BackstayError):
            units.start(unit)

    thread = threading.Thread(target=start, daemon=True)
    thread.start()
    thread.join(END_SECONDS / 9)


def _docker(host: Host, *words: str) -> None:
    """Run the host's docker. A host below another root than / never gets the docker of this machine."""
    directories = os.pathsep.join(str(host.path(path)) for path in ("/usr/local/bin", "/usr/bin", "/snap/bin"))
    if (docker := shutil.which("docker", path=directories)) is None:
        raise errors.HOST_REFUSED.error("cannot run docker", why="it is not installed in the usual places")
    done = run_command([docker, *words], variables=("DOCKER_*",), timeout=None)
    if done.returncode != 0:
        raise errors.HOST_REFUSED.error(f"docker has refused the command `{words[0]}`", why=done.stderr.strip())
