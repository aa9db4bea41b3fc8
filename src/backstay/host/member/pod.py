"""Controls a member in a StatefulSet pod. Kubernetes can re-create the pod at any time, so the member counts as stopped
only while a marker file blocks etcd from starting.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from backstay.durable import make_directories, translated
from backstay.errors.unknown import Maybe
from backstay.host import Process
from backstay.host.control_plane import is_locked
from backstay.host.discovery import Installation
from backstay.host.member import hold_file, removal_note
from backstay.host.member.data_dir_swap import DirectoryExchange
from backstay.host.member.interface import HostMember, LogTail, Obstacle
from backstay.host.pod import PodHost, PodRequest
from backstay.runtime import file_status


@dataclass(frozen=True, kw_only=True)
class PodMember(HostMember):
    """A member in a StatefulSet pod. Its processes and log output are in another pod and are not accessible from here."""

    host: PodHost

    may_hide_from_clients = True

    def owns(self, process: Process) -> Maybe[bool]:
        return False

    def is_running(self) -> Maybe[bool]:
        return not hold_file.is_held(self._directory) or is_locked(self._directory / "member/snap/db")

    def start_obstacles(self) -> Maybe[tuple[Obstacle, ...]]:
        """Report that nothing prevents the etcd pod from starting. backstay's own pod has already started on the same
        node with the same volumes and Secrets, so the etcd pod should be able to start too.
        """
        return ()

    def stop(self) -> None:
        self.hold()
        self._stop_pod()

    def hold(self) -> None:
        with translated(self._directory):
            make_directories(self.disk, self._directory, 0o700)
        hold_file.create(self._directory, self.disk)

    def release(self) -> None:
        removal_note.put_beside(self._directory, self.disk)
        hold_file.remove(self._directory, self.disk)

    def start(self) -> None:
        self.release()
        self.host.request(PodRequest.START)

    def start_learner(self, wait_until_copied: Callable[[], None]) -> None:
        self.start()

    def restart(self, *, is_changed: bool = False) -> None:
        self.stop()
        self.start()

    def exchange_data(self, data_directory: Path, exchanges: Sequence[DirectoryExchange]) -> None:
        # Kubernetes may have re-created the pod, and its startup script could modify the files, so stop it again.
        self._stop_pod()
        with hold_file.carried_over(data_directory, exchanges, self.disk):
            super().exchange_data(data_directory, exchanges)

    def _stop_pod(self) -> None:
        self.host.request(PodRequest.STOP)
        if file_status.is_dir(self._directory):  # An interrupted swap may have moved the directory.
            removal_note.put_inside(self._directory, self.disk)

    def _supervises(self, process: Process) -> Maybe[bool]:
        return False

    def _supervisor_logs(self, etcd: Installation, lines: int) -> Iterator[LogTail]:
        return iter(())

    def _why_not_stopped(self) -> Obstacle:
        return Obstacle(
            why="its pod has stopped, but a process still holds a lock on the database",
            remedy="stop the other pod that mounts this volume",
        )

    @property
    def _directory(self) -> Path:
        return Path(self.data_directories[-1])
