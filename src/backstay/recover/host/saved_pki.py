"""The CAs and keys of a recovered cluster, on a host that has others. They wait beside the journal of the recovery.

    pki/saved/           the files of the backup, so that no later step needs a repository or an identity
    pki/host-keys        a hash of the keys that the host had then
    pki/change/before/   each file that is replaced, and its key; the directory `change` appears before any of them changes
    pki/change/after/    its new content
    pki/change/renewed/  what a rollback has found there instead, such as a renewed certificate
    pki/done             the programs run with the saved keys
    pki/rolled-back/     the recovery was undone

Each file is replaced by one rename, and none is deleted. So an interrupted change can be finished or undone from any state.
"""

from __future__ import annotations

import contextlib
import hashlib
import posixpath
from collections.abc import Iterable, Sequence
from datetime import datetime
from pathlib import Path

from backstay.backups.companions.paths import KUBECONFIG, PKI
from backstay.backups.companions.places import keys_of
from backstay.durable import Disk, durable_directory, make_directories, make_parents, rewrite, translated, write_durable
from backstay.durable.state_directory import CLUSTER_JOURNALS, RECOVERY_JOURNALS
from backstay.host import Host
from backstay.host.discovery import HostFiles
from backstay.host.member.kubelet import Kubelet
from backstay.recover import journal_lines
from backstay.recover.host.pki_change import Files, PkiChange, change_to_saved
from backstay.repository.points.companions import CompanionFile
from backstay.runtime import file_status
from backstay.runtime.clock import Clock

_ENDINGS = (".crt", ".key", ".pem", ".pub", ".conf", ".kubeconfig")
_LARGEST_FILE = 1 << 20


def pki_among(companions: Iterable[CompanionFile]) -> dict[str, bytes]:
    """The keys, certificates and kubeconfigs among the files of a backup."""
    kept = (file for file in companions if file.listed.kind in (PKI, KUBECONFIG) and not file.listed.link)
    return {file.listed.path: file.content for file in kept}


def change_on(host: Host, saved: Files, now: datetime) -> PkiChange:
    """What would change on `host`. Changes nothing."""
    return change_to_saved(saved, _present(host, saved), now)


class SavedPki:
    """The saved keys of the recovery whose journal is in the directory `beside_journal`. Most recoveries have none."""

    def __init__(self, host: Host, beside_journal: Path, disk: Disk) -> None:
        self._host = host
        self._disk = disk
        self._directory = beside_journal / "pki"
        self._change = self._directory / "change"
        self._rolled_back = self._directory / "rolled-back"

    @property
    def has_begun(self) -> bool:
        """Whether files of the host may have been replaced."""
        return file_status.is_dir(self._change) and not file_status.is_dir(self._rolled_back)

    def read(self) -> dict[str, bytes]:
        """The saved files."""
        return _read_tree(self._directory / "saved")

    def store(self, saved: Files) -> None:
        """Keep the `saved` files, unless an interrupted command has done so."""
        if file_status.exists(self._directory):
            return
        with translated(self._directory):
            make_directories(self._disk, self._directory.parent, journal_lines.MODE)
        with durable_directory(self._disk, self._directory) as temporary:
            self._write_tree(temporary / "saved", saved)
            write_durable(self._disk, temporary / "host-keys", _digest_of_keys(self._host, saved))

    def install(self, clock: Clock) -> None:
        """Replace the files of the host, if keys are stored, and let its kubelet read them. May run again."""
        if not file_status.is_dir(self._directory):
            return
        if not file_status.is_dir(self._change):
            after = _with_private_keys(self._host, change_on(self._host, self.read(), clock.now()).files)
            with translated(self._change), durable_directory(self._disk, self._change) as temporary:
                self._write_tree(temporary / "before", {path: self._host.path(path).read_bytes() for path in after})
                self._write_tree(temporary / "after", after)
        self._put_in_place(_read_tree(self._change / "after"), clock)

    def finish(self) -> None:
        """Record that no program runs with the replaced files."""
        if self.has_begun:
            rewrite(self._disk, self._directory / "done", b"", mode=0o600)

    def uninstall(self, clock: Clock) -> None:
        """Put the replaced files back. The control plane must be stopped if the change `has_begun`. May run again."""
        if not file_status.is_dir(self._directory):
            return
        if self.has_begun:
            before = _read_tree(self._change / "before")
            after = _read_tree(self._change / "after")
            present = _read_files(self._host, before)
            renewed = {path: now for path, now in present.items() if now not in (before[path], after[path])}
            for path, content in renewed.items():
                rewrite(self._disk, HostFiles(self._change / "renewed").path(path), content, mode=0o600)
            self._put_in_place(before, clock)
        with translated(self._rolled_back):
            make_directories(self._disk, self._rolled_back, journal_lines.MODE)

    def is_awaited(self, now: datetime) -> bool:
        """Whether the recovered cluster still lacks these keys. It does not if somebody has given the host others since."""
        if file_status.is_dir(self._rolled_back) or file_status.exists(self._directory / "done"):
            return False
        if self.has_begun:
            return True
        saved = self.read()
        is_unchanged = (self._directory / "host-keys").read_bytes() == _digest_of_keys(self._host, saved)
        return is_unchanged and bool(change_on(self._host, saved, now).files)

    def _put_in_place(self, files: Files, clock: Clock) -> None:
        for path, content in files.items():
            rewrite(self._disk, self._host.path(path), content, mode=0o600)
        Kubelet(self._host, clock).forget_old_pods()

    def _write_tree(self, top: Path, files: Files) -> None:
        for path, content in files.items():
            target = HostFiles(top).path(path)
            make_parents(self._disk, target)
            write_durable(self._disk, target, content)


def awaited_pki(host: Host, disk: Disk, now: datetime) -> SavedPki | None:
    """The newest saved keys of this host, if the recovered cluster still lacks them."""
    for directory in journal_directories(host):
        if file_status.is_dir(directory / "pki") and not file_status.is_dir(directory / "pki/rolled-back"):
            pki = SavedPki(host, directory, disk)
            return pki if pki.is_awaited(now) else None
    return None


def journal_directories(host: Host) -> Sequence[Path]:
    """The directories of all recoveries of this host, with and without --hosts; the newest first."""
    journals = (path for top in (RECOVERY_JOURNALS, CLUSTER_JOURNALS) for path in journal_lines.paths(host.path(top)))
    return sorted((path.parent for path in journals), key=lambda directory: directory.name, reverse=True)


def _with_private_keys(host: Host, changed: Files) -> Files:
    """`changed`, and the keys that stay beside its certificates. A renewal replaces both, so a rollback needs both."""
    beside = (key for path in changed for key in keys_of(path))
    return {**_read_files(host, beside), **changed}


def _present(host: Host, saved: Files) -> dict[str, bytes]:
    """The files of the host at the `saved` paths, and those beside them: a certificate may have another name now."""
    paths = set(saved)
    for directory in {posixpath.dirname(path) for path in saved}:
        with contextlib.suppress(OSError):
            beside = (
                one
                for one in host.path(directory).iterdir()
                if one.suffix in _ENDINGS and not file_status.is_symlink(one)
            )
            paths.update(posixpath.join(directory, one.name) for one in beside)
    return _read_files(host, paths)


def _read_files(host: Host, paths: Iterable[str]) -> dict[str, bytes]:
    """Links may give a file several paths. It is read once, so that it gets only one new content."""
    files: dict[Path, str] = {}
    for path in sorted(paths):
        file = host.path(path)
        if file_status.is_file(file) and file.stat().st_size <= _LARGEST_FILE:
            files.setdefault(file.resolve(), path)
    with translated(host.root):
        return {path: file.read_bytes() for file, path in files.items()}


def _read_tree(top: Path) -> dict[str, bytes]:
    with translated(top):
        return {
            HostFiles(top).host_path(path): path.read_bytes()
            for path in sorted(file_status.glob(top, "**/*"))
            if file_status.is_file(path)
        }


def _digest_of_keys(host: Host, saved: Files) -> bytes:
    keys = _read_files(host, (path for path in saved if path.endswith(("/ca.key", "/sa.key"))))
    return hashlib.sha256(b"".join(keys.values())).hexdigest().encode()
