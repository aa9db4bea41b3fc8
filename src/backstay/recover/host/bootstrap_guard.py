"""Guards the manifest or the unit of this host's etcd, and undoes that.

A guarded etcd founds no cluster on an empty disk. The kubelet restarts a pod when its manifest changes, so a manifest is guarded
while it is outside the kubelet's directory. The original is kept beside the journal. If a host goes back to an empty disk, its etcd
stays guarded: with the original manifest, etcd would found an empty cluster beside the old one.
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
"""The names of the originals. An empty original stands for a file that did not exist."""


def install_guard(work: Work[HostPlan], peer_urls: tuple[str, ...]) -> Result:
    """Guard etcd against a bootstrap. Settings in an unknown form stay as they are, with a note."""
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
    except (OSError, ValueError, errors.TargetUnwritable) as problem:  # a link may lead to a read-only place
        return {
            "notes": [
                "could not add the safeguard that prevents etcd from starting a new, empty cluster if its data is "
                f"deleted: {problem}"
            ]
        }
    return {"notes": []}


def remove_guard(work: Work[HostPlan]) -> None:
    """Put the original of etcd's manifest, or of its unit's settings, back."""
    component = work.plan.component(ETCD)
    if component is None or not component.supervisor.has_files:
        return
    if component.supervisor is not Supervisor.UNIT:
        _put_back(work, _ORIGINAL, _parked_manifest(work.plan, component))
        return
    try:
        guarded = _files_of_unit(work, component.place)
    except OSError, ValueError:  # `install_guard` has failed with the same error, and has changed nothing
        return
    for name, path in guarded.items():
        _put_back(work, name, path)
    work.etcd.reload()


def update_guard(work: Work[HostPlan], peer_urls: tuple[str, ...]) -> None:
    """After a rollback, remove the guard if the old data is back. If the host had no old data, install the guard."""
    if has_log(work.plan):
        remove_guard(work)
    else:
        install_guard(work, peer_urls)


def discard_original(beside_journal: Path, pki: SavedPki, disk: Disk) -> None:
    """Forget the unguarded manifest if `pki` has written it, so that the rollback ends with the host's own manifest."""
    original = beside_journal / _ORIGINAL
    if file_status.exists(original) and original.read_bytes() in pki.installed_files().values():
        with translated(original):
            original.unlink()
            disk.sync_directory(beside_journal)


def has_log(plan: HostPlan) -> bool:
    """Whether the data of this host has a log. Without a log, etcd ignores the other files and founds a new cluster."""
    return any(file_status.glob(plan.log_directory or plan.data_directory / "member" / "wal", "*.wal"))


def _guard_unit(work: Work[HostPlan], unit: str, peer_urls: tuple[str, ...]) -> None:
    for name, path in _files_of_unit(work, unit).items():
        _keep_original(work, name, path)
    try:
        guard_unit(_files(work), unit, work.plan.cluster_name, peer_urls, work.disk)
    finally:
        work.etcd.reload()


def _files_of_unit(work: Work[HostPlan], unit: str) -> dict[str, Path]:
    """The files that the guard of `unit` may change, by the names of their originals."""
    files = _files(work)
    paths = {_ORIGINAL: guard_file(files, unit), _ORIGINAL_ENVIRONMENT: environment_file(files, unit)}
    return {name: path for name, path in paths.items() if path is not None}


def _files(work: Work[HostPlan]) -> HostFiles:
    return HostFiles(work.host.root)


def _parked_manifest(plan: HostPlan, component: Component) -> Path:
    return plan.aside / Path(component.place).name


def _keep_original(work: Work[HostPlan], name: str, path: Path) -> bytes:
    """The content of `path`, empty if it does not exist. The first call saves this content beside the journal."""
    before = path.read_bytes() if file_status.exists(path) else b""
    original = work.journal.path.with_name(name)
    if not file_status.exists(original):
        write_durable(work.disk, original, before)
    return before


def _put_back(work: Work[HostPlan], name: str, path: Path) -> None:
    """Give `path` the content that `_keep_original` has saved, if it has saved any."""
    original = work.journal.path.with_name(name)
    if not file_status.exists(original):
        return
    before = original.read_bytes()
    if not file_status.exists(path):
        if before and path.name == DROP_IN:  # the guard of an earlier recovery, which this one has replaced
            rewrite(work.disk, path, before)
    elif not before and path.name == DROP_IN:
        path.unlink()
        with contextlib.suppress(OSError):  # the directory may have other drop-ins
            path.parent.rmdir()
    elif path.read_bytes() != before:
        rewrite(work.disk, path, before)
