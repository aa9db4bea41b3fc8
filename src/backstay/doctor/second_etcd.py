"""Finds etcds on this host that do not belong to the installation that doctor examines, such as one that a package has started.

Called by `gather`. A second etcd may use the port of the first one, and answer in its place.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterable

from backstay.etcd.connection_options import ConnectionOptions, Endpoint
from backstay.host import Host, Listener, Process
from backstay.host.discovery import Installation


def strangers(host: Host, installation: Installation | None, processes: Iterable[Process]) -> frozenset[int]:
    """The ids of the etcd processes that use other data than `installation`. A process counts only if its settings prove that."""
    if installation is None or installation.data_dir is None:
        return frozenset()
    data_dir = installation.data_dir
    holder = host.lock_holder(data_dir / "member" / "snap" / "db")
    own = {installation.flags.get("data-dir", ""), str(data_dir), f"/{data_dir.relative_to(host.root)}"}
    found = {
        process.pid
        for process in processes
        if process.name == "etcd" and not process.is_workload and data_dir_of(process) not in (*own, "")
    }
    return frozenset(found) - ({holder.pid, *holder.waiting} if holder is not None else set())


def data_dir_of(process: Process) -> str:
    """The data directory of a process of etcd; "" if it is unknown. By default, it is below the working directory."""
    told, started_in = process.setting("data-dir", "").rstrip("/"), process.variables.get("PWD", "")
    if not told and started_in:
        told = f"{process.setting('name', 'default')}.etcd"
    return posixpath.join(started_in, told) if told else ""


def answers_instead(
    options: ConnectionOptions, installation: Installation | None, listeners: Iterable[Listener], others: frozenset[int]
) -> bool:
    """Whether a second etcd listens at the address of `installation`, which `options` name."""
    if installation is None or not others:
        return False
    own = {Endpoint.parse(url) for url in installation.client_urls}
    ports = {listener.port for listener in listeners if listener.pid in others}
    return all(endpoint in own and endpoint.port in ports for endpoint in options.endpoints)
