"""What runs a guest: KVM where the host has it, and user-mode Linux elsewhere. A guest gets no files or network of the host."""

import os
import re
import shutil
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from tools.peers.sources import download_debian, run, unpack_debian

MEMORY = "3G"
QEMU = "qemu-system-x86_64"
_UML_SUITE = "forky"
"""Since Linux 6.16, user-mode Linux can use seccomp, and is almost twice as fast. It needs the C library of its suite."""
_LOADER = "ld-linux-x86-64.so.2"


@dataclass(frozen=True, slots=True)
class Devices:
    """The hardware of one guest. `serial` and `network` are file descriptors of sockets, and the first disk is the root."""

    disks: Sequence[Path]
    serial: int
    network: int
    mac: str


class Hypervisor(Protocol):
    """The kernel of the guests, and the program that runs it."""

    name: str
    packages: tuple[str, ...]
    """What a guest needs from Debian for this hypervisor."""

    def install_kernel(self, root: Path, kernel: Path, scratch: Path) -> None:
        """Put the files that boot a guest into the directory `kernel`, and their modules into the guest's `root`."""

    def command(self, kernel: Path, devices: Devices, parameters: Sequence[str], scratch: Path) -> list[str]:
        """The command that runs a guest, with its console on standard output. `parameters` go to its kernel."""


class Kvm:
    """Debian's kernel for clouds, in qemu."""

    name = "kvm"
    packages: tuple[str, ...] = ("linux-image-cloud-amd64",)
    accelerator = ("-accel", "kvm", "-cpu", "host")

    def install_kernel(self, root: Path, kernel: Path, scratch: Path) -> None:
        for name in ("vmlinuz", "initrd.img"):
            (built,) = (root / "boot").glob(f"{name}-*")
            shutil.copy(built, kernel / name)

    def command(self, kernel: Path, devices: Devices, parameters: Sequence[str], scratch: Path) -> list[str]:
        return [
            QEMU, *self.accelerator, "-smp", "2", "-m", MEMORY, "-nodefaults", "-display", "none", "-no-reboot",
            "-kernel", str(kernel / "vmlinuz"), "-initrd", str(kernel / "initrd.img"),
            "-append", " ".join(["root=/dev/vda", "rw", "console=ttyS0", "net.ifnames=0", "panic=-1", *parameters]),
            *(word for disk in devices.disks for word in ("-drive", f"file={disk},format=raw,if=virtio,cache=unsafe")),
            "-serial", "file:/dev/stdout",
            "-chardev", f"socket,id=agent,fd={devices.serial}", "-serial", "chardev:agent",
            "-netdev", f"socket,id=switch,fd={devices.network}",
            "-device", f"virtio-net-pci,netdev=switch,mac={devices.mac},romfile=",
        ]  # fmt: skip


class UserModeLinux:
    """Linux as an ordinary process, with one processor. It runs anywhere; emulated hardware is too slow for Kubernetes."""

    name = "uml"
    packages: tuple[str, ...] = ()

    def __init__(self, worker: int) -> None:
        self._worker = worker

    def install_kernel(self, root: Path, kernel: Path, scratch: Path) -> None:
        for names, suite in ((["user-mode-linux", "libc6"], _UML_SUITE), (["patchelf"], "")):
            for archive in download_debian(names, Path(tempfile.mkdtemp(dir=scratch)), suite=suite):
                unpack_debian(archive, scratch)
        for name in ("bin/linux.uml", f"lib/x86_64-linux-gnu/{_LOADER}", "lib/x86_64-linux-gnu/libc.so.6"):
            shutil.copy(scratch / "usr" / name, kernel)
        own_library = ["--set-interpreter", f"./{_LOADER}", "--set-rpath", "$ORIGIN"]
        run([str(scratch / "usr/bin/patchelf"), *own_library, "linux.uml"], kernel, 600)
        (modules,) = (scratch / "usr/lib/uml/modules").iterdir()
        shutil.copytree(modules, root / "usr/lib/modules" / modules.name, symlinks=True)
        run(["chroot", str(root), "depmod", modules.name], scratch, 600)

    def command(self, kernel: Path, devices: Devices, parameters: Sequence[str], scratch: Path) -> list[str]:
        # The kernel and its processes wake each other at every system call, which is twice as fast on one core.
        cores = sorted(os.sched_getaffinity(0))
        # The guest's number chooses it, so that a reboot does not move the guest to the core of other guests. The first guest
        # has the most work, so the others share a core if there are too few.
        core = cores[-(self._worker + min(int(devices.mac[-2:], 16), len(cores))) % len(cores)]
        return [
            "taskset", "-c", str(core), "env", "-C", str(kernel), "./linux.uml",
            f"mem={MEMORY}", "seccomp=on",
            *(f"ubd{number}={disk}" for number, disk in enumerate(devices.disks)),
            f"vec0:transport=fd,fd={devices.network},mac={devices.mac},vec=0", f"uml_dir={scratch}", "umid=uml",
            "con=null", "con0=null,fd:1", "ssl=null", f"ssl1=fd:{devices.serial}",
            # With barriers, each sync of the guest waits for the host's disk: ten seconds on a busy host.
            "root=/dev/ubda", "rw", "rootflags=nobarrier", *parameters,
        ]  # fmt: skip


def hypervisor(worker: int = 0) -> Hypervisor:
    """KVM if this user may use it, qemu is installed, and the processor virtualises; otherwise user-mode Linux.

    Processes that run guests at the same time pass different numbers as `worker`, and so begin on different cores.
    """
    can_virtualise = re.search(r"^flags.* (vmx|svm)\b", Path("/proc/cpuinfo").read_text("utf-8"), re.MULTILINE)
    if can_virtualise and os.access("/dev/kvm", os.R_OK | os.W_OK) and shutil.which(QEMU):
        return Kvm()
    return UserModeLinux(worker)
