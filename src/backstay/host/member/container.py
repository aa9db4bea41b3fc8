"""Stops and starts a member in a Docker container that was created manually or by Compose. This module never re-creates
the container.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from backstay.errors.unknown import Maybe, Unknown
from backstay.etcd.connection_options import ConnectionOptions, Credentials
from backstay.host import Process
from backstay.host.control_plane import ETCD
from backstay.host.discovery import HostFiles, Installation, docker
from backstay.host.docker import is_container_running, run_docker
from backstay.host.member import hold_file
from backstay.host.member.data_dir_swap import DirectoryExchange
from backstay.host.member.interface import HostMember, LogTail, Obstacle
from backstay.host.member.processes import unknown_owner
from backstay.runtime import file_status


@dataclass(frozen=True, kw_only=True)
class ContainerMember(HostMember):
    """A member that runs in a Docker container. The methods that stop, start or restart it raise `HostRefused` if the
    Docker command fails.
    """

    name: str

    def is_running(self) -> Maybe[bool]:
        return super().is_running() is True or is_container_running(self.host, self.name)

    def connection(self, url: str, credentials: Credentials) -> ConnectionOptions:
        """Return connection options for the container's current address, which may change every time the container starts."""
        etcd = self._installation()
        if etcd is None:
            return super().connection(url, credentials)
        return ConnectionOptions.of([etcd.endpoint], replace(credentials, server_name=etcd.credentials.server_name))

    def start_obstacles(self) -> Maybe[tuple[Obstacle, ...]]:
        state = is_container_running(self.host, self.name)
        if isinstance(state, Unknown):
            return state
        if self.program != ETCD:
            found = docker.find_program(HostFiles(self.host.root), self.program)
            if found is None or not found.stop_problem:
                return ()
            remedy = f"stop container {self.name} manually and recreate it after the recovery"
            return (Obstacle(why=found.stop_problem, remedy=remedy),)
        etcd = self._installation()
        return tuple(_missing_files(etcd)) if etcd is not None and state else ()

    def stop(self) -> None:
        self.hold()
        run_docker(self.host, "stop", self.name)

    def hold(self) -> None:
        if self.program == ETCD:
            hold_file.create(Path(self.data_directories[-1]), self.disk)

    def release(self) -> None:
        if self.program == ETCD:
            hold_file.remove(Path(self.data_directories[-1]), self.disk)

    def start(self) -> None:
        self.release()
        run_docker(self.host, "start", self.name)

    def start_learner(self, wait_until_copied: Callable[[], None]) -> None:
        self.start()

    def restart(self, *, is_changed: bool = False) -> None:
        self.require_restartable()
        run_docker(self.host, "restart", self.name)

    def exchange_data(self, data_directory: Path, exchanges: Sequence[DirectoryExchange]) -> None:
        with hold_file.carried_over(data_directory, exchanges, self.disk):
            super().exchange_data(data_directory, exchanges)

    def _supervises(self, process: Process) -> Maybe[bool]:
        if process.static_pod:
            return False
        if process.container_root and process.pid == docker.first_process_of(HostFiles(self.host.root), self.name):
            return True
        if self.program != ETCD and is_container_running(self.host, self.name) is False:
            return False
        return unknown_owner(process, f"it may be running in container {self.name}")

    def _supervisor_logs(self, etcd: Installation, lines: int) -> Iterator[LogTail]:
        return iter(())  # Discovery has already found Docker's log file.

    def _installation(self) -> Installation | None:
        return docker.find_container(HostFiles(self.host.root), self.name)


def _missing_files(etcd: Installation) -> Iterator[Obstacle]:
    """Yield a reason not to restart etcd for each mounted file that its flags refer to but that has been deleted on the
    host. The running container can still read such a file, but a restarted container could not.
    """
    for flag, path in etcd.paths.items():
        if flag.endswith("-file") and flag not in etcd.unmounted and not file_status.is_file(path):
            yield Obstacle(why=f"the file specified by --{flag} is missing: {path}", remedy=f"restore {path}")
