"""Stores and installs a recovered cluster's backed-up control-plane files on a host that has different CAs. The files
are kept next to the journal:

    pki/saved/           the backup's files, so that later steps do not need a repository or a private key
    pki/etcd-urls        the client URLs of the recovered cluster's members
    pki/host-keys        a hash of the host's keys at the time the files were stored
    pki/change/before/   each replaced file and its key; `change` is created before any file is modified
    pki/change/after/    the new content of each replaced or added file
    pki/change/renewed/  files that a rollback found modified, such as renewed certificates
    pki/done             marks that the components are using the backed-up keys
    pki/rolled-back/     marks that the recovery was rolled back

Each file is replaced by a single rename and both versions are kept, so an interrupted change can be completed or rolled
back from any state.
"""

import hashlib
import posixpath
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

from backstay.backups.companions.places import keys_of
from backstay.durable import Disk, durable_directory, make_directories, make_parents, rewrite, translated, write_durable
from backstay.durable.state_directory import CLUSTER_JOURNALS, RECOVERY_JOURNALS
from backstay.host import Host
from backstay.host.discovery import HostFiles
from backstay.host.member.kubelet import Kubelet
from backstay.recover import journal_lines
from backstay.recover.host.changed_files import ChangedFiles, Files
from backstay.recover.host.manifest_flags import manifest_directories, restore_flags
from backstay.recover.host.pki_change import change_to_saved
from backstay.recover.host.relocation import relocate, relocation_between
from backstay.repository.points.companions import CompanionFile
from backstay.runtime import file_status
from backstay.runtime.clock import Clock
from backstay.runtime.machine import SYSTEM_CONFIGURATION

_ENDINGS = (".crt", ".key", ".pem", ".pub", ".conf", ".kubeconfig")
_LARGEST_FILE = 1 << 20


@dataclass(frozen=True, slots=True)
class SavedControlPlane:
    """The control-plane files from a backup, and the client URLs of the recovered cluster's etcd members."""

    files: Files = field(repr=False)
    etcd_urls: tuple[str, ...] = ()

    @classmethod
    def of(cls, companions: Iterable[CompanionFile], etcd_urls: Iterable[str] = ()) -> SavedControlPlane:
        """Build an instance from a backup's control-plane files, skipping symlinks and backstay's own configuration and
        credentials.
        """
        own = f"{SYSTEM_CONFIGURATION.parent}/"
        kept = (file for file in companions if not file.listed.link and not file.listed.path.startswith(own))
        return cls({file.listed.path: file.content for file in kept}, tuple(etcd_urls))


class ControlPlaneChange(NamedTuple):
    """The changes to a host's control-plane files, with the new content of each changed file."""

    files: Files
    left: tuple[str, ...] = ()
    """The CAs that cannot be replaced, because the backup does not contain their private keys or they have expired."""
    omitted: tuple[str, ...] = ()
    """A message for each group of backed-up flags that is not restored."""


def change_on(host: Host, files: HostFiles, saved: SavedControlPlane, now: datetime) -> ControlPlaneChange:
    """Compute the changes that would restore the backed-up control-plane files on `host`. If the host already has the
    backed-up keys, nothing is changed, not even its components' flags.
    """
    present = present_files(files, saved.files)
    pki = change_to_saved(saved.files, present, now)
    if not pki.files:
        return ControlPlaneChange({}, pki.left)
    relocated = saved.files
    if (relocation := relocation_between(saved.files, present, host)) is not None:
        relocated = relocate(saved.files, relocation, now).files
        pki = change_to_saved(relocated, present, now, relocation)
    flags = restore_flags(relocated, present, files, saved.etcd_urls)
    changed = {path: new for path, new in {**flags.files, **pki.files}.items() if new != present.get(path)}
    return ControlPlaneChange(changed, pki.left, flags.omitted)


class SavedPki:
    """The control-plane files that a recovery has extracted from a backup, if any; most recoveries do not need them.
    They are stored in the directory of the recovery's journal (`beside_journal`).

    A recovery stops static pods by moving their manifests to another directory. While they are stopped, `files` must be
    a view of the host that still includes those manifests.
    """

    def __init__(self, host: Host, beside_journal: Path, disk: Disk, files: HostFiles | None = None) -> None:
        self._host = host
        self._files = files or HostFiles(host.root)
        self._disk = disk
        self._directory = beside_journal / "pki"
        self._change = self._directory / "change"
        self._rolled_back = self._directory / "rolled-back"

    @property
    def has_begun(self) -> bool:
        """Whether any of the host's files may have been replaced and not rolled back."""
        return file_status.is_dir(self._change) and not file_status.is_dir(self._rolled_back)

    def read(self) -> SavedControlPlane:
        """Load the stored control-plane files. backstay 0.10.0 did not store manifests or etcd URLs."""
        urls = self._directory / "etcd-urls"
        listed = urls.read_text().split() if file_status.exists(urls) else ()
        return SavedControlPlane(_read_tree(self._directory / "saved"), tuple(listed))

    def store(self, saved: SavedControlPlane) -> None:
        """Store the backed-up files next to the journal, unless an interrupted command has already done so."""
        if file_status.exists(self._directory):
            return
        with translated(self._directory):
            make_directories(self._disk, self._directory.parent, journal_lines.MODE)
        with durable_directory(self._disk, self._directory) as temporary:
            self._write_tree(temporary / "saved", saved.files)
            write_durable(self._disk, temporary / "etcd-urls", "".join(f"{url}\n" for url in saved.etcd_urls).encode())
            write_durable(self._disk, temporary / "host-keys", _digest_of_keys(self._files, saved.files))

    def change(self, now: datetime) -> ControlPlaneChange:
        """Return the changes that `install` would make to the host's current files."""
        return change_on(self._host, self._files, self.read(), now)

    def install(self, clock: Clock) -> None:
        """Install the stored files on the host, if there are any, and make the kubelet pick them up. This can safely be
        repeated.
        """
        if not file_status.is_dir(self._directory):
            return
        if not file_status.is_dir(self._change):
            after = _with_private_keys(self._files, self.change(clock.now()).files)
            with translated(self._change), durable_directory(self._disk, self._change) as temporary:
                existing = (path for path in after if self._files.is_file(path))
                self._write_tree(
                    temporary / "before", {path: self._files.readable_path(path).read_bytes() for path in existing}
                )
                self._write_tree(temporary / "after", after)
        self._put_in_place(self.installed_files(), clock)

    def installed_files(self) -> Files:
        """Return the files that `install` has written, or an empty mapping if they were rolled back."""
        return _read_tree(self._change / "after") if self.has_begun else {}

    def files_before(self, files: HostFiles) -> HostFiles:
        """Return a view of `files` in which the replaced files have their original content, as they will after `uninstall`."""
        return ChangedFiles(files, _read_tree(self._change / "before")) if self.has_begun else files

    def finish(self) -> None:
        """Record that no component is still using the files that were replaced."""
        if self.has_begun:
            rewrite(self._disk, self._directory / "done", b"", mode=0o600)

    def uninstall(self, clock: Clock) -> None:
        """Restore the replaced files and remove the added files. The control plane must be stopped. This can safely be
        repeated.
        """
        if not file_status.is_dir(self._directory):
            return
        if self.has_begun:
            before = _read_tree(self._change / "before")
            after = self.installed_files()
            present = _read_files(self._files, after)
            renewed = {path: now for path, now in present.items() if now not in (before.get(path), after[path])}
            for path, content in renewed.items():
                rewrite(self._disk, HostFiles(self._change / "renewed").path(path), content, mode=0o600)
            for path in present.keys() - before.keys():
                added = self._files.readable_path(path)
                with translated(added):
                    added.unlink()
                    self._disk.sync_directory(added.parent)
            self._put_in_place(before, clock)
        with translated(self._rolled_back):
            make_directories(self._disk, self._rolled_back, journal_lines.MODE)

    def is_awaited(self, now: datetime) -> bool:
        """Check whether the backed-up CAs and keys are still waiting to be installed on this host. They are no longer
        needed if the host's own keys have changed since the recovery extracted them.
        """
        if file_status.is_dir(self._rolled_back) or file_status.exists(self._directory / "done"):
            return False
        if self.has_begun:
            return True
        saved = self.read().files
        is_unchanged = (self._directory / "host-keys").read_bytes() == _digest_of_keys(self._files, saved)
        return is_unchanged and bool(change_to_saved(saved, present_files(self._files, saved), now).files)

    def _put_in_place(self, files: Files, clock: Clock) -> None:
        manifests = manifest_directories(files)
        # Write the manifests last, because a running kubelet starts a pod as soon as its manifest changes.
        for path in sorted(files, key=lambda path: posixpath.dirname(path) in manifests):
            rewrite(self._disk, self._files.readable_path(path), files[path], mode=0o600)
        Kubelet(self._host, clock).forget_old_pods()

    def _write_tree(self, top: Path, files: Files) -> None:
        for path, content in files.items():
            target = HostFiles(top).path(path)
            make_parents(self._disk, target)
            write_durable(self._disk, target, content)


def awaited_pki(host: Host, disk: Disk, now: datetime) -> SavedPki | None:
    """Return the CAs and keys that the most recent recovery on this host extracted from a backup, if they have yet to
    be installed. Recoveries that did not extract any, or were rolled back, are ignored. Returns None if no keys are
    waiting.
    """
    for directory in journal_directories(host):
        if file_status.is_dir(directory / "pki") and not file_status.is_dir(directory / "pki/rolled-back"):
            pki = SavedPki(host, directory, disk)
            return pki if pki.is_awaited(now) else None
    return None


def journal_directories(host: Host) -> Sequence[Path]:
    """Return the journal directories of this host's recoveries, including `--hosts` recoveries, newest first."""
    journals = (path for top in (RECOVERY_JOURNALS, CLUSTER_JOURNALS) for path in journal_lines.paths(host.path(top)))
    return sorted((path.parent for path in journals), key=lambda directory: directory.name, reverse=True)


def _with_private_keys(files: HostFiles, changed: Files) -> Files:
    """Add the private keys of the `changed` certificates to the change set. A later renewal replaces both the
    certificate and its key, so a rollback needs both.
    """
    beside = (key for path in changed for key in keys_of(path))
    return {**_read_files(files, beside), **changed}


def present_files(files: HostFiles, saved: Files) -> dict[str, bytes]:
    """Read the host's current versions of the backed-up files in `saved`. Related files in the same directories are
    read too, because a certificate or manifest may have been renamed since the backup.
    """
    paths = set(saved)
    for directory in {posixpath.dirname(path) for path in saved if path.endswith(_ENDINGS)}:
        beside = (path for path in files.names(directory) if path.endswith(_ENDINGS))
        paths.update(path for path in beside if not file_status.is_symlink(files.path(path)))
    for directory in manifest_directories(saved):
        paths.update(files.names(directory, "[!.]*"))
    return _read_files(files, paths)


def _read_files(files: HostFiles, paths: Iterable[str]) -> dict[str, bytes]:
    """Read the files at `paths`, skipping any that are missing or larger than `_LARGEST_FILE`. A file that has several
    paths because of symlinks is read only once, so that it is not assigned conflicting content.
    """
    found: dict[Path, str] = {}
    for path in sorted(paths):
        file = files.readable_path(path)
        if file_status.is_file(file) and file.stat().st_size <= _LARGEST_FILE:
            found.setdefault(file.resolve(), path)
    with translated(files.root):
        return {path: file.read_bytes() for file, path in found.items()}


def _read_tree(top: Path) -> dict[str, bytes]:
    with translated(top):
        return {
            HostFiles(top).host_path(path): path.read_bytes()
            for path in sorted(file_status.glob(top, "**/*"))
            if file_status.is_file(path)
        }


def _digest_of_keys(files: HostFiles, saved: Files) -> bytes:
    keys = _read_files(files, (path for path in saved if path.endswith(("/ca.key", "/sa.key"))))
    return hashlib.sha256(b"".join(keys.values())).hexdigest().encode()
