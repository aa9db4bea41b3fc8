"""The kubelet of the labs, on a machine. A pod sees only its program and its volumes, and logs to /var/log/pods."""

import contextlib
import shlex
import subprocess
from collections import Counter
from datetime import UTC, datetime
from pathlib import Path

from backstay.lab.cluster.kubelet import Container
from backstay.lab.cluster.pods import Pod, command_of
from tests.outages.daemon import start_daemon
from tests.outages.systemd import Service
from tests.support.hosts.controlled_kubelet import ControlledKubelet
from tests.support.life.machine import Machine

_SNAPSHOTS = "/var/lib/containerd/io.containerd.snapshotter.v1.overlayfs/snapshots"
IMAGES = {"etcd": f"{_SNAPSHOTS}/1/fs/usr/local/bin", "kube-apiserver": f"{_SNAPSHOTS}/2/fs/usr/local/bin"}
"""The directory with the program of each pod."""
_CONTAINER = """
mount -t tmpfs -o mode=755 none /run/kubelet; cd /run/kubelet
mkdir usr proc dev tmp etc; cp /etc/hosts etc; ln -s usr/lib usr/lib64 usr/bin .
for shared in usr proc dev; do mount --rbind /$shared $shared; done
{volumes}
pivot_root . tmp; umount -l /tmp; cd /
PATH=/usr/local/bin exec {command}
"""


class MachineKubelet(ControlledKubelet):
    """It works while `service` runs. `launches` counts the containers of each pod."""

    def __init__(self, machine: Machine, service: Service) -> None:
        self._machine, self._service = machine, service
        self._own_process: object = None
        self.launches = Counter[str]()
        super().__init__(
            machine.path("/"), {}, machine.path("/run/kubelet"), look_seconds=0.5, restart_seconds=(4.0, 60.0)
        )

    def _synchronize(self) -> bool:
        if (process := self._service.process) is None:
            return False
        if process is not self._own_process:
            self._own_process = process
            self._forget()
        return super()._synchronize()

    def _launch(self, pod: Pod, container: Container, log: Path) -> subprocess.Popen[bytes]:
        if pod.problem:
            raise OSError(pod.problem)
        command_of(pod, self.root, self.root)  # creates and checks the paths of the volumes
        mounts = [(IMAGES[pod.name], "/usr/local/bin"), *((one.outside, one.inside) for one in reversed(pod.volumes))]
        volumes = "\n".join(self._mount(outside, inside) for outside, inside in mounts)
        script = _CONTAINER.format(volumes=volumes, command=shlex.join(pod.words))
        uid = pod.identity[:32]
        file = self._new_log(pod.name, uid)

        def write(line: str) -> None:
            with contextlib.suppress(OSError), file.open("a") as opened:  # the machine may be gone
                opened.write(f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%S.%f}000Z stderr F {line}\n")

        cgroup = f"/kubepods.slice/kubepods-burstable.slice/kubepods-burstable-pod{uid}.slice/cri-containerd-{container.id}.scope"
        self.launches[pod.name] += 1
        return start_daemon(self._machine, f"exec unshare --mount sh -ec {shlex.quote(script)}", {}, cgroup, write)

    def _mount(self, outside: str, inside: str) -> str:
        target = shlex.quote(f".{inside}")
        create = f"mkdir -p {target}" if self._machine.path(outside).is_dir() else f"install -D /dev/null {target}"
        return f"{create}; mount --rbind {shlex.quote(outside)} {target}"

    def _new_log(self, name: str, uid: str) -> Path:
        """Like the real kubelet, keep only the logs of the last two starts."""
        directory = self._machine.path(f"/var/log/pods/kube-system_{name}-{self._machine.name}_{uid}/{name}")
        directory.mkdir(parents=True, exist_ok=True)
        number = max((int(log.stem) + 1 for log in directory.iterdir()), default=0)
        (directory / f"{number - 2}.log").unlink(missing_ok=True)
        (directory / f"{number}.log").touch()
        return directory / f"{number}.log"
