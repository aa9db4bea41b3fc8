"""Stops and starts static pods, by moving a manifest out of the kubelet's directory and back.

The kubelet runs every file in the manifests directory, including copies and backups. So this module keeps stopped manifests beside
that directory. It moves the copies of a manifest first: otherwise the kubelet would start a copy as soon as the manifest is gone.
A move is a rename within one file system, and repeating a call has no further effect. recover uses this module.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Collection, Iterable
from pathlib import Path

from backstay import errors
from backstay.durable import Disk, LocalDisk, rewrite
from backstay.durable.rename import move
from backstay.host import Host, Process, UnitState
from backstay.host.control_plane import KUBELET, Component
from backstay.host.discovery import discover
from backstay.host.start_limits import is_without_probes, without_probes

GRACE_SECONDS = 30
"""The time that the kubelet gives a pod to end."""


def take_rivals_away(host: Host, component: Component, aside: Path) -> tuple[Path, ...]:
    """Move the copies of the manifest of `component` into `aside`; returns their former paths."""
    rivals = discover(host.root).rivals_of(Path(component.place), component.name)
    for rival in rivals:
        move(rival.path, aside / rival.path.name)
    return tuple(pod.path for pod in rivals)


def put_rivals_back(aside: Path, manifests: Path, left: Collection[str] = ()) -> None:
    """Move the files in `aside` back into the manifests directory, except files whose names are in `left`."""
    if aside.is_dir():
        for path in sorted(aside.iterdir()):
            if path.name not in left:
                move(path, manifests / path.name)


def run_without_probes(component: Component, aside: Path, disk: Disk) -> bool:
    """Run `component` with a copy of its manifest that has no probes; the original manifest stays in `aside`.

    Returns False and changes nothing if the original has no probes.
    """
    manifest = Path(component.place)
    waiting = aside / manifest.name
    if is_without_probes(manifest):
        return True
    text = without_probes(waiting.read_text(encoding="utf-8")) if waiting.exists() else ""
    if not text:
        return False
    copy = aside / f".{manifest.name}.lent"
    rewrite(disk, copy, text.encode(), mode=0o600)
    move(copy, manifest, disk)
    return True


def take_away(component: Component, aside: Path) -> None:
    """Move the manifest of `component` into the existing directory `aside`. Raises `MANIFEST_LOST`."""
    manifest = Path(component.place)
    waiting = aside / manifest.name
    if waiting.exists() and is_without_probes(manifest):
        manifest.unlink()
    if manifest.exists() and waiting.exists():
        raise errors.MANIFEST_LOST.error(
            f"there are two manifests of {component.name}",
            where=f"{manifest}, {waiting}",
            why=f"the recovery had moved the manifest to {waiting}; after that, somebody created {manifest}",
            next_step="delete the manifest that you do not want to keep",
        )
    if manifest.exists():
        move(manifest, waiting)
    elif not waiting.exists():
        raise errors.MANIFEST_LOST.error(f"the manifest of {component.name} is missing", where=str(manifest))


def put_back(component: Component, aside: Path) -> None:
    """Move the manifest of `component` back to its place. Raises `MANIFEST_LOST`."""
    manifest = Path(component.place)
    waiting = aside / manifest.name
    if waiting.exists() and is_without_probes(manifest):
        os.replace(waiting, manifest)  # in one step, so that the kubelet always finds exactly one manifest
        LocalDisk().sync_directory(manifest.parent)
    elif waiting.exists() and not manifest.exists():
        move(waiting, manifest)
    elif not manifest.exists():
        raise errors.MANIFEST_LOST.error(f"the manifest of {component.name} is missing", where=str(waiting))
    elif waiting.exists() and waiting.read_bytes() == manifest.read_bytes():
        waiting.unlink()  # an identical copy was put back in the meantime
    elif waiting.exists():
        raise errors.MANIFEST_LOST.error(
            f"there are two manifests of {component.name}",
            where=f"{manifest}, {waiting}",
            why=f"the recovery had moved the manifest to {waiting}; after that, somebody created {manifest}",
            next_step="delete the manifest that you do not want to keep",
        )


def restart_kubelet(host: Host) -> bool:
    """Let the kubelet forget the pods of earlier manifests, and its pauses between restarts. Running containers stay as they are.

    Returns False if no kubelet runs under systemd.
    """
    if host.units is None or host.units.state(KUBELET) is not UnitState.ACTIVE:
        return False
    host.units.restart(KUBELET)
    return True


def end_old_pods(host: Host, processes: Iterable[Process]) -> bool:
    """Tell the `processes` of static pods to end, whose manifests were just removed or changed.

    A kubelet that has not reached an API server since its start does not do that: it deletes no pod until it has heard from all
    its sources. Until it is restarted, it does not start the successor of such a pod either. That is the state of every dead
    control plane after a reboot. Returns False if the kubelet cannot be restarted; the pods are then left to it.
    """
    if not restart_kubelet(host):
        return False
    for process in processes:
        host.signal(process.pid, signal.SIGTERM)
    return True


def has_containers(host: Host, component: Component) -> bool:
    """Whether the container runtime still runs `component`."""
    return host.containers is not None and any(
        container.is_running for container in host.containers.list(component.name)
    )


def stop_containers(host: Host, component: Component, seconds: int = GRACE_SECONDS) -> None:
    """Stop containers that the kubelet did not stop in time; after `seconds` they are killed. Raises `HOST_REFUSED`."""
    if host.containers is not None:
        for container in host.containers.list(component.name):
            if container.is_running:
                host.containers.stop(container, seconds)
