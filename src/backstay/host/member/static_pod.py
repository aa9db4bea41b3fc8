"""Controls a member that runs as a static pod. The pod is stopped by moving its manifest out of the kubelet's
directory, and started by moving it back. Each move is a single rename.

Renaming the manifest within that directory would not work, because the kubelet also runs backup copies there. For the
same reason, any existing copies are moved out first. Otherwise, the kubelet would start a copy as soon as the manifest
was removed.
"""

import logging
import os
import signal
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from backstay import errors
from backstay.durable import rewrite, translated
from backstay.durable.rename import move
from backstay.errors.unknown import Maybe, Unknown
from backstay.host import Container, Host, Process
from backstay.host.control_plane import ETCD
from backstay.host.discovery import FilesOfStoppedHost, HostFiles, Installation, InstallationKind, discover
from backstay.host.discovery.kubelet import manifests_in, static_pods
from backstay.host.images import check_images
from backstay.host.interface import LOG_LINES
from backstay.host.member.interface import HostMember, LogTail, Obstacle, read_tail
from backstay.host.member.kubelet import Kubelet, runtime_obstacles
from backstay.host.member.processes import unknown_owner
from backstay.host.start_limits import is_without_probes, without_probes
from backstay.runtime import file_status
from backstay.runtime.wait import wait_until

_log = logging.getLogger(__name__)

GRACE_SECONDS = 30
"""The kubelet's termination grace period for a pod."""
REPLACE_SECONDS = 90.0
"""How long to wait for the kubelet to stop a pod on its own. It may take 20 seconds to notice a changed manifest before
the grace period starts.
"""

POD_LOGS = "/var/log/pods"
"""The kubelet's log directory. It contains a NAMESPACE_NAME-NODE_UID directory for each pod, with one file per container start."""
_MOST_LOGS = 5
ETCD_LOGS = {
    InstallationKind.OPENSHIFT: "openshift-etcd_etcd-*/etcd/*.log",
    InstallationKind.STATIC_POD: "*_*etcd-*/etcd/*.log",
    InstallationKind.RKE2: "*_etcd-*/etcd/*.log",
    InstallationKind.KUBEADM_FILES: "*_etcd-*/etcd/*.log",
}


@dataclass(frozen=True, kw_only=True)
class StaticPodMember(HostMember):
    """A member that runs as a static pod. While it is stopped, its `manifest` is kept in the `aside` directory. If
    `aside` is None, the pod can only be restarted.
    """

    kubelet: Kubelet
    manifest: Path
    aside: Path | None = None

    def is_running(self) -> Maybe[bool]:
        has_process = super().is_running()
        if has_process is not True and self._containers():
            return True
        return has_process

    def start_obstacles(self) -> Maybe[tuple[Obstacle, ...]]:
        of_kubelet = self.kubelet.obstacles()
        if isinstance(of_kubelet, Unknown):
            return of_kubelet
        manifest = self._files.readable_path(self._files.host_path(self.manifest))
        return (*of_kubelet, *runtime_obstacles(check_images(self.host, [manifest])))

    def stop(self) -> None:
        """Stop the pod by moving its manifest aside. Raises `ManifestLost` if the manifest exists in neither location,
        or if someone has created another one since it was moved aside.
        """
        parked = self._parked_manifest
        if not file_status.exists(parked.parent):
            with translated(parked.parent):
                self.disk.make_directory(parked.parent, 0o700)
                self.disk.sync_directory(parked.parent.parent)
        for copy in discover(self.host.root).rivals_of(self.manifest, self.program):
            move(copy.path, parked.with_name(copy.path.name))
        if file_status.exists(parked) and is_without_probes(self.manifest):
            self.manifest.unlink()
        if file_status.exists(self.manifest) and file_status.exists(parked):
            raise self._two_manifests()
        if file_status.exists(self.manifest):
            move(self.manifest, parked)
        elif not file_status.exists(parked):
            raise errors.ManifestLost(f"the {self.program} manifest is missing", where=str(self.manifest))
        self.kubelet.note_change()

    def terminate(self) -> bool:
        return self._terminate_old_pod(self.processes())

    def start(self) -> None:
        """Start the pod by moving its manifest back. Raises `ManifestLost` if the manifest is missing, or if someone
        has put a different one in its place.
        """
        parked = self._parked_manifest
        if not file_status.exists(parked):
            if not file_status.exists(self.manifest):
                raise errors.ManifestLost(f"the {self.program} manifest is missing", where=str(parked))
        elif not file_status.exists(self.manifest):
            move(parked, self.manifest)
        elif is_without_probes(self.manifest):
            # Replace it atomically so that the kubelet always sees exactly one manifest.
            os.replace(parked, self.manifest)
            self.disk.sync_directory(self.manifest.parent)
        elif parked.read_bytes() == self.manifest.read_bytes():
            parked.unlink()  # An identical copy has already been put back.
        else:
            raise self._two_manifests()
        self.kubelet.note_change()

    def start_learner(self, wait_until_copied: Callable[[], None]) -> None:
        """Start etcd from a manifest without probes, then switch to the real manifest once the data has been copied.

        The final restart is harmless because a learner does not vote.
        """
        if not self._start_without_probes():
            self.start()
            return
        wait_until_copied()
        old = self.processes()
        self.start()
        if old:
            self._terminate_old_pod(old)
        self._wait_for_exit(old, REPLACE_SECONDS)

    def restart(self, *, is_changed: bool = False) -> None:
        old = self._started_before_manifest() if is_changed else self.processes()
        if old:
            self.require_restartable()
        if old and not is_changed:
            self._signal(old, signal.SIGTERM)
        else:
            self.kubelet.note_change()
            if not self._terminate_old_pod(old):
                self._wait_for_exit(old, REPLACE_SECONDS)
                return
        if not self._wait_for_exit(old, GRACE_SECONDS):
            self._signal(old, signal.SIGKILL)

    def _supervises(self, process: Process) -> Maybe[bool]:
        if process.static_pod:
            logs = next(file_status.glob(self.host.path(POD_LOGS), f"*_*_{process.static_pod}"), None)
            if logs is not None:
                return self._is_own_pod(logs.name.split("_")[1])
            if self.program != ETCD and os.path.isdir(self.host.path(f"/var/lib/kubelet/pods/{process.static_pod}")):
                return True
            return unknown_owner(process, "the kubelet on this host has no logs for its pod")
        cgroups = self.host.path("/sys/fs/cgroup")
        if any(
            os.path.isdir(cgroups / name)
            for name in ("kubepods.slice", "kubepods", "cpu/kubepods.slice", "cpu/kubepods")
        ):
            return False
        # This kubelet does not create cgroups for its pods, so the cgroup cannot show which pod a process belongs to.
        # etcd can still be identified by its data directory. For other components, accept the process if it is the only
        # one that runs the binary.
        namesakes = [other for other in self.host.processes() if other.runs(self.program)]
        if self.program != ETCD and len(namesakes) == 1:
            return True
        return unknown_owner(process, "its cgroup does not identify a pod")

    def _is_own_pod(self, name: str) -> bool:
        """Check whether the static pod `name` was started from this member's manifest rather than from another one,
        such as the manifest for `etcd-events`. The name has the form NAME-NODE.
        """
        directory = self._files.host_path(self.manifest.parent)
        pods = list(static_pods(self._files, manifests_in(self._files, directory)))
        own = {pod.name for pod in pods if pod.path == self.manifest or not file_status.exists(pod.path)}
        matching = [pod.name for pod in pods if name.startswith(f"{pod.name}-")]
        if not matching:
            return name.startswith(f"{self.program}-")  # The pod's manifest is missing or unreadable.
        return max(matching, key=len) in own

    def _supervisor_logs(self, etcd: Installation, lines: int) -> Iterator[LogTail]:
        if tail := read_pod_logs(self.host, ETCD_LOGS[etcd.kind], lines):
            yield tail

    def _force_stop(self, *, kill: bool) -> None:
        if self.host.containers is not None:
            for container in self._containers():
                self.host.containers.stop(container, 0 if kill else GRACE_SECONDS)
        elif kill:
            self._signal(self.processes(), signal.SIGKILL)

    def _why_not_stopped(self) -> Obstacle:
        return Obstacle(
            why="the static pod manifest was moved out of the manifest directory, but the kubelet has not stopped "
            "the container",
            remedy="start the kubelet if it is not running (`systemctl status kubelet`), or kill the process manually",
        )

    @property
    def _parked_manifest(self) -> Path:
        assert self.aside is not None, "a directory to move the manifest to must be set before a static pod is stopped"
        return self.aside / self.manifest.name

    @cached_property
    def _files(self) -> HostFiles:
        if self.aside is None:
            return HostFiles(self.host.root)
        return FilesOfStoppedHost(self.host.root, self.manifest.parent, self.aside)

    def _containers(self) -> list[Container]:
        if self.host.containers is None:
            return []
        containers = self.host.containers.list(self.program)
        return [container for container in containers if container.is_running and self._is_own_pod(container.pod)]

    def _started_before_manifest(self) -> tuple[Process, ...]:
        if not file_status.exists(self.manifest):
            return self.processes()
        manifest_age = self.clock.now().timestamp() - self.manifest.stat().st_mtime
        return tuple(process for process in self.processes() if (process.started_seconds_ago or 0.0) > manifest_age)

    def _start_without_probes(self) -> bool:
        """Start the pod from a copy of its manifest without probes. Return False without making changes if the manifest
        that was moved aside is missing or has no probes.
        """
        if is_without_probes(self.manifest):
            return True
        parked = self._parked_manifest
        text = without_probes(parked.read_text()) if file_status.exists(parked) else ""
        if not text:
            return False
        copy = parked.with_name(f".{parked.name}.lent")
        rewrite(self.disk, copy, text.encode(), mode=0o600)
        move(copy, self.manifest, self.disk)
        return True

    def _terminate_old_pod(self, processes: Sequence[Process]) -> bool:
        if not self.kubelet.forget_old_pods():
            return False
        self._signal(processes, signal.SIGTERM)
        return True

    def _signal(self, processes: Sequence[Process], number: signal.Signals) -> None:
        for process in processes:
            if self.host.is_running(process.pid):
                _log.info("sending %s to %s, process %d", number.name, self.program, process.pid)
                self.host.signal(process.pid, number)

    def _wait_for_exit(self, processes: Sequence[Process], timeout: float) -> bool:
        return wait_until(
            lambda: not any(self.host.is_running(process.pid) for process in processes), self.clock, timeout=timeout
        )

    def _two_manifests(self) -> errors.BackstayError:
        return errors.ManifestLost(
            f"there are two {self.program} manifests",
            where=f"{self.manifest}, {self._parked_manifest}",
            why=f"{self.manifest} was created after the recovery had moved the original manifest to {self._parked_manifest}",
            next_step="delete the manifest that you do not want to keep",
        )


def read_pod_logs(host: Host, pattern: str, lines: int = LOG_LINES) -> LogTail | None:
    """Read the tail of the container log files that match `pattern` under `POD_LOGS`, or return None if there are none.

    Earlier log files are included because a process that has just restarted has written little. The restart count is
    taken from the file name.
    """
    paths = sorted(file_status.glob(host.path(POD_LOGS), pattern), key=_modified)
    starts = 2 if lines <= LOG_LINES else _MOST_LOGS
    tails = [read_tail(path, lines) for path in paths[-starts:]]
    if not tails:
        return None
    restarts = int(paths[-1].stem) if paths[-1].stem.isdecimal() else 0
    return tails[-1]._replace(lines=[line for tail in tails for line in tail.lines], restarts=restarts)


def put_copies_back(aside: Path, manifests: Path, *, exclude: Collection[str] = ()) -> None:
    """Move the files that remain in `aside` back to the kubelet's manifest directory, except those named in `exclude`."""
    if file_status.is_dir(aside):
        for path in sorted(aside.iterdir()):
            if path.name not in exclude:
                move(path, manifests / path.name)


def _modified(path: Path) -> int:
    try:
        return path.stat().st_mtime_ns
    except OSError:
        return 0  # The kubelet has just deleted the file.
