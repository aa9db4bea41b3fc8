"""Searches the host for other explanations: more data directories, a manifest that was moved away, an unfinished recovery.

Called by `gather`. Lists a few directories and opens the databases in them; changes nothing.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from urllib.parse import urlsplit

from backstay.doctor.facts import OtherStore
from backstay.durable import LocalDisk
from backstay.errors import BackstayError
from backstay.host import Host
from backstay.host.discovery import EtcdHost, HostFiles, KubernetesServer, discover, systemd_unit
from backstay.host.discovery.manual_start import read_process
from backstay.host.discovery.pod_manifest import read_pod
from backstay.host.discovery.systemd import UNIT
from backstay.host.silent_mounts import Mount, is_below
from backstay.runtime.clock import Clock
from backstay.snapshot.opened import open_file

MOST_STORES = 20
_ETCD_OF_SERVER = "server/db/etcd"
"""The directory of etcd below --data-dir of k3s and RKE2."""
_USUAL_PARENTS = ("/var/lib", "/data", "/srv", "/mnt")
_OF_RECOVERIES = (".before-recover-", ".recovered-", ".recover-")
"""`recover` keeps old and incomplete data in directories whose names contain one of these parts. etcd must not use them."""
_USUAL_PLACES_OF_MANIFESTS = ("/etc/kubernetes", "/root", "/tmp")
_SIZE_LIMIT_BYTES = 1 << 20


def other_stores(
    host: Host, data_dir: Path | None, server: KubernetesServer | None = None, silent: Sequence[Mount] = ()
) -> tuple[OtherStore, ...]:
    """Other data directories beside `data_dir` and in the usual places. The directory with the newest revision comes first.

    A `server` (k3s, RKE2) always has its etcd at the same place below its data directory, so other places do not count.
    """
    if data_dir is None and server is not None:
        data_dir = server.directory
    usual = [host.path(path) for path in _USUAL_PARENTS]
    parents = dict.fromkeys(usual if server is not None or data_dir is None else [data_dir.parent, *usual])
    found: list[OtherStore] = []
    for directory in (
        candidate
        for parent in parents
        for child in _directories(parent, silent)
        for candidate in _stores_in(child, server)
    ):
        is_kept = any(part in directory.name for part in _OF_RECOVERIES)
        if directory == data_dir or is_kept or len(found) >= MOST_STORES:
            continue
        database = directory / "member" / "snap" / "db"
        try:
            if database.is_file():
                with open_file(database) as store:
                    found.append(OtherStore(directory, store.revision))
        except (BackstayError, OSError):
            continue
    return tuple(sorted(found, key=lambda other_store: -other_store.revision))


def _stores_in(directory: Path, server: KubernetesServer | None) -> tuple[Path, ...]:
    """The paths at which `directory` may have a data directory."""
    if server is None:
        return (directory,)
    return directory / _ETCD_OF_SERVER, directory / server.program / _ETCD_OF_SERVER


def with_process(found: EtcdHost, host: Host) -> EtcdHost:
    """`found` with an etcd that somebody has started by hand; `found` itself if there is none."""
    for process in host.processes():
        if process.name != "etcd" or process.is_workload or _is_in_container(process.pid, host):
            continue
        log = host.path(f"/proc/{process.pid}/fd/2")
        try:
            output = log.resolve() if log.is_file() else None
            installation = read_process(HostFiles(host.root), process.pid, process.arguments, process.variables, output)
        except (OSError, ValueError):
            continue
        reason = (
            f"found the etcd of process {process.pid} at {installation.endpoint}, which somebody has started by hand"
        )
        return replace(found, found=(installation,), chosen=installation, reasons=(reason,))
    return found


def _is_in_container(pid: int, host: Host) -> bool:
    """Whether a process has another root directory, so that its settings name files of a container, as those of kind do."""
    root = host.path(f"/proc/{pid}/root")
    return os.path.lexists(root) and not (os.path.exists(root) and root.samefile(host.root))


def moved_manifest(host: Host, found: EtcdHost) -> Path | None:
    """A manifest of etcd near the kubelet's directory, where somebody may have moved it to stop etcd."""
    directories = dict.fromkeys([found.manifests.parent, *(host.path(usual) for usual in _USUAL_PLACES_OF_MANIFESTS)])
    for directory in directories:
        for folder in (directory, *_directories(directory)):
            path = folder / "etcd.yaml"
            if folder != found.manifests and _is_of_etcd(path):
                return path
    return None


def masked_unit(host: Host) -> str:
    """`etcd.service` if somebody has masked this unit, and the unit itself still exists; "" if not."""
    mask = host.path(f"{systemd_unit.DIRECTORIES[0]}/{UNIT}")
    is_masked = mask.is_symlink() and os.readlink(mask) == os.devnull
    return (
        UNIT
        if is_masked and any(host.path(f"{directory}/{UNIT}").is_file() for directory in systemd_unit.DIRECTORIES[1:])
        else ""
    )


def unfinished_recovery(host: Host, clock: Clock) -> str:
    """The option of `recover` that finishes an interrupted recovery; "" if there is none or its journal cannot be read."""
    if not os.access(host.path("/var/lib/backstay"), os.R_OK | os.X_OK):
        return ""
    from backstay.recover import journal  # loaded only where backstay has worked before

    try:
        return journal.option_to_finish(host, LocalDisk(), clock)
    except (BackstayError, OSError):
        return ""


def as_it_ran(found: EtcdHost, host: Host, clock: Clock) -> EtcdHost:
    """Return `found`. After `recover --stand-by`, search this host again, with the manifests that the command has moved away."""
    if not os.access(host.path("/var/lib/backstay"), os.R_OK | os.X_OK):
        return found
    from backstay.recover import journal  # loaded only where backstay has worked before
    from backstay.recover.host.facts import files_of

    try:
        newest = journal.newest(host.path(journal.DIRECTORY), LocalDisk(), clock)
    except (BackstayError, OSError):
        return found
    if newest is None or not newest.is_on_standby:
        return found
    return discover(host.root, files=files_of(host, newest.plan))


def known_to_recovery(host: Host, clock: Clock) -> tuple[tuple[str, str], ...]:
    """Names and addresses of the members on other hosts, from the last recovery of this host.

    They are needed because a guarded manifest does not name the other members, and an emptied disk has no data about them.
    """
    if not os.access(host.path("/var/lib/backstay"), os.R_OK | os.X_OK):
        return ()
    from backstay.recover import JoinPlan, RecoverPlan, journal  # loaded only where backstay has worked before

    try:
        found = journal.newest(host.path(journal.DIRECTORY), LocalDisk(), clock)
    except (BackstayError, OSError):
        return ()
    if found is None or found.is_rolled_back:
        return ()
    if isinstance(found.plan, JoinPlan):
        return tuple((urlsplit(url).hostname or url, url) for url in found.plan.endpoints)
    return (
        tuple((other_host.name, other_host.url) for other_host in found.plan.others)
        if isinstance(found.plan, RecoverPlan)
        else ()
    )


def _directories(parent: Path, silent: Sequence[Mount] = ()) -> Iterator[Path]:
    try:
        entries = () if is_below(parent, silent) else parent.iterdir()
        yield from sorted(entry for entry in entries if not is_below(entry, silent) and entry.is_dir())
    except OSError:
        return


def _is_of_etcd(path: Path) -> bool:
    try:
        return path.stat().st_size < _SIZE_LIMIT_BYTES and "etcd" in read_pod(path.read_text(encoding="utf-8")).programs
    except (OSError, ValueError):
        return False
