"""A member of etcd on this host, whatever keeps it running. The other programs of a control plane stop and start in the same way.

An answer that could not be found out is `Unknown`, and never "no". Only a process that is known to be the member's gets a signal.
Every method that changes something may be called again after an interruption.
"""

# ruff: noqa: B027 (not every supervisor needs every step)

import logging
import math
import os
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import ClassVar, NamedTuple

from backstay import errors
from backstay.durable import Disk
from backstay.errors.suggest import READ_ONLY, suggest
from backstay.errors.unknown import Maybe, Unknown
from backstay.etcd.connection_options import ConnectionOptions, Credentials
from backstay.host import Host, Process
from backstay.host.control_plane import ETCD, is_locked
from backstay.host.discovery import Installation
from backstay.host.interface import LOG_LINES
from backstay.host.member.data_dir_swap import DirectoryExchange, put_in_place
from backstay.host.member.processes import RemovedFile, has_data_directory, removed_file
from backstay.runtime.clock import Clock
from backstay.runtime.wait import poll, wait_until

_log = logging.getLogger(__name__)

UNLOCK_SECONDS = 30.0
"""A killed program may lock its files for this long while it waits for a slow disk, even if no list of processes shows it."""

_LINE_BYTES = 512
_LOG_STREAMS = ("", "default", "stderr", "stdout", "systemd/journal")


class Obstacle(NamedTuple):
    """Why a program could not start, and what a person can do about it."""

    why: str
    remedy: str


class LogTail(NamedTuple):
    """The last lines of a log. `place` is its file, or the command that shows it."""

    place: str
    lines: Sequence[str]
    modified: datetime | None = None
    restarts: int = 0
    """How often the supervisor has started etcd again, if the log shows that."""


@dataclass(frozen=True, kw_only=True)
class HostMember(ABC):
    """`data_directories` name etcd's data directory: first in its container, if it has one, and last on the host."""

    host: Host
    disk: Disk
    clock: Clock
    program: str = ETCD
    data_directories: tuple[str, ...] = ()

    may_hide_from_clients: ClassVar[bool] = False
    """Whether a start script may run etcd on other client URLs for a while."""

    # Inspecting

    def owns(self, process: Process) -> Maybe[bool]:
        """Whether `process` is this member's: it belongs to the member's pod or unit, or has the member's data directory."""
        if not process.runs(self.program):
            return False
        is_supervised = self._supervises(process)
        if is_supervised is True or self.program != ETCD:
            return is_supervised
        has_data = has_data_directory(self.host, process, self.data_directories)
        if isinstance(has_data, Unknown) and is_supervised is False:
            return False
        return has_data

    def processes(self) -> tuple[Process, ...]:
        """The processes that are known to be this member's."""
        return tuple(process for process in self.host.processes() if self.owns(process) is True)

    def removed_file(self) -> RemovedFile | None:
        """A file that this etcd has open, but will not find at its next start."""
        found = (removed_file(self.host, process, self.data_directories) for process in self.processes())
        return next(filter(None, found), None)

    def is_running(self) -> Maybe[bool]:
        """Whether a process of this member runs."""
        answers = [self.owns(process) for process in self.host.processes()]
        if True in answers:
            return True
        return next((answer for answer in answers if isinstance(answer, Unknown)), False)

    def connection(self, url: str, credentials: Credentials) -> ConnectionOptions:
        """How to reach this member now. A plan has found it at `url`."""
        return ConnectionOptions.of([url], credentials)

    def admin_certificate(self) -> Path | None:
        """The client certificate with which to ask this API server whether it is ready; None to ask without one."""
        return None

    def read_log(self, etcd: Installation, lines: int = LOG_LINES) -> LogTail | None:
        """The end of etcd's log, from a file that its settings name, or else from its supervisor. None if there is none."""
        outputs = [output.strip() for output in etcd.flags.get("log-outputs", "").split(",")]
        paths = [self.host.path(output) for output in outputs if output not in _LOG_STREAMS]
        for path in (*paths, etcd.output):
            if path is not None and (tail := read_tail(path, lines)).lines:
                return tail
        empty_file = None
        for tail in self._supervisor_logs(etcd, lines):
            if tail.lines:
                return tail
            if tail.modified is not None:  # a program that crashes at once writes nothing
                empty_file = tail
        return empty_file

    @abstractmethod
    def start_obstacles(self) -> Maybe[tuple[Obstacle, ...]]:
        """What would keep this member from starting, if it stopped now."""

    def require_restartable(self) -> None:
        """Raise `StartPrevented` if this member may be running, and is not known to be able to start again."""
        if self.is_running() is False:
            return
        obstacles = self.start_obstacles()
        if isinstance(obstacles, Unknown):
            obstacles = (obstacle_of(obstacles),)
        if obstacles:
            raise errors.StartPrevented(
                f"backstay did not stop {self.program} because it might fail to restart",
                why="; ".join(obstacle.why for obstacle in obstacles),
                next_step="; ".join(obstacle.remedy for obstacle in obstacles),
            )

    # Stopping

    @abstractmethod
    def stop(self) -> None:
        """Tell the supervisor to stop this member. Its processes may still run afterwards: see `wait_stopped`."""

    def terminate(self) -> bool:
        """After `stop`, end the processes that the supervisor may leave running. Returns False if they are left to it."""
        return False

    def wait_stopped(self, *, timeout: float, kill_after: float = math.inf) -> None:
        """Wait until nothing of this member runs, and kill it after `kill_after` seconds. Raises `ComponentStuck`."""
        is_running: Maybe[bool] = True
        for elapsed in poll(self.clock, timeout=timeout):
            is_running = self.is_running()
            if is_running is False:
                return
            if elapsed > min(kill_after, timeout / 2):
                self._force_stop(kill=elapsed > kill_after)
        if isinstance(is_running, Unknown):
            why, remedy = obstacle_of(is_running)
        else:
            why, remedy = self._why_not_stopped()
        raise errors.ComponentStuck(
            f"{self.program} did not stop within {timeout:.0f} s",
            where=", ".join(f"process {process.pid}" for process in self.processes()),
            why=why,
            next_step=remedy,
        )

    def hold(self) -> None:
        """Keep the stopped member from starting when the host boots, until `start` or `release`."""

    def release(self) -> None:
        """Undo `hold`, without starting the member."""

    # Starting

    @abstractmethod
    def start(self) -> None:
        """Tell the supervisor to run this member. It may not serve yet afterwards."""

    @abstractmethod
    def start_learner(self, wait_until_copied: Callable[[], None]) -> None:
        """Start a new member, without the supervisor's time limits until it has copied the data of its cluster."""

    def restore_start_limits(self) -> None:
        """Put back the time limits that an interrupted `start_learner` has lifted, unless `start` does so."""

    @abstractmethod
    def restart(self, *, is_changed: bool = False) -> None:
        """Let the member start with its present files. `is_changed` says that its manifest or unit has changed.

        Raises `StartPrevented` instead of stopping a member that might not start again.
        """

    def reload(self) -> None:
        """Let the supervisor read the member's manifest or unit again, unless it does so by itself."""

    # The data

    def wait_unlocked(self, data_directory: Path) -> None:
        """Wait until no process locks the database. Raises `DirectoryInUse`."""
        database = data_directory / "member" / "snap" / "db"
        if not wait_until(lambda: not is_locked(database), self.clock, timeout=UNLOCK_SECONDS):
            raise errors.DirectoryInUse(
                f"a process is still using `{data_directory}` even though etcd was stopped",
                where=str(database),
                why="the process holds a lock on the etcd database",
                next_step=f"find the process with `{suggest(READ_ONLY, 'sudo fuser {}', database)}` and stop it",
            )

    def exchange_data(self, data_directory: Path, exchanges: Sequence[DirectoryExchange]) -> None:
        """Give the stopped member its new directories, and keep the old ones.

        The log goes first: etcd creates a new cluster if it finds a database without a log.
        """
        self.wait_unlocked(data_directory)
        for exchange in reversed(exchanges):
            _log.info("replacing %s; the old directory is kept as %s", exchange.live, exchange.kept)
            put_in_place(exchange, self.disk)

    # For the implementations

    @abstractmethod
    def _supervises(self, process: Process) -> Maybe[bool]:
        """Whether `process`, which runs this member's program, belongs to the member's pod or unit."""

    @abstractmethod
    def _supervisor_logs(self, etcd: Installation, lines: int) -> Iterator[LogTail]:
        """The places where the supervisor may keep etcd's output, the best one first."""

    def _force_stop(self, *, kill: bool) -> None:
        """Stop what the supervisor has not stopped in time."""

    def _why_not_stopped(self) -> Obstacle:
        return Obstacle(
            why="the service was stopped, but one of its processes is still running", remedy="kill the process manually"
        )


def obstacle_of(unknown: Unknown) -> Obstacle:
    """The obstacle for an action that must not be taken while something is unknown."""
    return Obstacle(
        why=f"could not determine {unknown.what}: {unknown.why}",
        remedy=f"check with `{unknown.inspect_command}`" if unknown.inspect_command else "check this manually",
    )


def read_tail(path: Path, most_lines: int) -> LogTail:
    """The end of a log file; no lines if it cannot be read."""
    try:
        with path.open("rb") as file:
            file.seek(max(0, path.stat().st_size - most_lines * _LINE_BYTES))
            lines = file.read(most_lines * _LINE_BYTES).decode(errors="replace").splitlines()[-most_lines:]
            return LogTail(str(path), lines, datetime.fromtimestamp(os.fstat(file.fileno()).st_mtime, UTC))
    except OSError:
        return LogTail(str(path), ())
