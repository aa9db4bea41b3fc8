"""Guards the manifest or the unit of this host's etcd, and undoes that.

A guarded etcd founds no cluster on an empty disk. The kubelet restarts a pod when its manifest changes, so a manifest is guarded
while it is outside the kubelet's directory. The original is kept beside the journal. If a host goes back to an empty disk, its etcd
stays guarded: with the original manifest, etcd would found an empty cluster beside the old one.
"""

from __future__ import annotations

import contextlib
from pathlib import Path

from backstay import errors
from backstay.durable import rewrite, translated, write_durable
from backstay.host.bootstrap_guard_manifest import guarded_manifest
from backstay.host.bootstrap_guard_unit import guard_file, guard_unit
from backstay.host.control_plane import ETCD, Component, Supervisor
from backstay.host.discovery import HostFiles
from backstay.recover.host.plan import HostPlan
from backstay.recover.step_context import Result, Work


def install_guard(work: Work[HostPlan], peer_urls: tuple[str, ...]) -> Result:
    """Guard etcd against a bootstrap. Settings in an unknown form stay as they are, with a note."""
    component = work.plan.component(ETCD)
    if component is None:
        return {"notes": []}
    try:
        if component.supervisor is Supervisor.UNIT:
            _guard_unit(work, component.place, peer_urls)
        elif (waiting := _waiting(work.plan, component)).exists():
            with translated(waiting):
                before = _keep_original(work, waiting)
                rewrite(work.disk, waiting, guarded_manifest(before, work.plan.cluster_name, peer_urls).encode())
    except (OSError, ValueError, errors.TargetUnwritable) as problem:  # a link may lead to a read-only place
        return {
            "notes": [
                "if the data of this host is ever deleted, its etcd would create a new, empty cluster, and backstay could not "
                f"prevent that: {problem}"
            ]
        }
    return {"notes": []}


def remove_guard(work: Work[HostPlan]) -> None:
    """Put the original of etcd's manifest, or of its unit's settings, back."""
    component = work.plan.component(ETCD)
    if component is None:
        return
    is_unit = component.supervisor is Supervisor.UNIT
    try:
        path = guard_file(_files(work), component.place) if is_unit else _waiting(work.plan, component)
    except (OSError, ValueError):  # `install_guard` has failed with the same error, and has changed nothing
        return
    original = _original(work)
    if not (original.exists() and path.exists()):
        return
    before = original.read_text(encoding="utf-8")
    if before:
        if path.read_bytes() != before.encode():
            rewrite(work.disk, path, before.encode())
    else:
        path.unlink()
        with contextlib.suppress(OSError):  # the directory may have other drop-ins
            path.parent.rmdir()
    if is_unit:
        _reload(work)


def update_guard(work: Work[HostPlan], peer_urls: tuple[str, ...]) -> None:
    """After a rollback, remove the guard if the old data is back. If the host had no old data, install the guard."""
    if has_log(work.plan):
        remove_guard(work)
    else:
        install_guard(work, peer_urls)


def has_log(plan: HostPlan) -> bool:
    """Whether the data of this host has a log. Without a log, etcd ignores the other files and founds a new cluster."""
    return any((plan.log_directory or plan.data_directory / "member" / "wal").glob("*.wal"))


def _guard_unit(work: Work[HostPlan], unit: str, peer_urls: tuple[str, ...]) -> None:
    _keep_original(work, guard_file(_files(work), unit))
    try:
        guard_unit(_files(work), unit, work.plan.cluster_name, peer_urls, work.disk)
    finally:
        _reload(work)


def _reload(work: Work[HostPlan]) -> None:
    if work.host.units is not None:
        work.host.units.reload()


def _files(work: Work[HostPlan]) -> HostFiles:
    return HostFiles(work.host.root)


def _waiting(plan: HostPlan, component: Component) -> Path:
    return plan.aside / Path(component.place).name


def _keep_original(work: Work[HostPlan], path: Path) -> str:
    """The content of `path`, "" if it does not exist. The first call saves this content beside the journal."""
    before = path.read_text(encoding="utf-8") if path.exists() else ""
    if not _original(work).exists():
        write_durable(work.disk, _original(work), before.encode())
    return before


def _original(work: Work[HostPlan]) -> Path:
    return work.journal.path.with_name("etcd.yaml.before")
