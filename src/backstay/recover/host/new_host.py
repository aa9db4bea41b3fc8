"""A host that has only the kubelet, a container runtime and the images: its files come from the companions of a backup.

The companions first go to a temporary directory, from which the plan reads them as if they were installed. The step `files`
installs them. The manifests of the control plane wait in `aside`, like those of a host that stands by, until the data is in place.
"""

from __future__ import annotations

import contextlib
import ipaddress
import os
import shutil
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from fnmatch import fnmatchcase
from pathlib import Path

from cryptography import x509

from backstay import errors
from backstay.durable import Disk, make_parents, translated, write_durable
from backstay.etcd.connection_options import Endpoint
from backstay.host import Host, UnitState
from backstay.host.control_plane import KUBELET, Supervisor
from backstay.host.discovery import EtcdHost, HostFiles, Installation
from backstay.host.member.interface import Obstacle
from backstay.recover.host.plan import HostPlan
from backstay.repository.points.companions import CompanionFile
from backstay.restore.companions import write_companions

FILES = "files"
"""The name of the directory with the companions, beside the fetched backup."""
_REPLACED = "replaced"
"""The directory beside the journal that keeps the files which the companions have replaced."""


@dataclass(frozen=True, slots=True)
class HostFile:
    """A file to install. `path` is as the host sees it. If it `replaces` a file with other content, that file is kept."""

    path: str
    replaces: bool


class FilesOfNewHost(HostFiles):
    """The files of a host as they will be when the companions below `staged` are installed."""

    def __init__(self, root: Path, staged: Path) -> None:
        super().__init__(root)
        self.staged = HostFiles(staged)

    def readable_path(self, host_path: str) -> Path:
        staged = self.staged.path(host_path)
        if staged.is_symlink():
            return self.readable_path(os.path.join(os.path.dirname(host_path), os.readlink(staged)))
        return staged if staged.exists() else self.path(host_path)

    def names(self, host_path: str, pattern: str = "*") -> list[str]:
        return sorted({*super().names(host_path, pattern), *self.staged.names(host_path, pattern)})

    def to_install(self) -> tuple[HostFile, ...]:
        """The companions that the host does not have yet."""
        staged_files = (path for path in self.staged.root.rglob("*") if path.is_symlink() or not path.is_dir())
        pairs = ((path, self.path(self.staged.host_path(path))) for path in sorted(staged_files))
        return tuple(
            HostFile(self.host_path(target), os.path.lexists(target))
            for path, target in pairs
            if not _is_same(path, target)
        )


def is_new(discovery: EtcdHost) -> bool:
    """Whether a host has no trace of a control plane. A host with some of its files needs a person's decision instead."""
    return not discovery.found and discovery.server is None and discovery.unread_manifest is None


def stage(companions: Sequence[CompanionFile], directory: Path, host: Host, disk: Disk) -> FilesOfNewHost:
    """Write `companions` below the new `directory`. Raises the errors of writing."""
    write_companions(companions, directory, disk=disk, as_root=os.geteuid() == 0)
    return FilesOfNewHost(host.root, directory)


def obstacles(host: Host, etcd: Installation) -> Iterator[Obstacle]:
    """Why the control plane of the backup could not run on this host, each with the remedy."""
    if missing := sorted(set(_listen_addresses(etcd)) - host.addresses()) if host.addresses() else []:
        yield Obstacle(
            f"etcd listens on {', '.join(missing)}, and this host has no such address",
            "give this host the address of the lost host, because the certificates and the other nodes have that address too",
        )
    if etcd.manifest is None:
        yield Obstacle(
            f"etcd ran as {etcd.unit or etcd.kind.value}, and on a new host backstay starts only static pods",
            "install etcd as it was; `backstay restore REPO --companions DIR` gets its settings and certificates",
        )
    elif host.units is not None and host.units.state(KUBELET) is UnitState.ABSENT:
        yield Obstacle("this host has no kubelet", "install the kubelet, in the release that the cluster had")


def notices(files: FilesOfNewHost, etcd: Installation, now: datetime) -> Iterator[str]:
    """What a person must know before the companions are installed."""
    if replaced := [file.path for file in files.to_install() if file.replaces]:
        yield f"these files are replaced by those of the backup, and kept beside the journal: {', '.join(replaced)}"
    with contextlib.suppress(OSError, ValueError):
        name = files.read("/etc/hostname").strip().lower()
        if etcd.name not in (name, name.partition(".")[0]):
            yield (
                f"this host is called {name}, but the lost node was {etcd.name}: the control plane will run, but the kubelet "
                "cannot report to it until you give this host that name and restart the kubelet"
            )
    if expired := [
        files.staged.host_path(path) for path in sorted(files.staged.root.rglob("*")) if _has_expired(path, now)
    ]:
        yield (
            f"these certificates have expired: {', '.join(expired)}; when the recovery waits for etcd or the API server, run "
            "`sudo kubeadm certs renew all`"
        )


def install(plan: HostPlan, files: Sequence[HostFile], staged: Path, beside_journal: Path, disk: Disk) -> None:
    """Install `files` from the directory `staged`. May run again after an interruption."""
    for file in files:
        source = HostFiles(staged).path(file.path)
        target = _target(plan, file)
        kept = HostFiles(beside_journal / _REPLACED).path(file.path)
        if _is_same(source, target):
            continue
        if os.path.lexists(target) and not os.path.lexists(kept):
            _copy(target, kept, disk)
        _copy(source, target, disk)
    for component in plan.components:
        if component.supervisor is Supervisor.STATIC_POD:
            make_parents(disk, Path(component.place))


def uninstall(plan: HostPlan, files: Sequence[HostFile], beside_journal: Path, disk: Disk) -> None:
    """Remove the installed `files`, of which the backup still has copies, and put the replaced files back."""
    for file in files:
        target = _target(plan, file)
        kept = HostFiles(beside_journal / _REPLACED).path(file.path)
        if os.path.lexists(kept):
            _copy(kept, target, disk)
        elif not file.replaces:
            with translated(target):
                target.unlink(missing_ok=True)


def _target(plan: HostPlan, file: HostFile) -> Path:
    target = HostFiles(plan.host_root).path(file.path)
    return plan.aside / target.name if any(component.place == str(target) for component in plan.components) else target


def _copy(source: Path, target: Path, disk: Disk) -> None:
    """Copy a file or a link with its owner and mode. An existing `target` is replaced, and never followed."""
    make_parents(disk, target)
    with translated(target):
        status = source.lstat()
        target.unlink(missing_ok=True)
        if source.is_symlink():
            os.symlink(os.readlink(source), target)
            disk.sync_directory(target.parent)
        else:
            write_durable(disk, target, source.read_bytes())
            shutil.copymode(source, target)
        if os.geteuid() == 0:
            os.chown(target, status.st_uid, status.st_gid, follow_symlinks=False)


def _is_same(one: Path, other: Path) -> bool:
    if one.is_symlink() or other.is_symlink():
        return one.is_symlink() and other.is_symlink() and os.readlink(one) == os.readlink(other)
    return other.is_file() and one.read_bytes() == other.read_bytes()


def _listen_addresses(etcd: Installation) -> Iterator[str]:
    """The addresses that etcd needs on its host."""
    urls = ",".join(etcd.flags.get(flag, "") for flag in ("listen-client-urls", "listen-peer-urls"))
    for url in filter(None, map(str.strip, urls.split(","))):
        with contextlib.suppress(ValueError, errors.BackstayError):  # a name, or a socket
            address = ipaddress.ip_address(Endpoint.parse(url).host)
            if not (address.is_loopback or address.is_unspecified):
                yield str(address)


def _has_expired(path: Path, now: datetime) -> bool:
    if not fnmatchcase(str(path), "*/kubernetes/*.crt") or path.is_symlink():
        return False
    try:
        return x509.load_pem_x509_certificate(path.read_bytes()).not_valid_after_utc <= now
    except (OSError, ValueError):
        return False
