"""Saved disks in the user's cache. Each is made by booting copies of earlier ones.

    node            the guest of `root.py` with its images imported; kubeadm has not run
    control-plane   after `kubeadm init`
    three-hosts     after `kubeadm join --control-plane` on cp2 and cp3

Tests start from a copy of one of these with backstay installed. Only this last step is repeated when backstay's source changes.
"""

import shutil
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from tools.cluster import packages, root
from tools.cluster.cache import Cache, digest
from tools.cluster.guest import Guest
from tools.cluster.hypervisor import Hypervisor
from tools.cluster.images import CONTROL_PLANE, PAUSE
from tools.cluster.switch import Switch
from tools.peers.sources import BUILD_SECONDS, run

KINDS = ("node", "control-plane", "three-hosts")
WITHOUT_KUBELET = "systemd.mask=kubelet.service"
READY = 'test "$(api /readyz)" = ok'
_HERE = Path(__file__).resolve().parent
_RECIPE = (_HERE / "files", *(_HERE / f"{name}.py" for name in ("root", "images", "disks")))
_SIZE = "12G"
_JOIN = """\
apiVersion: kubeadm.k8s.io/v1beta4
kind: JoinConfiguration
controlPlane: {{certificateKey: "{key}"}}
discovery: {{bootstrapToken: {{apiServerEndpoint: "10.0.0.1:6443", token: "{token}", unsafeSkipCAVerification: true}}}}
nodeRegistration: {{imagePullPolicy: Never, ignorePreflightErrors: [NumCPU, SystemVerification], taints: []}}
patches: {{directory: patches}}
timeouts: {{controlPlaneComponentHealthCheck: 15m, kubeletHealthCheck: 10m, kubernetesAPICall: 5m, etcdAPICall: 10m}}
"""


class Disks:
    """The disks for one hypervisor. They are made anew each quarter, long before kubeadm's certificates expire."""

    def __init__(self, hypervisor: Hypervisor) -> None:
        now = time.gmtime()
        self._hypervisor = hypervisor
        self._cache = Cache(f"{hypervisor.name}-{now.tm_year}q{(now.tm_mon + 2) // 3}-{digest(_RECIPE)}")
        self._sources = digest(packages.SOURCES)

    def with_backstay(self, kind: str) -> list[Path]:
        """The disks of one of `KINDS`, one for each host, with backstay's .deb installed."""
        earlier, medium = self._saved(kind), self._packages()
        made = self._cache.get(f"{kind}+backstay", lambda place: self._install(place, earlier, medium), self._sources)
        return _disks_in(made)

    @contextmanager
    def guests(self, disks: Sequence[Path], place: Path) -> Iterator[list[Guest]]:
        """cp1, cp2, ... on one switch, each with a copy of its disk in `place`. They are not powered on yet."""
        kernel = self._root() / "kernel"
        with closing(Switch()) as switch, ExitStack() as running:
            guests = []
            for number, disk in enumerate(disks, 1):
                own = place / f"cp{number}"
                own.mkdir()
                run(["cp", "--sparse=always", str(disk), "disk.raw"], own, BUILD_SECONDS)
                guest = Guest(
                    number, [own / "disk.raw"], own, hypervisor=self._hypervisor, kernel=kernel, switch=switch
                )
                running.callback(guest.power_off)
                guests.append(guest)
            yield guests

    def _saved(self, kind: str) -> list[Path]:
        if kind == "node":
            earlier, make = [self._root() / "disk.raw"], self._import_images
        elif kind == "control-plane":
            earlier, make = self._saved("node"), self._initialise
        else:
            earlier, make = [*self._saved("control-plane"), *self._saved("node") * 2], self._join
        return _disks_in(self._cache.get(kind, lambda place: make(place, earlier)))

    def _root(self) -> Path:
        def make(place: Path) -> None:
            (place / "kernel").mkdir()
            with tempfile.TemporaryDirectory(dir=place) as scratch:
                root.make_root(Path(scratch) / "root", place / "kernel", self._hypervisor, Path(scratch))
                _make_disk(place / "disk.raw", Path(scratch) / "root", _SIZE)

        return self._cache.get("root", make)

    def _packages(self) -> Path:
        released = self._cache.get("released-package", packages.write_released_package, packages.RELEASED)

        def make(place: Path) -> None:
            with tempfile.TemporaryDirectory(dir=place) as scratch:
                (files := Path(scratch) / "medium").mkdir()
                packages.write_packages(files, Path(scratch))
                shutil.copytree(released, files / "released")
                _make_disk(place / "disk.raw", files, "512M", "-L", "packages")

        return self._cache.get("packages", make, self._sources) / "disk.raw"

    def _import_images(self, place: Path, disks: Sequence[Path]) -> None:
        names = [PAUSE.replace(":", "-"), f"etcd-{root.INSTALLED.etcd}-0"]
        names += [f"{name}-v{root.INSTALLED.kubernetes}" for name in CONTROL_PLANE]
        with self.guests(disks, place) as (guest,):
            guest.power_on(WITHOUT_KUBELET)
            guest.until("ctr version")
            for name in names:
                guest.check(f"ctr -n k8s.io images import images/{name}.tar")
            guest.check("umount /etc/machine-id || true; : >/etc/machine-id")  # each copy gets its own
            guest.shut_down()

    def _initialise(self, place: Path, disks: Sequence[Path]) -> None:
        with self.guests(disks, place) as (guest,):
            guest.power_on()
            guest.until("ctr version")
            guest.check("kubeadm init --config kubeadm.yaml")
            guest.until("kubectl wait --for=condition=Ready node/cp1 && kubectl get serviceaccount default")
            guest.shut_down()

    def _join(self, place: Path, disks: Sequence[Path]) -> None:
        with self.guests(disks, place) as guests:
            first, *others = guests
            first.power_on()
            first.until(READY)
            key = first.check("kubeadm init phase upload-certs --upload-certs --config kubeadm.yaml").split()[-1]
            token = first.check("kubeadm token create").strip()
            for guest in others:
                guest.power_on()
                guest.until("ctr version")
                guest.write("join.yaml", _JOIN.format(key=key, token=token))
                guest.check("kubeadm join --config join.yaml")
                # Without an election, which takes too much of the processor, only one host may run the controllers.
                guest.check("rm /etc/kubernetes/manifests/kube-{controller-manager,scheduler}.yaml")
                guest.until(READY)
            for guest in reversed(guests):
                guest.shut_down()

    def _install(self, place: Path, disks: Sequence[Path], medium: Path) -> None:
        with self.guests(disks, place) as guests:
            for guest in guests:
                guest.disks.append(Path(shutil.copy(medium, guest.place / "medium")))
                guest.power_on(WITHOUT_KUBELET)
                guest.check("mount -L packages /media; cp -r /media/{*.deb,*.tar,chart,released} .; umount /media")
                guest.check("dpkg --install backstay_*.deb")
                guest.shut_down()
                guest.disks.pop().unlink()


def _disks_in(place: Path) -> list[Path]:
    return sorted(place.glob("cp*/disk.raw"))


def _make_disk(path: Path, files: Path, size: str, *options: str) -> None:
    command = ["mke2fs", "-q", "-t", "ext4", "-E", "lazy_itable_init=0", *options, "-d", str(files), str(path), size]
    run(command, path.parent, BUILD_SECONDS)
