"""The files of a guest: Debian 12 with systemd, containerd and docker, and conda-forge's kubelet, kubeadm, kubectl and helm.

    ~root/images/       the archives of all images, of both releases
    /opt/upgrade/       kubeadm and the kubelet of the next release
    /opt/judge/         etcd's own programs, with which the tests look; a kubeadm node has none on its PATH

The packages are installed in a chroot, where mmdebstrap lets no service start.
"""

import os
import shutil
import tempfile
from dataclasses import dataclass
from pathlib import Path

from tools.cluster import images
from tools.cluster.hypervisor import Hypervisor
from tools.image.root import run
from tools.peers import catalogue
from tools.peers.sources import Unavailable, download_debian, install_conda, unpack_debian


@dataclass(frozen=True, slots=True)
class Release:
    """Kubernetes, and the etcd of the minor release that its kubeadm installs."""

    kubernetes: str
    etcd: str


INSTALLED, UPGRADE = Release("1.33.4", "3.5.35"), Release("1.34.3", "3.6.16")
FILES = Path(__file__).resolve().parent / "files"
_PACKAGES = (
    "systemd-sysv", "dbus", "kmod", "containerd", "runc", "docker.io", "containernetworking-plugins", "iproute2", "iptables",
    "conntrack", "procps", "sudo", "curl", "openssl", "python3", "e2fsprogs", "ca-certificates",
)  # fmt: skip
_MASKED = (
    "apt-daily.timer", "apt-daily-upgrade.timer", "dpkg-db-backup.timer", "e2scrub_all.timer", "e2scrub_reap.service",
    "fstrim.timer", "getty.target", "systemd-udevd.service", "systemd-udev-trigger.service",
)  # fmt: skip


def make_root(root: Path, kernel: Path, hypervisor: Hypervisor, scratch: Path) -> None:
    """Fill the new directory `root`, and put what boots it into `kernel`."""
    if os.geteuid() != 0 or os.uname().machine != "x86_64":
        raise Unavailable("building the guest needs root, on Debian 12 for amd64")
    _bootstrap(root, (*_PACKAGES, *hypervisor.packages), Path(tempfile.mkdtemp(dir=scratch)))
    hypervisor.install_kernel(root, kernel, Path(tempfile.mkdtemp(dir=scratch)))
    _configure(root)
    archives = root / "root/images"
    archives.mkdir()
    images.write_pause_image(archives, scratch)
    for release, place in ((INSTALLED, root / "usr/bin"), (UPGRADE, root / "opt/upgrade")):
        kubernetes = scratch / release.kubernetes
        install_conda([f"kubernetes-{part}={release.kubernetes}" for part in ("server", "node", "client")], kubernetes)
        _copy(kubernetes / "bin", ("kubeadm", "kubelet", "kubectl"), place)
        images.write_kubernetes_images(archives, release.kubernetes, kubernetes / "bin", scratch)
        images.write_etcd_image(archives, release.etcd, _peer(release.etcd), scratch)
    _copy(_peer(INSTALLED.etcd), ("etcd", "etcdctl", "etcdutl"), root / "opt/judge")
    _copy(_peer("helm"), ("helm",), root / "usr/local/bin")


def _bootstrap(root: Path, packages: tuple[str, ...], scratch: Path) -> None:
    (archive,) = download_debian(["mmdebstrap"], scratch)
    unpack_debian(archive, scratch)
    command = [
        "unshare", "--mount", str(scratch / "usr/bin/mmdebstrap"), "--mode=root", "--skip=chroot/mount", "--variant=apt",
        "--dpkgopt=force-unsafe-io", f"--include={','.join(packages)}",
        "bookworm", str(root),
    ]  # fmt: skip
    run(command)


def _configure(root: Path) -> None:
    shutil.copytree(FILES, root, dirs_exist_ok=True)
    root.chmod(0o755)
    settings = root / "root/kubeadm.yaml"
    text = settings.read_text("utf-8").replace("@KUBERNETES@", INSTALLED.kubernetes).replace("@ETCD@", INSTALLED.etcd)
    settings.write_text(text, "utf-8")
    (root / "etc/hostname").unlink(missing_ok=True)  # the kernel's command line has it
    for name in ("resolv.conf", "fstab", "machine-id"):
        (root / "etc" / name).write_text("")
    for words in (["mask", *_MASKED], ["disable", "docker", "docker.socket"], ["enable", "guest-agent", "kubelet"]):
        run(["chroot", str(root), "systemctl", "--root=/", *words])


def _peer(key: str) -> Path:
    release = next(each for each in catalogue.wanted() if each.key == key)
    directory = catalogue.place(release, catalogue.cache_directory())
    if reason := catalogue.absence(release, directory):
        raise Unavailable(f"the guest needs {release.label}, but {reason}; `make peers` says why")
    return directory


def _copy(source: Path, names: tuple[str, ...], target: Path) -> None:
    target.mkdir(parents=True, exist_ok=True)
    for name in names:
        shutil.copy(source / name, target)
