"""The interface to an etcd member on this host, independent of its supervisor. Other control-plane components are
stopped and started in the same way.

A query with an uncertain result normally returns `Unknown` rather than False. Signals are sent only to processes that
are known to belong to the member. Every method that makes changes can safely be called again after an interruption.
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
"""How long to wait for the database lock to be released. A killed process that is blocked on a slow disk can hold its
locks even after it disappears from the process list.
"""

_LINE_BYTES = 512
_LOG_STREAMS = ("", "default", "stderr", "stdout", "systemd/journal")


class Obstacle(NamedTuple):
    """A reason why a component would fail to start, and how the operator can fix it."""

    why: str
    remedy: str


class LogTail(NamedTuple):
    """The last lines of a component's log output. `place` is the log file or the command that displays it."""

    place: str
    lines: Sequence[str]
    modified: datetime | None = None
    restarts: int = 0
    """The number of times that the supervisor has restarted etcd, or 0 if unknown."""


@dataclass(frozen=True, kw_only=True)
class HostMember(ABC):
    """An etcd member or other control-plane component on this host.

    `data_directories` lists the paths of etcd's data directory: first the container path, if any, and last the host
    path.
    """

    host: Host
    disk: Disk
    clock: Clock
    program: str = ETCD
    data_directories: tuple[str, ...] = ()

    may_hide_from_clients: ClassVar[bool] = False
    """Whether a startup script may temporarily run etcd on different client URLs."""

    # Inspection

    def owns(self, process: Process) -> Maybe[bool]:
        """Check whether `process` belongs to this member. The process must run the member's binary and be part of the
        member's pod or unit. An etcd process outside that pod or unit also counts if it uses the member's data
        directory.
        """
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
        """Return the processes that are known to belong to this member."""
        return tuple(process for process in self.host.processes() if self.owns(process) is True)

    def removed_file(self) -> RemovedFile | None:
        """Return a file that etcd has open but will not find when it restarts, if any."""
        found = (removed_file(self.host, process, self.data_directories) for process in self.processes())
        return next(filter(None, found), None)

    def is_running(self) -> Maybe[bool]:
        """Check whether any process of this member is running."""
        answers = [self.owns(process) for process in self.host.processes()]
        if True in answers:
            return True
        return next((answer for answer in answers if isinstance(answer, Unknown)), False)

    def connection(self, url: str, credentials: Credentials) -> ConnectionOptions:
        """Return the options for connecting to this member at its current address. By default, this is `url`, the
        address recorded in the recovery plan.
        """
        return ConnectionOptions.of([url], credentials)

    def admin_certificate(self) -> Path | None:
        """Return the client certificate for this API server's readiness check, or None to check anonymously."""
        return None

    def read_log(self, etcd: Installation, lines: int = LOG_LINES) -> LogTail | None:
        """Read the tail of etcd's log output from the configured log file or, failing that, from its supervisor. Return
        None if there is none.
        """
        outputs = [output.strip() for output in etcd.flags.get("log-outputs", "").split(",")]
        paths = [self.host.path(output) for output in outputs if output not in _LOG_STREAMS]
        for path in (*paths, etcd.output):
            if path is not None and (tail := read_tail(path, lines)).lines:
                return tail
        empty_file = None
        for tail in self._supervisor_logs(etcd, lines):
            if tail.lines:
                return tail
            if tail.modified is not None:  # A process that crashes immediately leaves an empty log file.
                empty_file = tail
        return empty_file

    @abstractmethod
    def start_obstacles(self) -> Maybe[tuple[Obstacle, ...]]:
        """Return the problems that would prevent this member from starting again if it stopped now."""

    def require_restartable(self) -> None:
        """Raise `StartPrevented` unless this member is already stopped or is known to be able to start again."""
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
        """Ask the supervisor to stop this member. Its processes may still be running afterwards; see `wait_stopped`."""

    def terminate(self) -> bool:
        """Terminate any of the member's processes that are still running after `stop`. If the supervisor is responsible
        for terminating them, do nothing and return False.
        """
        return False

    def wait_stopped(self, *, timeout: float, kill_after: float = math.inf) -> None:
        """Wait until all of this member's processes have exited. Implementations that can force a stop kill them after
        `kill_after` seconds. Raises `ComponentStuck` on timeout.
        """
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
        """Prevent the stopped member from starting when the host boots, until `start` or `release` is called."""

    def release(self) -> None:
        """Undo `hold` without starting the member."""

    # Starting

    @abstractmethod
    def start(self) -> None:
        """Ask the supervisor to start this member. It may not be ready yet when this method returns."""

    @abstractmethod
    def start_learner(self, wait_until_copied: Callable[[], None]) -> None:
        """Start a new member as a learner, suspending the supervisor's timeouts until it has copied the cluster's data."""

    def restore_start_limits(self) -> None:
        """Re-enable the supervisor's startup timeouts if an interrupted `start_learner` call left them disabled. A
        subclass does not need to override this method if its `start` method already re-enables them.
        """

    @abstractmethod
    def restart(self, *, is_changed: bool = False) -> None:
        """Restart the member with its current files. Set `is_changed` if its manifest or unit has been modified.

        Raises `StartPrevented` instead of stopping a member that might not start again.
        """

    def reload(self) -> None:
        """Make the supervisor reload the member's manifest or unit, unless it does so automatically."""

    # Data directory

    def wait_unlocked(self, data_directory: Path) -> None:
        """Wait until no process holds a lock on the database. Raises `DirectoryInUse` on timeout."""
        database = data_directory / "member" / "snap" / "db"
        if not wait_until(lambda: not is_locked(database), self.clock, timeout=UNLOCK_SECONDS):
            raise errors.DirectoryInUse(
                f"a process is still using `{data_directory}` even though etcd was stopped",
                where=str(database),
                why="the process holds a lock on the etcd database",
                next_step=f"find the process with `{suggest(READ_ONLY, 'sudo fuser {}', database)}` and stop it",
            )

    def exchange_data(self, data_directory: Path, exchanges: Sequence[DirectoryExchange]) -> None:
        """Replace the stopped member's directories with the new ones, keeping the old ones.

        The WAL is replaced first, because etcd creates a new cluster if it finds a database without a WAL.
        """
        self.wait_unlocked(data_directory)
        for exchange in reversed(exchanges):
            _log.info("replacing %s; the old directory is kept as %s", exchange.live, exchange.kept)
            put_in_place(exchange, self.disk)

    # Hooks for subclasses

    @abstractmethod
    def _supervises(self, process: Process) -> Maybe[bool]:
        """Check whether `process`, which runs this member's binary, belongs to the member's pod or unit."""

    @abstractmethod
    def _supervisor_logs(self, etcd: Installation, lines: int) -> Iterator[LogTail]:
        """Yield etcd's log output from each location where the supervisor may store it, in order of preference."""

    def _force_stop(self, *, kill: bool) -> None:
        """Forcibly stop any processes that the supervisor has not stopped in time."""

    def _why_not_stopped(self) -> Obstacle:
        return Obstacle(
            why="the service was stopped, but one of its processes is still running", remedy="kill the process manually"
        )


def obstacle_of(unknown: Unknown) -> Obstacle:
    """Convert an `Unknown` result into an obstacle that blocks the action."""
    return Obstacle(
        why=f"could not determine {unknown.what}: {unknown.why}",
        remedy=f"check with `{unknown.inspect_command}`" if unknown.inspect_command else "check this manually",
    )


def read_tail(path: Path, most_lines: int) -> LogTail:
    """Read the last lines of a log file. The result has no lines if the file cannot be read."""
    try:
        with path.open("rb") as file:
            file.seek(max(0, path.stat().st_size - most_lines * _LINE_BYTES))
            lines = file.read(most_lines * _LINE_BYTES).decode(errors="replace").splitlines()[-most_lines:]
            return LogTail(str(path), lines, datetime.fromtimestamp(os.fstat(file.fileno()).st_mtime, UTC))
    except OSError:
        return LogTail(str(path), ())
