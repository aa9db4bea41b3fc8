"""Adds and removes the bootstrap guard, a change to etcd's manifest or systemd unit that prevents etcd from creating a
new cluster on an empty disk.

The kubelet restarts a pod when its manifest changes, so the manifest is edited while it is outside the kubelet's
directory. The original file is saved next to the recovery journal.

If a rollback leaves one of several members with an empty disk, the guard stays in place. Otherwise, etcd would create
an empty cluster alongside the old one.
"""

import contextlib
from pathlib import Path

from backstay import errors
from backstay.durable import Disk, rewrite, translated, write_durable
from backstay.host.bootstrap_guard_manifest import guarded_manifest
from backstay.host.bootstrap_guard_unit import DROP_IN, environment_file, guard_file, guard_unit
from backstay.host.control_plane import ETCD, Component, Supervisor
from backstay.host.discovery import HostFiles
from backstay.recover.host.plan import HostPlan
from backstay.recover.host.saved_pki import SavedPki
from backstay.recover.step_context import Result, Work
from backstay.runtime import file_status

_ORIGINAL = "etcd.yaml.before"
_ORIGINAL_ENVIRONMENT = "etcd.env.before"
"""The file names under which the original configuration is saved. An empty file means that the original did not exist."""


def install_guard(work: Work[HostPlan], peer_urls: tuple[str, ...]) -> Result:
    """Configure etcd so that it cannot bootstrap a new cluster. If the configuration is invalid or read-only, the
    result contains a note instead.
    """
    component = work.plan.component(ETCD)
    if component is None or not component.supervisor.has_files:
        return {"notes": []}
    try:
        if component.supervisor is Supervisor.UNIT:
            _guard_unit(work, component.place, peer_urls)
        elif file_status.exists(manifest := _parked_manifest(work.plan, component)):
            with translated(manifest):
                before = _keep_original(work, _ORIGINAL, manifest).decode()
                rewrite(work.disk, manifest, guarded_manifest(before, work.plan.cluster_name, peer_urls).encode())
    except (OSError, ValueError, errors.TargetUnwritable) as problem:
        # The file may be a symlink to a read-only location.
        return {
            "notes": [
                "could not add the safeguard that prevents etcd from starting a new, empty cluster if its data is "
                f"deleted: {problem}"
            ]
        }
    return {"notes": []}


def remove_guard(work: Work[HostPlan]) -> None:
    """Restore the original version of etcd's manifest or systemd unit configuration."""
    component = work.plan.component(ETCD)
    if component is None or not component.supervisor.has_files:
        return
    if component.supervisor is not Supervisor.UNIT:
        _put_back(work, _ORIGINAL, _parked_manifest(work.plan, component))
        return
    try:
        guarded = _files_of_unit(work, component.place)
    except OSError, ValueError:
        # There is nothing to undo, because `install_guard` failed with the same error before it changed any files.
        return
    for name, path in guarded.items():
        _put_back(work, name, path)
    work.etcd.reload()


def update_guard(work: Work[HostPlan], peer_urls: tuple[str, ...]) -> None:
    """Update the bootstrap guard after a rollback. The guard prevents etcd from creating a new cluster on an empty
    disk, so it is removed if the host has its old data back, and installed if the host had no old data.
    """
    if has_log(work.plan):
        remove_guard(work)
    else:
        install_guard(work, peer_urls)


def discard_original(beside_journal: Path, pki: SavedPki, disk: Disk) -> None:
    """Discard the copy of etcd's manifest that the bootstrap guard saved for a rollback, if that copy came from the
    backup. The backed-up manifest was installed by `pki`, and a rollback must restore the host's own manifest instead.
    """
    original = beside_journal / _ORIGINAL
    if file_status.exists(original) and original.read_bytes() in pki.installed_files().values():
        with translated(original):
            original.unlink()
            disk.sync_directory(beside_journal)


def has_log(plan: HostPlan) -> bool:
    """Check whether this host's etcd data includes a WAL. Without a WAL, etcd ignores its other files and bootstraps a
    new cluster.
    """
    return any(file_status.glob(plan.log_directory or plan.data_directory / "member" / "wal", "*.wal"))


def _guard_unit(work: Work[HostPlan], unit: str, peer_urls: tuple[str, ...]) -> None:
    for name, path in _files_of_unit(work, unit).items():
        _keep_original(work, name, path)
    try:
        guard_unit(_files(work), unit, work.plan.cluster_name, peer_urls, work.disk)
    finally:
        work.etcd.reload()


def _files_of_unit(work: Work[HostPlan], unit: str) -> dict[str, Path]:
    """Return the files that the bootstrap guard may modify for `unit`, keyed by the names under which their originals
    are saved.
    """
    files = _files(work)
    paths = {_ORIGINAL: guard_file(files, unit), _ORIGINAL_ENVIRONMENT: environment_file(files, unit)}
    return {name: path for name, path in paths.items() if path is not None}


def _files(work: Work[HostPlan]) -> HostFiles:
    return HostFiles(work.host.root)


def _parked_manifest(plan: HostPlan, component: Component) -> Path:
    return plan.aside / Path(component.place).name


def _keep_original(work: Work[HostPlan], name: str, path: Path) -> bytes:
    """Return the content of `path`, or empty bytes if it does not exist. The first call also saves the content next to
    the journal.
    """
    before = path.read_bytes() if file_status.exists(path) else b""
    original = work.journal.path.with_name(name)
    if not file_status.exists(original):
        write_durable(work.disk, original, before)
    return before


def _put_back(work: Work[HostPlan], name: str, path: Path) -> None:
    """Restore `path` to the content that `_keep_original` saved, if any."""
    original = work.journal.path.with_name(name)
    if not file_status.exists(original):
        return
    before = original.read_bytes()
    if not file_status.exists(path):
        # Recreate the drop-in from an earlier recovery, which this recovery replaced.
        if before and path.name == DROP_IN:
            rewrite(work.disk, path, before)
    elif not before and path.name == DROP_IN:
        path.unlink()
        with contextlib.suppress(OSError):  # The directory may contain other drop-in files.
            path.parent.rmdir()
    elif path.read_bytes() != before:
        rewrite(work.disk, path, before)
