"""Sets up a new host that has only the kubelet, a container runtime and the images, using the control-plane files from
a backup.

The files are first written to a staging directory, from which the plan reads them as if they were installed. The
`files` step then installs them. As on a standby host, the control-plane manifests are kept in the `aside` directory
until the data is in place.
"""

import contextlib
import hashlib
import ipaddress
import os
import shutil
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from fnmatch import fnmatchcase
from pathlib import Path

from cryptography import x509

from backstay import errors
from backstay.backups.restore.companions import write_companions
from backstay.durable import Disk, make_parents, translated, write_durable
from backstay.errors.suggest import ROUTINE, advice, fragment, suggest
from backstay.etcd.connection_options import Credentials, Endpoint
from backstay.host import Host, UnitState
from backstay.host.bootstrap_guard_manifest import guarded_manifest
from backstay.host.control_plane import ETCD, KUBELET, Supervisor
from backstay.host.discovery import EtcdHost, HostFiles, Installation, discover
from backstay.host.member.interface import Obstacle
from backstay.recover.host.eligibility import distribution_name
from backstay.recover.host.kubelet_certificate import missing_certificate
from backstay.recover.host.plan import HostPlan, PlannedStep
from backstay.recover.host.relocation import Relocation, find_relocation, relocate
from backstay.repository.points.companions import CompanionFile
from backstay.runtime import file_status
from backstay.text.plural import counted

FILES = "files"
"""The name of the staging directory for the control-plane files, which is next to the fetched backup."""
_REPLACED = "replaced"
"""The directory next to the journal in which the originals of replaced files are saved."""
_ROLLED_BACK = "rolled-back"
"""The directory in which a rollback saves the files that it replaces, because one of them may contain the only
encryption key for the recovered data.
"""


@dataclass(frozen=True, slots=True)
class HostFile:
    """A file to install at `path` on the host. `replaces` is true if a file with different content exists there, in
    which case the original is saved.
    """

    path: str
    replaces: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class InstallingPlan(HostPlan):
    """A recovery plan that also installs files, either to set up a new host or to add missing encryption keys.
    Downloaded data is kept in the `staging` directory until the recovery finishes.
    """

    staging: Path | None = None
    files: tuple[HostFile, ...] = ()
    reminders: tuple[str, ...] = ()
    unreadable: tuple[str, ...] = ()
    """Human-readable descriptions of the values that the API server will be unable to decrypt."""


class FilesOfNewHost(HostFiles):
    """A view of a host's files as they will be after the control-plane files in `staged` have been installed."""

    def __init__(self, root: Path, staged: Path, relocation: Relocation | None = None) -> None:
        super().__init__(root)
        self.staged = HostFiles(staged)
        self.relocation = relocation

    @property
    def reminders(self) -> tuple[str, ...]:
        """The actions that the operator must take after the recovery."""
        reminders = list(self.relocation.reminders) if self.relocation is not None else []
        if not any(file_status.glob(self.path("/etc/systemd/system"), f"*.wants/{KUBELET}*")):
            reminders.insert(0, f"enable the kubelet at boot: `{suggest(ROUTINE, 'sudo systemctl enable kubelet')}`")
        return tuple(reminders)

    def credentials(self, installed: Credentials) -> Credentials:
        """Return `installed` with its paths changed to where the files can be read before they are installed."""
        paths = (installed.cacert, installed.cert, installed.key)
        cacert, cert, key = (path and str(self.readable_path(self.host_path(Path(path)))) for path in paths)
        return replace(installed, cacert=cacert, cert=cert, key=key)

    def readable_path(self, host_path: str) -> Path:
        staged = self.staged.path(host_path)
        if file_status.is_symlink(staged):
            return self.readable_path(os.path.join(os.path.dirname(host_path), os.readlink(staged)))
        return staged if file_status.exists(staged) else self.path(host_path)

    def names(self, host_path: str, pattern: str = "*") -> list[str]:
        return sorted({*super().names(host_path, pattern), *self.staged.names(host_path, pattern)})

    def to_install(self) -> tuple[HostFile, ...]:
        """Return the staged files that are missing or different on the host."""
        staged_files = (
            path
            for path in file_status.glob(self.staged.root, "**/*")
            if file_status.is_symlink(path) or not file_status.is_dir(path)
        )
        pairs = ((path, self.path(self.staged.host_path(path))) for path in sorted(staged_files))
        return tuple(
            HostFile(self.host_path(target), os.path.lexists(target))
            for path, target in pairs
            if not _is_same(path, target)
        )


def is_new(discovery: EtcdHost) -> bool:
    """Check whether a host has no control-plane installation at all. A host with a partial installation does not count
    as new, because the operator must decide what to do with it.
    """
    return not discovery.found and discovery.server is None and not discovery.unread_manifests


def stage(companions: Sequence[CompanionFile], scratch: Path, host: Host, disk: Disk, now: datetime) -> FilesOfNewHost:
    """Write the control-plane files for this host to the `FILES` directory in `scratch`.

    Raises `CompanionsMissing` if the backup does not contain the required files, and `LayoutUnsupported` if it is from
    a distribution with its own restore procedure. Write errors are propagated.
    """

    def write(name: str, files: Sequence[CompanionFile], relocation: Relocation | None = None) -> FilesOfNewHost:
        write_companions(files, scratch / name, disk=disk, as_root=os.geteuid() == 0)
        return FilesOfNewHost(host.root, scratch / name, relocation)

    staged = write("saved", companions)
    found = discover(host.root, files=staged)
    if distribution := distribution_name(found):
        raise errors.LayoutUnsupported(
            f"this is a {distribution} backup, which backstay cannot install on a new host",
            next_step=f"add {fragment('--for {}', distribution)} on that host. backstay then prepares the restore "
            "from the backed-up keys and settings, and prints the commands to run",
        )
    etcd = found.chosen
    if etcd is None or etcd.data_dir is None:
        raise errors.CompanionsMissing(
            "cannot install a control plane on this host because the backup does not contain the required manifests "
            "and certificates",
            next_step=advice(
                "if you run etcd or `backstay serve` manually, start it as usual, even with an empty directory. For "
                "Kubernetes, copy /etc/kubernetes to this host from another backup, or from the old host's disk if "
                "it is still readable. Then rerun the command. To restore only the etcd data, run `backstay restore "
                "REPO --to restored/`"
            ),
        )
    missing = _missing_addresses(host, etcd)
    relocation = find_relocation(host, etcd.name, missing[0]) if len(missing) == 1 and etcd.manifest else None
    if relocation is not None:
        companions = _relocated(companions, relocation, etcd, staged.host_path(etcd.found_in), now)
        staged = write("relocated", companions)
    added = missing_certificate(staged, relocation.name if relocation else etcd.name, now)
    return write(FILES, list({file.listed.path: file for file in (*companions, *added)}.values()), relocation)


def _relocated(
    companions: Sequence[CompanionFile], relocation: Relocation, etcd: Installation, manifest: str, now: datetime
) -> list[CompanionFile]:
    """Adapt the backed-up control-plane files to this host's name and address. `manifest` is the path of etcd's
    manifest. Raises `CompanionsMissing` if a certificate cannot be reissued.
    """
    relocated = relocate({file.listed.path: file.content for file in companions}, relocation, now)
    if relocated.unsigned:
        raise errors.CompanionsMissing(
            f"cannot issue a certificate for {relocation.address} because the backup does not contain the CA's private key",
            where=relocated.unsigned[0],
            next_step=advice(
                "assign the address {} to this host, or extract the files with `backstay restore REPO --companions "
                "DIR` and install them with certificates issued by your CA",
                relocation.old_address,
            ),
        )
    contents = dict(relocated.files)
    peer_urls = relocation.adapt(etcd.flags.get("initial-advertise-peer-urls", "")).split(",")
    # A failure is harmless because etcd ignores `--initial-cluster` once it has data.
    with contextlib.suppress(KeyError, ValueError):
        contents[manifest] = guarded_manifest(contents[manifest].decode(), relocation.name, peer_urls).encode()
    return [_with_content(file, contents[file.listed.path]) for file in companions if file.listed.path in contents]


def _with_content(file: CompanionFile, content: bytes) -> CompanionFile:
    return CompanionFile(replace(file.listed, size=len(content), sha256=hashlib.sha256(content).hexdigest()), content)


def obstacles(host: Host, etcd: Installation) -> Iterator[Obstacle]:
    """Yield the problems that would prevent the backed-up control plane from running on this host, each with a remedy."""
    if missing := _missing_addresses(host, etcd):
        yield Obstacle(
            f"etcd listens on {', '.join(missing)}, which is not an address of this host",
            "assign the lost host's address to this host, or add a default route so that backstay can detect this "
            "host's address",
        )
    if etcd.manifest is None:
        yield Obstacle(
            f"on the old host, etcd ran as {etcd.unit or etcd.kind.value}, but backstay can set up etcd on a new host "
            "only as a static pod",
            advice(
                "install etcd the same way as before; `backstay restore REPO --companions DIR` extracts its "
                "configuration and certificates"
            ),
        )
    elif host.units is not None and host.units.state(KUBELET) is UnitState.ABSENT:
        yield Obstacle(
            "the kubelet is not installed on this host", "install the kubelet version that the cluster was running"
        )


def notices(files: FilesOfNewHost, etcd: Installation, now: datetime) -> Iterator[str]:
    """Yield the notices to show to the operator before the control-plane files are installed."""
    if files.relocation is not None:
        yield str(files.relocation)
    if replaced := [file.path for file in files.to_install() if file.replaces]:
        yield (
            "these files will be replaced with their backed-up versions, and the originals will be saved next to the "
            f"recovery journal: {', '.join(replaced)}"
        )
    with contextlib.suppress(OSError, ValueError):
        name = files.read("/etc/hostname").strip().lower()
        if etcd.name not in (name, name.partition(".")[0]):
            yield (
                f"this host is named {name}, but the lost node was named {etcd.name}. The control plane will run, but "
                "the kubelet cannot report the node's status until you rename this host and restart the kubelet"
            )
    if expired := [
        files.staged.host_path(path)
        for path in sorted(file_status.glob(files.staged.root, "**/*"))
        if _has_expired(path, now)
    ]:
        yield (
            f"these certificates have expired: {', '.join(expired)}; run `sudo kubeadm certs renew all` while the "
            "recovery is waiting for etcd or the API server"
        )


def with_installation(steps: Sequence[PlannedStep], files: Sequence[HostFile], *, before: str) -> list[PlannedStep]:
    """Adapt the plan's steps for a new host on which no components are running. The `stop` step is omitted, the files
    are installed before the step named `before`, and the kubelet is restarted before etcd starts.
    """
    folders = sorted({"/".join(file.path.split("/")[: 4 if file.path.startswith("/var/") else 3]) for file in files})
    added = {
        before: PlannedStep(
            "files", f"install {counted(len(files), 'file')} from the backup: {', '.join(folders)}", 1.0
        ),
        ETCD: PlannedStep("kubelet", "restart the kubelet with the restored configuration", 5.0),
    }
    return [new for step in steps for new in (added.get(step.name), step) if new is not None and new.name != "stop"]


def install(plan: HostPlan, files: Sequence[HostFile], staged: Path, beside_journal: Path, disk: Disk) -> None:
    """Install `files` from the directory `staged`. This can safely be repeated after an interruption."""
    for file in files:
        install_file(file, staged, _target(plan, file), beside_journal, disk)
    for component in plan.components:
        if component.supervisor is Supervisor.STATIC_POD:
            make_parents(disk, Path(component.place))


def uninstall(plan: HostPlan, files: Sequence[HostFile], beside_journal: Path, disk: Disk) -> None:
    """Remove the installed `files` and restore the files that they replaced."""
    for file in files:
        uninstall_file(file, _target(plan, file), beside_journal, disk)


def replaced_file(path: str, beside_journal: Path) -> Path:
    """Return the path at which the original of a replaced file is saved for a rollback."""
    return HostFiles(beside_journal / _REPLACED).path(path)


def install_file(file: HostFile, staged: Path, target: Path, beside_journal: Path, disk: Disk) -> None:
    """Copy `file` from the directory `staged` to `target`, saving any existing file for a rollback."""
    source = HostFiles(staged).path(file.path)
    kept = replaced_file(file.path, beside_journal)
    if _is_same(source, target):
        return
    if os.path.lexists(target) and not os.path.lexists(kept):
        copy_file(target, kept, disk)
    copy_file(source, target, disk)


def uninstall_file(file: HostFile, target: Path, beside_journal: Path, disk: Disk) -> None:
    """Remove an installed file, or restore the original that it replaced."""
    kept, rejected = (HostFiles(beside_journal / name).path(file.path) for name in (_REPLACED, _ROLLED_BACK))
    if os.path.lexists(kept):
        if os.path.lexists(target) and not os.path.lexists(rejected):
            copy_file(target, rejected, disk)
        copy_file(kept, target, disk)
    elif not file.replaces:
        with translated(target):
            target.unlink(missing_ok=True)


def _target(plan: HostPlan, file: HostFile) -> Path:
    target = HostFiles(plan.host_root).path(file.path)
    return plan.aside / target.name if any(component.place == str(target) for component in plan.components) else target


def copy_file(source: Path, target: Path, disk: Disk) -> None:
    """Copy a file or symlink, preserving its permissions and, if running as root, its owner. An existing `target` is
    replaced, and is not followed if it is a symlink.
    """
    make_parents(disk, target)
    with translated(target):
        status = source.lstat()
        target.unlink(missing_ok=True)
        if file_status.is_symlink(source):
            os.symlink(os.readlink(source), target)
            disk.sync_directory(target.parent)
        else:
            write_durable(disk, target, source.read_bytes())
            shutil.copymode(source, target)
        if os.geteuid() == 0:
            os.chown(target, status.st_uid, status.st_gid, follow_symlinks=False)


def _is_same(one: Path, other: Path) -> bool:
    if file_status.is_symlink(one) or file_status.is_symlink(other):
        return file_status.is_symlink(one) and file_status.is_symlink(other) and os.readlink(one) == os.readlink(other)
    return file_status.is_file(other) and one.read_bytes() == other.read_bytes()


def _missing_addresses(host: Host, etcd: Installation) -> list[str]:
    return sorted(set(_listen_addresses(etcd)) - host.addresses()) if host.addresses() else []


def _listen_addresses(etcd: Installation) -> Iterator[str]:
    """Yield the IP addresses that etcd listens on, excluding loopback and wildcard addresses."""
    urls = ",".join(etcd.flags.get(flag, "") for flag in ("listen-client-urls", "listen-peer-urls"))
    for url in filter(None, map(str.strip, urls.split(","))):
        with contextlib.suppress(ValueError, errors.BackstayError):  # Skip hostnames and Unix sockets.
            address = ipaddress.ip_address(Endpoint.parse(url).host)
            if not (address.is_loopback or address.is_unspecified):
                yield str(address)


def _has_expired(path: Path, now: datetime) -> bool:
    if not fnmatchcase(str(path), "*/kubernetes/*.crt") or file_status.is_symlink(path):
        return False
    try:
        return x509.load_pem_x509_certificate(path.read_bytes()).not_valid_after_utc <= now
    except OSError, ValueError:
        return False
